"""Rebuilds a member's raft state from its log files at start-up.

Segments are read from the newest backwards. Reading stops once it has a snapshot marker that the log shows as
committed, and every entry after that marker. A torn end of the last segment is cut off, and a copy of the
file is kept as `.broken`. Any other fault raises WalCorrupt with nothing changed.

A later entry with the same index replaces the earlier one and all after it, because a new leader overwrote
them. A gap is damage. Uncommitted entries, beyond the hard state's commit index, are returned too.
"""

from __future__ import annotations

import gc
from array import array
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Generic, NamedTuple

from pyetcd import logs
from pyetcd.storage._failed_steps import logged
from pyetcd.storage.files import Files
from pyetcd.storage.wal.errors import WalCorrupt, WalError
from pyetcd.storage.wal.frames import HardState, Marker, read_state
from pyetcd.storage.wal.scan import Contents, E, EntryFactory, check_chain, read_segment
from pyetcd.storage.wal.segments import Segment, check_order, close, list_segments
from pyetcd.storage.wal.tail import SECTOR_BYTES, end_of_data, judge

_log = logs.get("storage")

_COPY_BYTES = 1 << 20


class _Span(NamedTuple):
    """The offsets in one file of the entries from index `first` on. A later span hides an earlier one."""

    first: int
    path: str
    offsets: array[int]


@dataclass(slots=True)
class Replay(Generic[E]):
    """The content of a log.

    `entries` are consecutive from `marker.index + 1`. `hard_state` is None if none was ever saved.
    """

    metadata: bytes
    hard_state: HardState | None
    marker: Marker
    entries: list[E]
    cut_at: tuple[str, int] | None  # file and offset of a torn end that was cut off
    spans: Sequence[_Span]

    @property
    def conf_state(self) -> bytes:
        """The encoded raftpb.ConfState the marker carries; empty where it carries none."""
        return self.marker.conf_state

    @property
    def last_index(self) -> int:
        return self.marker.index + len(self.entries)


@dataclass(slots=True)
class LogContent(Generic[E]):
    """The content of a log, and the position at which appending continues."""

    replay: Replay[E]
    segments: list[Segment]  # those read, oldest first
    end: int  # offset in the last one
    crc: int
    secret: bytes  # the secret of its marks, or empty
    last_index: int


@contextmanager
def _collector_at_rest() -> Iterator[None]:
    """Suspend the garbage collector.

    Replay creates hundreds of thousands of entries, and none is garbage. Scanning them repeatedly takes as
    long as reading the log.
    """
    was_on = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_on:
            gc.enable()


@_collector_at_rest()
def read_log(
    files: Files,
    segments: list[Segment],
    descriptor: Callable[[Segment], int],
    make: EntryFactory[E],
    marker: Marker | None,
    durable: int,
    accept: Callable[[Replay[E]], None] | None,
    repair: bool,
) -> LogContent[E]:
    """Read the log from `marker` on (None: the newest valid one). See `Wal.open` for `durable` and `accept`.

    `descriptor` opens a segment, and locks it if the log will be written. With `repair` a torn end is cut
    off. Otherwise it is only ignored. Segments older than those read may even be missing, because an
    interrupted purge may have removed any of them.
    """
    contents: list[Contents[E]] = []
    chosen: Marker | None = None
    torn = False
    for segment in reversed(segments):
        if contents:
            check_order(segment, contents[0].segment)
        read = read_segment(files, segment, descriptor(segment), make)
        if not contents:
            torn = _check_last(files, read, descriptor)
        elif read.stop.damage or end_of_data(files, descriptor(segment), read.stop.offset) > read.stop.offset:
            why = read.stop.damage or "zeros where a record should be, before the segment's end"
            raise WalCorrupt(segment.path, read.stop.offset, why)
        _check_head(read)
        contents.insert(0, read)
        check_chain(contents[:2])
        chosen = _choose(contents, marker)
        if chosen is not None and segment.index <= chosen.index:
            break
    last = contents[-1]
    if chosen is None:
        raise WalError(f"wal: snapshot not found: no valid marker in {segments[0].path} and after")
    if contents[0].segment.index > chosen.index + 1:
        first = contents[0].segment
        why = f"the log begins at index {first.index}, but the snapshot is of index {chosen.index}"
        raise WalCorrupt(first.path, None, why)
    metadata = last.metadata
    assert metadata is not None, "every segment's head was checked"
    entries, spans = _merge(contents, chosen)
    replay = Replay(metadata, _state(contents), chosen, entries, None, spans)
    _check_commit(replay, last, durable)
    if accept is not None:
        accept(replay)
    if torn:
        replay.cut_at = (last.segment.path, last.stop.offset)
        if repair:
            _cut(files, last.segment, descriptor(last.segment), last.stop.offset)
    newest = next((each.last_index for each in reversed(contents) if each.runs), 0)
    return LogContent(
        replay,
        [each.segment for each in contents],
        last.stop.offset,
        last.last_crc,
        last.secret,
        max(newest, chosen.index),
    )


