"""The peer request that releases an abandoned lock key. Go etcd lacks it, and responds with 404.

The request has the numbers of `Release`, big-endian in eight bytes each, and then the key. Status 503 asks
the sender to look at the key again.
"""

import struct
from typing import Final, NamedTuple

PLACE_RELEASE: Final = "/pyetcd/release"
_NUMBERS: Final = struct.Struct(">Qqq")


class Release(NamedTuple):
    """The key with these create and mod revisions is to go. No entry up to `seen` shows a retry for it."""

    key: bytes
    created: int
    written: int
    seen: int


def encode_release(release: Release) -> bytes:
    return _NUMBERS.pack(release.seen, release.created, release.written) + release.key


def decode_release(body: bytes) -> Release | None:
    """Return None for a body of another form."""
    key = body[_NUMBERS.size :]
    if b"/" not in key:
        return None
    seen, created, written = _NUMBERS.unpack_from(body)
    return Release(key, created, written, seen) if 0 < created <= written else None
