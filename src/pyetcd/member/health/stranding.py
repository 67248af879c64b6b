"""Decides whether this member is stranded: unable to serve, while other members may well be able to.

A member is stranded if it cannot complete a linearizable read, has made no progress towards one for three
election timeouts, and either has no leader or sees that the others go on. A read has two steps:

1. It gets a read index. Each response is progress, so a follower asks if no client has done so for a while.
   A leader that goes on sending heartbeats has a quorum.
2. The member applies its log up to that index. Any work on entries or on a snapshot is progress. The index
   itself shows that the others have committed more.

A member that its disk has halted completes no read at all (`stall_guard.py`). But a disk strands its member
only if the others have a quorum without it.

Slowness alone strands nobody, or all members of an overloaded cluster would refuse together. Time is
counted in ticks, so a pause of the process does not count.

A stranded member sends its clients on (`server/api/stranded/table.py`), unless it knows that no other
member can serve. A call or a watch could then land on a silent member, and fare worse than here.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from typing import Final, Protocol

from pyetcd.base import logs
from pyetcd.base.quorum import quorum_of
from pyetcd.member.health.peer_disks import PeerDisks
from pyetcd.member.health.stall_guard import StallGuard
from pyetcd.member.health.stalls import STRANDED_TIMEOUTS, Stalls
from pyetcd.member.replication.consensus import Consensus, is_sole_voter
from pyetcd.member.replication.snapshot_in import Incoming
from pyetcd.raft import NONE, ReadState

PROBE: Final = b"probe"  # begins the context of our own requests for a read index

_log = logs.get("member")


class Links(Protocol):
    """The part of the peer transport that is used here."""

    def active_since(self, id: int) -> float | None: ...
    def is_gone(self, id: int) -> bool: ...


class Cause(Enum):
    """The likely cause, for the operator."""

    NO_LEADER = "it has no leader"
    HUNG_LOG = "its log waits for the disk, while the other members commit"
    UNANSWERED = "it hears its leader, but gets no answer"
    NO_ENTRIES = "it hears its leader, but gets no entries"
    HUNG_DATABASE = "its database waits for the disk, while the other members commit"


class Stranding:
    """`cause` is None while this member can serve, and always without `is_enabled`.

    `next_id` returns an ID that is unique in the cluster.
    """

    def __init__(
        self,
        consensus: Consensus,
        peers: Links,
        incoming: Incoming,
        next_id: Callable[[], int],
        stalls: Stalls,
        guard: StallGuard,
        peer_disks: PeerDisks,
        is_enabled: bool,
    ) -> None:
        self.cause: Cause | None = None
        self.sends_clients_on = False
        self._consensus = consensus
        self._node = consensus.node
        self._contact = consensus.contact
        self._peers = peers
        self._incoming = incoming
        self._next_id = next_id
        self._stalls = stalls
        self._guard = guard
        self._peer_disks = peer_disks
        self._is_enabled = is_enabled
        self._stalled_ticks = STRANDED_TIMEOUTS * consensus.node.election_ticks
        self._led_term = 0  # in which a leader was last known; 0 while the member is only starting
        self._leaderless_ticks = 0
        self._led_ticks = 0  # since the present leader became known
        self._unanswered_ticks = 0  # since a read index last arrived
        self._unapplied_ticks = 0  # for which the member has been behind, and has not come closer
        self._read_index = 0  # the latest
        self._progress = (0, 0, 0)  # the last tick's applied index, step of the log and chunks of snapshots
        self._unreachable: list[int] = []  # as last logged
        self._has_no_quorum = False  # as known when the leader was given up
        self._absent_ticks: dict[int, int] = {}  # for which a voter was unreachable while a leader was heard

    @property
    def sees_others_go_on(self) -> bool:
        """Whether this member is stranded, and has evidence that a quorum lives."""
        return self.cause is not None and self.cause is not Cause.NO_LEADER

    @property
    def reaches_leader(self) -> bool:
        return self._unanswered_ticks < self._stalled_ticks

    @property
    def expects_leader(self) -> bool:
        """Whether the leader was lost a moment ago, and enough voters are connected to elect the next."""
        node = self._node
        if node.lead != NONE or self._leaderless_ticks > node.election_ticks:
            return False
        voters = len(node.config.voters.ids())
        return voters - len(self._unreachable_voters()) >= quorum_of(voters)

    @property
    def is_refused_by_all(self) -> bool:
        """Whether the other voters' processes have all ended, or a firewall rejects this member."""
        return all(self._peers.is_gone(id) for id in self._other_voters())

    @property
    def is_cut_off(self) -> bool:
        """Whether this follower has lacked a leader for longer than an election takes. A new term shows
        that one is under way, which is then given more time."""
        node = self._node
        is_overdue = self._leaderless_ticks > node.election_ticks and node.term == self._led_term
        return is_overdue or self._leaderless_ticks >= self._stalled_ticks

    def answered(self, state: ReadState) -> None:
        """Note the response to a request for a read index, whoever has made it."""
        self._unanswered_ticks = 0
        self._read_index = state.index
        if self.cause is Cause.NO_LEADER:
            self._decide()

    def leader_changed(self) -> None:
        """Give the leader of a new term time to answer. One that is merely heard again gets none, or a link
        that passes a message now and then would keep this member from being stranded."""
        node = self._node
        if node.lead != NONE:
            if node.term != self._led_term:
                self._unanswered_ticks = 0
            elif self._is_enabled:
                self._ask_for_read_index()
            self._led_term = node.term
            self._leaderless_ticks = self._led_ticks = 0
        self._decide()

    def tick(self) -> None:
        self._leaderless_ticks = self._leaderless_ticks + 1 if self._node.lead == NONE else 0
        self._led_ticks += 1
        if self._is_enabled:
            self._follow_read_index()
            self._follow_applying()
            self._follow_absences()
            self._decide()

    def _follow_read_index(self) -> None:
        """Count the ticks without a read index, and ask for one twice in each election timeout. No message
        leaves while a snapshot is being saved."""
        node = self._node
        if node.is_leader:
            self._unanswered_ticks = self._contact.silent_ticks
        elif not self._consensus.is_saving_snapshot and not self._may_delay_first_commit():
            self._unanswered_ticks += 1
            if node.lead != NONE and self._unanswered_ticks % (node.election_ticks // 2) == 0:
                self._ask_for_read_index()

    def _ask_for_read_index(self) -> None:
        self._node.read_index(PROBE + self._next_id().to_bytes(8, "big"))

    def _may_delay_first_commit(self) -> bool:
        """Return whether a new leader, which answers no read before it has committed, may be waiting for
        disks that are as slow as this one."""
        node = self._node
        is_writing = self._consensus.oldest_write != 0 or node.are_appends_paused
        return (
            is_writing and not self._contact.is_lost and not node.has_entry(node.committed_index, node.term)
        )

    def _follow_applying(self) -> None:
        """Count the ticks in which the others have committed more, and this member has not come closer."""
        consensus, incoming = self._consensus, self._incoming
        write = consensus.oldest_write
        progress = (consensus.applied_index, self._stalls.log.step, 0 if write else incoming.chunks)
        # A snapshot helps nothing while the log hangs.
        has_snapshot = not write and (incoming.finishing > 0 or consensus.is_saving_snapshot)
        is_working = progress != self._progress or consensus.is_applying or has_snapshot
        is_behind = consensus.applied_index < max(self._read_index, self._node.committed_index)
        self._unapplied_ticks = self._unapplied_ticks + 1 if is_behind and not is_working else 0
        self._progress = progress

    def _follow_absences(self) -> None:
        if not self._contact.is_lost:
            self._absent_ticks = {id: self._absent_ticks.get(id, 0) + 1 for id in self._unreachable_voters()}

    def _decide(self) -> None:
        """Update `cause` and `sends_clients_on`, and log a change of them or of the links that are down."""
        cause = self._find_cause()
        unreachable = [] if cause is None else self._unreachable_voters()
        if cause is not self.cause:  # only once, because a peer that returns is connected before it serves
            self._has_no_quorum = cause is Cause.NO_LEADER and self._are_too_many_down()
        # Members that refuse connections send the clients back, unless a firewall is the cause.
        sends_on = cause is not None and (not self._has_no_quorum or self.is_refused_by_all)
        if (cause, unreachable, sends_on) == (self.cause, self._unreachable, self.sends_clients_on):
            return
        self.cause, self._unreachable, self.sends_clients_on = cause, unreachable, sends_on
        fields = {"local-member-id": f"{self._node.id:x}"}
        if cause is None:
            _log.info("this member is no longer stranded", fields)
            return
        about = {**fields, "cause": cause.value, "unreachable-peer-ids": [f"{id:x}" for id in unreachable]}
        if sends_on:
            _log.warn("this member is stranded; sending clients to other members", about)
        else:
            _log.warn("this member is stranded; too few other members are left to serve its clients", about)

    def _find_cause(self) -> Cause | None:
        """Return the cause of the first symptom that this member has, or None if it is not stranded."""
        node = self._node
        if not self._is_enabled or not self._led_term or is_sole_voter(node) or not self._is_stuck():
            return None
        log_hangs, database_hangs = self._stalls.log.hangs, self._stalls.database.hangs
        causes: tuple[tuple[bool, Cause | None], ...] = (
            (node.lead == NONE or self._contact.silent_ticks >= node.election_ticks, Cause.NO_LEADER),
            (not self.reaches_leader and self._has_leader_a_quorum(), Cause.UNANSWERED),
            (not self.reaches_leader, Cause.NO_LEADER),
            (log_hangs and self._is_passed() and self._have_others_sound_disks(), Cause.HUNG_LOG),
            (log_hangs, None),  # the others do no better
            (database_hangs and self._have_others_sound_disks(), Cause.HUNG_DATABASE),
            (database_hangs, None),
        )
        for has_symptom, cause in causes:
            if has_symptom:
                return cause
        return Cause.NO_ENTRIES

    def _is_stuck(self) -> bool:
        """Return whether a read would have made no progress for three election timeouts."""
        halted_ticks = self._stalls.disk.ticks if self._guard.is_halted else 0
        return max(self._unanswered_ticks, self._unapplied_ticks, halted_ticks) >= self._stalled_ticks

    def _has_leader_a_quorum(self) -> bool:
        """Return whether the leader stays in office. One without a quorum answers nothing either, but has
        stepped down a moment ago."""
        is_established = self._led_ticks >= self._node.election_ticks and not self._contact.is_lost
        return is_established or self.cause is Cause.UNANSWERED

    def _is_passed(self) -> bool:
        """Return whether the others have committed more than this member's log has synced."""
        return max(self._read_index, self._node.committed_index) > self._guard.synced_index

    def _have_others_sound_disks(self) -> bool:
        """Return whether a quorum of the other voters is known neither to have ended, nor to stall too."""
        running = [id for id in self._other_voters() if not self._peers.is_gone(id)]
        sound = [id for id in running if not self._peer_disks.stalls_too(id)]
        return len(sound) >= quorum_of(len(self._node.config.voters.ids()))

    def _are_too_many_down(self) -> bool:
        """Return whether so many voters are down that the rest cannot serve without this member. A voter
        that fell silent together with the leader does not count as down, because a cut looks the same."""
        left = [id for id in self._other_voters() if not self._is_down(id)]
        return len(left) < quorum_of(len(self._node.config.voters.ids()))

    def _is_down(self, id: int) -> bool:
        if self._peer_disks.stalls_too(id):
            return True
        was_absent = self._absent_ticks.get(id, 0) >= self._node.election_ticks
        return self._peers.is_gone(id) or (was_absent and self._peers.active_since(id) is None)

    def _unreachable_voters(self) -> list[int]:
        return [id for id in self._other_voters() if self._peers.active_since(id) is None]

    def _other_voters(self) -> list[int]:
        return [id for id in sorted(self._node.config.voters.ids()) if id != self._node.id]
