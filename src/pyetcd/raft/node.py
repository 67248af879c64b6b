"""`Node`, the public interface of raft. The package's docstring explains how to drive it."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple

from pyetcd.raft import codec, leader, membership, start, validate
from pyetcd.raft.changes import AnyConfChange
from pyetcd.raft.config import Config
from pyetcd.raft.errors import InvariantBroken
from pyetcd.raft.progress import Progress
from pyetcd.raft.ready import Ready
from pyetcd.raft.replication import fill_window
from pyetcd.raft.roles import become_follower
from pyetcd.raft.step import applied, step, tick
from pyetcd.raft.storage import OlderEntries
from pyetcd.raft.tracker import Configuration
from pyetcd.raft.types import (
    APPEND_THREAD,
    NONE,
    ConfState,
    Entry,
    EntryType,
    HardState,
    Message,
    MessageType,
    Role,
    Snapshot,
    SoftState,
    encoded_size,
    payload_size,
)

UNSTABLE_READYS_MAX: Final = 1024  # twice the appends that a leader sends without an acknowledgement


class Status(NamedTuple):
    """A copy of a node's state. `progress` is empty except on the leader."""

    id: int
    hard_state: HardState
    soft_state: SoftState
    applied: int
    transferee: int
    config: Configuration
    progress: dict[int, Progress]


