"""Judging where a log stops being readable: a torn end, which is cut, or damage, which is refused.

A torn end is what a crash leaves of writes that were not synced yet, so that nothing in them had been
acknowledged. There may be several: a member goes on appending what its leader sends while the disk is busy.
Disks write whole sectors in any order, and what they did not write is still zero, since segments are reserved
as zeros. So anything may stand behind the first sector that is missing. What no missing sector explains is
damage:

* A segment that is not the last ends early: the next one gets its name once all before is on disk.
* A word is neither zero nor possible: the first word of a frame is aligned and so never half written.
* A word is zero, and the rest of its sector is not.
* A record is there in full, no sector of it zeros, and its checksum is wrong.
* A **mark** stands behind it.

Marks tell up to where the log had been synced. A write that begins when everything before it is known to be
on disk begins with a checksum record, such as every segment begins with; etcd compares the checksum wherever
it meets one, and does no more. So what is missing in front of a mark was on disk once. A mark carries a
secret of its log, which stands in the segment's head, too: else a value that looks like one, as a copy of a
log does, would be taken for a mark where the record around it is torn. On an idle member the
last entry has a mark behind it after a tick, which comes with the commit index; a member that stops in good
order ends its log with marks.

Two records look like proof and are none. The commit index in a hard state is how far a quorum has the log: a
follower writes it together with the entries, and may lose only these. And the marker of a snapshot may come
from the leader, because entries are missing here. What the database has applied does prove something;
`replay` compares it.

etcd itself is less strict: it takes any word of zeros for the end of the log and zeroes what follows, and
cuts the log at a length field that was changed to something large.
"""

from __future__ import annotations

from typing import NamedTuple

from pyetcd.proto.splice import Malformed, read_varint
from pyetcd.storage.files import Files
from pyetcd.storage.wal.frames import (
    CRC,
    MARK_BYTES_MAX,
    METADATA,
    SECRET_BYTES,
    SNAPSHOT,
    WORD_BYTES,
    frame_size,
    read_word,
)
from pyetcd.storage.wal.scan import Stop

SECTOR_BYTES = 512
_ZEROS = bytes(1 << 16)
# A record whose end is missing inside a sector, as a cut made by hand leaves it: at least so many zeros
# tell it from one that merely ends with a few.
_MISSING_BYTES_MIN = 8
_VARINT_BYTES_MAX = 10


class Verdict(NamedTuple):
    """`torn`: cut here. `damage`: refuse, for this reason. Neither: a clean end."""

    torn: bool = False
    damage: str = ""


def judge(files: Files, fd: int, stop: Stop, secret: bytes) -> Verdict:
    """Judge the end of the last segment, where reading it has stopped. `secret`: what its marks carry."""
    written_end = end_of_data(files, fd, stop.offset)
    if stop.offset == 0:
        what = "holds nothing but zeros" if written_end <= 0 else stop.damage or "begins with zeros"
        return Verdict(damage=f"the segment {what}")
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
    """The offset behind the last byte from `start` on that is not zero; `start` if there is none."""
    end = files.size(fd)
    while end > start:
        begin = max(start, end - len(_ZEROS))
        data = files.pread(fd, end - begin, begin)
        # Compared as a whole: nearly all of a segment is zeros, and looking at each byte takes half a second.
        if data != _ZEROS and (kept := len(data.rstrip(b"\0"))):
            return begin + kept
        end = begin
    return start


def _why_not_torn(data: bytes, stop: Stop, size: int, written_end: int) -> str:
    """Why what begins at `stop` cannot be a torn end; empty if it can."""
    offset = stop.offset
    if len(data) < WORD_BYTES:
        return ""  # the file ends inside the word: cut short from outside, nothing behind it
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
    """Whether what is there of a record can be the head of one of `length` bytes: it says so twice itself."""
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
        return True  # it breaks off before
    except Malformed:
        return len(head) - varint_at < _VARINT_BYTES_MAX  # a tear can cut a varint, but not lengthen it
    return head[at] == 0x1A and start + inside == length


def _first_zero_sector(record: bytes, offset: int) -> int | None:
    """Where in the record, `offset` being its place in the file, a sector begins that is nothing but zeros.

    Padding does not count: it always is.
    """
    at = 0
    while at < len(record):
        part = record[at : at + SECTOR_BYTES - (offset + at) % SECTOR_BYTES]
        if not part.strip(b"\0"):
            return at
        at += len(part)
    return None


def _mark_behind(data: bytes, secret: bytes) -> int | None:
    """Where behind the tear, with which `data` begins, a mark's secret stands. What was torn may itself be a
    mark; any other record is longer than what a mark has before its secret."""
    if not secret:
        return None
    found = data.find(secret, MARK_BYTES_MAX - SECRET_BYTES + 1)
    return None if found < 0 else found
