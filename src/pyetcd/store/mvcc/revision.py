"""Revisions as numbers, and as keys of the `key` bucket.

A revision is (main, sub): the transaction and the change within it. In memory it is one int, so that a live
key costs one int and comparing is one operation:

    main << 27  |  sub << 1  |  1 for a tombstone

Such an int takes 32 bytes up to main revision 2**33, and simply grows beyond that. Sub revisions end at 2**26
(67 million changes in one transaction). A *bound* is an inclusive upper limit on the same scale:
`bound_of(main)` covers all of `main`.

In the bucket a revision takes 17 bytes: big-endian main, `_`, and big-endian sub. A tombstone has a trailing
`t` (etcd's server/storage/mvcc/revision.go).
"""

from __future__ import annotations

from struct import Struct
from typing import Final

from pyetcd._native import joined_numbers, split_numbers

SHIFT: Final = 27
SUB_MASK: Final = (1 << SHIFT) - 1
MAX_SUB: Final = SUB_MASK >> 1
TOMBSTONE: Final = 1

REVISION_BYTES: Final = 17
_BUCKET_KEY: Final = Struct(">QBQ")
_pack: Final = _BUCKET_KEY.pack
_UNDERSCORE: Final = 0x5F
_FIRST_PUT: Final = b"_" + bytes(8)


class MalformedRevision(ValueError):
    """A key in the `key` bucket is not a valid revision."""


def revision_of(main: int, sub: int = 0) -> int:
    """The number of a put's revision."""
    return main << SHIFT | sub << 1


def main_of(revision: int) -> int:
    return revision >> SHIFT


def bound_of(main: int) -> int:
    """The highest number within main revision `main`."""
    return (main << SHIFT) | SUB_MASK


def whole_main(bound: int) -> int:
    """Return the last main revision that is complete at `bound`. A reader at `bound` must pin it."""
    return ((bound + 1) >> SHIFT) - 1


def bucket_key(revision: int) -> bytes:
    """The key of this revision in the `key` bucket (0.3 us)."""
    main, sub = revision >> SHIFT, (revision & SUB_MASK) >> 1
    if not revision & SUB_MASK:  # most transactions are one put
        return main.to_bytes(8, "big") + _FIRST_PUT
    key = _pack(main, _UNDERSCORE, sub)
    return key + b"t" if revision & TOMBSTONE else key


def bucket_keys(revisions: list[int]) -> list[bytes]:
    """The keys of many puts (none may be a tombstone), 0.05 us each."""
    return split_numbers(revisions, SHIFT, _UNDERSCORE) or [bucket_key(revision) for revision in revisions]


def parse_bucket_keys(keys: list[bytes]) -> list[int]:
    """Like `parse_bucket_key` for each key. Puts take 0.05 us each."""
    numbers = joined_numbers(keys, SHIFT, _UNDERSCORE)
    return [number or parse_bucket_key(keys[at]) for at, number in enumerate(numbers)]


def parse_bucket_key(key: bytes) -> int:
    """Return the revision number of a bucket key. Raises MalformedRevision."""
    length = len(key)
    if length == REVISION_BYTES + 1 and key[REVISION_BYTES] == 0x74:
        mark = TOMBSTONE
    elif length == REVISION_BYTES:
        mark = 0
    else:
        raise MalformedRevision(f"a revision key of {length} bytes: {key.hex()}")
    main, sub = big_endian(key, 0, 8), big_endian(key, 9, REVISION_BYTES)
    if key[8] != _UNDERSCORE:
        raise MalformedRevision(f"no separator in revision key {key.hex()}")
    if main >> 63 or sub > MAX_SUB:
        raise MalformedRevision(f"revision out of range: main={main} sub={sub}")
    return main << SHIFT | sub << 1 | mark


def big_endian(data: bytes, at: int, end: int) -> int:
    """Decode `data[at:end]`. Compiled, this loop takes half the time of `int.from_bytes` with its slice."""
    number = 0
    for place in range(at, end):
        number = number << 8 | data[place]
    return number