class Node:
    """One raft member. Raises ValueError for an invalid `config`, InvariantBroken for inconsistent
    storage."""

    def __init__(self, config: Config) -> None:
        self.are_appends_paused = False  # see `pause_appends`
        self._has_full_log = False
        self._raft = start.restart(config)
        self._async = config.async_storage
        self._applies_unstable = not config.async_storage
        self._soft = self._raft.soft_state()
        self._hard = self._raft.hard_state()
        self._appending: deque[Ready] = deque()  # handed out with something to append, not yet stable
        self._applying: deque[list[Entry]] = deque()  # handed out to apply, not yet applied

    def bootstrap(self, peers: Sequence[tuple[int, bytes]]) -> None:
        """Start a new cluster with these (ID, context) pairs as voters. Raise ValueError if a log exists.

        Every initial member must pass the same list. The context holds the application's data about a peer.
        """
        self._hard = HardState()  # nothing is stored yet, so the first Ready has it all
        start.bootstrap(self._raft, peers)

    # Inputs

    def tick(self) -> None:
        """Advance the logical clock by one tick."""
        tick(self._raft)

    def step(self, message: Message) -> None:
        """Handle a peer's message. Raises ProposalDropped, or InvalidMessage before any state changes."""
        validate.check(self._raft, message)
        if not self._piles_up(message):
            step(self._raft, message)

    def pause_appends(self, is_paused: bool) -> None:
        """Drop the leader's appends while the application has no room for entries, or take them again."""
        self.are_appends_paused = is_paused

    def report_full_log(self, is_full: bool) -> None:
        """Tell whether too many entries wait to be synced or applied. If so, appends are dropped too."""
        self._has_full_log = is_full

    def _piles_up(self, message: Message) -> bool:
        """Return whether this is an append that would wait behind a disk that hangs, or whose response
        would. The leader repeats one after each heartbeat."""
        is_hung = len(self._appending) >= UNSTABLE_READYS_MAX and not self._applies_unstable
        has_no_room = is_hung or self._has_full_log or self.are_appends_paused
        return has_no_room and message.type is MessageType.MsgApp

    def propose(self, payloads: list[bytes]) -> None:
        """Append one entry per payload, in order, or forward them to the leader. Raises ProposalDropped.

        A proposed entry can still be lost with its leader, so the caller needs a timeout.
        """
        raft = self._raft
        if not payloads:
            return
        if raft.role is Role.StateLeader:
            leader.propose(raft, payloads)
        else:
            entries = [Entry(0, 0, EntryType.EntryNormal, data) for data in payloads]
            step(raft, Message(MessageType.MsgProp, from_=raft.id, entries=entries))

    def propose_bound(self, payloads: list[bytes]) -> None:
        """Like `propose`, but a forwarded MsgProp carries the present term. Its receiver must drop it unless
        it leads in that term. etcd-raft has no such message."""
        raft = self._raft
        self.propose(payloads)
        if payloads and raft.role is not Role.StateLeader:
            raft.messages[-1].term = raft.term

    def propose_conf_change(self, change: AnyConfChange | None, context: bytes = b"") -> None:
        """Propose a membership change; None leaves a joint configuration. Raises ProposalDropped.

        Only one change may be pending. The leader replaces a second one with an empty entry. `context` goes
        to the leader in a follower's message, and does not enter the log.
        """
        type, data = codec.encode_conf_change(change)
        step(self._raft, Message(MessageType.MsgProp, entries=[Entry(0, 0, type, data)], context=context))

    def apply_conf_change(self, change: AnyConfChange) -> ConfState:
        """Apply a committed membership change, and return the new configuration.

        Call this for every change that the application accepts. An invalid change raises InvalidConfChange
        and has no effect; every member must then treat it as a no-op.
        """
        return membership.apply_change(self._raft, change.as_v2())

    def read_index(self, context: bytes) -> None:
        """Request the index at which a read is linearizable. It arrives as a `ReadState` with this context.

        Nothing arrives if there is no leader or a message is lost. The caller may then retry with any
        context.
        """
        step(
            self._raft,
            Message(MessageType.MsgReadIndex, entries=[Entry(0, 0, EntryType.EntryNormal, context)]),
        )

    def witnessed_read_index(self, witness: int, term: int) -> int:
        """Return the index at which a read is linearizable, or 0 if only `read_index` can tell.

        `witness` must have been in `term` after the read had begun, and have voted in no later one.
        """
        return leader.witnessed_read_index(self._raft, witness, term) if self.is_leader else 0

    def begin_round(self) -> int:
        """Return a new number, which the leader's heartbeats carry from now on. This sends nothing.

        If `answered_round` reaches it in this term, no successor had been elected at the time of this call.
        """
        queue = self._raft.read_queue
        round = queue.begin_round()
        queue.acknowledge(self.id, round)
        return round

    def answered_round(self) -> int:
        """Return the last round of this term that a quorum has answered."""
        return self._raft.read_queue.answered_round(self._raft.tracker.config.voters)

    def campaign(self) -> None:
        """Stand for election now."""
        step(self._raft, Message(MessageType.MsgHup))

    def end_pre_vote(self) -> None:
        """Stop counting pre-votes, if this member has asked for any. The election timer runs on."""
        if self._raft.role is Role.StatePreCandidate:
            self._raft.role = Role.StateFollower

    def transfer_leader(self, to: int) -> None:
        """Ask the leader to hand over to `to`. Proposals are dropped during the transfer."""
        step(self._raft, Message(MessageType.MsgTransferLeader, from_=to))

    def step_down(self, head_start_ticks: int = 0) -> None:
        """Give up leadership without naming a successor. The others get a head start in the election."""
        if self.is_leader:
            become_follower(self._raft, self._raft.term, NONE)
            self._raft.randomized_timeout += head_start_ticks

    def forget_leader(self) -> None:
        """Forget a leader that is known to be dead, so that we can vote for another at once."""
        step(self._raft, Message(MessageType.MsgForgetLeader))

    def run_ahead(self, applies_unstable: bool, receipt_term: int) -> None:
        """Asynchronous use: hand out committed entries that are not stable yet, and send the leader of
        `receipt_term` receipts for such entries. etcd-raft does neither."""
        self._applies_unstable = applies_unstable
        self._raft.receipt_term = receipt_term

    def use_older_entries(self, older: OlderEntries) -> None:
        """Ask `older` before sending a snapshot."""
        self._raft.older = older

    def report_older_entries(self, id: int) -> None:
        """Report that the older entries for `id` have been fetched, or are gone."""
        progress = self.progress().get(id)
        if progress is not None:
            fill_window(self._raft, id, progress)

    def report_unreachable(self, id: int) -> None:
        """Report that recent messages to `id` were lost."""
        step(self._raft, Message(MessageType.MsgUnreachable, from_=id))

    def report_snapshot(self, id: int, succeeded: bool) -> None:
        """Report whether a MsgSnap reached `id`. The caller must do this for every MsgSnap."""
        step(self._raft, Message(MessageType.MsgSnapStatus, from_=id, reject=not succeeded))

    # Pending work

    def has_ready(self) -> bool:
        raft, log, hard = self._raft, self._raft.log, self._hard
        return bool(
            raft.messages
            or raft.after_append
            or log.unstable.has_next_entries()
            or log.has_next_committed(self._applies_unstable)
            or log.committed != hard.commit
            or raft.term != hard.term
            or raft.vote != hard.vote
            or raft.read_states
            or log.unstable.next_snapshot() is not None
            or raft.lead != self._soft.lead
            or raft.role is not self._soft.role
        )

    def ready(self) -> Ready | None:
        """Return all pending work, or None. The same work is never returned twice."""
        if not self.has_ready():
            return None
        if not self._async and self._appending:
            raise InvariantBroken("two accepted Ready structs without call to Advance")
        ready = self._make_ready()
        self._accept(ready)
        return ready

    def _make_ready(self) -> Ready:
        raft, log, old = self._raft, self._raft.log, self._hard
        soft_state = hard_state = None
        if raft.lead != self._soft.lead or raft.role is not self._soft.role:
            self._soft = soft_state = raft.soft_state()
        new_vote = raft.term != old.term or raft.vote != old.vote
        if new_vote or log.committed != old.commit:
            self._hard = hard_state = raft.hard_state()
        entries = log.unstable.next_entries()
        snapshot = log.unstable.next_snapshot()
        messages, after_append = raft.messages, raft.after_append
        to_append = entries or hard_state is not None or after_append
        if snapshot is not None or (to_append and log.unstable.entries):
            after_append.append(self._stable_message(snapshot))
        if not self._async:
            messages += [m for m in after_append if m.to != raft.id]
        return Ready(
            soft_state,
            hard_state,
            snapshot,
            entries,
            log.next_committed(self._applies_unstable),
            messages,
            after_append,
            raft.read_states,
            bool(entries) or new_vote,
        )

    def _stable_message(self, snapshot: Snapshot | None) -> Message:
        """Build the local message that marks everything handed out so far as stable.

        It carries the current term and is ignored in a later one. By then, queued writes from a new leader
        could overwrite these entries on disk, even if the log looks the same again. It names the end of the
        log, not the end of this append. Otherwise the tail could stay unstable forever after an ignored
        message.
        """
        raft = self._raft
        message = Message(
            MessageType.MsgStorageAppendResp,
            to=raft.id,
            from_=APPEND_THREAD,
            term=raft.term,
            snapshot=snapshot,
        )
        if raft.log.unstable.entries:
            message.index = raft.log.last_index()
            message.log_term = raft.log.last_term()
        return message

    def _accept(self, ready: Ready) -> None:
        raft = self._raft
        raft.messages = []
        raft.after_append = []
        if raft.read_states:
            raft.read_states = []
        raft.log.unstable.accept()
        committed = ready.committed
        if committed:
            raft.log.accept_applying(committed[-1].index, encoded_size(committed), self._applies_unstable)
            self._applying.append(committed)
        if not self._async or ready.wants_append():
            self._appending.append(ready)

    # Completed work

    def advance(self) -> None:
        """Synchronous use: everything in the last Ready has been done."""
        if self._async:
            raise InvariantBroken("Advance must not be called when using AsyncStorageWrites")
        if not self._appending:
            return
        ready = self._appending[0]
        self.stable(ready)
        if ready.committed:
            self.applied(ready.committed[-1].index)

    def stable(self, ready: Ready) -> list[Message]:
        """Report that the writes of `ready` are durable, and return the messages that waited for them.

        Call this once for each Ready that `wants_append()`, in order.
        """
        if not self._appending or self._appending[0] is not ready:
            raise InvariantBroken("Ready structs must become stable one by one, in order")
        self._appending.popleft()
        raft = self._raft
        release = []
        for message in ready.after_append:
            if message.to == raft.id:
                step(raft, message)
            else:
                release.append(message)
        return release

    def applied(self, index: int) -> None:
        """Report that the state machine has applied everything up to `index`."""
        encoded = payload = 0
        applying = self._applying
        while applying and applying[0][0].index <= index:
            batch = applying.popleft()
            if batch[-1].index > index:
                keep = index + 1 - batch[0].index
                applying.appendleft(batch[keep:])
                batch = batch[:keep]
            encoded += encoded_size(batch)
            payload += payload_size(batch)
        applied(self._raft, index, encoded, payload)

    # State

    @property
    def id(self) -> int:
        return self._raft.id

    @property
    def term(self) -> int:
        return self._raft.term

    @property
    def lead(self) -> int:
        """The leader's ID, or 0 if none is known."""
        return self._raft.lead

    @property
    def role(self) -> Role:
        return self._raft.role

    @property
    def is_leader(self) -> bool:
        return self._raft.role is Role.StateLeader

    @property
    def is_learner(self) -> bool:
        return self._raft.is_learner

    @property
    def transferee(self) -> int:
        """The target of the current leadership transfer, or 0."""
        return self._raft.transferee

    @property
    def last_index(self) -> int:
        return self._raft.log.last_index()

    @property
    def stable_index(self) -> int:
        """The log is known to be on disk up to this index."""
        return self._raft.log.unstable.offset - 1

    @property
    def last_term(self) -> int:
        return self._raft.log.last_term()

    def has_entry(self, index: int, term: int) -> bool:
        return self._raft.log.matches(index, term)

    def entries_after(self, index: int) -> list[Entry]:
        """The rest of the log, durable or not. `index` must not lie beyond its end. Raises Compacted."""
        return self._raft.log.slice(index + 1, self.last_index + 1)

    @property
    def committed_index(self) -> int:
        return self._raft.log.committed

    @property
    def applied_index(self) -> int:
        return self._raft.log.applied

    @property
    def unapplied_bytes(self) -> int:
        """On a leader: the payload of its proposals that are not applied yet. It may be too low at first."""
        return self._raft.uncommitted_bytes

    @property
    def restoring_index(self) -> int:
        """The index of a leader's snapshot that has replaced the log and is not stable yet, or 0.

        The configuration is already that of the snapshot, so no earlier change may be applied any more.
        """
        snapshot = self._raft.log.unstable.snapshot
        return 0 if snapshot is None else snapshot.index

    @property
    def pending_change_index(self) -> int:
        """On a leader: the log holds no membership change beyond this index."""
        return self._raft.pending_conf_index

    @property
    def config(self) -> Configuration:
        return self._raft.tracker.config

    def progress(self) -> dict[int, Progress]:
        """Return each member's progress, which must not be modified. It is empty except on the leader."""
        return dict(self._raft.tracker.progress) if self.is_leader else {}

    @property
    def election_ticks(self) -> int:
        """The election timeout."""
        return self._raft.election_timeout

    @property
    def leader_messages(self) -> int:
        """The number of appends, heartbeats and snapshots that this member has heard from leaders."""
        return self._raft.leader_messages

    def election_elapsed(self) -> int:
        """Ticks since a leader was heard from."""
        return self._raft.election_elapsed

    def status(self) -> Status:
        raft = self._raft
        copies = {id: _detached(pr) for id, pr in self.progress().items()}
        return Status(
            raft.id,
            raft.hard_state(),
            raft.soft_state(),
            raft.log.applied,
            raft.transferee,
            raft.tracker.config,
            copies,
        )


def _detached(progress: Progress) -> Progress:
    twin = progress.copy()
    twin.inflights = progress.inflights.copy()
    return twin
