"""Keeps this member apart from those of another incarnation of its cluster (`store.cluster.incarnation`).

Without it, a member that missed a restore would return with the higher term, and replicate its old data over
the restored data. Rules that hold here:

* Each request to a peer names this member's incarnation, and says if it is empty. A request that names a
  conflicting incarnation is refused, and `incarnation.conflicts` decides what else happens.
* A member that does not know its founding hash yet cannot tell a conflict from its own lag. It compares the
  hash that a peer names with its log (`admits`), and refuses a peer that the log disproves.
* A request of a peer that was restored alike, and has not served, tells a restored member that its ID is new.
* A member that never applied the founding entry, or has data of Go etcd, asks its peers for its incarnation
  (`learn`). Until then, it asks at each start whether they remember it (`check_remembered`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Final

from pyetcd.base import logs
from pyetcd.base.quorum import quorum_of
from pyetcd.member.applying.emptiness import has_applied_write, has_unapplied_write
from pyetcd.member.applying.state import ReplicatedState
from pyetcd.member.bootstrap.opening import Opened
from pyetcd.member.peer.calls import Calls
from pyetcd.member.peer.headers import Headers, header, parse_id
from pyetcd.member.peer.port import Response
from pyetcd.member.peer.protocol import CLUSTER_ID, EMPTY, INCARNATION
from pyetcd.member.peer.wire import PeerWire
from pyetcd.member.replication.incarnation.conflicts import (
    CONFLICT,
    HEARD_MAX,
    RECENT_SECONDS,
    Conflicts,
    PeerState,
)
from pyetcd.member.replication.incarnation.founding_hash import fits_log
from pyetcd.member.replication.incarnation.member_lists import learned_from, unaware_of_member
from pyetcd.raft import Message, MessageType
from pyetcd.store.cluster.datadir import OtherIncarnation
from pyetcd.store.cluster.identity import read_identity, write_identity
from pyetcd.store.cluster.incarnation import (
    ADOPTED,
    FOUNDED,
    RESTORED,
    UNKNOWN,
    Incarnation,
    parse_incarnation,
)
from pyetcd.store.cluster.yielding import Stake, Verdict, who_yields

if TYPE_CHECKING:
    from pyetcd._native import HttpRequest

LEARN_SECONDS: Final = 0.25
LEARN_SECONDS_MAX: Final = 10.0

_log = logs.get("member")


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
        self._conflicts = Conflicts(opened.cluster, opened.data_dir, clock(), on_failure)
        # Who is behind each open connection. A refused request may come from another process with that ID.
        self._connected: dict[int, PeerState] = {}
        self._state: ReplicatedState | None = None
        self._sets_up_root = False
        self._is_assumed = False  # the incarnation holds only for this run
        self._snapshot_senders: dict[int, Incarnation] = {}  # by the snapshot's index

    @property
    def incarnation(self) -> Incarnation:
        return self.identity.incarnation

    def begin(
        self, revision: int, state: ReplicatedState | None = None, *, sets_up_root: bool = False
    ) -> None:
        """Start announcing the incarnation. That of a newly restored member follows from `revision`.

        With `sets_up_root`, the user root is no client's write, so a cluster with only that gives way.
        """
        self._state, self._sets_up_root = state, sets_up_root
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
        data_dir = self._opened.data_dir
        identity = self.identity
        if self._is_assumed:
            identity = identity._replace(incarnation=UNKNOWN)
        if read_identity(files, data_dir) != identity:
            write_identity(files, data_dir, identity)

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
        return not has_applied_write(self._state, apart_from_root=self._sets_up_root)

    def other_copies(self) -> list[int]:
        """Return the members whose latest request showed data of another incarnation."""
        return [
            id
            for id, peer in self._conflicts.latest.items()
            if id in self._opened.cluster.members
            and peer.has_data
            and self.incarnation.conflicts_with(peer.incarnation)
        ]

    # Completing the incarnation

    def first_published(self, entry_data: bytes) -> None:
        """Handle the entry that publishes the cluster's first member."""
        if self.incarnation.origin and not self.incarnation.is_complete:
            self._complete(self.incarnation.founded_by(entry_data))
            if self._state is not None and self._state.position.term < self._opened.node.term:
                # A later leader may have brought that entry from another cluster than the other founders'.
                self._reconnect_all(Incarnation(self.incarnation.origin))

    def snapshot_installed(self, index: int) -> None:
        """Take the founding hash of the leader whose snapshot has replaced this member's data."""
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
        cluster = self._opened.cluster
        pause_seconds = LEARN_SECONDS
        while not self.incarnation.is_complete:
            others = [member for member in cluster.list() if member.id != cluster.local_id]
            answers = await Calls(self._wire).lists_of(others, RECENT_SECONDS)
            learned = learned_from(answers, len(others), self.incarnation, cluster, self._opened.node.lead)
            if learned is not None:
                self._complete(learned)
            else:
                pause_seconds = min(2 * pause_seconds, LEARN_SECONDS_MAX)
                await asyncio.sleep(pause_seconds)

    def _complete(self, incarnation: Incarnation) -> None:
        """Take and record the incarnation, and end the streams with peers that may belong to another."""
        self._set_incarnation(incarnation)
        self._spawn(self._record_in_executor())
        for id in list(self._opened.cluster.members):
            # Its streams date from before. So do the requests for them that are still on their way to it.
            peer = self._conflicts.latest.get(id)
            if peer is None or incarnation.conflicts_with(peer.incarnation):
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
        if self.incarnation.origin or id not in cluster.members or not cluster.members[id].has_served:
            return
        others = [voter for voter in cluster.voters() if voter.id != id]
        answers = await Calls(self._wire).lists_of(others, RECENT_SECONDS)
        unaware = unaware_of_member(answers.values(), cluster)
        if len(unaware) < quorum_of(len(cluster.voters())):
            return
        have_data = not all(info.is_empty for info in unaware)
        if who_yields(Stake.DATA, other_has_data=have_data, is_outvoted=True) is Verdict.EXIT:
            reason = f"member {id:x} has served, but not in its peers' cluster, which has the same ID and was"
            raise OtherIncarnation(f"{reason} {unaware[0].incarnation.description}", self._opened.data_dir)
        self._is_assumed = True
        self._set_incarnation(Incarnation(ADOPTED))

    # Requests of peers

    def refusal(self, request: HttpRequest) -> Response | None:
        """Return the response that refuses a request, or None if it may be served."""
        headers = request.headers
        peer = self._peer_state(headers)
        theirs = peer.incarnation
        if self._is_stranger(parse_id(header(headers, CLUSTER_ID.lower())), theirs):
            return None  # etcd's own check refuses it
        sender = parse_id(header(headers, "x-server-from")) or 0
        if not sender:  # only raft's requests name one
            return CONFLICT if self.incarnation.conflicts_with(theirs) else None
        is_listed = self._conflicts.note(sender, header(headers, "x-peerurls").split(","), peer)
        if self._conflicts.between(self.incarnation, theirs):
            stake = self._stake(sender, is_listed=is_listed)
            return self._conflicts.resolve(self.identity, stake, sender, peer)
        self.note_connected(sender, headers)
        amnesia = self._opened.amnesia
        if amnesia.is_unknown and is_listed and theirs.is_restored and theirs == self.incarnation:
            amnesia.on_peer_answer(has_served=False)  # this member may be unable to dial it and ask
        return None

    def _is_stranger(self, cluster_id: int | None, theirs: Incarnation) -> bool:
        """Return whether a peer has another cluster ID, for another reason than a restore's raise."""
        own, own_id = self.incarnation, self._opened.cluster.cluster_id
        if cluster_id is None or cluster_id == own_id:
            return False
        is_related = own.flagged_ids(own_id) & theirs.flagged_ids(cluster_id)
        return not (is_related and own.conflicts_with(theirs))

    def _peer_state(self, headers: Headers) -> PeerState:
        incarnation = parse_incarnation(header(headers, INCARNATION.lower()))
        return PeerState(incarnation, has_data=not header(headers, EMPTY.lower()), at=self._clock())

    def note_connected(self, id: int, headers: Headers) -> None:
        """Remember what a peer has said in an accepted request, or in its response for a stream."""
        if len(self._connected) >= HEARD_MAX:
            self._connected.clear()
        self._connected[id] = self._peer_state(headers)

    def admits(self, message: Message) -> bool:
        """Return whether raft may get a message, whose connection may be older than the founding hash.

        An append that would leave another founding entry in the log is a conflict, and may stop this member.
        """
        peer = self._connected.get(message.from_)
        if peer is None or not peer.incarnation.founding_hash:
            return True
        own = self.incarnation
        if own.founding_hash:
            return own.founding_hash == peer.incarnation.founding_hash
        if self._conflicts.between(own, peer.incarnation):
            return False
        if message.type is MessageType.MsgSnap and message.snapshot is not None:
            self._snapshot_senders[message.snapshot.index] = peer.incarnation
        if self._state is None or not self._awaits_founding_entry(self._state):
            return True
        if fits_log(message, own, peer.incarnation, self._opened.node, self._state.applied_index):
            return True
        if message.type is MessageType.MsgApp:
            self._conflicts.disproved_hashes.add(peer.incarnation.founding_hash)
            self._reconnect_all(peer.incarnation)
            stake = self._stake(message.from_, is_listed=True)
            self._conflicts.resolve(self.identity, stake, message.from_, peer._replace(at=self._clock()))
        return False

    def _awaits_founding_entry(self, state: ReplicatedState) -> bool:
        """Return whether this member will apply that entry. A leader's snapshot skips it."""
        opened = self._opened
        has_snapshot = opened.node.restoring_index or state.applied_index + 1 < opened.storage.first_index()
        return bool(self.incarnation.origin) and not opened.cluster.has_served and not has_snapshot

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
        is_catching_up = self.incarnation.is_complete and not (own and own.has_served)
        return Stake.DATA if is_catching_up else Stake.EMPTY
