"""Reads the frames of one segment and verifies their checksums, up to the trailing zeros or the first fault.

This module only describes a fault (`Stop`). `tail` decides whether it is a torn end or damage. The file is
read through a bounded window, and only the results (entries and markers) stay in memory.

Frames are decoded by hand, because a start reads every record since the last snapshot. A 300-byte entry takes
3 us on the shortcut for ordinary entries, and 6 us otherwise. That saves half a second for a full segment.
"""

from __future__ import annotations

import re
from array import array
from collections.abc import Callable
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from pyetcd._native import crc32c
from pyetcd.proto.splice import MORE, SMALL, varint
from pyetcd.store.storage.files import Files
from pyetcd.store.storage.wal.errors import WalCorrupt
from pyetcd.store.storage.wal.frames import (
    CRC,
    ENTRY,
    LENGTH_MASK,
    METADATA,
    SECRET_BYTES,
    SNAPSHOT,
    STATE,
    WORD_BYTES,
    Marker,
    Record,
    blob,
    decode_record,
    fields,
    frame_size,
    number,
    read_frame,
    read_marker,
    read_word,
)
from pyetcd.store.storage.wal.segments import Segment

WINDOW_BYTES = 4 << 20
_LAST: Final = [bytes((i, 0x1A)) for i in range(16)]
_ENTRY_HEAD: Final = b"\x08\x02\x10"
_FRAME_BYTES_MIN: Final = 24  # the bytes that `read_frame` reads, rounded up to a frame
_TOP_BYTE: Final = [0] + [
    0x80 | 8 - rest for rest in range(1, 8)
]  # of a frame's word, by its length modulo 8
_VARINT = rb"[\x80-\xff]{0,9}[\0-\x7f]"
_STATE: Final = re.compile(rb"\x08(?!\0)%b\x10%b\x18%b" % (_VARINT, _VARINT, _VARINT), re.DOTALL)

# Constructs the caller's entry from (term, index, type, data, size). `size` is the length of the encoding, or
# -1 if the encoding is not canonical.
type EntryFactory[E] = Callable[[int, int, int, bytes, int], E]


@dataclass(slots=True)
class Stop:
    """Where and why reading a segment ended. `damage` is empty at a clean end (zeros or end of file).

    `is_whole` says that the record there has the right checksum, and yet cannot be used.
    """

    offset: int
    damage: str = ""
    is_whole: bool = False


class Contents[E]:
    """The content of one segment.

    Each of `runs` is a position in `entries` with its raft index and term. Up to the next one, the indexes
    are consecutive, the term is the same, and no marker lies between the entries. A run may be empty.
    `offsets` holds the file offset of each entry's frame, and `crcs` the log's checksum before it.
    """

    def __init__(self, segment: Segment) -> None:
        self.segment = segment
        self.entries: list[E] = []
        self.runs: list[tuple[int, int, int]] = []
        self.offsets: array[int] = array("Q")
        self.crcs: array[int] = array("I")
        self.markers: list[tuple[Marker, int]] = []  # with the offset of each
        self.metadata: bytes | None = None
        self.state: bytes | None = None  # the last hard state, encoded
        self.secret = b""  # of the marks in it
        self.first_crc = 0
        self.last_crc = 0
        self.stop = Stop(0)


def read_segment[E](files: Files, segment: Segment, fd: int, make: EntryFactory[E]) -> Contents[E]:
    """Read a segment up to its end or its first fault."""
    contents: Contents[E] = Contents(segment)
    reader = _Reader(contents, make, 0)
    size = files.size(fd)
    at = 0
    window = WINDOW_BYTES
    while at < size:
        buffer = files.pread(fd, window, at)
        used, wanted = reader.take(buffer, at, size)
        at += used
        if not wanted:
            break
        window = max(WINDOW_BYTES, wanted)
    else:
        reader.stop(at)
    return contents


