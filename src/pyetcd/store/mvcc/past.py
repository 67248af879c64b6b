"""Stores the older revisions of one key compactly.

A single revision is an int. Several are a bytearray of ascending big-endian numbers, `WIDTH` bytes each. That
takes a third of the memory of a list of ints, and the cycle collector need not visit millions of lists.
"""

from __future__ import annotations

from typing import Final

type Past = int | bytearray

WIDTH: Final = 12  # a main revision takes up to 63 bits, a sub revision 27


def push(history: dict[bytes, Past], key: bytes, revision: int) -> None:
    """Append a revision to a key's history (0.2 us)."""
    past = history.get(key)
    if past is None:
        history[key] = revision
    elif isinstance(past, int):
        history[key] = bytearray((past << 8 * WIDTH | revision).to_bytes(2 * WIDTH, "big"))
    else:
        past += revision.to_bytes(WIDTH, "big")


def place_of(past: bytearray, bound: int) -> int:
    """Return the offset of the latest revision up to `bound`, or a negative number if there is none."""
    if bound < 0:  # a client may ask for any revision
        return bound
    wanted = bound.to_bytes(WIDTH, "big")
    low, high = 0, len(past) // WIDTH
    if past[-WIDTH:] <= wanted:  # the usual case: most reads go back only a little
        return len(past) - WIDTH
    while low < high:
        middle = (low + high) // 2
        if past[middle * WIDTH : (middle + 1) * WIDTH] <= wanted:
            low = middle + 1
        else:
            high = middle
    return (low - 1) * WIDTH


def latest(past: Past, bound: int) -> int:
    """The latest revision up to `bound`, 0 when there is none."""
    if isinstance(past, int):
        return past if past <= bound else 0
    at = place_of(past, bound)
    return int.from_bytes(past[at : at + WIDTH], "big") if at >= 0 else 0


def count_from(past: Past, revision: int) -> int:
    """The number of revisions from `revision` on, which is one of them."""
    return 1 if isinstance(past, int) else (len(past) - place_of(past, revision)) // WIDTH


def first(past: Past) -> int:
    """The oldest revision."""
    return past if isinstance(past, int) else int.from_bytes(past[:WIDTH], "big")
