"""Rebuilds a member's raft state from its log files at start-up.

Segments are read from the newest backwards. Reading stops once it has the newest snapshot marker that counts,
and every record that concerns the entries after it. `history` decides which marker and which entries those
are. Uncommitted entries, beyond the hard state's commit index, are returned too.

A torn end of the last segment is cut off, and a copy of the file is kept as `.broken`. Any other fault raises
WalCorrupt with nothing changed.
"""

from __future__ import annotations

import gc
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from pyetcd.base import logs
from pyetcd.store.storage.failed_steps import logged
from pyetcd.store.storage.files import Files
from pyetcd.store.storage.wal.errors import WalCorrupt, WalError
from pyetcd.store.storage.wal.frames import HardState, Marker, read_state
from pyetcd.store.storage.wal.history import Run, merge, newest_marker, records_of
from pyetcd.store.storage.wal.places import Places
from pyetcd.store.storage.wal.scan import Contents, EntryFactory, check_chain, read_segment
from pyetcd.store.storage.wal.segments import Segment, check_order, close, list_segments
from pyetcd.store.storage.wal.tail import SECTOR_BYTES, end_of_data, judge

_log = logs.get("storage")

_COPY_BYTES = 1 << 20


@dataclass(slots=True)
class Replay[E]:
    """The content of a log.

    `entries` are consecutive from `marker.index + 1`. `hard_state` is None if none was ever saved.
    """

    metadata: bytes
    hard_state: HardState | None
    marker: Marker
    entries: list[E]
    returned_from: int  # see `history.Merged`

    @property
    def conf_state(self) -> bytes:
        """The encoded raftpb.ConfState the marker carries; empty where it carries none."""
        return self.marker.conf_state

    @property
    def last_index(self) -> int:
        return self.marker.index + len(self.entries)


@dataclass(slots=True)
class LogContent[E]:
    """The content of a log, and the position at which appending continues."""

    replay: Replay[E]
    segments: list[Segment]  # those read, oldest first
    end: int  # offset in the last one
    crc: int
    secret: bytes  # the secret of its marks, or empty
    places: Places  # of the replay's entries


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
def read_log[E](
    files: Files,
    segments: list[Segment],
    descriptor: Callable[[Segment], int],
    make: EntryFactory[E],
    accept: Callable[[Replay[E]], None] | None,
    repair: bool,
) -> LogContent[E]:
    """Read the log from its newest marker on. See `Wal.open` for `accept`.

    `descriptor` opens a segment, and locks it if the log will be written. With `repair` a torn end is cut
    off. Otherwise it is only ignored. Segments older than those read may even be missing, because an
    interrupted purge may have removed any of them.
    """
    contents: list[Contents[E]] = []
    records: list[Run[E] | Marker] = []
    chosen: Marker | None = None
    commit = 0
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
        records[:0] = records_of(read)
        commit = (_state(contents) or HardState()).commit
        chosen = newest_marker(records, commit)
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
    merged = merge(records, chosen, commit)
    replay = Replay(metadata, _state(contents), chosen, merged.entries, merged.returned_from)
    if commit > replay.last_index:
        why = f"the log ends with entry {replay.last_index}, yet {commit} is called committed"
        raise WalCorrupt(last.segment.path, last.stop.offset, why)
    if accept is not None:
        accept(replay)
    if torn and repair:
        _cut(files, last.segment, descriptor(last.segment), last.stop.offset)
    read_segments = [each.segment for each in contents]
    places = Places()
    if replay.entries:  # otherwise those beyond the marker were all replaced
        for read in contents:
            places.note_segment(read, after=chosen.index)
    return LogContent(replay, read_segments, last.stop.offset, last.last_crc, last.secret, places)


def _check_last[E](files: Files, last: Contents[E], descriptor: Callable[[Segment], int]) -> bool:
    """Return whether the newest segment's end is torn. Raise WalCorrupt if it is damaged."""
    verdict = judge(files, descriptor(last.segment), last.stop, last.secret)
    if verdict.damage:
        raise WalCorrupt(last.segment.path, last.stop.offset, verdict.damage)
    return verdict.torn


def _check_head[E](read: Contents[E]) -> None:
    if read.metadata is None:
        raise WalCorrupt(read.segment.path, read.stop.offset, "the segment ends before its metadata")


def _state[E](contents: list[Contents[E]]) -> HardState | None:
    last = next((read.state for read in reversed(contents) if read.state is not None), None)
    return None if last is None else read_state(last)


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


def read_only[E](files: Files, directory: str, *, entry: EntryFactory[E]) -> Replay[E]:
    """Read a log that another process may be writing. Take no locks, repair nothing, ignore a torn end."""
    segments = list_segments(files, directory)

    def descriptor(segment: Segment) -> int:
        if segment.fd < 0:
            segment.fd = files.open(segment.path)
        return segment.fd

    try:
        return read_log(files, segments, descriptor, entry, None, repair=False).replay
    finally:
        for segment in segments:
            close(files, segment)
