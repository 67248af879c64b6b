"""Reads a B+tree through the memory map, with point lookups and ordered scans.

Decoded branch pages are kept in a bounded cache. Leaf pages are read from the map each time, so they
occupy only the operating system's page cache.

Each page is verified against its checksum before use. Bytes that changed on disk are therefore never served,
and never rewritten under a fresh checksum. The tree's structure was either verified by `walk` at opening or
written by this process. Without checksums, two checks limit the harm of a damaged page: the depth is bounded,
and a page must be a branch or a leaf. Every lookup verifies anew, because the kernel may have evicted a page
and read it again since the last one.

Lookups and scans are native (`find_many`, `scan_rows`), and copy only the items that they return. Python
reads again after a failure, to name the damage.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from pyetcd._native import Map, crc32c, find_many, scan_joined, scan_rows, sums_of
from pyetcd.store.storage.bolt import page
from pyetcd.store.storage.bolt.errors import CHANGED, DatabaseCorrupt

NO_LEAF: Final = "no leaf is found below this page"
MAX_DEPTH: Final = 64  # the depth of a binary tree with 2**64 pages
BRANCH_CACHE_PAGES: Final = 2048  # decoded, about 8 KB each at 17-byte keys
CHILD_BYTES: Final = 112  # in a decoded branch page: a key of 17 bytes, a number, and two pointers
SCAN_BYTES = 512 << 10  # of values in one slice of a long scan, plus one leaf: about 0.3 ms

_KIND_AT: Final = 8  # offset of the low byte of a page's type
_BRANCH_BYTE: Final = bytes((page.BRANCH,))
_header: Final = page.header.unpack_from


@dataclass(frozen=True, slots=True)
class Leaf:
    """The content of a bucket small enough to lie in its parent's leaf."""

    keys: Sequence[bytes]
    values: Sequence[bytes]


@dataclass(frozen=True, slots=True)
class Bucket:
    """One bucket of one state. If `root` is 0, its content is in `inline`."""

    root: int
    sequence: int
    inline: Leaf | None = None


EMPTY_BUCKET: Final = Bucket(0, 0, Leaf((), ()))


