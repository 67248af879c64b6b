"""Creates, opens and appends to a member's write-ahead log.

Appending never waits. `save` encodes the frames, queues them on the native `Appender` and returns a sequence
number. The appender's thread writes and syncs in order. A synced write is durable once `completed()` reaches
its number. A failed write or sync is final: `completed()` raises its OSError from then on, and later writes
are dropped.

A *cut* switches from a full segment to the next without a pause. The next file is preallocated as
`ready-*.tmp`. The cut queues the segment's head and all later writes to that file. Once the head is on disk,
the executor renames the file and syncs the directory. `completed()` does not pass the cut until the name is
durable, so a crash in between loses only unacknowledged writes.

Syncing preallocated space that was never written also commits the file system's journal. To avoid that cost,
the log writes zeros ahead of its end, and later records overwrite them.

A write starts with a *mark* if all earlier writes are on disk. Marks let the next start distinguish a torn
end from damage (see `tail`).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from concurrent.futures import Executor, Future
from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

from pyetcd.base import logs
from pyetcd.store.storage.files import Files, is_stale, named
from pyetcd.store.storage.threads import in_order
from pyetcd.store.storage.wal import segments as seg
from pyetcd.store.storage.wal.errors import WalLocked
from pyetcd.store.storage.wal.frames import (
    SNAPSHOT,
    STATE,
    Encoder,
    EntryLike,
    HardState,
    HardStateLike,
    Marker,
    marker_bytes,
    state_bytes,
)
from pyetcd.store.storage.wal.last_segment import open_as_on_disk
from pyetcd.store.storage.wal.places import Places
from pyetcd.store.storage.wal.replay import LogContent, Replay, read_log
from pyetcd.store.storage.wal.scan import EntryFactory
from pyetcd.store.storage.wal.segments import Segment

_ZEROS = bytes(512 << 10)  # written ahead at a time; on ext4 this halves the time of later syncs
_NEVER = 1 << 63  # a sequence number that is not reached

_log = logs.get("storage")


class AppenderLike(Protocol):
    """The part of `_native.Appender` the log uses; tests have one that cuts and fails."""

    def append(self, fd: int, offset: int, data: bytes | Sequence[bytes], sync: bool = True) -> int: ...
    def completed(self) -> int: ...


@dataclass(frozen=True, slots=True)
class LogEntry:
    """An entry as `open` returns it where the caller has no class of its own for them."""

    term: int
    index: int
    type: int
    data: bytes
    size: int = field(default=-1, compare=False)  # of its encoding; -1: not known


@dataclass(slots=True)
class _Cut:
    """A switch to the next segment that is in progress."""

    old: Segment
    old_end: int
    new: Segment
    tmp: str
    head_sequence: int
    named: Future[None] | None = None


class Wal:
    """A log that is open for appending. Get one from `create` or `open`, and use it from one thread."""

    def __init__(
        self,
        files: Files,
        directory: str,
        appender: AppenderLike,
        segments: list[Segment],
        metadata: bytes,
        *,
        executor: Executor | None,
        segment_bytes: int,
        fsync: bool,
        encoder: Encoder,
    ) -> None:
        self._files = files
        self._directory = directory
        self._appender = appender
        self._segments = segments
        self._metadata = metadata
        self._executor = executor
        # Called on the executor's thread when `completed()` may have advanced without an appender event.
        self.on_named: Callable[[], object] | None = None
        self._segment_bytes = segment_bytes
        self._fsync = fsync
        self._encoder = encoder
        self._offset = self._zeros_end = 0
        self._last_index = 0
        self._state: HardStateLike | None = None
        self._held: HardStateLike | None = None
        self._sequence = 0
        self._done = 0  # the last result of the appender's `completed`
        self._synced_by = 0  # everything appended is on disk once this sequence number completes
        self._cut: _Cut | None = None
        self._cut_syncs = 0  # that have ended within cuts, while `completed()` stood still
        self._tmp_count = 0
        self._next: Future[tuple[str, int]] | None = None
        self._is_second_try = False
        self.bytes_written = 0
        self.places = Places()
        self.had_secret = True  # when it was opened; Go etcd and a restore write none

    # Creating and opening

    @classmethod
    def create(
        cls,
        files: Files,
        directory: str,
        metadata: bytes,
        appender: AppenderLike,
        *,
        executor: Executor | None = None,
        segment_bytes: int = seg.SEGMENT_BYTES,
        fsync: bool = True,
        secret: bytes = b"",
    ) -> Wal:
        """Create a log durably. Raise FileExistsError if there is one already.

        * `metadata` is recorded in every segment.
        * `executor` preallocates and renames segment files. Without one, that work runs inline.
        * `fsync=False` is etcd's --unsafe-no-fsync.
        * `secret` is `SECRET_BYTES` unguessable bytes for the marks. Without it, the log has no marks.
        """
        encoder = Encoder(secret=secret)
        head = encoder.head(metadata, None) + encoder.record(SNAPSHOT, marker_bytes(Marker()))
        first = seg.make_first_segment(files, directory, head, segment_bytes)
        wal = cls(
            files,
            directory,
            appender,
            [first],
            metadata,
            executor=executor,
            segment_bytes=segment_bytes,
            fsync=fsync,
            encoder=encoder,
        )
        wal._offset = wal.bytes_written = len(head)
        wal._prepare_next()
        return wal

    @classmethod
    def open[E](
        cls,
        files: Files,
        directory: str,
        appender: AppenderLike,
        *,
        entry: EntryFactory[E],
        accept: Callable[[Replay[E]], None],
        executor: Executor | None,
        segment_bytes: int,
        fsync: bool,
        secret: bytes,
    ) -> tuple[Wal, Replay[E]]:
        """Read a log from its newest marker on, and open it for appending.

        * `entry(term, index, type, data, size)` constructs each entry.
        * `accept` sees the result before any repair, and may raise to refuse it.
        * `secret` is used if the last segment has none.

        Raises WalMissing, WalLocked, WalCorrupt or the error of `accept`, with nothing changed on disk.
        """
        segments = seg.list_segments(files, directory)
        try:
            if fsync:
                open_as_on_disk(files, segments[-1])
            log = read_log(files, segments, seg.locker(files), entry, accept, repair=True)
        except BaseException:
            for segment in segments:
                seg.close(files, segment)
            raise
        wal = cls(
            files,
            directory,
            appender,
            log.segments,
            log.replay.metadata,
            executor=executor,
            segment_bytes=segment_bytes,
            fsync=fsync,
            encoder=Encoder(log.crc, log.secret or secret),
        )
        wal._resume(log)
        return wal, log.replay

    def _resume[E](self, log: LogContent[E]) -> None:
        for name in self._files.listdir(self._directory):
            if name in seg.LEFTOVER_NAMES:
                self._files.unlink(f"{self._directory}/{name}")
        self.had_secret = bool(log.secret)
        self.places = log.places
        self._offset = log.end
        self._last_index = log.replay.last_index
        self._state = log.replay.hard_state
        self._prepare_next()

    # Appending

    def save(self, hard_state: HardStateLike | None, entries: Sequence[EntryLike], sync: bool) -> int:
        """Append entries and then the hard state. With `sync`, make them durable.

        Return the sequence number to wait for with `completed()`. An all-zero hard state counts as None.

        A hard state without entries or `sync` (only its commit index moved) is held back and written after
        the next entries. Under load those follow at once, and a separate write and wake-up would cost as much
        as theirs. Call `write_held` if no entries have followed for a while.
        """
        if hard_state is not None and not (hard_state.term or hard_state.vote or hard_state.commit):
            hard_state = None
        if hard_state is None:
            hard_state = self._held
        elif not entries and not sync:
            self._held = hard_state
            return self._sequence
        return self._save(hard_state, entries, sync)

    def save_now(
        self, hard_state: HardStateLike, entries: Sequence[EntryLike], marker: Marker | None = None
    ) -> None:
        """Append durably and synchronously at start-up, before anything is queued.

        The entries follow the log's last entry, or `marker` if one is given.
        """
        parts: list[bytes] = []
        start, crc = self._offset, self._encoder.crc
        if marker is not None:
            assert marker.conf_state, "a start reads the configuration from the marker"
            parts.append(self._encoder.record(SNAPSHOT, marker_bytes(marker)))
            # Commit the marker first, so that a torn write cannot leave the entries behind a gap.
            reached = HardState(hard_state.term, hard_state.vote, marker.index)
            parts.append(self._encoder.record(STATE, state_bytes(reached)))
            self._last_index = marker.index
            self.places.note_marker(marker.index, marker.term)
        if entries:
            self._encoder.entries(entries, parts)
            self._last_index = entries[-1].index
        parts.append(self._encoder.record(STATE, state_bytes(hard_state)))
        self._state = hard_state
        self._write_now(b"".join(parts))
        if entries:
            self.places.note_entries(entries, self._segments[-1], start, self._offset, crc)

    def reaffirm(self, marker: Marker) -> None:
        """Write the current marker again, as `save_now` does, so that no marker behind it becomes valid."""
        self._write_now(self._encoder.record(SNAPSHOT, marker_bytes(marker)))

    @property
    def secret(self) -> bytes:
        """The secret of the marks. It tells this log from any other."""
        return self._encoder.secret

    def store_secret(self) -> None:
        """Write a mark, as `save_now` would, if the log has none and nothing has been queued."""
        if not self.had_secret and self._sequence == 0 and self._held is None:
            self._write_now(self._encoder.mark())

    def _write_now(self, data: bytes) -> None:
        assert self._sequence == 0, "the appender may be behind"
        assert self._held is None, "and it would come too late"
        segment = self._segments[-1]
        try:
            self._files.pwrite(segment.fd, data, self._offset)
            if self._fsync:
                self._files.fdatasync(segment.fd)
        except OSError as error:
            raise named(error, segment.path) from None
        self._offset += len(data)
        self.bytes_written += len(data)

    def write_held(self) -> None:
        """Queue a hard state that was held back."""
        if self._held is not None:
            self._save(self._held, (), False)

    def _save(self, hard_state: HardStateLike | None, entries: Sequence[EntryLike], sync: bool) -> int:
        self._held = None
        if hard_state is None and not entries:
            return self._sequence
        parts = self._marks()
        size = sum(map(len, parts))
        if entries:
            crc = self._encoder.crc
            size += self._encoder.entries(entries, parts)
            self.places.note_entries(entries, self._segments[-1], self._offset, self._offset + size, crc)
            self._last_index = entries[-1].index
        if hard_state is not None:
            frame = self._encoder.record(STATE, state_bytes(hard_state))
            parts.append(frame)
            size += len(frame)
            self._state = hard_state
        return self._append(parts, size, sync)

    def _marks(self) -> list[bytes]:
        """Return the start of the next write: a mark if all earlier writes are known to be on disk."""
        if self._fsync and self._encoder.secret and self._done >= self._synced_by:
            return [self._encoder.mark()]
        return []

    def save_snapshot(self, index: int, term: int, conf_state: bytes) -> int:
        """Append a marker that the state machine is on disk up to `index`.

        `conf_state` is an encoded raftpb.ConfState.
        """
        assert index == 0 or conf_state, "a start reads the configuration from the marker"
        self.write_held()  # a marker is valid only if the log shows its index as committed
        parts = self._marks()
        parts.append(self._encoder.record(SNAPSHOT, marker_bytes(Marker(index, term, conf_state))))
        self._last_index = max(self._last_index, index)
        self.places.note_marker(index, term)
        return self._append(parts, sum(map(len, parts)), True)

    def completed(self) -> int:
        """Return the last completed sequence number. After a failure, every call raises OSError."""
        try:
            done = self._done = self._appender.completed()
        except OSError as error:
            raise named(error, self._segments[-1].path) from None
        cut = self._cut
        if cut is None:
            return done
        if cut.named is None:
            if done < cut.head_sequence:
                return done
            cut.named = self._run(in_order, partial(self._seal, cut), partial(self._name, cut))
        if not cut.named.done():
            return min(done, cut.head_sequence - 1)
        cut.named.result()
        self._cut = None
        self._prepare_next()
        return done

    def syncs_done(self) -> int:
        """Return a number that grows whenever a sync ends, also within a switch of segments."""
        return self.completed() + self._cut_syncs

    def _append(self, parts: list[bytes], size: int, sync: bool) -> int:
        offset = self._offset
        end = self._offset = offset + size
        self._synced_by = _NEVER  # stays so if the append fails
        self.bytes_written += size
        if end > self._zeros_end and size <= len(_ZEROS) // 4:
            self._zeros_end = max(end, min(end + len(_ZEROS), self._segment_bytes))
            parts = [*parts, _ZEROS[: self._zeros_end - end]]
        full = self._offset >= self._segment_bytes and self._cut is None and self._next_is_ready()
        sequence = self._sequence = self._appender.append(
            self._segments[-1].fd, offset, parts, (sync or full) and self._fsync
        )
        if sync:
            self._synced_by = sequence
        if full:
            self._begin_cut()
        return sequence

    # The next segment

    @property
    def named_segment(self) -> Segment:
        """The newest segment whose file is known to have its name."""
        return self._segments[-1] if self._cut is None else self._cut.old

    def _begin_cut(self) -> None:
        assert self._next is not None
        tmp, fd = self._next.result()
        self._next, self._is_second_try = None, False
        old = self._segments[-1]
        new = Segment(
            f"{self._directory}/{seg.segment_name(old.sequence + 1, self._last_index + 1)}",
            old.sequence + 1,
            self._last_index + 1,
            fd,
        )
        head = self._encoder.head(self._metadata, self._state)
        self._sequence = self._synced_by = self._appender.append(fd, 0, head, self._fsync)
        self._cut = _Cut(old, self._offset, new, tmp, self._sequence)
        self._segments.append(new)
        self._offset = self._zeros_end = len(head)
        self.bytes_written += len(head)

    def _seal(self, cut: _Cut) -> None:
        """End the old segment. This runs in the executor, once the head of the new one is on disk."""
        files = self._files
        self._cut_syncs += 1  # that of the head
        try:
            if is_stale(files, cut.old.fd):
                seg.close(files, cut.old)
                seg.open_locked(files, cut.old)
            files.truncate(cut.old.fd, cut.old_end)  # frees the unused preallocated space
            files.fsync(cut.old.fd)
        except OSError as error:
            raise named(error, cut.old.path) from None

    def _name(self, cut: _Cut) -> None:
        """Give the new segment its name, after `_seal`."""
        self._cut_syncs += 1
        self._files.rename(cut.tmp, cut.new.path)
        self._files.fsync_dir(self._directory)
        _log.info("created a new WAL segment", {"path": cut.new.path})

    def _prepare_next(self) -> None:
        path = f"{self._directory}/{seg.READY_NAMES[self._tmp_count % 2]}"
        self._tmp_count += 1
        size = self._segment_bytes
        self._next = self._run(lambda: (path, seg.make_segment_file(self._files, path, size)))

    def _next_is_ready(self) -> bool:
        """Return whether the next file is ready for a cut.

        Until it is, the current segment keeps growing. Raise OSError if the disk is full. The file was
        prepared long ago, so a failure counts only after a second try.
        """
        has_failed = self._next is not None and self._next.done() and self._next.exception() is not None
        if has_failed and not self._is_second_try:
            self._is_second_try = True
            self._prepare_next()
        if self._next is None or not self._next.done():
            return False
        self._next.result()
        return True

    def _run[T](self, job: Callable[..., T], *arguments: object) -> Future[T]:
        if self._executor is not None:
            future = self._executor.submit(job, *arguments)
            future.add_done_callback(lambda _: self._notify())
            return future
        done: Future[T] = Future()
        try:
            done.set_result(job(*arguments))
        except OSError as error:
            done.set_exception(error)
        return done

    def _notify(self) -> None:
        if self.on_named is not None:
            self.on_named()

    # Releasing and closing

    def release(self, index: int) -> None:
        """Unlock the segments that a durable snapshot at `index` makes obsolete, for `purge`.

        The segment that may hold `index` itself stays locked.
        """
        held = self._segments
        last = len(held) - 1
        first_kept = next((i - 1 for i, segment in enumerate(held) if segment.index >= index), last)
        if self._cut is not None:
            first_kept = min(first_kept, last - 1)  # its end is still to be written
        for segment in held[: max(first_kept, 0)]:
            seg.close(self._files, segment)
        self._segments = held[max(first_kept, 0) :]

    def purge(self, keep: int) -> list[str]:
        """Remove the oldest segments and return their paths.

        Stop when `keep` (1 or more) remain, or at the first locked segment.

        This may run in the executor. `release` only shrinks the list of held segments, and a cut adds its
        segment to that list before naming the file. A held segment could not be locked again anyway.
        """
        segments = seg.list_segments(self._files, self._directory)
        held = {segment.path for segment in self._segments}
        gone: list[str] = []
        for segment in segments[: max(len(segments) - keep, 0)]:
            if segment.path in held:
                break
            try:
                seg.open_locked(self._files, segment)
            except WalLocked as error:
                _log.warn("failed to lock file", {"path": segment.path, "error": error})
                break
            self._files.unlink(segment.path)
            seg.close(self._files, segment)
            _log.info("purged", {"path": segment.path})
            gone.append(segment.path)
        return gone

    def close(self) -> None:
        """Close the files and release all locks. The appender must have finished or failed."""
        cut, self._cut = self._cut, None
        try:
            if cut is not None and cut.named is not None:
                cut.named.result()
            elif cut is not None and self._appender.completed() >= cut.head_sequence:
                self._seal(cut)
                self._name(cut)
            self._write_last()
        finally:
            try:
                self._close_next()
            finally:
                for segment in self._segments:
                    seg.close(self._files, segment)

    def _write_last(self) -> None:
        """Write a final mark and any held hard state, without syncing."""
        held, self._held = self._held, None
        try:
            self._done = self._appender.completed()
        except OSError:
            return  # the log has failed, and nothing may follow a failed write
        if self._done < self._sequence:
            return
        parts = self._marks() if self._sequence else []
        if held is not None:
            parts.append(self._encoder.record(STATE, state_bytes(held)))
        if parts:
            self._files.pwrite(self._segments[-1].fd, b"".join(parts), self._offset)

    def _close_next(self) -> None:
        upcoming, self._next = self._next, None
        if upcoming is None or upcoming.exception() is not None:
            return
        path, fd = upcoming.result()
        try:
            if self._files.exists(path):  # the directory may have been taken away
                self._files.unlink(path)
        finally:
            self._files.close(fd)
