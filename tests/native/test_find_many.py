"""Page lookups are correct on valid pages and safe on corrupt ones."""

from __future__ import annotations

import struct
from array import array
from itertools import batched

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyetcd._native import crc32c, find_many, is_plain_leaf, leaf_items
from pyetcd.store.storage.bolt import page

PAGE = 128
KEYS = st.binary(min_size=1, max_size=12)
ITEMS = st.dictionaries(KEYS, st.binary(max_size=300), min_size=1, max_size=40)


def made_page(page_id: int, kind: int, elements: list[bytes], content: list[bytes]) -> bytes:
    """Return a page as bbolt lays it out, without padding. The product's encoder has no part in this."""
    body = b"".join(elements + content)
    return struct.pack("<QHHI", page_id, kind, len(elements), (15 + len(body)) // PAGE) + body


def distances(content: list[bytes]) -> list[int]:
    """Return how far each item of a page lies behind the start of its element."""
    return [16 * (len(content) - at) + sum(map(len, content[:at])) for at in range(len(content))]


def leaf_page(page_id: int, items: dict[bytes, bytes]) -> bytes:
    content = [key + value for key, value in items.items()]
    pairs = zip(distances(content), items, strict=True)
    elements = [struct.pack("<IIII", 0, distance, len(key), len(items[key])) for distance, key in pairs]
    return made_page(page_id, 2, elements, content)


def branch_page(page_id: int, children: dict[bytes, int]) -> bytes:
    pairs = zip(distances(list(children)), children, strict=True)
    elements = [struct.pack("<IIQ", distance, len(key), children[key]) for distance, key in pairs]
    return made_page(page_id, 1, elements, list(children))


class Tree:
    """A tree of pages of `PAGE` bytes with few children each, so that it is some levels deep."""

    def __init__(self, items: dict[bytes, bytes]) -> None:
        self.pages = bytearray(2 * PAGE)
        level = self._add(leaf_page, items)
        while len(level) > 1:
            level = self._add(branch_page, level)
        [self.root] = level.values()
        self.sums = array("I", [crc32c(self.pages[at : at + PAGE]) for at in range(0, len(self.pages), PAGE)])

    def _add(self, encode, items: dict) -> dict[bytes, int]:
        """Add a level, and return the IDs of its pages by their first keys."""
        level = {}
        for some in batched(sorted(items.items()), 3, strict=False):
            level[some[0][0]] = page_id = len(self.pages) // PAGE
            self.pages += encode(page_id, dict(some))
            self.pages += bytes(-len(self.pages) % PAGE)
        return level

    def find(self, keys: list[bytes], sums: bool = True, root: int = -1) -> list[bytes | None] | None:
        return find_many(self.pages, PAGE, self.root if root < 0 else root, keys, self.sums if sums else None)


@settings(max_examples=200, deadline=None)
@given(ITEMS, st.lists(KEYS, max_size=30), st.booleans())
def test_every_key_is_found_in_any_order_and_no_other(
    items: dict[bytes, bytes], others: list[bytes], sums: bool
) -> None:
    asked = [*items, *others, *reversed(list(items))]
    assert Tree(items).find(asked, sums) == [items.get(key) for key in asked]


@settings(max_examples=300, deadline=None)
@given(ITEMS, st.data())
def test_a_changed_byte_is_never_served(items: dict[bytes, bytes], data: st.DataObject) -> None:
    tree = Tree(items)
    at = data.draw(st.integers(2 * PAGE, len(tree.pages) - 1))
    tree.pages[at] ^= data.draw(st.integers(1, 255))
    found = tree.find(list(items))
    assert found is None or found == list(items.values())
    assert tree.find(list(items)[:1]) in (None, list(items.values())[:1])


@settings(max_examples=500, deadline=None)
@given(ITEMS, st.data())
def test_without_checksums_no_page_does_harm(items: dict[bytes, bytes], data: st.DataObject) -> None:
    tree = Tree(items)
    for _ in range(data.draw(st.integers(1, 4))):
        at = data.draw(st.integers(2 * PAGE, len(tree.pages) - 1))
        tree.pages[at : at + 4] = data.draw(st.binary(min_size=4, max_size=4))
    found = tree.find(list(items), sums=False)
    assert found is None or len(found) == len(items)


@given(ITEMS, st.integers(0, (1 << 64) - 1))
def test_an_invalid_root_page_gives_no_result(items: dict[bytes, bytes], root: int) -> None:
    tree = Tree(items)
    if not 2 <= root < len(tree.pages) // PAGE:
        assert tree.find(list(items), root=root) is None


def test_a_page_that_leads_back_to_itself_ends_the_search() -> None:
    tree = Tree({b"a": b"1"})
    loop = branch_page(3, {b"a": 3, b"b": 3})
    tree.pages[3 * PAGE :] = loop + bytes(PAGE - len(loop))
    assert tree.find([b"a"], sums=False, root=3) is None


def test_an_empty_leaf_has_no_keys() -> None:
    tree = Tree({b"a": b"1"})
    tree.pages[2 * PAGE :] = leaf_page(2, {}).ljust(PAGE, b"\0")
    assert tree.find([b"a"], sums=False) == [None]


@settings(max_examples=500, deadline=None)
@given(ITEMS, st.binary(max_size=1), st.none() | KEYS, st.data())
def test_a_changed_leaf_is_decoded_and_judged_as_its_elements_say(
    items: dict[bytes, bytes], low: bytes, high: bytes | None, data: st.DataObject
) -> None:
    keys, count = sorted(items), len(items)
    leaf = leaf_page(2, dict(sorted(items.items())))
    assert page.encode_leaf(2, keys, [items[key] for key in keys], None, (len(leaf) - 1) // PAGE) == leaf
    assert is_plain_leaf(leaf, count, low, high) == (low <= keys[0] and (high is None or keys[-1] < high))
    at = data.draw(st.integers(page.HEADER_SIZE, page.HEADER_SIZE + page.ELEMENT_SIZE * count - 1))
    leaf = leaf[:at] + data.draw(st.binary(min_size=1, max_size=1)) + leaf[at + 1 :]
    numbers = page.leaf_elements(count).unpack_from(leaf, page.HEADER_SIZE)
    keys, values, flags, sound = [], [], list(numbers[::4]), True
    for at in range(count):
        _, offset, key_size, value_size = numbers[4 * at : 4 * at + 4]
        end = page.HEADER_SIZE + page.ELEMENT_SIZE * at + offset + key_size
        keys.append(leaf[end - key_size : end])
        values.append(leaf[end : end + value_size])
        sound = sound and key_size > 0 and end + value_size <= len(leaf)
    assert leaf_items(leaf, count) == (keys, values, flags)
    assert is_plain_leaf(leaf, count, b"", None) == (sound and not any(flags) and keys == sorted(set(keys)))


def test_a_leaf_with_more_elements_than_room_is_refused() -> None:
    assert not is_plain_leaf(bytes(40), 2, b"", None)
    with pytest.raises(ValueError, match="do not fit"):
        leaf_items(bytes(40), 2)


@settings(max_examples=500, deadline=None)
@given(st.dictionaries(KEYS, st.integers(0, 2**64 - 1), min_size=1), st.data())
def test_a_branch_is_encoded_and_decoded_as_its_elements_say(
    items: dict[bytes, int], data: st.DataObject
) -> None:
    count = len(items)
    branch = branch_page(7, items)
    assert page.encode_branch(7, list(items), list(items.values()), (len(branch) - 1) // PAGE) == branch
    assert page.decode_branch(branch, count) == (list(items), list(items.values()))
    at = data.draw(st.integers(page.HEADER_SIZE, page.HEADER_SIZE + page.ELEMENT_SIZE * count - 1))
    branch = branch[:at] + data.draw(st.binary(min_size=1, max_size=1)) + branch[at + 1 :]
    numbers = page.branch_elements(count).unpack_from(branch, page.HEADER_SIZE)
    starts = [page.HEADER_SIZE + page.ELEMENT_SIZE * at + numbers[3 * at] for at in range(count)]
    keys = [branch[start : start + size] for start, size in zip(starts, numbers[1::3], strict=True)]
    assert page.decode_branch(branch, count) == (keys, list(numbers[2::3]))


def test_a_branch_with_more_elements_than_room_is_refused() -> None:
    with pytest.raises(ValueError, match="do not fit"):
        page.decode_branch(bytes(40), 2)
