"""Computes and verifies the checksum that ends a snapshot's request between our members.

etcd's request has none, so the sender first probes the receiver, whose response has `TAKES_CHECKSUM` if it
takes one. An `Announcement` would not do, because a new member has no streams before its first snapshot. The
request's header `CHECKED_BYTES` then gives the size of the message and the database, and their CRC-32C
follows them.
"""

from __future__ import annotations

from typing import Final

from pyetcd._native import crc32c
from pyetcd.member.peer.frames import BadStream
from pyetcd.member.peer.headers import Headers, header

TAKES_CHECKSUM: Final = "x-pyetcd-snapshot-checksum"
CHECKED_BYTES: Final = "x-pyetcd-checked-bytes"
SUM_BYTES: Final = 4
DIGITS_MAX: Final = 18
CHANGED: Final = "checksum mismatch; the snapshot has changed on its way"


def encode_checksum(crc: int) -> bytes:
    return crc.to_bytes(SUM_BYTES, "big")


class CheckedBody:
    """Separates a body that is being received from the checksum behind its first `checked_bytes`."""

    def __init__(self, checked_bytes: int) -> None:
        self._missing_bytes = checked_bytes
        self._crc = 0
        self._checksum = b""

    def take(self, chunk: bytes) -> bytes:
        """Return the part of the next chunk that lies before the checksum. Raises BadStream."""
        data = chunk[: self._missing_bytes]
        self._missing_bytes -= len(data)
        self._crc = crc32c(data, self._crc)
        self._checksum += chunk[len(data) :]
        if len(self._checksum) > SUM_BYTES:
            raise BadStream(CHANGED)
        return data

    def verify(self) -> None:
        """Raise BadStream unless the body has ended with the right checksum."""
        if self._checksum != encode_checksum(self._crc):
            raise BadStream(CHANGED)


def checked_body(headers: Headers) -> CheckedBody | None:
    """Return what verifies the body of a request with these headers, or None if it has no checksum."""
    size = header(headers, CHECKED_BYTES)
    if not size:
        return None
    return CheckedBody(int(size) if size.isdecimal() and len(size) <= DIGITS_MAX else 0)  # 0 fits no body
