"""Keeps this member apart from the members of another incarnation of its cluster (`cluster.incarnation`).

Without it, a member that missed a restore would return with the higher term, and replicate its old data over
the restored data. Rules that hold here:

* Each request to a peer names this member's incarnation, and says if it is empty. A request that names a
  conflicting incarnation is refused, and `cluster.yielding` decides what else happens.
* A member that has not applied the birth entry cannot tell a conflict from its own lag. It checks the
  messages of a peer that names a birth against its log (`admits`), and refuses one that the log disproves.
* A member is outvoted if the voters that it has just refused leave it no quorum. It records nothing, so it
  starts again once the operator has finished a restore on the other machines.
* So is a founder whose cluster is smaller than the number of unlisted members that it refuses. It was the
  first member of their cluster, and has begun again alone.
* An empty member that gives way must not serve while the member with the data restarts. So its stop leaves a
  marker, which counts only for the closed database (`cluster.side_files`).
* A request of a peer that was restored alike, and has not served, tells a restored member that its ID is new.
* A member that has missed the birth, or has data of Go etcd, learns its incarnation from the peers that list
  it as published. If all peers could know one and none does, it takes the origin `ADOPTED`.
* Until then, it asks at each start whether its peers remember it (`check_remembered`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Final, NamedTuple

from pyetcd import logs
from pyetcd.cluster.datadir import FalseFounding, OtherIncarnation
from pyetcd.cluster.identity import read_identity, write_identity
from pyetcd.cluster.incarnation import ADOPTED, FOUNDED, RESTORED, UNKNOWN, Incarnation, parse_incarnation
from pyetcd.cluster.membership import Membership
from pyetcd.cluster.side_files import GaveWay
from pyetcd.cluster.yielding import Stake, Verdict, who_yields
from pyetcd.member.applying.emptiness import has_applied_write, has_unapplied_write
from pyetcd.member.applying.state import ReplicatedState
from pyetcd.member.bootstrap.opening import Opened
from pyetcd.member.replication._birth_entry import agreed_entries, birth_entry
from pyetcd.peer.calls import CLUSTER_ID, EMPTY, INCARNATION, Calls, has_served
from pyetcd.peer.headers import Headers, header, parse_id
from pyetcd.peer.port import Response
from pyetcd.peer.replies import TEXT
from pyetcd.peer.wire import PeerWire
from pyetcd.raft import Message, MessageType
from pyetcd.runtime.version import SERVER_VERSION

if TYPE_CHECKING:
    from pyetcd._native import HttpRequest

RECENT_SECONDS: Final = 1.0  # a running peer dials again ten times a second
WARN_SECONDS: Final = 10.0
LEARN_SECONDS: Final = 0.25
LEARN_SECONDS_MAX: Final = 10.0
HEARD_MAX: Final = 100  # senders
REFUSAL: Final = (
    b"the cluster has been restored or founded again, and one of these two members has missed that"
)
_CONFLICT: Final = 412, TEXT, REFUSAL
# A peer reads the status of a stream's response only if that names a version.
_REMOVED: Final = 410, (*TEXT, ("X-Server-Version", SERVER_VERSION)), b"removed member"
_LAST_COPY_REMEDY: Final = (
    "That member is empty, and gives way. If too few members with data are left for a quorum, restart one of "
    "them once with --force-new-cluster."
)
# With MsgApp, these let a peer lead this member, and bring it the birth entry.
_FOR_A_FOLLOWER: Final = frozenset(
    (MessageType.MsgPreVote, MessageType.MsgVote, MessageType.MsgHeartbeat, MessageType.MsgSnap)
)

_log = logs.get("member")


class _PeerState(NamedTuple):
    """What a request has said about its sender. One of an earlier version always counts as having data."""

    incarnation: Incarnation
    has_data: bool
    at: float


class IncarnationGuard:
    """Tracks this member's incarnation, and refuses the requests of other ones.

    Call `begin` once the store is loaded. `reconnect` ends the streams with a peer.
    """

    def __init__(
        self,
        opened: Opened,
        wire: PeerWire,
        clock: Callable[[], float],
        spawn: Callable[[Coroutine[None, None, None]], None],
        reconnect: Callable[[int], None],
        on_failure: Callable[[BaseException], None],
    ) -> None:
        self._opened = opened
        self.identity = opened.identity
        self._wire = wire
        self._clock = clock
        self._spawn = spawn
        self._reconnect = reconnect
        self._on_failure = on_failure
        self._peer_states: dict[int, _PeerState] = {}  # the latest request of each member
        # Who is behind each open connection. A refused request may come from another process with that ID.
        self._connected: dict[int, _PeerState] = {}
        self._warned_at = clock() - WARN_SECONDS
        self._state: ReplicatedState | None = None
        self._is_assumed = False  # the incarnation holds only for this run
        self._disproved_births: set[int] = set()
        self._snapshot_senders: dict[int, Incarnation] = {}  # by the snapshot's index

    @property
    def incarnation(self) -> Incarnation:
        return self.identity.incarnation

    def begin(self, revision: int, state: ReplicatedState | None = None) -> None:
        """Start announcing the incarnation. That of a newly restored member follows from `revision`."""
        self._state = state
        if self.incarnation.origin == RESTORED:
            self._set_incarnation(Incarnation(FOUNDED + revision))
        else:
            self._set_incarnation(self.incarnation)

    def record(self) -> None:
        """Make the identity durable. Raises OSError."""
        self._opened.wal.store_secret()
        self._write_identity()

    def _write_identity(self) -> None:
        files = self._opened.files
        place = self._opened.place
        identity = self.identity
        if self._is_assumed:
            identity = identity._replace(incarnation=UNKNOWN)
        if read_identity(files, place) != identity:
            write_identity(files, place, identity)

    def _set_incarnation(self, incarnation: Incarnation) -> None:
        self.identity = self.identity._replace(incarnation=incarnation)
        self.update_headers()

    def headers(self) -> list[tuple[str, str]]:
        """Return the headers that describe this member's data."""
        headers = [(INCARNATION, self.incarnation.text)]
        if self._is_empty():
            headers.append((EMPTY, "true"))
        return headers

    def update_headers(self) -> None:
        """Refresh the headers of the requests to peers.

        Call it at each tick, so that peers learn of the first write.
        """
        self._wire.headers = self.headers() if self.incarnation.origin else ()

    def _is_empty(self) -> bool:
        """Return whether this member's cluster was founded, and it has applied no client's write since."""
        if self._state is None or self.incarnation.origin != FOUNDED or self.identity.forced_out:
            return False
        return not has_applied_write(self._state)

    def other_copies(self) -> list[int]:
        """Return the members whose latest request showed data of another incarnation."""
        return [
            id
            for id, peer in self._peer_states.items()
            if id in self._opened.cluster.members
            and peer.has_data
            and self.incarnation.conflicts_with(peer.incarnation)
        ]

    # Completing the incarnation

    def first_published(self, entry_data: bytes) -> None:
        """Handle the entry that publishes the cluster's first member."""
        if self.incarnation.origin and not self.incarnation.is_complete:
            self._complete(self.incarnation.born_by(entry_data))
            if self._state is not None and self._state.position.term < self._opened.node.term:
                # A later leader may have brought that entry from another cluster than the other founders'.
                self._reconnect_all(Incarnation(self.incarnation.origin))

    def snapshot_installed(self, index: int) -> None:
        """Take the birth of the leader whose snapshot has replaced this member's data."""
        sender = self._snapshot_senders.pop(index, None)
        if sender is not None and self.incarnation == Incarnation(sender.origin):
            self._complete(sender)
            self._reconnect_all(Incarnation(sender.origin))

    def _reconnect_all(self, incarnation: Incarnation) -> None:
        """End the streams with the peers that have named this incarnation, so that they compare again."""
        for id, peer in self._connected.items():
            if peer.incarnation == incarnation:
                self._reconnect(id)

    async def learn(self) -> None:
        """Ask the peers until the incarnation is complete. Call it once this member has published itself."""
        pause_seconds = LEARN_SECONDS
        while not self.incarnation.is_complete:
            learned = await self._ask_for_incarnation()
            if learned is not None:
                self._complete(learned)
            else:
                pause_seconds = min(2 * pause_seconds, LEARN_SECONDS_MAX)
                await asyncio.sleep(pause_seconds)

    async def _ask_for_incarnation(self) -> Incarnation | None:
        """Ask all peers once. Return the incarnation to take, or None if their answers settle nothing."""
        cluster = self._opened.cluster
        id = self.identity.member_id
        others = [member for member in cluster.list() if member.id != id]
        answers = await Calls(self._wire).lists_of(others, RECENT_SECONDS)
        lists = [info for info in answers.values() if info.id == cluster.cluster_id]

        could_know = [info for info in lists if info.token_hash and info.incarnation == UNKNOWN]
        if self.incarnation == UNKNOWN and len(could_know) == len(others):
            return Incarnation(ADOPTED)

        leader = cluster.members.get(self._opened.node.lead)
        if leader is None:
            return None
        has_leader_answered = leader.id == id or any(url in answers for url in leader.peer_urls or ())
        known = [info.incarnation for info in lists if info.incarnation.origin and has_served([info], id)]
        best = max(known, default=UNKNOWN)
        is_disputed = any(best.conflicts_with(other) for other in (self.incarnation, *known))
        if has_leader_answered and not is_disputed and best > self.incarnation:
            return best
        return None

    def _complete(self, incarnation: Incarnation) -> None:
        """Take and record the incarnation, and end the streams with peers that may belong to another."""
        self._set_incarnation(incarnation)
        self._spawn(self._record_in_executor())
        for id in list(self._opened.cluster.members):
            # Its streams date from before. So do the requests for them that are still on their way to it.
            if id not in self._peer_states or incarnation.conflicts_with(self._peer_states[id].incarnation):
                self._reconnect(id)

    async def _record_in_executor(self) -> None:
        try:
            await asyncio.get_running_loop().run_in_executor(self._opened.executor, self._write_identity)
        except OSError as error:  # the next start learns it again
            _log.warn("failed to record the cluster's incarnation", {"error": error})

    async def check_remembered(self) -> None:
        """Raise OtherIncarnation if this member has served, and a quorum of its peers has no record of that.

        Any quorum has a member with the committed entry that published this one. If that quorum is empty,
        this member stays, and assumes an incarnation that conflicts with theirs.
        """
        cluster = self._opened.cluster
        id = self.identity.member_id
        if self.incarnation.origin or id not in cluster.members or not cluster.members[id].client_urls:
            return
        others = [voter for voter in cluster.voters() if voter.id != id]
        answers = await Calls(self._wire).lists_of(others, RECENT_SECONDS)
        lists = [
            info for info in answers.values() if info.id == cluster.cluster_id and info.incarnation.origin
        ]
        unaware = [info for info in lists if info.member(id) and not has_served([info], id)]
        if len(unaware) <= len(cluster.voters()) // 2:
            return
        have_data = not all(info.is_empty for info in unaware)
        if who_yields(Stake.DATA, other_has_data=have_data, is_outvoted=True) is Verdict.EXIT:
            reason = f"member {id:x} has served, but not in its peers' cluster, which has the same ID and was"
            raise OtherIncarnation(f"{reason} {unaware[0].incarnation.description}", self._opened.place)
        self._is_assumed = True
        self._set_incarnation(Incarnation(ADOPTED))

    # Requests of peers

    def refusal(self, request: HttpRequest) -> Response | None:
        """Return the response that refuses a request, or None if it may be served."""
        cluster = self._opened.cluster
        headers = request.headers
        peer = self._peer_state(headers)
        theirs = peer.incarnation
        if parse_id(header(headers, CLUSTER_ID.lower())) not in (None, cluster.cluster_id):
            return None  # etcd's own check refuses it
        sender = parse_id(header(headers, "x-server-from")) or 0
        if not sender:  # only raft's requests name one
            return _CONFLICT if self.incarnation.conflicts_with(theirs) else None
        ids = _listed_as(cluster, sender, header(headers, "x-peerurls").split(","))
        if sender not in cluster.removed:
            if len(self._peer_states) >= HEARD_MAX:
                self._peer_states.clear()
            self._peer_states.update(dict.fromkeys(ids or [sender], peer))
        if self._conflicts_with(theirs):
            return self._resolve_conflict(sender, peer, is_listed=bool(ids))
        self.note_connected(sender, headers)
        amnesia = self._opened.amnesia
        if amnesia.is_unknown and ids and theirs.is_restored and theirs == self.incarnation:
            amnesia.on_peer_answer(has_served=False)  # this member may be unable to dial it and ask
        return None

    def _conflicts_with(self, other: Incarnation) -> bool:
        is_disproved = not self.incarnation.birth and other.birth in self._disproved_births
        return is_disproved or self.incarnation.conflicts_with(other)

    def _peer_state(self, headers: Headers) -> _PeerState:
        incarnation = parse_incarnation(header(headers, INCARNATION.lower()))
        return _PeerState(incarnation, has_data=not header(headers, EMPTY.lower()), at=self._clock())

    def note_connected(self, id: int, headers: Headers) -> None:
        """Remember what a peer has said in an accepted request, or in its response for a stream."""
        if len(self._connected) >= HEARD_MAX:
            self._connected.clear()
        self._connected[id] = self._peer_state(headers)

    def admits(self, message: Message) -> bool:
        """Return whether raft may get a message, whose connection may date from before this member's birth.

        A member whose log lacks the sender's birth entry can only follow it. It is no current leader or
        candidate of the sender's cluster, because that entry is committed there. An append that would leave
        another birth entry in the log proves a conflict, which ends the streams and may stop this member.
        """
        peer = self._connected.get(message.from_)
        if peer is None or not peer.incarnation.birth:
            return True
        own = self.incarnation
        if own.birth:
            return own.birth == peer.incarnation.birth
        if self._conflicts_with(peer.incarnation):
            return False
        if message.type is MessageType.MsgSnap and message.snapshot is not None:
            self._snapshot_senders[message.snapshot.index] = peer.incarnation
        node = self._opened.node
        if self._state is None or not self._awaits_birth(self._state) or message.type in _FOR_A_FOLLOWER:
            return True
        if message.type is not MessageType.MsgApp:
            entry = birth_entry(node.entries_after(self._state.applied_index))
            return entry is not None and own.born_by(entry.data) == peer.incarnation
        entry = birth_entry(agreed_entries(node, self._state.applied_index, message))
        if entry is None or own.born_by(entry.data) == peer.incarnation:
            return True
        self._disproved_births.add(peer.incarnation.birth)
        self._reconnect_all(peer.incarnation)
        self._resolve_conflict(message.from_, peer._replace(at=self._clock()), is_listed=True)
        return False

    def _awaits_birth(self, state: ReplicatedState) -> bool:
        """Return whether this member will find its birth in the log. A leader's snapshot skips that entry."""
        opened = self._opened
        has_snapshot = opened.node.restoring_index or state.applied_index + 1 < opened.storage.first_index()
        return bool(self.incarnation.origin) and not opened.cluster.has_served and not has_snapshot

    def _resolve_conflict(self, sender: int, peer: _PeerState, *, is_listed: bool) -> Response:
        """Act on the request of another incarnation's member, and return the response."""
        stake = self._stake(sender, is_listed=is_listed)
        conflict = (
            f"this member's cluster was {self.incarnation.description}, but member {sender:x} belongs to one "
            f"with the same ID that was {peer.incarnation.description}"
        )
        match who_yields(stake, other_has_data=peer.has_data, is_outvoted=self._is_outvoted(peer)):
            case Verdict.REMOVE_OTHER:
                return _REMOVED
            case Verdict.GIVE_WAY if stake is Stake.UNANSWERED:
                reason = f"theirs was {peer.incarnation.description}"
                self._on_failure(FalseFounding(reason, self._opened.place))
            case Verdict.GIVE_WAY:
                self._on_failure(GaveWay(conflict, self._opened.place))
            case Verdict.EXIT:
                self._on_failure(OtherIncarnation(conflict, self._opened.place))
            case Verdict.STAY if peer.at - self._warned_at >= WARN_SECONDS:
                self._warned_at = peer.at
                fields = {"error": conflict}
                if stake is Stake.DATA and not peer.has_data:
                    fields["remedy"] = _LAST_COPY_REMEDY
                _log.warn("refusing a member of another incarnation of this cluster", fields)
        return _CONFLICT

    def _stake(self, sender: int, *, is_listed: bool) -> Stake:
        """Return what this member would lose by giving way to `sender`."""
        opened = self._opened
        forced_out = self.identity.forced_out
        # A forced start no longer concerns a machine that has been added again: it may be restored by now.
        is_being_removed = sender in forced_out and sender in opened.cluster.members
        if is_being_removed or (forced_out and not is_listed):
            return Stake.FORCED
        if self._state is None or not self._is_empty() or has_unapplied_write(self._state, opened.storage):
            return Stake.DATA
        if opened.amnesia.is_unknown:
            return Stake.UNANSWERED
        own = opened.cluster.members.get(opened.member_id)
        is_catching_up = self.incarnation.is_complete and not (own and own.client_urls)
        return Stake.DATA if is_catching_up else Stake.EMPTY

    def _is_outvoted(self, latest: _PeerState) -> bool:
        """Return whether the recently refused members leave this one no quorum, or outnumber its cluster.

        Members with data and empty ones are counted apart. Only those of the same kind as `latest` count.
        """
        own = self.incarnation
        cluster = self._opened.cluster
        refused = {
            id
            for id, peer in self._peer_states.items()
            if self._conflicts_with(peer.incarnation)
            and peer.has_data == latest.has_data
            and latest.at - peer.at < RECENT_SECONDS
        }
        voters = {voter.id for voter in cluster.voters()}
        unlisted = refused - cluster.members.keys()
        is_founder = not own.is_restored and not self.identity.forced_out
        if is_founder and 0 < len(voters) < len(unlisted):
            return True
        if voters.isdisjoint(refused):
            return False
        return len(voters - refused) <= len(voters) // 2


def _listed_as(cluster: Membership, sender: int, urls: list[str]) -> list[int]:
    """Return the members that a sender may be. Another incarnation may have replaced its ID."""
    if sender in cluster.members:
        return [sender]
    started = [member for member in cluster.list() if member.is_started]
    return [member.id for member in started if set(urls) & set(member.peer_urls or ())]
