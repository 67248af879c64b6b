"""A database whose pages are absent from memory until they are fetched, and which tells who did not wait for
that."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from concurrent.futures import Executor, Future
from typing import TypeVar

import pytest
from member_seams import UnsyncedFiles

from pyetcd._native import Map, find_many
from pyetcd.storage.bolt import tree
from pyetcd.storage.bolt.absence import absent
from pyetcd.storage.bolt.tree import Bucket, Pages

PAGE_BYTES = 4096

T = TypeVar("T")


class ColdMap(Map):
    """`cold`: pages that are absent; `touched`: those that were read all the same."""

    cold: frozenset[int] = frozenset()

    def __init__(self, fd: int, length: int) -> None:
        self.touched: list[int] = []

    def chill(self) -> None:
        """Nothing is in memory."""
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


class ColdFiles(UnsyncedFiles):
    """`map`: of the database that was opened last; `chilled`: no page of it is in memory at first."""

    map: ColdMap

    def __init__(self, *, chilled: bool = False) -> None:
        super().__init__()
        self._chilled = chilled

    def mmap(self, fd: int, length: int) -> Map:
        self.map = ColdMap(fd, length)
        if self._chilled:
            self.map.chill()
        return self.map


def watch_lookups(patch: pytest.MonkeyPatch) -> None:
    """The native look-up reads the map behind Python's back."""

    def watched(map: ColdMap, page_bytes: int, root: int, keys: Sequence[bytes], sums: object) -> object:
        map.touched += absent(Pages("", page_bytes, map), Bucket(root, 0), keys)
        return find_many(map, page_bytes, root, keys, sums)  # type: ignore[arg-type]

    patch.setattr(tree, "find_many", watched)


class Disk(Executor):
    """Reads when it is told to."""

    def __init__(self) -> None:
        self._asked: list[tuple[Future[object], Callable[[], object]]] = []

    def submit(self, work: Callable[..., T], /, *args: object, **kwargs: object) -> Future[T]:
        future: Future[T] = Future()
        self._asked.append((future, lambda: work(*args, **kwargs)))  # type: ignore[arg-type]
        return future

    def __len__(self) -> int:
        """How many reads wait."""
        return len(self._asked)

    def turn(self) -> None:
        """Give all that was asked for."""
        asked, self._asked = self._asked, []
        for future, work in asked:
            future.set_result(work())
