"""Encodes and decodes the frames and records of a write-ahead log, with their rolling checksum.

A segment is a sequence of frames. A frame is a little-endian 64-bit word, a `walpb.Record`, and zero padding
to a multiple of 8 bytes. The word's lower 56 bits are the record's length. Its top byte is 0x80 plus the
padding length, or 0 without padding. A word never straddles a disk sector, so a non-zero word was written
whole.

Each record carries the CRC-32C of all `data` so far, including its own. A segment continues from the value in
its leading CRC record. The layout follows etcd's server/storage/wal/encoder.go.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol

from pyetcd._native import crc32c, log_frames
from pyetcd.proto.splice import SMALL, field_varint, read_varint, varint

METADATA: Final = 1
ENTRY: Final = 2
STATE: Final = 3
CRC: Final = 4
SNAPSHOT: Final = 5

WORD_BYTES: Final = 8
SECRET_BYTES: Final = 6  # a mark then takes 24 bytes
MARK_BYTES_MAX: Final = WORD_BYTES + 2 + 6 + 2 + SECRET_BYTES  # word, kind, checksum, secret
LENGTH_MASK: Final = (1 << 56) - 1
_PADDED: Final = 0x80

read_word: Final = struct.Struct("<Q").unpack_from
# Unpacks the word, a record's first three bytes, a five-byte CRC with the next tag, and two length bytes.
read_frame: Final = struct.Struct("<Q3s6sBB").unpack_from
_write_word: Final = struct.Struct("<Q").pack

_DATA: Final = b"\x1a"
_PADDING: Final = [bytes(i) for i in range(8)]
_ENTRY_HEAD: Final = b"\x08\x02\x10"


class EntryLike(Protocol):
    """The fields of a raft entry that the log stores."""

    @property
    def term(self) -> int: ...
    @property
    def index(self) -> int: ...
    @property
    def type(self) -> int: ...
    @property
    def data(self) -> bytes: ...


class HardStateLike(Protocol):
    """The fields of raft's hard state that the log stores."""

    @property
    def term(self) -> int: ...
    @property
    def vote(self) -> int: ...
    @property
    def commit(self) -> int: ...


class HardState(NamedTuple):
    """raftpb.HardState: the current term, the vote in that term, and the commit index."""

    term: int = 0
    vote: int = 0
    commit: int = 0


@dataclass(frozen=True, slots=True)
class Marker:
    """A snapshot record, which says that the state machine was saved at this index.

    `conf_state` is an encoded raftpb.ConfState. It is empty in a log's first marker and in those of an old
    etcd.
    """

    index: int = 0
    term: int = 0
    conf_state: bytes = b""


def state_bytes(state: HardStateLike) -> bytes:
    """raftpb.HardState as etcd writes it: all three fields, zero or not."""
    return b"\x08%b\x10%b\x18%b" % (varint(state.term), varint(state.vote), varint(state.commit))


def marker_bytes(marker: Marker) -> bytes:
    """walpb.Snapshot as etcd writes it."""
    conf = b"\x1a%b%b" % (varint(len(marker.conf_state)), marker.conf_state) if marker.index else b""
    return b"\x08%b\x10%b%b" % (varint(marker.index), varint(marker.term), conf)


