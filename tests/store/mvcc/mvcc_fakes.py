"""In-memory fakes for the store tests: a backend, a lease book and a background job runner."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Callable, Generator, Sequence

from pyetcd.store.storage.overlay import leading
from pyetcd.store.storage.write_buffer import Rows


class MemoryBackend:
    """The part of a backend that mvcc uses, on sorted dicts. Bulk rows are built on demand."""

    def __init__(self) -> None:
        self.full = False
        self.paging = None
        self.size_bytes = 20480
        self.size_in_use_bytes = 16384
        self._buckets: dict[bytes, dict[bytes, bytes]] = {b"key": {}, b"meta": {}}
        self._order: dict[bytes, list[bytes]] = {b"key": [], b"meta": []}
        self._rows: list[Rows] = []

    def _bucket(self, name: bytes) -> tuple[dict[bytes, bytes], list[bytes]]:
        bucket, order = self._buckets[name], self._order[name]
        while self._rows and name == b"key":
            for key, value in self._rows.pop(0).between(b"", None, 0):
                assert not order or order[-1] < key, "appended rows ascend"
                order.append(key)
                bucket[key] = value
        return bucket, order

    def get(self, bucket: bytes, key: bytes) -> bytes | None:
        return self._bucket(bucket)[0].get(key)

    def get_many(self, bucket: bytes, keys: Sequence[bytes]) -> list[bytes | None]:
        return [self._bucket(bucket)[0].get(key) for key in keys]

    def scan(
        self, bucket: bytes, start: bytes, end: bytes | None = None, limit: int = 0, bytes_max: int = 0
    ) -> list[tuple[bytes, bytes]]:
        values, order = self._bucket(bucket)
        low = bisect_left(order, start)
        high = len(order) if end is None else bisect_left(order, end)
        if limit:
            high = min(high, low + limit)
        rows = [(key, values[key]) for key in order[low:high]]
        return leading(rows, bytes_max) if bytes_max else rows

    def put(self, bucket: bytes, key: bytes, value: bytes) -> None:
        values, order = self._bucket(bucket)
        if key not in values:
            insort(order, key)
        values[key] = value

    def append(self, key: bytes, value: bytes) -> None:
        values, order = self._bucket(b"key")
        assert not order or order[-1] < key, "appended keys ascend"
        order.append(key)
        values[key] = value

    def append_rows(self, rows: Rows) -> None:
        self._rows.append(rows)

    def delete(self, bucket: bytes, key: bytes) -> None:
        values, order = self._bucket(bucket)
        del values[key]
        del order[bisect_left(order, key)]

    async def drained(self) -> None:
        return

    async def written(self) -> None:
        return


class Book:
    """A lease book that knows a few leases."""

    def __init__(self, *leases: int) -> None:
        self.leases = set(leases)
        self.keys: dict[bytes, int] = {}

    def exists(self, lease: int) -> bool:
        return lease in self.leases

    def lease_of(self, key: bytes) -> int:
        return self.keys.get(key, 0)

    def attach(self, lease: int, key: bytes) -> None:
        assert lease in self.leases, "only a lease that exists is attached"
        self.keys[key] = lease

    def detach(self, lease: int, key: bytes) -> None:
        assert self.keys[key] == lease, "only an attached lease is detached"
        del self.keys[key]


class Background:
    """Jobs that wait until a test runs them."""

    def __init__(self) -> None:
        self.jobs: list[Generator[None]] = []

    def __call__(self, job: Generator[None]) -> None:
        self.jobs.append(job)

    def step(self) -> None:
        """Run one slice of the oldest job, if there is one."""
        if self.jobs and next(self.jobs[0], "ended") == "ended":
            del self.jobs[0]

    def run(self) -> None:
        while self.jobs:
            self.step()


class FakeRoom:
    """The room for a response, of which `has(size)` decides."""

    def __init__(self, has: Callable[[int], bool]) -> None:
        self.has = self.takes_now = has
