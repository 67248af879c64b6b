"""Corrupt pages that name the same bytes again and again take no memory out of proportion."""

from __future__ import annotations

import struct
from pathlib import Path

from pyetcd._native import Map, branch_items, is_plain_leaf, leaf_items
from pyetcd.store.storage.bolt import page

COUNT = 100


def leaf_whose_values_are(size: int) -> bytes:
    """Each key is one byte, and its value is whatever follows it."""
    elements = (struct.pack("<4I", 0, page.ELEMENT_SIZE * (COUNT - at) + at, 1, size) for at in range(COUNT))
    return page.header.pack(2, page.LEAF, COUNT, 0) + b"".join(elements) + bytes(range(COUNT)) + bytes(1000)


def test_overlapping_values_are_cut_off_and_their_leaf_is_not_plain() -> None:
    assert is_plain_leaf(leaf_whose_values_are(0), COUNT, b"", None)
    leaf = leaf_whose_values_are(1000)
    keys, values, _ = leaf_items(leaf, COUNT)
    assert sum(map(len, keys + values)) == 2 * len(leaf)
    assert not is_plain_leaf(leaf, COUNT, b"", None)


def test_overlapping_separators_are_cut_off() -> None:
    branch = page.header.pack(2, page.BRANCH, COUNT, 0) + struct.pack("<IIQ", 0, 1000, 3) * COUNT
    keys, children = branch_items(branch, COUNT)
    assert sum(map(len, keys)) == 2 * len(branch)
    assert children == [3] * COUNT


def test_a_tail_ends_at_the_next_head(tmp_path: Path) -> None:
    path = tmp_path / "db"
    path.write_bytes(b"\xff" * 8 * 4096)
    with path.open("rb") as file:
        assert Map(file.fileno(), 8 * 4096).tails([5, 0, 2, 5], 4096) == [1, 3, 4, 6, 7]