class Pages:
    """A memory map of the file, with a cache of decoded branch pages.

    `sums` holds the CRC-32C of every page in use, or is None if the checksums are unknown.
    """

    __slots__ = ("_branches", "damage", "map", "page_size", "path", "sums")
    __deletable__ = ("map",)  # for mypyc

    def __init__(self, path: str, page_size: int, view: Map) -> None:
        self.path = path
        self.page_size = page_size
        self.map = view
        self.sums: array[int] | None = None
        self.damage: DatabaseCorrupt | None = None  # the latest; never raised, so it keeps no frames alive
        self._branches: dict[int, tuple[list[bytes], Sequence[int]]] = {}

    @property
    def cached_bytes(self) -> int:
        """Estimate the memory of the branch cache and of the checksums."""
        children = sum(len(branch[1]) for branch in self._branches.values())
        return children * CHILD_BYTES + (0 if self.sums is None else self.sums.itemsize * len(self.sums))

    def close(self) -> None:
        """Release the map, and with it the space of a deleted file. No page can be read afterwards.

        This is the map's only lasting reference. A thread that is reading has one until its call returns.
        """
        del self.map
        self._branches.clear()

    def forget(self, page_id: int) -> None:
        """Evict a page that is about to be overwritten from the branch cache."""
        self._branches.pop(page_id, None)

    def read(self, page_id: int) -> tuple[int, int, bytes, int]:
        """Return kind, count, bytes and overflow of a branch or leaf page. Raises DatabaseCorrupt."""
        size = self.page_size
        offset = page_id * size
        data = self.map[offset : offset + size]
        self.verify(page_id, data)
        found, kind, count, overflow = _header(data)
        if found != page_id or kind not in (page.BRANCH, page.LEAF):
            raise self.corrupt(
                page_id, f"expected a branch or leaf page, found page {found} of type {kind:#x}"
            )
        if overflow:
            end = offset + (overflow + 1) * size
            if end > len(self.map):
                raise self.corrupt(page_id, "its overflow pages reach beyond the end of the file")
            data = self.map[offset:end]
            if (sums := self.sums) is not None:
                for at, found in enumerate(sums_of(data, size)):
                    if sums[page_id + at] != found:
                        raise self.corrupt(page_id + at, CHANGED)
        return kind, count, data, overflow

    def verify(self, page_id: int, data: bytes) -> None:
        """Raise DatabaseCorrupt unless `data` is a whole page that matches its checksum."""
        if len(data) < self.page_size or page_id < 0:
            raise self.corrupt(page_id, "the page lies outside of the file")
        if self.sums is not None and self.sums[page_id] != crc32c(data):
            raise self.corrupt(page_id, CHANGED)

    def corrupt(self, page_id: int, reason: str) -> DatabaseCorrupt:
        self.damage = DatabaseCorrupt(self.path, page_id, self.page_size, reason)
        return DatabaseCorrupt(self.path, page_id, self.page_size, reason)

    def _is_branch(self, page_id: int) -> bool:
        """Peek at the page's type byte. `read` verifies the page later."""
        at = page_id * self.page_size + _KIND_AT
        return self.map[at : at + 1] == _BRANCH_BYTE

    def branch(self, page_id: int) -> tuple[list[bytes], Sequence[int]] | None:
        """Separators (without the first) and children; None when the page is a leaf."""
        known = self._branches.get(page_id)
        if known is not None:
            return known
        if not self._is_branch(page_id):
            return None
        _, count, data, _ = self.read(page_id)
        if count == 0:
            raise self.corrupt(page_id, "a branch page without children")
        keys, children = page.decode_branch(data, count)
        branches = self._branches
        if len(branches) >= BRANCH_CACHE_PAGES:
            # Evict the oldest. The choice hardly matters: branch pages are few and decode in 10 us.
            del branches[next(iter(branches))]
        branches[page_id] = decoded = (keys[1:], children)
        return decoded

    def leaf(self, page_id: int) -> tuple[list[bytes], list[bytes], Sequence[int]]:
        """Keys, values, flags of a leaf page."""
        kind, count, data, _ = self.read(page_id)
        if kind != page.LEAF:
            raise self.corrupt(page_id, "expected a leaf page, found a branch page")
        return page.decode_leaf(data, count)

    # Lookups

    def get(self, bucket: Bucket, key: bytes) -> bytes | None:
        """The value of a key, or None."""
        if bucket.inline is not None:
            return _inline_get(bucket.inline, key)
        return self._find(bucket.root, (key,))[0]

    def get_many(self, bucket: Bucket, keys: Sequence[bytes]) -> list[bytes | None]:
        """The values of `keys`, None where there is none."""
        if bucket.inline is not None:
            return [_inline_get(bucket.inline, key) for key in keys]
        return self._find(bucket.root, keys)

    def _find(self, root: int, keys: Sequence[bytes]) -> list[bytes | None]:
        found = find_many(self.map, self.page_size, root, keys, self.sums)
        # None means that a page is damaged. The slow lookup reports which one.
        return found if found is not None else [self._look_up(root, key) for key in keys]

    def _look_up(self, root: int, key: bytes) -> bytes | None:
        page_id = root
        for _ in range(MAX_DEPTH):
            branch = self.branch(page_id)
            if branch is None:
                keys, values, _ = self.leaf(page_id)
                return _inline_get(Leaf(keys, values), key)
            separators, children = branch
            page_id = children[bisect_right(separators, key)]
        raise self.corrupt(root, NO_LEAF)

    # Scans

    def scan(
        self, bucket: Bucket, start: bytes, end: bytes | None, limit: int, bytes_max: int = 0
    ) -> list[tuple[bytes, bytes]]:
        """Return the rows in [start, end), in order, up to the leaf in which the values reach `bytes_max`.

        An `end` of None, or a `limit` or `bytes_max` of 0, is unbounded.
        """
        if bucket.inline is not None:
            keys, values = bucket.inline.keys, bucket.inline.values
            places = range(bisect_left(keys, start), len(keys) if end is None else bisect_left(keys, end))
            return [(keys[at], values[at]) for at in places][: limit or len(keys)]
        found = scan_rows(self.map, self.page_size, bucket.root, (start, end, limit, bytes_max), self.sums)
        if isinstance(found, int):
            raise self._unscannable(found)
        return found

    def scan_joined(self, bucket: Bucket, start: bytes, limit: int) -> tuple[bytes, bytes]:
        """Return the joined keys and values of a scan's next slice, and its last key, if there is one."""
        if bucket.inline is not None:
            rows = self.scan(bucket, start, None, limit)
            return b"".join([key + value for key, value in rows]), rows[-1][0] if rows else b""
        found = scan_joined(
            self.map, self.page_size, bucket.root, (start, None, limit, SCAN_BYTES), self.sums
        )
        if isinstance(found, int):
            raise self._unscannable(found)
        return found

    def _unscannable(self, page_id: int) -> DatabaseCorrupt:
        self.read(page_id)  # raises for most kinds of damage, and names them
        return self.corrupt(page_id, "its elements are unsound, or it is referred to twice")

    def leaves(self, bucket: Bucket, start: bytes = b"") -> Iterator[tuple[Sequence[bytes], Sequence[bytes]]]:
        """Yield keys and values leaf by leaf, starting at the leaf of `start`."""
        if bucket.inline is not None:
            yield bucket.inline.keys, bucket.inline.values
            return
        path: list[tuple[Sequence[int], int]] = []  # children and the next one to visit
        page_id = bucket.root
        while True:
            branch = self.branch(page_id)
            if branch is not None:
                separators, children = branch
                at = bisect_right(separators, start)
                path.append((children, at + 1))
                if len(path) > MAX_DEPTH:
                    raise self.corrupt(bucket.root, NO_LEAF)
                page_id = children[at]
                continue
            keys, values, _ = self.leaf(page_id)
            yield keys, values
            start = b""  # every later page is taken from its beginning
            while path:
                children, at = path.pop()
                if at < len(children):
                    path.append((children, at + 1))
                    page_id = children[at]
                    break
            else:
                return

    def last_key(self, bucket: Bucket) -> bytes | None:
        """The greatest key of a bucket."""
        if bucket.inline is not None:
            return bucket.inline.keys[-1] if bucket.inline.keys else None
        page_id = bucket.root
        for _ in range(MAX_DEPTH):
            branch = self.branch(page_id)
            if branch is None:
                keys = self.leaf(page_id)[0]
                if not keys:  # no writer leaves an empty leaf beside others, but such a file opens
                    keys = [found[-1] for found, _ in self.leaves(bucket) if found]
                return keys[-1] if keys else None
            page_id = branch[1][-1]
        raise self.corrupt(bucket.root, NO_LEAF)


def value_bytes(rows: list[tuple[bytes, bytes]]) -> int:
    size = 0
    for row in rows:
        size += len(row[1])
    return size


def _inline_get(leaf: Leaf, key: bytes) -> bytes | None:
    at = bisect_left(leaf.keys, key)
    if at < len(leaf.keys) and leaf.keys[at] == key:
        return leaf.values[at]
    return None
