"""Keeps applied entries in memory until some member has archived them.

Every member with `--archive` has a backlog, so any of them can continue where another stopped. The backlog
has no holes. Beyond its bound it drops its oldest entries.

An entry carries no time, and another member may have acknowledged it long before this one applies it. So a
batch gets two times (see `AppliedEntries`), from what this member can prove:

* An entry was requested before it came into the log.
* What is applied after a linearizable read was not acknowledged before that read began.
* What a leader has not committed is not acknowledged, unless there is a newer leader. A later linearizable
  read in the same term rules that out.

A leader's batch is normally in the log, and uncommitted, when some turn begins. Both its times are then that.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Callable
from itertools import accumulate
from typing import Final

from pyetcd.member.applying.outcomes import SKIPPED
from pyetcd.member.applying.state import ReplicatedState
from pyetcd.member.client_requests.reads import Reads
from pyetcd.raft import Compacted, Entry, MemoryStorage, Node
from pyetcd.server.archive.batches import (
    LENGTH_BYTES,
    OUTCOME_BYTES,
    AppliedEntries,
    Moment,
    batch_of,
    fingerprint_of,
)

BATCH_OVERHEAD_BYTES: Final = 400  # the memory that a batch's objects take
RECORD_SECONDS: Final = 0.05
SEGMENT_BYTES: Final = 4 << 20
SKEW_MS: Final = 2000  # a clock that is behind by at most this much counts as standing still


def _size(batch: AppliedEntries) -> int:
    return len(batch.data) + len(batch.lengths) + len(batch.outcomes) + BATCH_OVERHEAD_BYTES


def _newest_that_fit(entries: list[bytes], bytes_max: int) -> list[bytes]:
    """Return the last entries that fit, and at least one."""
    sizes = list(accumulate(len(entry) + LENGTH_BYTES + OUTCOME_BYTES for entry in reversed(entries)))
    count = max(bisect_right(sizes, bytes_max), 1)
    return entries[-count:]


class Backlog:
    """The applied entries that are not archived yet, in batches.

    It begins with what raft's `log` still holds, which lets a restarted member continue its timeline.
    `take_outcomes` is `Outcomes.take`.
    """

    def __init__(
        self, log: MemoryStorage, bytes_max: int, take_outcomes: Callable[[list[Entry]], list[int]]
    ) -> None:
        self.size_bytes = 0
        self._log = log
        self._take_outcomes = take_outcomes
        self._bytes_max = bytes_max
        self._batches: deque[AppliedEntries] = deque()
        self._start = log.first_index() - 1
        self.recorded = self._start
        self._noted_index = self._start
        self._archived = self._start
        self._noted: list[tuple[int, int, float, list[Entry], list[int], float]] = []  # for `record`
        self._trailing: list[bytes] = []  # entries without a request wait here, because no batch ends in one

    def note(self, index: int, revision: int, unix: float, earliest: float | None = None) -> None:
        """Hold on to the entries up to `index`, which have just been applied. They count after `record`."""
        if self._noted_index < index <= self._log.last_index():
            try:
                entries = self._log.entries(self._noted_index + 1, index + 1)
            except Compacted:
                entries = []
            if earliest is None:
                earliest = unix
            self._noted.append((index, revision, unix, entries, self._take_outcomes(entries), earliest))
            self._noted_index = index

    def record(self) -> None:
        """Turn the noted entries into batches. This is cheaper for many at once, while the code is cached."""
        noted = self._noted
        self._noted = []
        for index, revision, unix, entries, outcomes, earliest in noted:
            requests = [b"" if each.type else each.data for each in entries]
            self._add(
                index,
                revision,
                unix_ms=int(unix * 1000),
                entries=requests,
                outcomes=outcomes,
                earliest_ms=int(earliest * 1000),
            )
            self.recorded = index

    def _add(
        self,
        index: int,
        revision: int,
        unix_ms: int,
        entries: list[bytes],
        outcomes: list[int],
        earliest_ms: int,
    ) -> None:
        """Append the entries up to `index` as one batch, and drop the oldest batches beyond the bound."""
        if not entries:  # a leader's snapshot has replaced them
            self._batches.clear()
            self._trailing = []
            self.size_bytes = 0
        if self._trailing:
            entries = self._trailing + entries
            outcomes = [SKIPPED] * len(self._trailing) + outcomes
            self._trailing = []
        while entries and not entries[-1]:
            self._trailing.append(entries.pop())
            outcomes.pop()
        if self.recorded == self._start:  # the whole log comes at once, and must leave room for new entries
            entries = _newest_that_fit(entries, self._bytes_max * 3 // 4)
            outcomes = outcomes[-len(entries) :]
        if entries:
            batch = batch_of(
                entry=index - len(self._trailing),
                revision=revision,
                unix_ms=unix_ms,
                entries=entries,
                doubt_ms=unix_ms - earliest_ms,
                outcomes=outcomes,
            )
            self._batches.append(batch)
            self.size_bytes += _size(batch)
            while self.size_bytes > self._bytes_max and len(self._batches) > 1:
                self.size_bytes -= _size(self._batches.popleft())

    def doubt_since(self, unix: float) -> None:
        """Allow that the batches after a time were acknowledged as early as that."""
        self.record()
        unix_ms = int(unix * 1000)
        for batch in reversed(self._batches):
            if batch.unix_ms <= unix_ms:
                break
            batch.earliest_ms = min(batch.earliest_ms, unix_ms)

    def postpone(self, start: Moment) -> None:
        """Date the next batches no earlier than `start`, which another member may have applied much later.

        That only lengthens their period of doubt. It stops where this member's clock was set back.
        """
        previous_ms = 0
        for batch in self._batches:
            if not previous_ms - SKEW_MS <= batch.unix_ms <= start.unix_ms:
                break
            previous_ms = batch.unix_ms
            if batch.entry >= start.entry:
                batch.unix_ms = start.unix_ms

    @property
    def newest(self) -> Moment | None:
        return self._batches[-1].end if self._batches else None

    def reaches(self, index: int) -> bool:
        """Return whether all entries that were applied after `index` are here."""
        if self._batches:
            return self._batches[0].previous <= index
        return self.recorded - len(self._trailing) <= index

    def needs_log(self, index: int) -> bool:
        """Return whether a restart would need the entry at `index`, or an earlier one, to avoid a gap."""
        return self._archived <= index and self.reaches(self._archived)

    def fingerprint(self, index: int) -> str | None:
        """Identify the entry at `index`, or return None if it is not here.

        A request carries an ID made of its member's ID and start time. Two logs with the same request at the
        same index therefore have the same history up to it.
        """
        for batch in self._batches:
            if batch.previous < index <= batch.entry:
                return fingerprint_of(batch.entries_after(index - 1)[0])
            if batch.previous >= index:
                break
        return None

    def moment_at(self, index: int, archived: Moment) -> Moment | None:
        """Return the moment of a database that has applied `index`, or None if that is not known here."""
        if not self.reaches(archived.entry) or not archived.entry <= index <= self.recorded:
            return None
        for batch in reversed(self._batches):
            if batch.entry <= index:
                return batch.end
            applied_count = max(index - batch.previous, 0)
            if any(batch.entries_after(0)[:applied_count]):
                return None  # the revision is known only at the end of a batch
        return archived

    def release(self, index: int) -> None:
        """Forget the batches that end before `index`. The entry at `index` stays for its fingerprint."""
        self._archived = index
        while self._batches and self._batches[0].entry < index:
            self.size_bytes -= _size(self._batches.popleft())

    def next_segment(self, start: Moment) -> list[AppliedEntries]:
        """Return the batches for one segment after `start`, in order of time.

        A segment ends where the clock was set back, so only its first batch can be older than `start`.
        """
        taken: list[AppliedEntries] = []
        size = 0
        latest_ms = start.unix_ms
        for batch in self._batches:
            if batch.entry <= start.entry:
                continue
            if size >= SEGMENT_BYTES:
                break
            if not taken:  # another member's segment may end within this batch
                rest = batch.entries_after(start.entry)
                batch = batch_of(
                    entry=batch.entry,
                    revision=batch.revision,
                    unix_ms=batch.unix_ms,
                    entries=rest,
                    doubt_ms=batch.doubt_ms,
                    outcomes=batch.outcomes_after(start.entry),
                )
            if latest_ms - SKEW_MS <= batch.unix_ms < latest_ms:
                doubt_ms = latest_ms - batch.earliest_ms
                batch = AppliedEntries(
                    entry=batch.entry,
                    revision=batch.revision,
                    unix_ms=latest_ms,
                    lengths=batch.lengths,
                    data=batch.data,
                    doubt_ms=doubt_ms,
                    outcomes=batch.outcomes,
                )
            if taken and batch.unix_ms < latest_ms:
                break
            taken.append(batch)
            size += _size(batch)
            latest_ms = batch.unix_ms
        return taken


class Recorder:
    """Feeds a backlog in every turn, and calls `wake` while it holds more than `wake_at_bytes`."""

    def __init__(self, backlog: Backlog, unix: Callable[[], float], wake: Callable[[], None]) -> None:
        self.wake_at_bytes = 0
        self._backlog = backlog
        self._unix_seconds = unix
        self._wake = wake
        self._recorded_at = 0.0

    def applied(self, index: int, revision: int) -> None:
        """Note that the entries up to `index` have been applied, and have led to `revision`."""
        now = self._unix_seconds()
        self._backlog.note(index, revision, now)
        self._record_if_due(now)

    def _record_if_due(self, now: float) -> None:
        is_recent = 0 <= now - self._recorded_at < RECORD_SECONDS
        if not is_recent or not self.wake_at_bytes:
            self._recorded_at = now
            self._backlog.record()
            if self._backlog.size_bytes > self.wake_at_bytes:
                self._wake()


class ProvingRecorder(Recorder):
    """A recorder that also notes the earliest time at which each change may have been acknowledged."""

    def __init__(
        self,
        backlog: Backlog,
        node: Node,
        state: ReplicatedState,
        reads: Reads,
        unix: Callable[[], float],
        wake: Callable[[], None],
    ) -> None:
        super().__init__(backlog, unix, wake)
        self._node = node
        self._state = state
        self._reads = reads
        self._applied_index = 0
        self._current_at = 0.0  # the backlog has every write that was acknowledged before this
        self._term = node.term
        self._term_confirmed_at = 0.0  # no later term had a leader before this
        self._turns: deque[tuple[int, int, float]] = deque()  # as leader: commit index, last index, time

    def begin_turn(self) -> None:
        """On a leader, note the time together with the commit index and the log's last index."""
        node = self._node
        turns = self._turns
        # Until its first commit, a leader does not know what its predecessors have acknowledged.
        if node.is_leader and self._state.position.term == node.term:
            self._check_term()
            now = self._unix_seconds()
            committed = node.committed_index
            if turns:
                previously_committed, _, _ = turns[-1]
                if previously_committed == committed:
                    turns.pop()
            turns.append((committed, node.last_index, now))
            if self._reads.are_current:
                self._term_confirmed_at = now

    def confirm(self, begun: float) -> None:
        """Note a linearizable read that began at `begun`. The backlog must have all that it had to see."""
        self._check_term()
        self._current_at = begun
        if not self._reads.are_current:
            self._term_confirmed_at = begun

    def drop_unproven_times(self) -> None:
        """Put in doubt the times that no read has confirmed. Call this before batches are stored."""
        self._backlog.doubt_since(self._term_confirmed_at)

    def _check_term(self) -> None:
        """After a change of term, forget the times that relied on the former leadership."""
        if self._term != self._node.term:
            self._term = self._node.term
            self._turns.clear()
            self.drop_unproven_times()

    def applied(self, index: int, revision: int) -> None:
        """Note the entries up to `index`, with the two times that the module's docstring explains."""
        self._check_term()
        now = self._unix_seconds()
        self._drop_outdated_turns()
        earliest = self._unacknowledged_at()
        requested = self._requested_by(index, now)
        if earliest > requested:  # the clock was set back
            earliest = 0.0
        self._backlog.note(index, revision, requested, earliest)
        self._applied_index = index
        self._record_if_due(now)

    def _drop_outdated_turns(self) -> None:
        """Of the turns that began before the next entries were committed, keep only the last."""
        while len(self._turns) > 1:
            committed, _, _ = self._turns[1]
            if committed > self._applied_index:
                return
            self._turns.popleft()

    def _unacknowledged_at(self) -> float:
        """Return a time at which the next entries had not been acknowledged yet."""
        if self._turns:
            committed, _, begun = self._turns[0]
            if committed <= self._applied_index:
                return begun
        return self._current_at

    def _requested_by(self, index: int, now: float) -> float:
        """Return the first time at which the entry at `index` is known to have been in the log."""
        for _, last_index, begun in self._turns:
            if last_index >= index:
                return begun
        return now
