"""Encodes and decodes branch and leaf pages.

Layout, little endian. Header, 16 bytes: page id (8), flags (2), count (2), overflow (4, how many pages
follow that belong to this one). Then `count` elements of 16 bytes, then keys and values. A leaf element is
flags, pos, key length, value length; a branch element is pos, key length, child page (8). `pos` counts from
the start of its own element.

The crate does the work, a page at a time.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from functools import lru_cache
from typing import Final

from pyetcd._native import branch_items, branch_page, leaf_items, leaf_page

BRANCH: Final = 0x01
LEAF: Final = 0x02
META: Final = 0x04
FREELIST: Final = 0x10

BUCKET: Final = 0x01  # flag of a leaf element whose value is a bucket
HEADER_SIZE: Final = 16
ELEMENT_SIZE: Final = 16
MAX_COUNT: Final = 0xFFFF - 1  # bbolt refuses to write more elements on a page

MAX_KEY_SIZE: Final = 32768
MAX_VALUE_SIZE: Final = (1 << 31) - 2

header: Final = struct.Struct("<QHHI")
bucket_header: Final = struct.Struct("<QQ")  # root page (0: inline), sequence


@lru_cache(maxsize=512)
def leaf_elements(count: int) -> struct.Struct:
    """All elements of a leaf page at once: flags, pos, key length, value length, flags, …"""
    return struct.Struct(f"<{4 * count}I")


@lru_cache(maxsize=512)
def branch_elements(count: int) -> struct.Struct:
    """All elements of a branch page at once: pos, key length, child, pos, …"""
    return struct.Struct("<" + "IIQ" * count)


def decode_leaf(page: bytes, count: int) -> tuple[list[bytes], list[bytes], Sequence[int]]:
    """Keys, values and flags of a leaf page, given with its overflow pages."""
    return leaf_items(page, count)


def decode_branch(page: bytes, count: int) -> tuple[list[bytes], Sequence[int]]:
    """Separator keys and child pages of a branch page."""
    return branch_items(page, count)


def encode_leaf(
    page_id: int, keys: Sequence[bytes], values: Sequence[bytes], flags: Sequence[int] | None, overflow: int
) -> bytes:
    """Encode a leaf page without padding. If `flags` is None, all flags are 0."""
    return leaf_page(page_id, keys, values, flags, overflow)


def encode_branch(page_id: int, keys: Sequence[bytes], children: Sequence[int], overflow: int) -> bytes:
    """A branch page, not yet padded to whole pages."""
    return branch_page(page_id, keys, children, overflow)
