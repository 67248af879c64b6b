"""Connects raft to the peer transport, and decides which messages are accepted and sent.

Rules that hold here:

* Raft gets only messages that come from members and are addressed to this one. No refusal is a 403, on which
  the sender would exit. Go etcd sends 500, although its source builds a 403. A removed member learns of its
  removal when it asks for a stream.
* A request of this member may come back, because a former leader forwards it to its successor. It is dropped
  without a warning, like one that a change of leader has lost.
* While there is a leader, an unknown sender is verified first. A known member is asked for the member list,
  and the sender's messages are accepted once it appears there. etcd accepts messages from anybody, and some
  of them stop it permanently.
* Without a leader, nobody may be left to vouch for the sender, and an election may need it. Its messages are
  then accepted, and answered at the URLs it claims, until another member leads. This is safe, because votes
  and entries are judged by terms and logs, not by membership (Raft thesis, section 4.1).
* While this member may have lost acknowledged entries (`amnesia`), it neither grants nor requests votes, and
  its log stays as it is.
* `admits` keeps out the messages of another incarnation (`incarnation_guard`).
* A message that cannot be processed is dropped, with no other effect. So is a proposal that no correct member
  would make: some of those crash etcd when applied, on every member and at every restart.
* A member whose new peer URLs are unusable keeps its old ones, or stays unconnected until it has usable ones.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Sequence
from typing import NamedTuple, Protocol

from google.protobuf.message import DecodeError

from pyetcd.base import logs
from pyetcd.member.bootstrap.amnesia import Amnesia
from pyetcd.member.peer.answers import CallFailed, ClusterInfo, has_served
from pyetcd.member.peer.calls import Calls
from pyetcd.member.peer.peer import FORWARDED
from pyetcd.member.peer.seams import PeerRefusal, SnapshotSink
from pyetcd.member.replication.snapshot_in import Incoming
from pyetcd.member.replication.snapshot_out import SnapshotSender
from pyetcd.member.replication.thinning import RecentAppends, Thinning
from pyetcd.net.urls import Url, UrlError, parse_url, parse_urls
from pyetcd.proto.raft_pb2 import ConfChange
from pyetcd.raft import (
    NONE,
    Entry,
    EntryType,
    InvalidMessage,
    InvariantBroken,
    Message,
    MessageType,
    PeerNotFound,
)
from pyetcd.raft.validate import BeyondLog
from pyetcd.store.cluster import changes
from pyetcd.store.cluster.datadir import DataDirError
from pyetcd.store.cluster.members import BadMember, Member
from pyetcd.store.cluster.membership import Applied, Membership
from pyetcd.store.cluster.standing.table import Standing, remedy

INTRODUCTION_SECONDS = 1.0  # minimum time between lookups of unknown senders
ASK_AGAIN_SECONDS = 0.1  # retry interval for asking whether we have served before
UNANSWERED_SECONDS = 5.0  # between warnings that nobody has answered
UNANSWERED_REMEDY = remedy(Standing.UNCONFIRMED)
REFUSED = 500
NOT_YET = 503

_log = logs.get("member")


class Transport(Protocol):
    """The part of `member.peer.transport.Transport` that is needed here."""

    def add_peer(self, id: int, urls: Sequence[Url]) -> None: ...
    def update_peer(self, id: int, urls: Sequence[Url]) -> None: ...
    def remove_peer(self, id: int) -> None: ...
    def add_remote(self, id: int, urls: Sequence[Url]) -> None: ...
    def has_peer(self, id: int) -> bool: ...
    def has_remote(self, id: int) -> bool: ...
    def active_since(self, id: int) -> float | None: ...
    def send(self, messages: Sequence[Message]) -> None: ...


class Node(Protocol):
    """The part of `raft.Node` that is needed here."""

    @property
    def lead(self) -> int: ...
    @property
    def term(self) -> int: ...
    def step(self, message: Message) -> None: ...
    def report_unreachable(self, id: int) -> None: ...
    def report_snapshot(self, id: int, ok: bool) -> None: ...


class PeersListener(NamedTuple):
    """What `Peers` tells the member, and asks it."""

    admits: Callable[[Message], bool]
    admits_pre_vote: Callable[[Message], bool]
    forward: Callable[[Message], None]  # gets each proposal in raft's place
    on_removed: Callable[[], None]
    on_failure: Callable[[BaseException], None]


class Peers:
    """Implements `member.peer.seams.RaftReceiver`. Use it only on the loop."""

    def __init__(
        self,
        cluster: Membership,
        node: Node,
        calls: Calls,
        incoming: Incoming,
        clock: Callable[[], float],
        spawn: Callable[[Coroutine[None, None, None]], None],
        listener: PeersListener,
        amnesia: Amnesia,
        ask_seconds: float,
        token: str,
    ) -> None:
        self.unchecked_index = 0  # of the latest snapshot that has come without a checksum
        self._admits = listener.admits
        self._admits_pre_vote = listener.admits_pre_vote
        self._token = token
        self._cluster = cluster
        self._node = node
        self._calls = calls
        self._incoming = incoming
        self._clock = clock
        self._spawn = spawn
        self._forward = listener.forward
        self._on_removed = listener.on_removed
        self._on_failure = listener.on_failure
        self._amnesia = amnesia
        self._ask_seconds = ask_seconds
        self._thinning = Thinning()
        self._recent_appends = RecentAppends()
        self._remotes: dict[int, Member] = {}  # members that the applied log does not list yet
        self._connected: set[int] = set()
        self._looked_up_at = -INTRODUCTION_SECONDS

    def connect(self, transport: Transport, outgoing: SnapshotSender) -> None:
        """Attach the transport and the snapshot sender, which need this object to exist first."""
        self._transport = transport
        self._outgoing = outgoing

    @property
    def suspects_log_loss(self) -> bool:
        """Whether this member does not vote, because a leader has said that its log has lost entries."""
        return self._amnesia.is_in_doubt and not self._amnesia.is_unknown

    # Membership

    def begin(self, first: Iterable[Member], remotes: Iterable[Member]) -> None:
        """Connect to the members, including those not in the log yet: the initial members of a new cluster
        (`first`), and those that a joining member has learned of (`remotes`)."""
        for member in remotes:
            self._add_remote(member)
        members = (*first, *self._cluster.list())
        for member in members:
            self._connect(member)
        if self._amnesia.is_unknown:
            self._spawn(self._ask_whether_served(members))

    def replaced(self) -> None:
        """Update the connections after a snapshot has replaced the membership."""
        for id in self._connected - set(self._cluster.members):
            self._connected.discard(id)
            self._transport.remove_peer(id)
        for member in self._cluster.list():
            self._connect(member)

    def reconnect(self, id: int) -> None:
        """End the streams with a member, and dial anew."""
        if id in self._connected and id in self._cluster.members:
            self._connected.discard(id)
            self._transport.remove_peer(id)
            self._connect(self._cluster.members[id])

    def _connect(self, member: Member) -> None:
        """Add a member to the transport, or update its URLs there."""
        if member.id == self._cluster.local_id:
            return
        urls = _peer_urls(member)
        if not urls:
            return
        if member.id in self._connected:
            self._transport.update_peer(member.id, urls)
        else:
            self._connected.add(member.id)
            self._transport.add_peer(member.id, urls)

    def changed(self, applied: Applied) -> None:
        """Update the connections after a configuration change has been applied."""
        if applied.id == self._cluster.local_id:
            if applied.kind == "remove":
                self._on_removed()
            return
        if applied.kind == "remove":
            self._connected.discard(applied.id)
            self._transport.remove_peer(applied.id)
            self._remotes.pop(applied.id, None)
        elif applied.member is not None and applied.kind in ("add", "update"):
            self._connect(applied.member)

    def _add_remote(self, member: Member) -> None:
        """Accept and answer the messages of a member that the applied log does not list yet."""
        if member.id == self._cluster.local_id:
            return
        urls = _peer_urls(member)
        if urls:
            self._remotes[member.id] = member
            self._transport.add_remote(member.id, urls)

    # Outgoing messages

    def send(self, messages: Sequence[Message]) -> None:
        """Send raft's messages, except the redundant ones. Bind our requests for a read index to the term."""
        if self._amnesia.is_in_doubt:
            messages = [message for message in messages if not self._amnesia.holds_back(message)]
        if self._amnesia.is_untried:
            self._amnesia.note_sent(messages)
        removed = self._cluster.removed
        out: list[Message] = []
        for message in self._thinning.needed(messages):
            if message.to in removed:
                continue
            if message.type is MessageType.MsgApp and not self._recent_appends.admit(message, self._clock()):
                continue
            is_own_read = message.type is MessageType.MsgReadIndex and message.from_ == self._cluster.local_id
            if is_own_read and not self._amnesia.is_in_doubt:
                message.term = self._node.term  # we have voted in no later one
            if message.type is MessageType.MsgSnap:
                self._outgoing.send(message)
            else:
                out.append(message)
        if out:
            self._transport.send(out)

    # `member.peer.seams.RaftReceiver`

    def process(self, message: Message) -> None:
        """Pass a message to raft. PeerRefusal, InvalidMessage and ProposalDropped mean it had no effect."""
        if message.from_ == self._cluster.local_id and message.type in FORWARDED:
            return
        self._check_addresses(message)
        if self._amnesia.is_in_doubt and self._amnesia.holds_back(message):
            return
        if not self._admits(message):
            return
        if self._amnesia.is_untried and self._amnesia.counts_on_lost_term(message):
            if self._may_lead(message):
                self._fail_if(self._amnesia.on_lost_term(message, self._clock(), self._node.lead != NONE))
            return
        deliver: Callable[[Message], None] = self._node.step
        if message.type is MessageType.MsgProp:
            deliver = self._forward
            for entry in message.entries:
                _check_proposed(entry)
        elif message.type is MessageType.MsgPreVote and not self._admits_pre_vote(message):
            return
        try:
            deliver(message)
        except InvariantBroken as error:
            self._on_failure(error)
        except PeerNotFound:  # a response, and the configuration here lacks its sender; etcd drops it too
            pass
        except BeyondLog as beyond:  # mypyc wants a name for each type
            if not self._may_lead(message):
                raise
            now, has_leader = self._clock(), self._node.lead != NONE
            self._fail_if(self._amnesia.on_commit_beyond_log(message, beyond.last_index, now, has_leader))
        else:
            if self._amnesia.is_in_doubt and self._node.lead == message.from_:
                self._fail_if(self._amnesia.on_leader_message(message))

    def is_removed(self, id: int) -> bool:
        return id in self._cluster.removed

    def hears(self, id: int) -> bool:
        """Return whether messages from this sender are accepted."""
        if id in self._cluster.removed:
            return False
        if id in self._connected or id in self._remotes:
            return True
        return self._may_be_needed(id) and self._transport.has_remote(id)

    def leads(self, id: int) -> bool:
        return self._node.lead == id

    def stranger(self, id: int, urls: Sequence[str]) -> None:
        """Ask the known members about an unknown sender, or accept it if there is no other leader."""
        if id in self._cluster.removed or id in self._cluster.members or id in self._remotes:
            return
        if self._may_be_needed(id):
            claimed_urls = _peer_urls(Member(id, tuple(urls)))
            if claimed_urls:
                self._transport.add_remote(id, claimed_urls)
                return
        if self._clock() - self._looked_up_at < INTRODUCTION_SECONDS:
            return
        self._looked_up_at = self._clock()
        self._spawn(self._look_up_sender(id))

    def report_unreachable(self, id: int) -> None:
        self._node.report_unreachable(id)

    def report_snapshot(self, id: int, ok: bool) -> None:
        self._node.report_snapshot(id, ok)

    def receive_snapshot(self, message: Message) -> SnapshotSink:
        """Return a sink for the database that follows this MsgSnap. Raises PeerRefusal."""
        self._check_addresses(message)
        if self._amnesia.is_in_doubt:
            raise PeerRefusal(NOT_YET, "cannot take a snapshot yet")
        return self._incoming.receive(message)

    def report_unchecked(self, index: int) -> None:
        self.unchecked_index = max(self.unchecked_index, index)

    def member_removed(self) -> None:
        self._on_removed()

    def _check_addresses(self, message: Message) -> None:
        """Raise PeerRefusal unless the message is for this member, and its sender is accepted."""
        cluster = self._cluster
        sender = message.from_
        if sender in cluster.removed:
            self._warn_rejected("from removed member", "removed-member-id", sender)
            raise PeerRefusal(REFUSED, "cannot process message from removed member")
        if message.to != cluster.local_id:
            self._warn_rejected("to mismatch member", "mismatch-member-id", message.to)
            raise PeerRefusal(REFUSED, "cannot process message to mismatch member")
        if sender not in self._connected and not self.hears(sender):
            self._warn_rejected("from unknown member", "unknown-member-id", sender)
            raise PeerRefusal(NOT_YET, "cannot process message from unknown member")

    def _may_lead(self, message: Message) -> bool:
        """Return whether the message's sender can be the leader, as far as is known here."""
        sender = self._cluster.members.get(message.from_)
        if sender is not None and sender.is_learner:
            return False
        return message.term > self._node.term or self._node.lead in (NONE, message.from_)

    def _fail_if(self, loss: DataDirError | None) -> None:
        if loss is not None:
            self._on_failure(loss)

    def _may_be_needed(self, id: int) -> bool:
        """Whether an unknown sender must be accepted: it leads, or no leader is known and reachable."""
        lead = self._node.lead
        if lead in (NONE, id):
            return True
        return lead != self._cluster.local_id and self._transport.active_since(lead) is None

    def _warn_rejected(self, what: str, field: str, id: int) -> None:
        fields = {"local-member-id": f"{self._cluster.local_id:x}", field: f"{id:x}"}
        _log.warn(f"rejected Raft message {what}", fields)

    async def _look_up_sender(self, id: int) -> None:
        """Fetch the member list from the first peer that answers, and accept `id` if it is listed."""
        for url in self._known_urls():
            try:
                info = await self._calls.members(parse_url(url), self._ask_seconds)
            except CallFailed, UrlError:
                continue
            if info.id != self._cluster.cluster_id:
                continue
            for member in info.members:
                if member.id == id and id not in self._cluster.removed and id not in self._cluster.members:
                    self._add_remote(member)
            return

    async def _ask_whether_served(self, first: Sequence[Member]) -> None:
        """Ask the others, all at once and until one answers, whether this member has served before."""
        local = self._cluster.local_id
        _log.info("waiting for another member to say whether this one has served before")
        warned_at = self._clock()
        while True:
            urls = self._urls_of_others(first)
            answers = await self._calls.lists(urls, self._ask_seconds)
            if not self._amnesia.is_unknown:  # a peer's own request has settled it meanwhile
                return
            cluster_id = self._cluster.cluster_id
            own_cluster = [info for info in answers if info.id == cluster_id]
            served = has_served(own_cluster, local, cluster_id)  # None if nobody can tell
            if not served:
                conflict = self._founding_conflict(answers)
                if conflict is not None:
                    self._on_failure(conflict)
                    return
            if served is not None:
                self._fail_if(self._amnesia.on_peer_answer(served))
                return
            if self._clock() - warned_at >= UNANSWERED_SECONDS:
                warned_at = self._clock()
                _log.warn(
                    "waiting for another member to confirm that this one is new; until then it takes no part "
                    "in elections, even if raft logs vote requests",
                    {"asked-peer-urls": urls, "remedy": UNANSWERED_REMEDY},
                )
            await asyncio.sleep(ASK_AGAIN_SECONDS)

    def _urls_of_others(self, first: Sequence[Member]) -> list[str]:
        """Return the peer URLs of the other members. The applied log overrides the `first` members."""
        members = {member.id: member for member in (*first, *self._cluster.list())}
        members.pop(self._cluster.local_id, None)
        return [url.text for member in members.values() for url in _peer_urls(member)]

    def _founding_conflict(self, answers: Sequence[ClusterInfo]) -> DataDirError | None:
        """Return the error to exit with if another cluster has data and this member's cluster token."""
        for info in answers:
            if info.id != self._cluster.cluster_id and info.has_history and info.has_token(self._token):
                return self._amnesia.founded_beside(info.id)
        return None

    def _known_urls(self) -> list[str]:
        known = (*self._cluster.list(), *self._remotes.values())
        others = [member for member in known if member.id != self._cluster.local_id]
        return [url for member in others for url in self._calls.urls_of(member)]


def _check_proposed(entry: Entry) -> None:
    """Raise InvalidMessage for an entry that no correct member would propose or forward."""
    if entry.type == EntryType.EntryNormal:
        if not entry.data:
            raise InvalidMessage("MsgProp with an empty entry")
        return
    if entry.type != EntryType.EntryConfChange:
        raise InvalidMessage(f"MsgProp with an entry of type {entry.type}")
    try:
        changes.check_well_formed(ConfChange.FromString(entry.data))
    except (DecodeError, BadMember, UrlError) as error:
        raise InvalidMessage(f"MsgProp with an invalid configuration change: {error}") from None


def _peer_urls(member: Member) -> Sequence[Url]:
    """Parse a member's peer URLs. They come from the log, so invalid ones are only logged and skipped."""
    found: list[Url] = []
    for text in member.peer_urls or ():
        try:
            found += parse_urls([text])
        except UrlError as error:
            _log.warn(
                "ignored an invalid peer URL; correct it with etcdctl member update",
                {"remote-peer-id": member.hex_id, "error": str(error)},
            )
    return found
