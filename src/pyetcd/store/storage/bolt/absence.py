"""Finds the pages that a lookup or scan needs and that are not in memory.

The search never touches an absent page, so it descends only as far as pages are present. The result is the
next batch to read. Ask again after reading it, because more pages may be missing below.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Sequence

from pyetcd._native import sorted_bytes
from pyetcd.store.storage.bolt.page import HEADER_SIZE, header
from pyetcd.store.storage.bolt.tree import MAX_DEPTH, SCAN_BYTES, Bucket, Pages


def absent(pages: Pages, bucket: Bucket, keys: Iterable[bytes]) -> list[int]:
    """Return the next absent pages that a lookup of `keys` needs."""
    sought = sorted_bytes(list(keys))
    if bucket.inline is not None or not sought:
        return []
    level, ends = [bucket.root], [len(sought)]  # the pages of one depth, and where the keys of each end
    for _ in range(MAX_DEPTH):
        missing = pages.map.absent(level, pages.page_size) or _absent_tails(pages, level)
        if missing:
            return missing
        level, ends = _below(pages, level, ends, sought)
        if not level:
            break
    return []


def _below(pages: Pages, level: list[int], ends: list[int], keys: list[bytes]) -> tuple[list[int], list[int]]:
    """Divide the sorted `keys` among the children of `level`. Leaves have none, and all lie at one depth."""
    below: list[int] = []
    below_ends: list[int] = []
    at = 0
    for page_id, end in zip(level, ends, strict=True):
        branch = pages.branch(page_id)
        if branch is None:
            break
        separators, children = branch
        place = 0
        while at < end:
            place = bisect_right(separators, keys[at], place)
            at += 1
            while at < end and (place == len(separators) or keys[at] < separators[place]):
                at += 1
            below.append(children[place])
            below_ends.append(at)
    return below, below_ends


def absent_after(pages: Pages, bucket: Bucket, start: bytes, leaves: int) -> list[int]:
    """Return the next absent pages that one slice of a scan needs: up to `leaves` leaves from `start` on.

    Once a leaf is in memory, it counts as often as it has rows.
    """
    at: bytes | None = start
    tail_pages = 2 * SCAN_BYTES // pages.page_size + 1  # keys and padding take room too
    while at is not None and leaves > 0 and tail_pages > 0:
        missing = absent(pages, bucket, (at,))
        if missing or bucket.inline is not None:
            return missing
        first = int(at == start)  # the leaf of `start` may have no row after it
        siblings, at = _siblings(pages, bucket.root, at)
        siblings = siblings[first : first + leaves]
        missing = pages.map.absent(siblings, pages.page_size)
        if missing:
            return missing
        tails: list[int] = []
        for sibling in siblings:
            if leaves > 0 and len(tails) < tail_pages:
                offset = sibling * pages.page_size
                _, _, count, overflow = header.unpack(pages.map[offset : offset + HEADER_SIZE])
                leaves -= max(count, 1)
                if overflow:
                    tails += pages.map.tails((sibling,), pages.page_size)
        if tails and (missing := pages.map.absent(tails, pages.page_size)):
            return missing
        tail_pages -= len(tails)
    return []


def _siblings(pages: Pages, root: int, key: bytes) -> tuple[Sequence[int], bytes | None]:
    """Return the leaf of `key` with its right siblings, and the first key after them."""
    found: Sequence[int] = (root,)
    behind: bytes | None = None
    behind_page: bytes | None = None
    page_id = root
    while (branch := pages.branch(page_id)) is not None:
        separators, children = branch
        at = bisect_right(separators, key)
        found, page_id, behind = children[at:], children[at], behind_page
        if at < len(separators):
            behind_page = separators[at]
    return found, behind


def _absent_tails(pages: Pages, heads: Sequence[int]) -> list[int]:
    """Return the absent overflow pages of nodes whose first page is in memory."""
    tails = pages.map.tails(heads, pages.page_size)
    return pages.map.absent(tails, pages.page_size) if tails else []
