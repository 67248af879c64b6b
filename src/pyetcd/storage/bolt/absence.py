"""Finds the pages that a lookup or scan needs and that are not in memory.

The search never touches an absent page, so it descends only as far as pages are present. The result is the
next batch to read. Ask again after reading it, because more pages may be missing below.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Sequence

from pyetcd.storage.bolt.page import HEADER_SIZE, header
from pyetcd.storage.bolt.tree import Bucket, Pages


def absent(pages: Pages, bucket: Bucket, keys: Iterable[bytes]) -> list[int]:
    """Return the next absent pages that a lookup of `keys` needs."""
    level = {bucket.root: list(keys)}
    if bucket.inline is not None or not level[bucket.root]:
        return []
    while level:
        missing = pages.map.absent(list(level), pages.page_size) or _absent_tails(pages, level)
        if missing:
            return missing
        below: dict[int, list[bytes]] = {}
        for page_id, sought in level.items():
            branch = pages.branch(page_id)
            if branch is not None:
                separators, children = branch
                for key in sought:
                    below.setdefault(children[bisect_right(separators, key)], []).append(key)
        level = below
    return []


def absent_after(pages: Pages, bucket: Bucket, start: bytes, leaves: int) -> list[int]:
    """Return the next absent pages that a scan of `leaves` leaves needs, starting at `start`."""
    at: bytes | None = start
    while at is not None and leaves > 0:
        missing = absent(pages, bucket, (at,))
        if missing or bucket.inline is not None:
            return missing
        siblings, at = _siblings(pages, bucket.root, at)
        siblings = siblings[:leaves]
        missing = pages.map.absent(siblings, pages.page_size) or _absent_tails(pages, siblings)
        if missing:
            return missing
        leaves -= len(siblings)
    return []


def _siblings(pages: Pages, root: int, key: bytes) -> tuple[Sequence[int], bytes | None]:
    """Return the leaf of `key` with its right siblings, and the first key after them."""
    found: Sequence[int] = (root,)
    behind: bytes | None = None
    page_id = root
    while (branch := pages.branch(page_id)) is not None:
        separators, children = branch
        at = bisect_right(separators, key)
        found, page_id = children[at:], children[at]
        if at < len(separators):
            behind = separators[at]
    return found, behind


def _absent_tails(pages: Pages, heads: Iterable[int]) -> list[int]:
    """Return the absent overflow pages of nodes whose first page is in memory."""
    tails: list[int] = []
    size = pages.page_size
    end = len(pages.map) // size  # a damaged header may claim any overflow; the reader reports that
    for page_id in heads:
        if page_id < end:
            overflow = header.unpack(pages.map[page_id * size : page_id * size + HEADER_SIZE])[3]
            tails += range(page_id + 1, min(page_id + 1 + overflow, end))
    return pages.map.absent(tails, size) if tails else []
