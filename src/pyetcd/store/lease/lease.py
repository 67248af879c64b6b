"""A single lease and its database record.

A lease is a time to live (TTL) to which keys can be attached. Its record (bucket `lease`, leasepb.Lease)
holds two durations: the granted TTL and the time left at the last checkpoint. Only the leader knows the
expiry, which is never stored. Points in time are loop times in seconds.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

from google.protobuf.message import DecodeError

from pyetcd.base.containers.key_list import KeyList
from pyetcd.proto.lease_pb2 import Lease as Record
from pyetcd.proto.splice import field_varint
from pyetcd.store.storage.schema import lease_key

NO_LEASE: Final = 0
MAX_TTL_SECONDS: Final = 9_000_000_000  # etcd's MaxLeaseTTL: a larger TTL overflows its nanosecond count
NOT_QUEUED: Final = -1
MANY_KEYS = 4096  # up to this many keys are sorted and deleted in one step of about 5 ms

type Keys = dict[bytes, None] | KeyList
"""The keys of one lease.

Beyond `MANY_KEYS` they are kept sorted, because a revocation needs them in order. That adds 1 us to a put.
"""


class BadLease(Exception):
    """A record in the `lease` bucket is not a valid lease."""

    def __init__(self, key: bytes) -> None:
        super().__init__(f"the record of lease {key.hex()} is damaged")


class Lease:
    """The in-memory state of a lease. Only `Lessor` modifies it.

    `expiry` is valid only while `epoch` equals the lessor's epoch (see `lessor`).
    """

    __slots__ = (
        "_keys",
        "checkpoint_seconds",
        "checkpoint_tick",
        "epoch",
        "expiry",
        "expiry_tick",
        "id",
        "revoking",
        "ttl_seconds",
    )

    def __init__(self, lease_id: int, ttl_seconds: int, checkpoint_seconds: int = 0) -> None:
        self.id = lease_id
        self.ttl_seconds = ttl_seconds  # as granted
        self.checkpoint_seconds = checkpoint_seconds  # time left at the last checkpoint, or 0 if none
        self.epoch = 0
        self.expiry = 0.0
        self.expiry_tick = NOT_QUEUED  # its tick in the expiry queue
        self.checkpoint_tick = NOT_QUEUED  # its tick in the checkpoint queue
        self.revoking = 0  # the cost of its revocation while that is in flight, otherwise 0
        self._keys: Keys | None = None

    def expiry_from(self, start: float) -> float:
        """Return the expiry after a refresh at `start`: the full TTL, or what the last checkpoint left."""
        return start + (self.checkpoint_seconds if self.checkpoint_seconds > 0 else self.ttl_seconds)

    @property
    def keys(self) -> Collection[bytes]:
        """The attached keys. This is a KeyList once there have been more than `MANY_KEYS`."""
        return self._keys if self._keys is not None else ()

    def in_slices(self, count: int) -> Iterator[list[bytes]]:
        """Yield the keys, `count` at a time. Keys attached or detached meanwhile may or may not appear."""
        keys = self._keys
        if isinstance(keys, KeyList):
            part = keys.slice(b"", None, count)
            while part:
                yield part
                part = keys.slice(part[-1] + b"\0", None, count)
        else:
            few = list(self.keys)
            for start in range(0, len(few), count):
                yield few[start : start + count]

    @property
    def cost(self) -> int:
        """The approximate work of revoking this lease, in keys."""
        return 1 + len(self.keys)

    def attach(self, key: bytes) -> None:
        keys = self._keys
        if keys is None:
            self._keys = {key: None}
        elif isinstance(keys, dict):
            keys[key] = None
            if len(keys) > MANY_KEYS:
                self._keys = KeyList(sorted(keys))
        elif key not in keys:
            keys.add(key)

    def detach(self, key: bytes) -> None:
        keys = self._keys
        if isinstance(keys, dict):
            keys.pop(key, None)
        elif keys is not None and key in keys:
            keys.remove(key)

    def attach_all(self, keys: list[bytes]) -> None:
        """Attach sorted keys, none of which is attached yet."""
        if isinstance(self._keys, KeyList):
            self._keys.merge(keys)
        else:
            for key in keys:
                self.attach(key)

    def detach_all(self) -> None:
        self._keys = None

    def record(self) -> bytes:
        """Encode the lease for the database."""
        times = field_varint(2, self.ttl_seconds) + field_varint(3, self.checkpoint_seconds)
        return field_varint(1, self.id) + times


def from_record(key: bytes, record: bytes) -> Lease:
    """Decode a stored lease. Raises BadLease."""
    try:
        stored = Record.FromString(record)
    except DecodeError:
        raise BadLease(key) from None
    if lease_key(stored.ID) != key:
        raise BadLease(key)
    return Lease(stored.ID, stored.TTL, stored.RemainingTTL)