class Encoder:
    """Encodes frames and maintains their rolling checksum. Marks carry `secret`, which may be empty."""

    __slots__ = ("crc", "secret")

    def __init__(self, crc: int = 0, secret: bytes = b"") -> None:
        self.crc = crc
        self.secret = secret

    def record(self, kind: int, data: bytes) -> bytes:
        """Encode one record as a frame."""
        self.crc = crc32c(data, self.crc)
        return _framed(b"\x08%b\x10%b\x1a%b%b" % (SMALL[kind], varint(self.crc), varint(len(data)), data))

    def mark(self) -> bytes:
        """Encode a mark: a CRC record that carries the secret. The secret does not enter the checksum."""
        secret = b"\x1a%b%b" % (SMALL[len(self.secret)], self.secret) if self.secret else b""
        record = b"\x08%b\x10%b%b" % (SMALL[CRC], varint(self.crc), secret)
        return _framed(record)

    def head(self, metadata: bytes, state: HardStateLike | None) -> bytes:
        """Encode the head of a segment: the checksum so far, the metadata and the latest hard state."""
        frames = self.mark() + self.record(METADATA, metadata)
        return frames if state is None else frames + self.record(STATE, state_bytes(state))

    def entries(self, entries: Iterable[EntryLike], parts: list[bytes]) -> int:
        """Append the frames of `entries` to `parts` and return their length in bytes."""
        bodies: list[bytes] = []
        term = kind = -1
        before = b""
        for entry in entries:
            if entry.term != term or entry.type != kind:
                term, kind = entry.term, entry.type
                before = b"%b\x10%b\x18" % (field_varint(1, kind), varint(term))
            index, data = varint(entry.index), entry.data
            bodies.append(
                b"%b%b\x22%b%b" % (before, index, varint(len(data)), data) if data else before + index
            )
        frames, self.crc = log_frames(_ENTRY_HEAD, _DATA, bodies, self.crc)
        parts.append(frames)
        return len(frames)


def _framed(record: bytes) -> bytes:
    padding = -len(record) & 7
    return _write_word(_word(len(record), padding)) + record + _PADDING[padding]


def _word(length: int, padding: int) -> int:
    return length | (_PADDED | padding) << 56 if padding else length


def frame_size(word: int) -> tuple[int, int] | None:
    """Return a frame's record length and padding, or None if the word is invalid."""
    length = word & LENGTH_MASK
    top = word >> 56
    padding = -length & 7
    if length < 4 or top != (_PADDED | padding if padding else 0):
        return None
    return length, padding


class Record(NamedTuple):
    """A decoded walpb.Record: `data` is `buffer[start:end]`."""

    kind: int
    crc: int
    start: int
    end: int


def decode_record(buffer: bytes, at: int, end: int) -> Record | None:
    """Decode the record that fills `buffer[at:end]`. Return None if it is malformed."""
    kind = crc = 0
    start = stop = at
    try:
        while at < end:
            tag = buffer[at]
            value, at = read_varint(buffer, at + 1)
            if tag == 0x08:
                kind = value
            elif tag == 0x10:
                crc = value
            elif tag == 0x1A:
                start, stop = at, at + value
                at = stop
            else:
                return None
    except IndexError, ValueError:
        return None
    if at != end or not METADATA <= kind <= SNAPSHOT or crc >> 32:
        return None
    return Record(kind, crc, start, stop)


def fields(data: bytes) -> dict[int, int | bytes]:
    """Decode a small message that has only varint and bytes fields.

    The last occurrence of a field wins. Raise ValueError if the message is malformed.
    """
    found: dict[int, int | bytes] = {}
    at = 0
    while at < len(data):
        tag, at = read_varint(data, at)
        value, at = read_varint(data, at)
        if tag & 7 == 2:
            if at + value > len(data):
                raise ValueError("cut off inside a field")
            found[tag >> 3] = data[at : at + value]
            at += value
        elif tag & 7 == 0:
            found[tag >> 3] = value
        else:
            raise ValueError(f"wire type {tag & 7}")
    return found


def number(found: dict[int, int | bytes], key: int) -> int:
    value = found.get(key, 0)
    if not isinstance(value, int):
        raise ValueError(f"field {key} is not a number")
    return value


def blob(found: dict[int, int | bytes], key: int) -> bytes:
    value = found.get(key, b"")
    if not isinstance(value, bytes):
        raise ValueError(f"field {key} is not bytes")
    return value


def read_state(data: bytes) -> HardState:
    """Decode a hard state, or raise ValueError. This is strict: no checksum covers a record's kind."""
    found = fields(data)
    if found.keys() != {1, 2, 3} or found[1] == 0:
        raise ValueError("not a hard state")
    return HardState(number(found, 1), number(found, 2), number(found, 3))


def read_marker(data: bytes) -> Marker:
    """Decode a snapshot marker, or raise ValueError."""
    found = fields(data)
    if not found.keys() >= {1, 2}:
        raise ValueError("not a snapshot marker")
    return Marker(number(found, 1), number(found, 2), blob(found, 3))
