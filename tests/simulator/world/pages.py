"""Database maps for which the test, not the host's page cache, decides which pages are in memory."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from pyetcd._native import Map, find_many, scan_joined, scan_rows
from pyetcd.store.storage.bolt import tree
from pyetcd.store.storage.bolt.absence import absent
from pyetcd.store.storage.bolt.tree import Bucket, Pages

PAGE_BYTES = 4096


class WarmMap(Map):
    """All pages are in memory."""

    def has(self, first: int, count: int, page_bytes: int, free: bytearray) -> bool:
        return True


class ColdMap(Map):
    """`cold` holds the absent pages. `touched` lists those that were read without being fetched first."""

    cold: frozenset[int] = frozenset()

    def __init__(self, fd: int, length: int) -> None:
        self.touched: list[int] = []

    def chill(self) -> None:
        """Evict all pages."""
        self.cold = frozenset(range(len(self) // PAGE_BYTES))

    def absent(self, pages: Sequence[int], page_bytes: int) -> list[int]:
        return [page for page in pages if page in self.cold]

    def has(self, first: int, count: int, page_bytes: int, free: bytearray) -> bool:
        return all(free[page] for page in self.cold if first <= page < min(first + count, len(free)))

    def fetch(self, pages: Sequence[int], page_bytes: int) -> None:
        self.cold = self.cold.difference(pages)

    def __getitem__(self, part: slice) -> bytes:
        if self.cold:
            start, stop, _ = part.indices(len(self))
            pages = range(start // PAGE_BYTES, -(-stop // PAGE_BYTES))
            self.touched += [page for page in pages if page in self.cold]
        return super().__getitem__(part)


@contextmanager
def watched_lookups() -> Iterator[None]:
    """Also record the pages that native look-ups and scans touch, which bypass `ColdMap.__getitem__`."""

    def watched(map: ColdMap, page_bytes: int, root: int, keys: Sequence[bytes], sums: object) -> object:
        map.touched += absent(Pages("", page_bytes, map), Bucket(root, 0), keys)
        return find_many(map, page_bytes, root, keys, sums)

    def watched_scan(map: ColdMap, page_bytes: int, root: int, bounds: tuple, sums: object) -> object:
        rows = scan_rows(map, page_bytes, root, bounds, sums)
        keys = [bounds[0], *(key for key, _ in rows)]
        map.touched += absent(Pages("", page_bytes, map), Bucket(root, 0), keys)
        return rows

    def watched_join(*arguments: Any) -> object:
        watched_scan(*arguments)
        return scan_joined(*arguments)

    tree.find_many, tree.scan_rows, tree.scan_joined = watched, watched_scan, watched_join
    try:
        yield
    finally:
        tree.find_many, tree.scan_rows, tree.scan_joined = find_many, scan_rows, scan_joined
