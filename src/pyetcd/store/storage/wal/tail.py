"""Decides whether the unreadable end of a log is torn, and can be cut off, or damaged, and must be refused.

A crash tears only writes that were not synced, and so were never acknowledged. There may be several, because
a member keeps appending its leader's entries while the disk is busy. Disks write whole sectors in any order,
and an unwritten sector is still zero from preallocation. So anything may follow the first missing sector.

These cases are damage, because no unwritten sector explains them:

* A segment other than the last ends early. The next segment is named only after all earlier data is on disk.
* A frame's word is neither zero nor valid. Words are aligned, so they are never half written.
* A word is zero, but the rest of its sector is not.
* A record is complete and has no zero sector, but its checksum is wrong.
* A record has the right checksum, but makes no sense. The checksum does not cover a record's kind.
* A **mark** follows the unreadable part.

Marks show how far the log was synced. A write starts with a mark if all earlier writes are known to be on
disk, so data missing before a mark was once durable. A mark is a checksum record like the one that starts
every segment. etcd verifies such a record wherever it appears, and otherwise ignores it.

A mark carries the log's secret, which is also in the segment's head. Otherwise a value inside a torn record,
such as a copy of a log, could be mistaken for a mark. An idle member writes a mark after its last entry
within a tick, together with the commit index. A clean shutdown also ends the log with a mark.

Two other records do not prove that entries were durable here. A hard state's commit index only says that a
quorum has them: a follower writes it along with the entries, and may lose just the entries. A snapshot marker
may have come from the leader because entries were missing. The database's applied index is real evidence, and
`replay` checks it.

etcd is less strict. It treats any zero word as the end of the log and zeroes the rest. It also cuts the log
at a length field that was corrupted to a large value.
"""

from __future__ import annotations

from typing import NamedTuple

from pyetcd.proto.splice import Malformed, read_varint
from pyetcd.store.storage.files import Files
from pyetcd.store.storage.wal.frames import (
    CRC,
    MARK_BYTES_MAX,
    METADATA,
    SECRET_BYTES,
    SNAPSHOT,
    WORD_BYTES,
    frame_size,
    read_word,
)
from pyetcd.store.storage.wal.scan import Stop

SECTOR_BYTES = 512
_ZEROS = bytes(1 << 16)
# A manual truncation can cut a record in the middle of a sector. This many trailing zeros distinguish such a
# record from one that merely ends in a few zeros.
_MISSING_BYTES_MIN = 8
_VARINT_BYTES_MAX = 10


class Verdict(NamedTuple):
    """The state of a log's end: `torn` (cut it off), `damage` (the reason to refuse it), or clean."""

    torn: bool = False
    damage: str = ""


def judge(files: Files, fd: int, stop: Stop, secret: bytes) -> Verdict:
    """Classify the point where reading the last segment stopped. `secret` identifies its marks."""
    written_end = end_of_data(files, fd, stop.offset)
    if stop.offset == 0:
        if written_end <= 0:
            return Verdict(damage="the segment holds nothing but zeros")
        return Verdict(damage=stop.damage or "the segment begins with zeros")
    if stop.is_whole:
        return Verdict(damage=stop.damage)
    if not stop.damage and written_end <= stop.offset:
        return Verdict()
    size = files.size(fd)
    # A sector more than was written: the last record may end in zeros.
    data = files.pread(fd, written_end - stop.offset + SECTOR_BYTES, stop.offset)
    damage = _why_not_torn(data, stop, size, written_end)
    if damage:
        return Verdict(damage=damage)
    mark = _mark_behind(data, secret)
    if mark is not None:
        why = stop.damage or "zeros where a record should be"
        return Verdict(damage=f"{why}; yet at offset {stop.offset + mark} the log says that it was on disk")
    return Verdict(torn=True)


def end_of_data(files: Files, fd: int, start: int) -> int:
    """Return the offset after the last non-zero byte from `start` on, or `start` if there is none."""
    end = files.size(fd)
    while end > start:
        begin = max(start, end - len(_ZEROS))
        data = files.pread(fd, end - begin, begin)
        # Compare whole blocks first. A segment is mostly zeros, and a bytewise scan takes half a second.
        if data != _ZEROS and (kept := len(data.rstrip(b"\0"))):
            return begin + kept
        end = begin
    return start


def _why_not_torn(data: bytes, stop: Stop, size: int, written_end: int) -> str:
    """Return why the data at `stop` cannot be a torn end, or an empty string if it can."""
    offset = stop.offset
    if len(data) < WORD_BYTES:
        return ""  # the file was truncated inside the word, and nothing follows
    word = read_word(data, 0)[0]
    if word == 0:
        sector_end = SECTOR_BYTES - offset % SECTOR_BYTES
        if data[:sector_end].strip(b"\0"):
            return "zeros where a record should begin, in the midst of a sector that holds data"
        return ""
    sized = frame_size(word)
    if sized is None:
        return stop.damage
    length, padding = sized
    end = WORD_BYTES + length
    record = data[WORD_BYTES:end]
    missing = _first_zero_sector(record, offset + WORD_BYTES)
    if missing is None and written_end <= offset + end - _MISSING_BYTES_MIN:
        missing = max(written_end - offset - WORD_BYTES, 0)
    if not _lengths_agree(record if missing is None else record[:missing], length):
        return f"{stop.damage}; a record of {length} bytes does not begin like that"
    if missing is None and offset + end + padding <= size:
        return stop.damage
    return ""


def _lengths_agree(head: bytes, length: int) -> bool:
    """Return whether `head` can begin a record of `length` bytes, judging by its inner length field."""
    varint_at = 3
    try:
        if head[0] != 0x08 or not METADATA <= head[1] <= SNAPSHOT or head[2] != 0x10:
            return False
        at = read_varint(head, varint_at)[1]
        if at == length:
            return head[1] == CRC
        varint_at = at + 1
        inside, start = read_varint(head, varint_at)
    except IndexError:
        return True  # the head ends before its length field
    except Malformed:
        return len(head) - varint_at < _VARINT_BYTES_MAX  # a tear can cut a varint, but not lengthen it
    return head[at] == 0x1A and start + inside == length


def _first_zero_sector(record: bytes, offset: int) -> int | None:
    """Return the position of the first all-zero sector in a record that starts at file `offset`.

    Padding is excluded, because it is always zero.
    """
    at = 0
    while at < len(record):
        part = record[at : at + SECTOR_BYTES - (offset + at) % SECTOR_BYTES]
        if not part.strip(b"\0"):
            return at
        at += len(part)
    return None


def _mark_behind(data: bytes, secret: bytes) -> int | None:
    """Return the position of a mark's secret after the tear at the start of `data`, or None.

    The torn record may itself be a mark, so the search starts past the offset of its secret. Any other record
    is longer than that offset.
    """
    if not secret:
        return None
    found = data.find(secret, MARK_BYTES_MAX - SECRET_BYTES + 1)
    return None if found < 0 else found
