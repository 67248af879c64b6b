"""Fakes for the lessor tests: dicts for the bucket and the keys."""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.base.containers.key_list import KeyList
from pyetcd.base.containers.shards import Shards
from pyetcd.store.lease.lessor import Lessor
from pyetcd.store.mvcc.answer import finish
from tests.support.clock import Clock

MIN_TTL = 2


class Bucket:
    """The backend's bucket of leases."""

    def __init__(self) -> None:
        self.rows: dict[bytes, bytes] = {}

    def scan(
        self, bucket: bytes, start: bytes, end: bytes | None = None, limit: int = 0
    ) -> list[tuple[bytes, bytes]]:
        assert bucket == b"lease"
        rows = sorted(row for row in self.rows.items() if row[0] >= start)
        return rows[:limit] if limit else rows

    def put(self, bucket: bytes, key: bytes, value: bytes) -> None:
        assert bucket == b"lease"
        self.rows[key] = value

    def delete(self, bucket: bytes, key: bytes) -> None:
        assert bucket == b"lease"
        del self.rows[key]


class World:
    """A lessor with its fakes. `deleted` collects the keys of revoked leases."""

    def __init__(
        self, bucket: Bucket | None = None, *, checkpoints: bool = False, persists: bool = True
    ) -> None:
        self.loop = Clock()
        self.checkpoints = checkpoints
        self.bucket = Bucket() if bucket is None else bucket
        self.deleted: list[list[bytes]] = []
        self.lessor = Lessor(
            self.bucket,
            self.loop.time,
            self.delete_keys,
            min_ttl=MIN_TTL,
            checkpoints=checkpoints,
            persists_checkpoints=lambda: persists,
            background=finish,
        )
        self.load(Shards())

    def delete_keys(self, keys: Sequence[bytes]) -> int:
        """Delete and detach each key, as the store does."""
        self.deleted.append(list(keys))
        for key in keys:
            self.lessor.detach(self.lessor.lease_of(key), key)
        return len(keys)

    def promote(self, extend_seconds: float = 0.0) -> None:
        for _ in self.lessor.promote(extend_seconds):
            self.loop.settle()

    def restarted(self) -> World:
        """Return a restarted lessor on the same database, with the keys restored as the store would."""
        again = World(self.bucket, checkpoints=self.checkpoints)
        again.load(self.lessor._lease_of)
        return again

    def load(self, lease_of: Shards[bytes, int]) -> None:
        """Read the bucket, as at the start; `lease_of` is what the store has found."""
        keys = KeyList(sorted(lease_of))
        self.lessor.replace(finish(self.lessor.read(self.bucket, lease_of, keys)))
