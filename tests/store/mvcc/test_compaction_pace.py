"""A compaction keeps its part of each commit small, but not at the price of falling behind the writes."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from pathlib import Path

from pyetcd.store.mvcc.compaction import CompactionConfig
from pyetcd.store.mvcc.compaction_pace import REWRITTEN_BYTES
from pyetcd.store.mvcc.store import Store
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.bolt.database import PAGE_SIZE
from tests.member.member_seams import InPlace, UnsyncedFiles
from tests.store.mvcc.mvcc_fakes import Background, Book, MemoryBackend

KEYS = 2000
VALUE = bytes(10_000)  # two of them share a leaf


class Waits(MemoryBackend):
    """Counts a pass's waits. Clients write `writes_per_wait` records during each."""

    store: Store
    waits = 0
    writes_per_wait = 0

    async def written(self) -> None:
        self.waits += 1
        for _ in range(self.writes_per_wait):
            self.store.put_simple(b"busy", b"")


def filled(backend: Backend | MemoryBackend, replaced: Iterable[int]) -> Store:
    store = Store(backend, Book(), Background(), compaction=CompactionConfig(sleep_seconds=0.0))
    for number in range(KEYS):
        store.put_simple(b"%d" % number, VALUE)
    for number in replaced:
        store.put_simple(b"%d" % number, b"")
    return store


async def compact(store: Store) -> None:
    store.compact(store.revision)
    await store.compacted()


def waits_of(replaced: Iterable[int], writes_per_wait: int = 0) -> int:
    backend = Waits()
    backend.store, backend.writes_per_wait = filled(backend, replaced), writes_per_wait
    asyncio.run(compact(backend.store))
    return backend.waits


def test_scattered_removals_reach_the_disk_in_small_commits(tmp_path: Path) -> None:
    async def run() -> list[int]:
        backend = Backend.open(UnsyncedFiles(), str(tmp_path / "db"), InPlace(), interval_seconds=3600)
        store, pages = filled(backend, range(0, KEYS, 4)), []
        await backend.commit()
        backend.on_commit = lambda times: pages.append(times.pages)
        await compact(store)
        await backend.close()
        return pages

    pages = asyncio.run(run())
    assert max(pages) * PAGE_SIZE < 2 * REWRITTEN_BYTES < sum(pages) * PAGE_SIZE / 2


def test_records_that_become_obsolete_in_order_cause_no_commit() -> None:
    assert waits_of(range(KEYS // 2)) == 0


def test_the_waits_take_at_most_half_the_time_in_which_as_many_records_are_written() -> None:
    replaced, writes_per_wait = range(0, KEYS, 2), 200
    waits = waits_of(replaced, writes_per_wait)
    assert 0 < (waits - 1) * writes_per_wait <= len(replaced) / 2 < (waits_of(replaced) - 1) * writes_per_wait