def _check_last(files: Files, last: Contents[E], descriptor: Callable[[Segment], int]) -> bool:
    """Return whether the newest segment's end is torn. Raise WalCorrupt if it is damaged."""
    verdict = judge(files, descriptor(last.segment), last.stop, last.secret)
    if verdict.damage:
        raise WalCorrupt(last.segment.path, last.stop.offset, verdict.damage)
    return verdict.torn


def _check_head(read: Contents[E]) -> None:
    if read.metadata is None:
        raise WalCorrupt(read.segment.path, read.stop.offset, "the segment ends before its metadata")


def _choose(contents: list[Contents[E]], wanted: Marker | None) -> Marker | None:
    """The wanted marker, or the newest whose index is committed; None if it is not in these segments."""
    state = _state(contents)
    commit = 0 if state is None else state.commit
    for read in reversed(contents):
        for found, offset in reversed(read.markers):
            if wanted is None:
                if found.index <= commit:
                    return found
            elif found.index == wanted.index:
                if found.term != wanted.term:
                    text = f"snapshot mismatch: index {found.index} has term {found.term}, not {wanted.term}"
                    raise WalCorrupt(read.segment.path, offset, text)
                return found
    return None


def _state(contents: list[Contents[E]]) -> HardState | None:
    last = next((read.state for read in reversed(contents) if read.state is not None), None)
    return None if last is None else read_state(last)


def _merge(contents: list[Contents[E]], marker: Marker) -> tuple[list[E], list[_Span]]:
    """Return the entries after the marker, with all overwrites applied, and their file positions."""
    base = marker.index
    entries: list[E] = []
    spans: list[_Span] = []
    for read in contents:
        ends = [position for position, _ in read.runs[1:]] + [len(read.entries)]
        for (position, index), end in zip(read.runs, ends, strict=False):
            position += max(base + 1 - index, 0)
            index = max(index, base + 1)
            if position >= end:
                continue
            expected = base + 1 + len(entries)
            if index > expected:
                text = f"entry {index} where {expected} should be (snapshot index {base})"
                raise WalCorrupt(read.segment.path, read.offsets[position], text)
            del entries[index - base - 1 :]
            entries += read.entries[position:end]
            spans.append(_Span(index, read.segment.path, read.offsets[position:end]))
    return entries, spans


def _check_commit(replay: Replay[E], last: Contents[E], durable: int) -> None:
    """Raise WalCorrupt if the log lacks an entry that is known to be committed or applied."""
    commit = 0 if replay.hard_state is None else replay.hard_state.commit
    ends = f"the log ends with entry {replay.last_index}"
    if commit > replay.last_index:
        raise WalCorrupt(last.segment.path, last.stop.offset, f"{ends}, yet {commit} is called committed")
    if durable > replay.last_index:
        raise WalCorrupt(
            last.segment.path, last.stop.offset, f"{ends}, yet the database has applied entry {durable}"
        )


def _cut(files: Files, segment: Segment, fd: int, offset: int) -> None:
    """Copy the segment to `.broken`, then replace everything from `offset` on with preallocated zeros."""
    broken = segment.path + ".broken"
    _log.info("repairing", {"path": segment.path, "offset": offset})
    size = files.size(fd)
    written = end_of_data(files, fd, 0)
    with logged(_log.warn, "failed to create backup file", {"path": broken}):
        copy = files.open(broken, create=True, truncate=True)
    try:
        with logged(_log.warn, "failed to copy", {"from": segment.path, "to": broken}):
            for at in range(0, written, _COPY_BYTES):
                files.pwrite(copy, files.pread(fd, min(_COPY_BYTES, written - at), at), at)
            files.fdatasync(copy)
    finally:
        files.close(copy)
    with logged(_log.warn, "failed to truncate", {"path": segment.path}):
        files.truncate(fd, offset)
        files.preallocate(fd, -(-size // SECTOR_BYTES) * SECTOR_BYTES)
    with logged(_log.warn, "failed to fsync", {"path": segment.path}):
        files.fsync(fd)
    files.fsync_dir(segment.path.rpartition("/")[0])
    _log.info("repaired", {"path": segment.path, "broken-path": broken})


def read_only(
    files: Files, directory: str, marker: Marker | None = None, *, entry: EntryFactory[E]
) -> Replay[E]:
    """Read a log that another process may be writing. Take no locks, repair nothing, ignore a torn end."""
    segments = list_segments(files, directory)

    def descriptor(segment: Segment) -> int:
        if segment.fd < 0:
            segment.fd = files.open(segment.path)
        return segment.fd

    try:
        return read_log(files, segments, descriptor, entry, marker, 0, None, repair=False).replay
    finally:
        for segment in segments:
            close(files, segment)