def read_part[E](
    files: Files, segment: Segment, fd: int, start: int, end: int, crc: int, make: EntryFactory[E]
) -> Contents[E]:
    """Read the frames between two offsets, or up to a fault. `crc` is the log's checksum at `start`."""
    contents: Contents[E] = Contents(segment)
    buffer = files.pread(fd, end - start, start)
    _Reader(contents, make, crc).take(buffer, start, start + len(buffer))
    return contents


class _Reader[E]:
    """Goes through one segment window by window."""

    def __init__(self, contents: Contents[E], make: EntryFactory[E], crc: int) -> None:
        self._contents = contents
        self._make = make
        self._crc = self._crc_before = crc  # after the last record, and before it
        self._term = -1
        self._term_head = b""
        self._next_index = 0
        self._add_entry = contents.entries.append
        self._add_offset = contents.offsets.append
        self._add_crc = contents.crcs.append

    def stop(self, offset: int, damage: str = "", is_whole: bool = False) -> tuple[int, int]:
        self._contents.last_crc = self._crc
        self._contents.stop = Stop(offset, damage, is_whole)
        return 0, 0

    def take(self, buffer: bytes, base: int, size: int) -> tuple[int, int]:
        """Read the complete frames in `buffer`, which starts at offset `base` of a file of `size` bytes.

        Return the bytes consumed and the minimum size of the next window. That size is 0 once reading has
        stopped.
        """
        at = 0
        limit = len(buffer)
        while True:
            at = self._plain_entries(buffer, at, base)
            if at + WORD_BYTES > limit:
                break
            word = read_word(buffer, at)[0]
            if word == 0:
                return self.stop(base + at)
            sized = frame_size(word)
            if sized is None:
                return self.stop(base + at, f"no record begins with the word {word:#018x}")
            end = at + WORD_BYTES + sized[0]
            behind = end + sized[1]
            if behind > limit:
                if base + behind <= size:
                    return at, behind - at
                text = f"a record of {sized[0]} bytes would end beyond the end of the file ({size} bytes)"
                return self.stop(base + at, text)
            record = decode_record(buffer, at + WORD_BYTES, end)
            if record is None:
                return self.stop(base + at, "a record cannot be read")
            data = buffer[record.start : record.end]
            if damage := self._verify(record, data, base + at):
                return self.stop(base + at, damage)
            if damage := self._take(record.kind, data, base + at):
                return self.stop(base + at, damage, is_whole=True)
            at = behind
        if base + limit < size:
            return at, WORD_BYTES
        return self.stop(base + at, "the file ends inside a frame's word" if buffer[at:].strip(b"\0") else "")

    def _plain_entries(self, buffer: bytes, at: int, base: int) -> int:
        """Read consecutive ordinary entries: same term, next index, and small non-empty data.

        Return the offset of the first other record. This fast path decodes nothing. It builds the expected
        bytes from the previous entry, the frame's length and the checksum, and compares them.
        """
        term, index, crc = self._term, self._next_index, self._crc
        before = self._term_head
        make, add, add_offset, add_crc = self._make, self._add_entry, self._add_offset, self._add_crc
        middle, high = b"", -1
        start = at
        last = len(buffer) - _FRAME_BYTES_MIN
        while at <= last:
            word, kind, crc_bytes, low, more = read_frame(buffer, at)
            length = word & LENGTH_MASK
            end = at + WORD_BYTES + length
            if low < 128:
                body_at = at + 18
            else:
                body_at = at + 19
                low = low & 127 | more << 7
            if body_at + low != end or kind != _ENTRY_HEAD:
                break
            if index >> 14 != high:
                high = index >> 14
                middle = varint(high) + b"\x22"
            head = before + MORE[index & 16383] + middle if high else before + SMALL[index] + b"\x22"
            rest = low - len(head)
            if not 2 <= rest < 16386:
                break
            head += SMALL[rest - 1 if rest < 129 else rest - 2]
            body = buffer[body_at:end]
            if not body.startswith(head):
                break
            computed = crc32c(body, crc)
            if crc_bytes != MORE[computed & 16383] + MORE[computed >> 14 & 16383] + _LAST[computed >> 28]:
                break
            if word >> 56 != _TOP_BYTE[length & 7]:
                break
            add_crc(crc)
            crc = computed
            add(make(term, index, 0, body[len(head) :], low))
            add_offset(base + at)
            index += 1
            at = end + (-length & 7)
        if at > start:
            self._crc = crc
            self._next_index = index
        return at

    def _verify(self, record: Record, data: bytes, offset: int) -> str:
        """Compare and advance the checksum. Return the record's fault, or an empty string."""
        contents = self._contents
        if record.kind == CRC:
            if data:
                if len(data) != SECRET_BYTES or contents.secret not in (b"", data):
                    return "a crc record holds unexpected data"
                contents.secret = data
            if offset == 0:
                contents.first_crc = record.crc
            elif record.crc != self._crc:
                return f"crc mismatch: the log so far has {self._crc:x}, the crc record says {record.crc:x}"
            self._crc = record.crc
            return ""
        if offset == 0:
            return "the segment does not begin with a crc record"
        crc = crc32c(data, self._crc)
        if crc != record.crc:
            return f"crc mismatch: expected: {record.crc:x} computed: {crc:x}"
        self._crc_before, self._crc = self._crc, crc
        return ""

    def _take(self, kind: int, data: bytes, offset: int) -> str:
        """Store a record whose checksum is correct. Return its fault, or an empty string."""
        contents = self._contents
        try:
            if kind == ENTRY:
                return self._take_entry(data, offset)
            if kind == STATE:
                if _STATE.fullmatch(data) is None:
                    return "a record of type state holds no valid hard state"
                contents.state = data
            elif kind == METADATA:
                if contents.metadata is not None and contents.metadata != data:
                    return "conflicting metadata found"
                contents.metadata = data
            elif kind == SNAPSHOT:
                contents.markers.append((read_marker(data), offset))
                contents.runs.append((len(contents.entries), self._next_index, self._term))
            elif kind != CRC:
                return f"unexpected block type {kind}"
        except ValueError as error:
            return f"a record's data cannot be read: {error}"
        return ""

    def _take_entry(self, body: bytes, offset: int) -> str:
        """Decode an entry in the encoding of any etcd version."""
        found = fields(body)
        term, index, kind = number(found, 2), number(found, 3), number(found, 1)
        data = blob(found, 4)
        if not index or kind > 2 or not found.keys() <= {1, 2, 3, 4}:
            return "a record of type entry holds no valid entry"
        if kind and not data and (kind == 1 or index != self._next_index):
            # It has the shape of a hard state, and checksums do not cover the kind of a record.
            return "a record of type entry holds no valid entry"
        if index != self._next_index or term != self._term:
            self._contents.runs.append((len(self._contents.entries), index, term))
        if term != self._term:
            self._term = term
            self._term_head = b"\x10" + varint(term) + b"\x18"
        self._next_index = index + 1
        canonical = bool(kind or 1 not in found) and bool(data or 4 not in found)
        self._add_entry(self._make(term, index, kind, data, len(body) if canonical else -1))
        self._add_offset(offset)
        self._add_crc(self._crc_before)
        return ""


def check_chain[E](contents: list[Contents[E]]) -> None:
    """Raise WalCorrupt unless each segment continues its predecessor's checksum and has its metadata."""
    for before, after in pairwise(contents):
        path = after.segment.path
        if before.last_crc != after.first_crc:
            found, wanted = after.first_crc, before.last_crc
            text = f"it continues checksum {found:x}, but {before.segment.path} ends with {wanted:x}"
            raise WalCorrupt(path, 0, text)
        if before.metadata != after.metadata:
            raise WalCorrupt(path, 0, "conflicting metadata found")
