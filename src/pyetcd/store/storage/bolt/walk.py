"""Visits every page when a database opens, to find the pages in use and verify them.

As in etcd, the freelist is not stored, so the tree must be walked anyway. If the checksum file belongs to
this state, each page is verified against its checksum. Otherwise the walk checks the page's structure (ID,
type, element bounds and key order) and records its checksum. Later reads are verified against these
checksums.

A page that is reached twice, a page outside the file or a cycle raises `DatabaseCorrupt`. The walk is
iterative, so a hostile file cannot exhaust the stack.

Nearly all pages are sound leaves, which the crate checks without the GIL. This module checks the rest.

A database may be larger than the memory, so a second pass would read it from the disk again. Whoever needs a
whole bucket at the start is therefore given its rows by the walk, as a `RowReader`.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Sequence
from typing import Protocol

from pyetcd._native import Map, scan_rows, sums_of, take_leaves
from pyetcd.store.storage.bolt import page
from pyetcd.store.storage.bolt.errors import CHANGED, DatabaseCorrupt
from pyetcd.store.storage.bolt.meta import NO_FREELIST, Meta
from pyetcd.store.storage.bolt.tree import SCAN_BYTES, Bucket, Leaf

REST_PAGES = 64  # visited between two rests, a millisecond at most
REST_ROWS = 500  # given to a reader between two rests, about a millisecond

# A page to visit, with the range [low, high) that its keys must lie in. None means no upper bound.
_Visit = tuple[int, bytes, bytes | None]
Advance = Callable[[int, int], None]  # is told how many bytes are done, and of how many


class RowReader(Protocol):
    """Takes the rows of one bucket in order, each just after its page was verified.

    The rows end early at a leaf that the crate has not checked, such as the only one of a small bucket. The
    reader must then scan the rest from the open database.
    """

    @property
    def bucket(self) -> bytes: ...
    def take(self, rows: list[tuple[bytes, bytes]]) -> None: ...


class Walk:
    """One walk over a database. `used` has one byte per page, 1 if it is in use.

    Pages are verified against the `known` checksums, if any. Otherwise `sums` collects one CRC-32C per page.

    `rest` is called periodically to let other threads run. With it, the walk holds the GIL only for pages
    that it has just read without it. Those are still cached, unless one branch's leaves exceed the cache.
    """

    def __init__(
        self,
        path: str,
        view: Map,
        meta: Meta,
        known: Sequence[int] | None,
        rest: Callable[[], object] | None,
        advance: Advance | None,
        reader: RowReader | None,
    ) -> None:
        self.used = bytearray(meta.high_water)
        self.used[0:2] = b"\1\1"
        self.sums = array("I", bytes(4 * meta.high_water) if known is None else known)
        self._path = path
        self._map = view
        self._size = meta.page_size
        self._known = known
        self._rest = rest
        self._advance = advance
        self._reader = reader
        self._done_pages = 0

    def corrupt(self, page_id: int, reason: str) -> DatabaseCorrupt:
        return DatabaseCorrupt(self._path, page_id, self._size, reason)

    def run(self, meta: Meta) -> tuple[dict[bytes, Bucket], list[tuple[int, int]]]:
        """Visit everything that the meta page reaches.

        Return the buckets, and the page runs (first, count) of the bucket tree and the stored freelist. The
        next commit frees those runs.
        """
        buckets: dict[bytes, Bucket] = {}
        above: list[tuple[int, int]] = []
        for key, value, flag in self._tree(meta.root, above):
            if not flag & page.BUCKET:
                raise self.corrupt(meta.root, f"{key!r} in the root is not a bucket")
            buckets[key] = self._bucket(meta.root, key, value)
        pending = list(buckets.values())
        wanted = None if self._reader is None else buckets.get(self._reader.bucket)
        while pending:
            bucket = pending.pop()
            if bucket.inline is None:
                reader = self._reader if bucket is wanted else None
                pending += [
                    self._bucket(bucket.root, key, value)
                    for key, value, flag in self._tree(bucket.root, reader=reader)
                    if flag
                ]
        if meta.freelist != NO_FREELIST:
            above.append((meta.freelist, self._freelist(meta.freelist)))
        return buckets, above

    def _bucket(self, parent: int, name: bytes, value: bytes) -> Bucket:
        """A bucket from its value in the parent's leaf."""
        if len(value) < page.bucket_header.size:
            raise self.corrupt(parent, f"the header of bucket {name!r} is cut short")
        root, sequence = page.bucket_header.unpack_from(value)
        if root:
            return Bucket(root, sequence)
        content = value[page.bucket_header.size :]
        if len(content) < page.HEADER_SIZE:
            raise self.corrupt(parent, f"the inline page of bucket {name!r} is cut short")
        _, kind, count, _ = page.header.unpack_from(content)
        if kind != page.LEAF or any(self._check_leaf(parent, content, count, b"", None)[2]):
            raise self.corrupt(parent, f"the inline page of bucket {name!r} is not a leaf of plain keys")
        keys, values, _ = page.decode_leaf(content, count)
        return Bucket(0, sequence, Leaf(keys, values))

    def _tree(
        self, root: int, pages: list[tuple[int, int]] | None = None, reader: RowReader | None = None
    ) -> list[tuple[bytes, bytes, int]]:
        """Visit one tree, and return its flagged items (nested buckets).

        For the tree of buckets, pass `pages`. The tree's page runs are added to it, and all items are
        returned.
        """
        items: list[tuple[bytes, bytes, int]] = []
        visits: list[_Visit] = [(root, b"", None)]
        known = self._known
        before_rest = 0
        while visits:
            if self._rest is not None:
                if before_rest == 0:
                    self._rest()
                    before_rest = self._fetch([visit[0] for visit in visits[-REST_PAGES:]])
                before_rest -= 1
            page_id, low, high = visits.pop()
            kind, count, overflow, data = self._take(page_id)
            before_rest = max(before_rest - overflow, 0)
            if pages is not None:
                pages.append((page_id, overflow + 1))
            if kind == page.BRANCH:
                children = self._check_branch(page_id, data, count, low, high)
                if pages is None:
                    children = self._without_leaves(children)
                if children:
                    visits += children
                    before_rest = 0
                    if len(children) < count:
                        reader = None  # it would miss the leaves among them
                elif reader is not None:
                    self._give_rows(page_id, reader)
                continue
            reader = None
            if known is None or pages is not None or page_id == root:
                items += self._leaf_items(page_id, data, count, low, high, pages is not None)
        return items

    def _give_rows(self, branch: int, reader: RowReader) -> None:
        """Give the reader the rows below a branch page whose leaves have all been verified."""
        start = b""
        while rows := scan_rows(
            self._map, self._size, branch, (start, None, REST_ROWS, SCAN_BYTES), self.sums
        ):
            if isinstance(rows, int):
                raise self.corrupt(rows, CHANGED)
            reader.take(rows)
            start = rows[-1][0] + b"\0"
            if self._rest is not None:
                self._rest()

    def _without_leaves(self, visits: list[_Visit]) -> list[_Visit]:
        """Visit the plain, sound leaves in the order of their keys, and return the other pages."""
        if self._rest is not None:
            self._fetch([visit[0] for visit in visits])
        are_known = self._known is not None
        others, pages = take_leaves(self._map, self._size, visits[::-1], self.used, self.sums, are_known)
        self._done_pages += pages
        if self._advance is not None:
            self._advance(self._done_pages * self._size, len(self.used) * self._size)
        return others[::-1]

    def _fetch(self, pages: Sequence[int]) -> int:
        """Page in `pages`, and return their number."""
        missing = self._map.absent(pages, self._size)
        if missing:
            self._map.fetch(missing, self._size)
        return len(pages)

    def _leaf_items(
        self, page_id: int, data: bytes, count: int, low: bytes, high: bytes | None, everything: bool
    ) -> list[tuple[bytes, bytes, int]]:
        keys, values, flags = self._check_leaf(page_id, data, count, low, high)
        return [item for item in zip(keys, values, flags, strict=True) if everything or item[2]]

    def _take(self, page_id: int) -> tuple[int, int, int, bytes]:
        """Verify an unvisited branch or leaf page, and return its kind, count, overflow and bytes."""
        size = self._size
        used = self.used
        if not 2 <= page_id < len(used):
            raise self.corrupt(
                page_id, f"a page outside of the {len(used)} pages of the database is referred to"
            )
        offset = page_id * size
        data = self._map[offset : offset + size]
        self._verify_pages(page_id, data)
        found, kind, count, overflow = page.header.unpack_from(data)
        if found != page_id or kind not in (page.BRANCH, page.LEAF):
            raise self.corrupt(
                page_id, f"expected a branch or leaf page, found page {found} of type {kind:#x}"
            )
        last = page_id + overflow
        if last >= len(used):
            raise self.corrupt(page_id, f"its {overflow} overflow pages reach beyond the end of the database")
        if any(used[page_id : last + 1]):
            raise self.corrupt(page_id, "the page is referred to twice")
        used[page_id : last + 1] = b"\1" * (overflow + 1)
        if overflow:
            if self._rest is not None:
                self._fetch(range(page_id + 1, last + 1))
            tail = self._map[offset + size : offset + (overflow + 1) * size]
            self._verify_pages(page_id + 1, tail)
            data += tail
        if page.HEADER_SIZE + page.ELEMENT_SIZE * count > len(data):
            raise self.corrupt(page_id, f"{count} elements do not fit on the page")
        return kind, count, overflow, data

    def _verify_pages(self, first: int, data: bytes) -> None:
        """Verify the pages' checksums before trusting their content, or record them if none are known."""
        for page_id, found in enumerate(sums_of(data, self._size), first):
            if self._known is None:
                self.sums[page_id] = found
            elif self._known[page_id] != found:
                raise self.corrupt(page_id, CHANGED)

    def _check_branch(
        self, page_id: int, data: bytes, count: int, low: bytes, high: bytes | None
    ) -> list[_Visit]:
        """The children of a branch page, last first, so that the first is visited next."""
        if count == 0:
            raise self.corrupt(page_id, "a branch page without children")
        keys, children = page.decode_branch(data, count)
        key_sizes = list(map(len, keys))
        if (
            key_sizes != list(page.branch_elements(count).unpack_from(data, page.HEADER_SIZE)[1::3])
            or 0 in key_sizes
        ):
            raise self.corrupt(page_id, "a key reaches beyond the page or is empty")
        self._check_order(page_id, keys, low, high)
        visits = list(zip(children, keys, [*keys[1:], high], strict=True))
        visits.reverse()
        return visits

    def _check_leaf(
        self, page_id: int, data: bytes, count: int, low: bytes, high: bytes | None
    ) -> tuple[list[bytes], list[bytes], Sequence[int]]:
        if page.HEADER_SIZE + page.ELEMENT_SIZE * count > len(data):
            raise self.corrupt(page_id, f"{count} elements do not fit on the page")
        keys, values, flags = page.decode_leaf(data, count)
        ints = page.leaf_elements(count).unpack_from(data, page.HEADER_SIZE)
        key_sizes = list(map(len, keys))
        if key_sizes != list(ints[2::4]) or list(map(len, values)) != list(ints[3::4]) or 0 in key_sizes:
            raise self.corrupt(page_id, "a key or value reaches beyond the page, or a key is empty")
        self._check_order(page_id, keys, low, high)
        return keys, values, flags

    def _check_order(self, page_id: int, keys: list[bytes], low: bytes, high: bytes | None) -> None:
        if not keys:
            return
        if keys[0] < low or (high is not None and keys[-1] >= high):
            raise self.corrupt(page_id, "a key lies outside of the range that the branch above gives")
        if any(map(bytes.__ge__, keys, keys[1:], strict=False)):
            raise self.corrupt(page_id, "the keys are not in ascending order")

    def _freelist(self, page_id: int) -> int:
        """Visit the stored freelist, and return how many pages it takes."""
        if not 2 <= page_id < len(self.used):
            raise self.corrupt(page_id, "the freelist lies outside of the database")
        found, kind, _, overflow = page.header.unpack_from(self._map, page_id * self._size)
        pages: int = overflow + 1
        if found != page_id or kind != page.FREELIST or page_id + pages > len(self.used):
            raise self.corrupt(page_id, "expected the freelist")
        if any(self.used[page_id : page_id + pages]):
            raise self.corrupt(page_id, "the freelist lies on pages that are in use")
        self.used[page_id : page_id + pages] = b"\1" * pages
        self._verify_pages(page_id, self._map[page_id * self._size : (page_id + pages) * self._size])
        return pages
