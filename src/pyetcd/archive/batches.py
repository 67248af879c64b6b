"""Moments, and the batches of entries between them. A busy member makes a batch in every turn."""

from __future__ import annotations

import hashlib
import struct
from itertools import accumulate, pairwise
from typing import Final, NamedTuple

LENGTH_BYTES: Final = 4


class Moment(NamedTuple):
    """The state after the log entry with the index `entry`."""

    entry: int
    revision: int
    unix_ms: int


class AppliedEntries:
    """Consecutive entries that were applied together. `lengths` says how `data` divides into them.

    `is_late` says that they may have been acknowledged long before `unix_ms`. It is not stored.
    """

    __slots__ = ("data", "entry", "is_late", "lengths", "previous", "revision", "unix_ms")

    def __init__(
        self, entry: int, revision: int, unix_ms: int, lengths: bytes, data: bytes, is_late: bool = False
    ) -> None:
        self.entry = entry
        self.revision = revision
        self.unix_ms = unix_ms
        self.lengths = lengths
        self.data = data
        self.is_late = is_late
        self.previous = entry - len(lengths) // LENGTH_BYTES  # the index of the entry before the first

    @property
    def end(self) -> Moment:
        return Moment(self.entry, self.revision, self.unix_ms)

    def entries_after(self, index: int) -> list[bytes]:
        lengths = struct.unpack(f"<{self.entry - self.previous}I", self.lengths)
        offsets = list(accumulate(lengths, initial=0))[max(index - self.previous, 0) :]
        return [self.data[start:end] for start, end in pairwise(offsets)]


def batch_of(
    entry: int, revision: int, unix_ms: int, entries: list[bytes], is_late: bool = False
) -> AppliedEntries:
    lengths = struct.pack(f"<{len(entries)}I", *[len(each) for each in entries])
    return AppliedEntries(entry, revision, unix_ms, lengths, b"".join(entries), is_late)


def fingerprint_of(entry: bytes) -> str:
    return hashlib.sha256(entry).hexdigest()[:32]


Batch = AppliedEntries  # its former name
