"""Adds a permission to a role's list, in the order in which Go etcd 3.7 stores it.

The list is sorted by key. The order among equal keys matters too, because a later grant replaces only the
first of them. Members that differ in it would therefore come to allow different things.

Go etcd appends the permission, and sorts with Go's `sort.Sort`, which is a pattern-defeating quicksort. That
keeps the order of equal keys in a short list, and in a long one that is sorted up to its last item. In
between, it moves them in a way that only its input decides, and this module arrives at the same order.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pyetcd.proto.auth_pb2 import Permission

UNSTABLE_LENGTHS = range(13, 50)
_WORD = (1 << 64) - 1


def with_permission(permissions: Sequence[Permission], added: Permission) -> list[Permission]:
    """Return sorted `permissions` with one more."""
    items = [*permissions, added]
    if len(items) not in UNSTABLE_LENGTHS:
        return _stably_sorted(items)
    return _arranged(items, None, len(items).bit_length())


def with_permission_as_formerly(permissions: Sequence[Permission], added: Permission) -> list[Permission]:
    """Return sorted `permissions` with one more, in the order of pyetcd 0.6.0 and earlier."""
    return _stably_sorted([*permissions, added])


def _stably_sorted(items: list[Permission]) -> list[Permission]:
    return sorted(items, key=lambda item: item.key)


def _arranged(
    items: list[Permission],
    floor: bytes | None,
    tries: int,
    is_lopsided: bool = False,
    is_mixed: bool = False,
) -> list[Permission]:
    """Sort a part of the list, which may be changed meanwhile. `floor` is the key just before the part.

    The flags describe the split of which this is the larger part: whether the other part was tiny, and
    whether items changed sides. A lopsided split uses up one of the `tries`, and without any a heap sort
    takes over.
    """
    length = len(items)
    if length not in UNSTABLE_LENGTHS:
        return _stably_sorted(items)
    if not tries:
        return _heap_sorted(items)
    if is_lopsided:
        _scramble_middle(items)
        tries -= 1
    elif not is_mixed and items == _stably_sorted(items):
        return items
    quartiles = [length // 4 * number for number in (1, 2, 3)]
    _exchange(items, 0, sorted(quartiles, key=lambda at: items[at].key)[1])
    pivot, *rest = items
    if pivot.key == floor:
        equal, higher, _ = _split(rest, lambda item: item.key == floor)
        return [pivot, *equal, *_arranged(higher, floor, tries, is_lopsided, is_mixed)]
    lower, higher, is_mixed = _split(rest, lambda item: item.key < pivot.key)
    lower = lower[-1:] + lower[:-1]  # its last item changes places with the pivot
    flags = (min(len(lower), 1 + len(higher)) < length // 8, is_mixed)  # the pivot counts as higher
    if len(lower) < 1 + len(higher):
        return [*_arranged(lower, floor, tries), pivot, *_arranged(higher, pivot.key, tries, *flags)]
    return [*_arranged(lower, floor, tries, *flags), pivot, *_arranged(higher, pivot.key, tries)]


def _split(
    items: list[Permission], goes_first: Callable[[Permission], bool]
) -> tuple[list[Permission], list[Permission], bool]:
    """Return the two parts, and whether items changed sides. Those do so in pairs, from the outside in."""
    border = sum(map(goes_first, items))
    too_early = [at for at in range(border) if not goes_first(items[at])]
    too_late = [at for at in range(border, len(items)) if goes_first(items[at])]
    for one, other in zip(too_early, reversed(too_late), strict=True):
        _exchange(items, one, other)
    return items[:border], items[border:], bool(too_early)


def _scramble_middle(items: list[Permission]) -> None:
    """Exchange three items with others, which a xorshift generator draws. The length is its seed."""
    state = length = len(items)
    for offset in (-1, 0, 1):
        state ^= state << 13 & _WORD
        state ^= state >> 7
        state ^= state << 17 & _WORD
        _exchange(items, length // 4 * 2 + offset, state % (1 << length.bit_length()) % length)


def _heap_sorted(heap: list[Permission]) -> list[Permission]:
    for at in reversed(range(len(heap))):
        _sink(heap, at)
    descending = []
    while heap:
        _exchange(heap, 0, -1)
        descending.append(heap.pop())
        _sink(heap, 0)
    return descending[::-1]


def _sink(heap: list[Permission], at: int) -> None:
    """Move an item down until no child has a higher key. Of equal children, the left one rises."""
    family = [place for place in (at, 2 * at + 1, 2 * at + 2) if place < len(heap)]
    highest = max(family, key=lambda place: heap[place].key, default=at)
    if highest != at:
        _exchange(heap, at, highest)
        _sink(heap, highest)


def _exchange(items: list[Permission], one: int, other: int) -> None:
    items[one], items[other] = items[other], items[one]
