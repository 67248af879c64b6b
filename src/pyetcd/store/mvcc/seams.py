"""The protocols through which the store uses the backend and the lessor."""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from typing import Protocol

from pyetcd.store.storage.write_buffer import Rows


class Paging(Protocol):
    """The part of `store.storage.paging.Paging` that mvcc uses.

    Both methods return whether the rows are in memory, and start paging them in if they are not.
    """

    def has(self, bucket: bytes, keys: Sequence[bytes]) -> bool: ...
    def has_after(self, bucket: bytes, start: bytes, rows: int) -> bool: ...


class AwaitablePaging(Paging, Protocol):
    async def rest(self) -> None:
        """Wait for the pages that the last check has missed."""


class StoreBackend(Protocol):
    """The part of `store.storage.backend.Backend` that mvcc uses. Reads see what is buffered."""

    @property
    def paging(self) -> AwaitablePaging | None: ...
    @property
    def full(self) -> bool: ...
    @property
    def size_bytes(self) -> int: ...
    @property
    def size_in_use_bytes(self) -> int: ...
    def get(self, bucket: bytes, key: bytes) -> bytes | None: ...
    def get_many(self, bucket: bytes, keys: Sequence[bytes]) -> list[bytes | None]: ...
    def scan(
        self, bucket: bytes, start: bytes, end: bytes | None = None, limit: int = 0, bytes_max: int = 0
    ) -> list[tuple[bytes, bytes]]: ...
    def put(self, bucket: bytes, key: bytes, value: bytes) -> None: ...
    def append(self, key: bytes, value: bytes) -> None: ...
    def append_rows(self, rows: Rows) -> None: ...
    def delete(self, bucket: bytes, key: bytes) -> None: ...
    async def drained(self) -> None: ...
    async def written(self) -> None: ...


class Watchers(Protocol):
    """The watchers that a compaction at `revision` would leave without an event or a previous value."""

    def are_reading(self, revision: int) -> bool:
        """Whether any of them is reading the history now."""

    def are_waiting(self, revision: int) -> bool:
        """Whether any of them waits for its client, or for its turn to read."""

    def hasten(self, revision: int) -> bool:
        """Send ahead to those that wait for their clients. Return whether any of them is getting on."""


class LeaseBook(Protocol):
    """Tracks the lease of each key. `store.lease.lessor.Lessor` implements it. Lease 0 means no lease."""

    def exists(self, lease: int) -> bool: ...
    def lease_of(self, key: bytes) -> int: ...
    def attach(self, lease: int, key: bytes) -> None: ...
    def detach(self, lease: int, key: bytes) -> None: ...


class NoLeases:
    """The lease book of a store without leases: for tools and tests."""

    def exists(self, lease: int) -> bool:
        return False

    def lease_of(self, key: bytes) -> int:
        return 0

    def attach(self, lease: int, key: bytes) -> None:
        return

    def detach(self, lease: int, key: bytes) -> None:
        return


type Background = Callable[[Generator[None]], None]
"""Submits a job to the job runner (`member.flow.jobs`), which runs one slice per turn until the job ends."""
