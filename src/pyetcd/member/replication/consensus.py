"""Drives raft for a member: proposes entries, writes them to the log, and hands committed ones on to be
applied.

`raft.Node` runs with asynchronous storage writes (see `pyetcd.raft`). The unit of work is a batch. On a busy
member, the proposals that arrive while one batch is in flight form the next (`pacing`). Proposals also wait
while there is no leader or the leadership is moving. A leader batches forwarded proposals with its own
(`proposals`). What does not fit into the pipeline waits too (`window`). Rules that hold here:

* Nothing is applied, and so nothing answered, before it is committed. It must also be durable here, unless
  `ahead` allows otherwise. The database then waits for the log, by `watch_log`.
* Committed entries are applied in order, each once, and wait while `apply` is busy or `may_apply` says so. A
  long backlog is spread over several turns of the loop.
* A follower takes entries no faster than it syncs and applies them. Beyond a bound it drops the leader's
  appends, which the leader repeats.
* Entries that a leader's snapshot covers are dropped once it has arrived. Raft has taken the snapshot's
  configuration by then, and an earlier membership change would spoil that.
* A membership change is applied only after its commit index is durable in the log. Otherwise a crash could
  return the member to the old membership, where it might wait forever for the vote of a removed member.
* A leader's snapshot is made durable in this order: its file, its marker, and the hard state that commits its
  index. Only then is raft told, and the snapshot queued with the committed entries to replace the state.
  Nothing else is appended while its file is being written. As in etcd, no heartbeat is answered until it is
  durable, so that a leader sends no second snapshot to a member whose log hangs.
* Proposals wait while `is_full` or `is_paused` says so. Callers bound their own by `backlog_bytes`.
* A failed write or an inconsistent log is fatal: `on_failure` is called, and nothing more is proposed or
  applied.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection
from functools import partial
from typing import Final

from pyetcd.base import logs
from pyetcd.base.containers.fair_queue import connection_of
from pyetcd.member.flow.memory_shares import ENTRY_OBJECT_BYTES
from pyetcd.member.replication.consensus_seams import ConsensusConfig, ConsensusListener
from pyetcd.member.replication.contact import Contact
from pyetcd.member.replication.pacing import Pacing
from pyetcd.member.replication.proposals import THIS_MEMBER, Proposals, follower
from pyetcd.member.replication.window import Window
from pyetcd.raft import (
    AnyConfChange,
    Entry,
    HardState,
    InvariantBroken,
    Message,
    MessageType,
    Node,
    ProposalDropped,
    Ready,
    Snapshot,
)
from pyetcd.raft.codec import encode_conf_state
from pyetcd.raft.types import encoded_size

WAITING_BYTES_MAX = 64 << 20  # of one follower's proposals; further ones are dropped
# Beyond this, the leader's appends are dropped. Go's leader sends 512 of any size, and at twice as much the
# log thread's queue would block the loop.
_UNSYNCED_BYTES_MAX = 128 << 20
# They are dropped beyond this too, which fits into the log cache. That ends at half of it, because each
# pause makes the leader repeat a whole window.
UNAPPLIED_BYTES_MAX = 48 << 20
APPLY_SECONDS: Final = 0.01  # the time that one turn may spend applying a backlog
TIMED_ENTRIES: Final = 8  # entries applied between two clock reads

_log = logs.get("member")


def is_sole_voter(node: Node) -> bool:
    voters = node.config.voters
    return voters.is_singleton() and node.id in voters


class _Append:
    """A Ready that is being written, after `offset` bytes. It is durable once the log has completed
    `sequence`."""

    def __init__(self, sequence: int, ready: Ready, offset: int) -> None:
        self.sequence = sequence
        self.offset = offset
        self.ready = ready


class _Marker:
    """Any other record that is being written, and what to call once the log has completed `sequence`."""

    def __init__(self, sequence: int, on_durable: Callable[[], None]) -> None:
        self.sequence = sequence
        self.on_durable = on_durable


class Consensus:
    """One member's log and consensus. Use it only on the loop."""

    def __init__(self, config: ConsensusConfig, listener: ConsensusListener) -> None:
        node, loop = config.node, config.loop
        self.node = node
        self._storage = config.storage
        self._wal = config.wal
        self._lost_writes = config.lost_writes
        self._ahead = config.ahead
        self._snapshots = config.snapshots
        self._phases = config.phases
        self._loop = loop
        self._may_apply = listener.may_apply
        self._apply = listener.apply
        self._look_ahead = listener.look_ahead
        self._on_applied = listener.on_applied
        self._send = listener.send
        self._on_tick = listener.on_tick
        self._on_leadership = listener.on_leadership
        self._on_leader_found = listener.on_leader_found
        self._on_read_state = listener.on_read_state
        self._on_dropped = listener.on_dropped
        self._on_failure = listener.on_failure
        self._is_full = listener.is_full
        self._is_paused = listener.is_paused
        self._is_behind = listener.is_behind
        self._pacing = Pacing(loop.time)
        self.contact = Contact(node)
        self._rights = config.rights
        self._proposals = Proposals(node, config.rights.judge, listener.holds_revocations)
        self._queue = self._proposals.queue
        self._window = Window(node, loop.time, config.window_bytes_max)
        self._as_leader: list[tuple[int, bytes]] = []  # (term, data): valid only while we lead in that term
        self._appending: deque[_Append] = deque()
        self._unapplied: deque[tuple[int, int]] = deque()  # the last index and the offset of such appends
        last_index = self._storage.last_index()
        if last_index > node.applied_index:  # the entries that the start has read count as one append
            replayed = self._storage.entries(node.applied_index + 1, last_index + 1)
            self._unapplied.append((last_index, self._wal.bytes_written - encoded_size(replayed)))
        self._markers: deque[_Marker] = deque()
        self._committed: deque[Entry | Snapshot] = deque()
        self._has_leader = False
        self._has_backlog = False  # of unapplied entries, for which appends are dropped
        self._is_flush_due = False
        self._saving: Ready | None = None  # its snapshot is being written, nothing else is appended
        self._known_commit = node.committed_index  # the commit index handed to the log
        self._waits_for_commit = False  # that index is not durable yet
        self._busy = False  # applying waits for `resume`
        self._ended = False
        self.begun_anew_at = 0  # index of the last leader's snapshot that is marked in the log
        self.applied_index = node.applied_index
        self.applied_term = 0  # from the log, because a restored database has another cluster's term

    @property
    def waiting_bytes(self) -> int:
        """The size of the queued proposals."""
        return self._proposals.waiting_bytes

    def backlog_bytes(self, connection: int) -> int:
        return self._queue.backlog_bytes(connection)

    def light_bytes(self) -> int:
        return self._queue.light_bytes()

    def waiting_by_connection(self) -> dict[int, int]:
        """The size of the queued proposals of each client connection. This visits them all."""
        sizes: dict[int, int] = {}
        for sender, size in self._queue.bytes_by_sender().items():
            if sender > 0:
                sizes[connection_of(sender)] = sizes.get(connection_of(sender), 0) + size
        return sizes

    def held_back(self) -> list[bytes]:
        return self._queue.held_back()

    @property
    def oldest_write(self) -> int:
        """The sequence number of the oldest unfinished append, or 0."""
        return self._appending[0].sequence if self._appending else 0

    @property
    def is_applying(self) -> bool:
        """Whether an entry, a snapshot or a backlog is being applied over several turns."""
        return self._busy

    @property
    def is_saving_snapshot(self) -> bool:
        return self._saving is not None

    def watch_log(self) -> Callable[[], bool]:
        """Return a function that tells whether the log has synced all entries that are applied by now. It
        works on after `stop`, and raises OSError if they will never be synced."""
        for append in reversed(self._appending):
            entries = append.ready.entries
            if entries and entries[0].index <= self.applied_index:
                return partial(self._has_completed, append.sequence)
        return lambda: True

    def _has_completed(self, sequence: int) -> bool:
        return self._wal.completed() >= sequence

    # Inputs

    def propose(self, data: bytes, connection: int = THIS_MEMBER) -> None:
        """Queue an entry; it goes out with `flush`, or waits for a leader."""
        self._queue.add(connection, data)

    def propose_again(self, lost: list[tuple[int, bytes]]) -> None:
        """Queue the result of `LostWrites.take` ahead of the waiting proposals."""
        self._queue.put_back(lost)

    def forward(self, message: Message) -> None:
        """Queue another member's validated MsgProp. Raise ProposalDropped if raft refuses it or the queue is
        full."""
        entries = message.entries
        is_queued = message.is_bound_proposal or self._proposals.takes_forwarded
        if not is_queued or not entries or any(entry.type for entry in entries):
            self.node.step(message)  # raft forwards or refuses it, and checks each membership change
            return
        is_long = self.waiting_bytes >= WAITING_BYTES_MAX
        if is_long and self._queue.backlog_bytes(follower(message.from_)) > WAITING_BYTES_MAX:
            _log.warn(
                "dropped internal Raft message since receiving buffer is full (overloaded network)",
                {
                    "message-type": message.type.name,
                    "local-member-id": f"{self.node.id:x}",
                    "from": f"{message.from_:x}",
                    "remote-peer-id": f"{message.to:x}",  # as in etcd
                    "remote-peer-active": True,
                },
            )
            raise ProposalDropped
        payloads = [entry.data for entry in entries]
        if message.is_bound_proposal:
            self._proposals.add_bound(message.from_, message.term, payloads)
        else:
            self._proposals.add_forwarded(message.from_, payloads)

    def propose_as_leader(self, term: int, data: bytes) -> None:
        """Queue an entry that is dropped unless this member still leads in `term` when it goes out."""
        self._as_leader.append((term, data))

    def withdraw(self, proposals: Collection[bytes]) -> None:
        """Drop those of `proposals` that are still queued."""
        self._proposals.withdraw(proposals)

    def propose_change(self, change: AnyConfChange, context: bytes) -> None:
        """Propose a change of the configuration. Raises ProposalDropped."""
        self.node.propose_conf_change(change, context)

    def flush(self) -> None:
        """Acknowledge durable appends, propose the queued entries if pacing allows, and carry out raft's
        Readys. Every turn calls this."""
        if self._ended:
            return
        try:
            self.after_fsync()
            self._pacing.committed(self.node.committed_index)
            self._ahead.decide(self._unsynced_bytes(), len(self._appending))
            if self._as_leader:
                self._propose_as_leader()
            self._follow_leader()
            self._proposals.hold_revocations()
            has_proposed = self._propose_batch()
            applied_before = self.applied_index
            self._take_readys()
            self.node.report_full_log(self._is_log_full())
            self._campaign_if_alone()
            if has_proposed:
                self._record_batch()
            has_applied = self.applied_index > applied_before
            if has_applied and self.applied_index < self.node.committed_index:
                self._flush_soon()  # raft hands out committed entries in parts, and no event need follow
            elif (has_proposed or has_applied) and self._may_propose():
                self._flush_soon()  # the window may have room
        except (OSError, InvariantBroken) as error:
            self._fail(error)

    def _unsynced_bytes(self) -> int:
        return self._wal.bytes_written - self._appending[0].offset if self._appending else 0

    def _is_log_full(self) -> bool:
        """Return whether too many entries wait for their sync, or for being applied.

        Without committed ones, only a further append can end that wait. While a snapshot is being installed,
        `StallGuard` has a wider bound.
        """
        applied, unapplied = self.applied_index, self._unapplied
        while unapplied and unapplied[0][0] <= applied:
            unapplied.popleft()
        if self._unsynced_bytes() >= _UNSYNCED_BYTES_MAX:
            return True
        is_installing = self._busy and applied == self.begun_anew_at
        size = 0
        if unapplied and applied < self.node.committed_index and not is_installing:
            size = self._wal.bytes_written - unapplied[0][1]
            size += ENTRY_OBJECT_BYTES * (self.node.last_index - applied)
        self._has_backlog = size >= UNAPPLIED_BYTES_MAX // (2 if self._has_backlog else 1)
        return self._has_backlog

    def _follow_leader(self) -> None:
        """Report that the leader is heard again, and pass forwarded proposals on to a successor."""
        had_leader = self._has_leader
        self._has_leader = not self.contact.is_lost
        if self._has_leader and not had_leader:
            self._on_leader_found()
        for_successor = self._proposals.settle()
        if for_successor:
            self._propose(for_successor, is_bound=False)

    def _campaign_if_alone(self) -> None:
        if not self.node.lead and not self._appending and self._is_alone():
            self.node.campaign()
            self._take_readys()

    def _record_batch(self) -> None:
        """Tell the pacing which write, and on a leader which commit, completes the batch just proposed."""
        if not self._appending:
            return
        node = self.node
        awaited_index = 0
        if node.is_leader and node.last_index > node.committed_index:
            awaited_index = node.last_index
        self._pacing.sent(self._appending[-1].sequence, awaited_index)

    def _flush_soon(self) -> None:
        if not self._is_flush_due:
            self._is_flush_due = True
            self._loop.call_soon(self._flush_due)

    def _flush_due(self) -> None:
        self._is_flush_due = False
        self.flush()

    def _propose_batch(self) -> bool:
        if not self._may_propose():
            return False
        batch = self._window.take(self._queue, self._is_behind())
        if batch:
            self._phases.proposed()
            self._propose(batch, self._lost_writes.bind(batch))
        self._rights.end_batch()
        return bool(batch)

    def _propose(self, proposals: list[bytes], is_bound: bool) -> None:
        try:
            if is_bound:
                self.node.propose_bound(proposals)
            else:
                self.node.propose(proposals)
        except ProposalDropped:
            self._on_dropped(proposals)

    def _may_propose(self) -> bool:
        node = self.node
        return (
            len(self._queue) > 0
            and self._is_batch_due()
            and bool(node.lead)
            and not node.transferee
            and not self._is_paused()
            and not self._is_full()
            and not self._lost_writes.are_undecided()
        )

    def _is_batch_due(self) -> bool:
        if self._pacing.is_open(self.oldest_write):
            return True
        # A sole voter gains nothing by an early batch, which would only wait for the same disk.
        return not self._pacing.is_busy() and not is_sole_voter(self.node)

    def save_snapshot(self, index: int, term: int, conf_state: bytes, saved: Callable[[], None]) -> None:
        """Mark in the log that the database has everything up to `index`. `saved` is called once the marker
        is durable, and never after a failure."""
        if self._ended:
            return
        try:
            sequence = self._wal.save_snapshot(index, term, conf_state)
            self._markers.append(_Marker(sequence, saved))
        except OSError as error:
            self._fail(error)

    def stop(self) -> None:
        """Stop proposing, appending and applying. Entries already appended stay in the log."""
        self._ended = True

    def tick(self) -> None:
        """Advance raft's clock. A non-leader skips ticks while its log is being written: a candidate cannot
        request votes until the write is done, and would keep abandoning one campaign for the next."""
        if self._ended:
            return
        node = self.node
        try:
            self.after_fsync()
            self.contact.tick()
            self._on_tick(self._awaited_write(), self._is_full())
            if not node.is_leader and self._appending:
                pass
            elif node.lead or not is_sole_voter(self.node):
                node.tick()
        except (OSError, InvariantBroken) as error:
            self._fail(error)
        self._proposals.tick()
        self._window.tick()
        self.flush()
        self._write_held()

    def _awaited_write(self) -> int:
        """Return the number of the log's sync for which an append or a marker waits, or 0 if none waits."""
        last_append = self._appending[-1].sequence if self._appending else 0
        last = max(last_append, self._markers[-1].sequence if self._markers else 0)
        is_pending = last > 0 and self._wal.completed() < last
        return self._wal.syncs_done() + 1 if is_pending else 0

    def resume(self) -> None:
        """Continue applying, now that the entry or snapshot that took several turns is done."""
        self._busy = False
        if self._ended:
            return
        try:
            self._apply_committed()
        except (OSError, InvariantBroken) as error:
            self._fail(error)
        self.flush()

    def _write_held(self) -> None:
        """Write a commit index that has not gone to the log with any entries since the last tick."""
        if self._ended:
            return
        try:
            self._wal.write_held()
        except OSError as error:
            self._fail(error)

    def _is_alone(self) -> bool:
        """Whether this member is the sole voter and may campaign without a timeout. It must have applied all
        committed entries, because raft refuses to campaign with an unapplied membership change."""
        return is_sole_voter(self.node) and self.applied_index >= self.node.committed_index

    # Proposing, appending and applying

    def _propose_as_leader(self) -> None:
        waiting, self._as_leader = self._as_leader, []
        node = self.node
        leads = node.is_leader and not node.transferee
        proposals = [data for term, data in waiting if leads and term == node.term]
        dropped = [data for term, data in waiting if not (leads and term == node.term)]
        if proposals:
            try:
                node.propose(proposals)
            except ProposalDropped:
                dropped = proposals + dropped
        if dropped:
            self._on_dropped(dropped)

    def after_fsync(self) -> bool:
        """Tell raft which appends the log thread has made durable, so that it can commit them and send the
        messages that waited for them. Return whether there were any. Raise OSError if a write failed."""
        appending, markers = self._appending, self._markers
        if not appending and not markers:
            return False
        done = self._wal.completed()
        while markers and markers[0].sequence <= done:
            marker = markers.popleft()
            marker.on_durable()
        acknowledged = False
        while appending and appending[0].sequence <= done:
            ready = appending[0].ready
            snapshot = ready.snapshot
            if snapshot is not None and (self._busy or self._committed):
                break  # raft counts a durable snapshot as applied, so earlier entries go first
            sequence = appending.popleft().sequence
            if ready.entries:
                self._phases.durable()
            self._pacing.durable(sequence)
            messages = self.node.stable(ready)
            if messages:
                self._send(messages)
            if snapshot is not None:
                self._committed.append(snapshot)
            acknowledged = True
        return acknowledged

    def _take_readys(self) -> None:
        """Carry out all work that raft has, and apply what is committed."""
        node = self.node
        while True:
            while self._saving is None and (ready := node.ready()) is not None:
                self._take(ready)
            # A Ready with nothing to write, such as a pre-vote for oneself, is durable as soon as the log is:
            # the log thread has nothing to do for it and will not call.
            if not self.after_fsync():
                break
        if self._committed and not self._busy:
            self._apply_committed()

    def _take(self, ready: Ready) -> None:
        if ready.soft_state is not None:
            self._pacing.leadership_changed()
            self._window.leadership_changed()
            self._on_leadership()
        ready.hold_vote_requests()
        if self._could_not_install_snapshot():
            ready.messages = [
                each for each in ready.messages if each.type is not MessageType.MsgHeartbeatResp
            ]
        if ready.messages:
            self._send(ready.messages)
        if ready.snapshot is not None:
            self._saving = ready
            self._snapshots.save(ready.snapshot, self._snapshot_saved)
        elif ready.wants_append():
            self._append(ready, ready.must_sync)
        if ready.committed:
            self._committed.extend(ready.committed)
            self._phases.committed(ready.committed[-1].index)
        for state in ready.read_states:
            self._on_read_state(state)

    def _could_not_install_snapshot(self) -> bool:
        """Return whether one is not durable yet, or applying is stuck and no more entries fit behind it."""
        return self.node.restoring_index > 0 or (self._busy and self.node.are_appends_paused)

    def _append(self, ready: Ready, sync: bool) -> None:
        self._storage.append(ready.entries)
        if ready.hard_state is not None:
            self._storage.set_hard_state(ready.hard_state)
        offset = self._wal.bytes_written
        if ready.entries:
            self._phases.appended(ready.entries)
            self._unapplied.append((ready.entries[-1].index, offset))
        sequence = self._wal.save(ready.hard_state, ready.entries, sync)
        self._appending.append(_Append(sequence, ready, offset))

    def _snapshot_saved(self) -> None:
        """Mark the snapshot in the log, now that its file is durable."""
        ready, self._saving = self._saving, None
        if self._ended:
            return
        assert ready is not None, "only what was handed out is saved"
        snapshot, state = ready.snapshot, ready.hard_state
        assert snapshot is not None, "only snapshots are saved"
        assert state is not None, "a snapshot moves the commit index"
        try:
            self._storage.apply_snapshot(snapshot)
            conf_state = encode_conf_state(snapshot.metadata.conf_state)
            self._wal.save_snapshot(snapshot.index, snapshot.term, conf_state)
            self.begun_anew_at = snapshot.index
            # A start ignores a marker beyond the commit index, which would leave a gap before later entries.
            self._wal.save(HardState(state.term, state.vote, snapshot.index), (), True)
            self._append(ready, True)
        except OSError as error:
            self._fail(error)
            return
        self.flush()

    def _apply_committed(self) -> None:
        """Apply committed entries and snapshots, until one has to wait or the turn's time is used up."""
        committed = self._committed
        until = self._loop.time() + APPLY_SECONDS
        has_time = True
        untimed_entries = 0
        superseded = self.node.restoring_index
        while committed and not self._busy and has_time:
            item = committed[0]
            if isinstance(item, Entry) and item.index <= superseded:
                committed.popleft()
                continue
            if isinstance(item, Entry) and item.type and not self._is_known_committed(item.index):
                break
            if isinstance(item, Entry) and not self._may_apply(item):
                break
            committed.popleft()
            self.applied_index = item.index
            if isinstance(item, Snapshot):
                self._busy = True
                self._snapshots.install(item)
            else:
                self._apply_entry(item)
                untimed_entries += 1
                if untimed_entries == TIMED_ENTRIES and committed:
                    untimed_entries = 0
                    has_time = self._loop.time() < until
        self.node.applied(self.applied_index)
        if self._busy:
            return
        if not has_time:
            self._busy = True
            self._loop.call_soon(self.resume)
        self._on_applied()

    def _apply_entry(self, entry: Entry) -> None:
        self.applied_term = entry.term
        self._window.applied(entry.data)
        is_done = self._apply(entry)
        self._busy = not is_done
        if self._busy:
            self._look_ahead(self._committed)

    def _is_known_committed(self, index: int) -> bool:
        """Return whether the log durably records `index` as committed. If not, start that write. Applying
        resumes when it is done."""
        if index > self._known_commit:
            state, _ = self._storage.initial_state()
            self._known_commit = state.commit
            sequence = self._wal.save(state, (), True)
            if sequence > self._wal.completed():
                self._waits_for_commit = True
                self._markers.append(_Marker(sequence, self._commit_known))
        return not self._waits_for_commit

    def _commit_known(self) -> None:
        self._waits_for_commit = False

    def _fail(self, error: Exception) -> None:
        self._ended = True
        self._on_failure(error)
