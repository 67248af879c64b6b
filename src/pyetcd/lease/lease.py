"""One lease, and how it lies in the database.

A lease is a time to live that keys can hang on. Its record (bucket `lease`, leasepb.Lease) holds what it was
granted with and, after a checkpoint, what was left of it; when it runs out is known to the leader alone and
never written down. Times are the loop's, in seconds.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import TypeAlias

from google.protobuf.message import DecodeError

from pyetcd.containers.key_list import KeyList
from pyetcd.proto.lease_pb2 import Lease as Record
from pyetcd.storage.schema import lease_key

NO_LEASE = 0
MAX_TTL_SECONDS = 9_000_000_000  # as etcd's MaxLeaseTTL: more does not fit its nanoseconds
NOT_QUEUED = -1
MANY_KEYS = 4096  # up to so many are sorted, and deleted, in one step of some 5 ms

Keys: TypeAlias = dict[bytes, None] | KeyList
"""Of one lease. More than `MANY_KEYS` are kept in order, which costs a put 1 us more: the end of the lease
needs them so.
"""


class BadLease(Exception):
    """What lies in the bucket of leases is none."""

    def __init__(self, key: bytes) -> None:
        super().__init__(f"the record of lease {key.hex()} is damaged")


class Lease:
    """A lease as `Lessor` keeps it; nobody else changes it. `expiry` holds only while `epoch` is the
    lessor's: see `lessor`.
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
        self.expiry_tick = NOT_QUEUED  # where it lies in the queue of expiries
        self.checkpoint_tick = NOT_QUEUED  # where it lies in the queue of checkpoints
        self.revoking = 0  # the cost of its revocation while that is on its way through the log
        self._keys: Keys | None = None

    def expiry_from(self, start: float) -> float:
        """Return the expiry after a refresh at `start`: the full TTL, or what the last checkpoint left."""
        return start + (self.checkpoint_seconds if self.checkpoint_seconds > 0 else self.ttl_seconds)

    @property
    def ttl(self) -> int:
        """Alias of `ttl_seconds`."""
        return self.ttl_seconds

    @property
    def remaining_ttl(self) -> int:
        """Alias of `checkpoint_seconds`."""
        return self.checkpoint_seconds

    @property
    def keys(self) -> Collection[bytes]:
        """The keys that hang on it; of more than `MANY_KEYS` a KeyList."""
        return self._keys if self._keys is not None else ()

    def in_slices(self, count: int) -> Iterator[list[bytes]]:
        """The keys, `count` at a time. Those that come or go meanwhile may be among them or not."""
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
        """About how much work its revocation is, in keys."""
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
        """Attach keys, in ascending order, of which none is yet."""
        if isinstance(self._keys, KeyList):
            self._keys.merge(keys)
        else:
            for key in keys:
                self.attach(key)

    def detach_all(self) -> None:
        self._keys = None

    def record(self) -> bytes:
        """As it is stored."""
        record = Record(ID=self.id, TTL=self.ttl_seconds, RemainingTTL=self.checkpoint_seconds)
        return record.SerializeToString()


def from_record(key: bytes, record: bytes) -> Lease:
    """A lease as it lies in the bucket. Raises BadLease."""
    try:
        stored = Record.FromString(record)
    except DecodeError:
        raise BadLease(key) from None
    if lease_key(stored.ID) != key:
        raise BadLease(key)
    return Lease(stored.ID, stored.TTL, stored.RemainingTTL)
