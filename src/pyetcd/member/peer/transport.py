"""Keeps the set of peers and carries raft's messages to and from them.

`add_peer`, `update_peer` and `remove_peer` follow the membership. `send` queues messages, `flush` sends them
at the end of a turn, and `handle` serves the requests under `/raft`. Nothing here blocks: an undeliverable
message is dropped and reported to raft. As in etcd, a message to an unknown member is dropped without a
report.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from pyetcd.base import logs
from pyetcd.member.peer import replies
from pyetcd.member.peer.announcement import NOTHING, Announcement
from pyetcd.member.peer.context import Link, Timeouts
from pyetcd.member.peer.counters import Counters
from pyetcd.member.peer.headers import Introduction, hex_id
from pyetcd.member.peer.kinds import StreamKind
from pyetcd.member.peer.message_in import MessageReceiver
from pyetcd.member.peer.peer import Peer
from pyetcd.member.peer.picker import UrlPicker
from pyetcd.member.peer.remote import Remote
from pyetcd.member.peer.seams import RaftReceiver, SnapshotSource
from pyetcd.member.peer.served import Served
from pyetcd.member.peer.snapshot_in import SnapshotReceiver
from pyetcd.member.peer.status import PeerStatus
from pyetcd.member.peer.stream_out import Outbox
from pyetcd.member.peer.wire import PeerWire
from pyetcd.net.urls import Url
from pyetcd.raft import NONE, Message, MessageType

if TYPE_CHECKING:
    from pyetcd._native import HttpRequest, Meta

REMOTES_MAX = 64  # bounds the memory that unknown senders can take

_log = logs.get("peer")


class Transport:
    """`advertised` holds our peer URLs, which requests carry. Every method is called from the loop.

    `on_refused` is called when a peer refuses a connection, so that it may now be gone.
    """

    def __init__(
        self,
        local_id: int,
        cluster_id: int,
        advertised: Sequence[str],
        wire: PeerWire,
        raft: RaftReceiver,
        loop: asyncio.AbstractEventLoop,
        timeouts: Timeouts,
        announcement: Announcement,
        on_refused: Callable[[], None],
    ) -> None:
        self.identity = Introduction(local_id, cluster_id, tuple(advertised))
        self.counters: dict[int, Counters] = {}  # by member ID, including removed members
        self.unknown = Counters()  # shared by all unknown senders
        self._wire = wire
        self._raft = raft
        self._loop = loop
        self._timeouts = timeouts
        self._announcement = announcement
        self._on_refused = on_refused
        self.outbox = Outbox(wire.server, loop)
        self._peers: dict[int, Peer] = {}
        self._removed: dict[int, Announcement] = {}  # the last of each former peer
        self._remotes: dict[int, Remote] = {}
        self._ending: set[asyncio.Task[None]] = set()
        self._stopped = False
        self._receiver = SnapshotReceiver(local_id, wire, raft, loop)
        self._messages = MessageReceiver(wire, loop)
        self._served = Served(self, wire, raft, self._receiver, self._messages, announcement)

    def add_peer(self, id: int, urls: Sequence[Url]) -> None:
        """Start communicating with another member. Adding an existing peer does nothing."""
        assert id != self.identity.local_id, "a member is not its own peer"
        if self._stopped or id in self._peers:
            return
        self._removed.pop(id, None)
        remote = self._remotes.pop(id, None)
        if remote is not None:
            remote.stop()
        self._peers[id] = Peer(self._link(id, urls), urls, self.outbox, self._announcement, self._on_refused)
        _log.info("added remote peer", self._fields(id, urls=[url.text for url in urls]))

    def update_peer(self, id: int, urls: Sequence[Url]) -> None:
        """Replace a peer's URLs."""
        peer = self._peers.get(id)
        if peer is None:
            return
        peer.update(urls)
        _log.info(
            "updated remote peer",
            {
                "local-member-id": hex_id(self.identity.local_id),
                "updated-remote-peer-id": hex_id(id),
                "updated-remote-peer-urls": [url.text for url in urls],
            },
        )

    def remove_peer(self, id: int) -> None:
        """Stop communicating with a removed member. Replaying the log may remove one twice."""
        fields = {
            "local-member-id": hex_id(self.identity.local_id),
            "removed-remote-peer-id": hex_id(id),
        }
        peer = self._peers.pop(id, None)
        if peer is None:
            _log.warn("skipped removing already removed peer", fields)
            return
        self._removed[id] = peer.link.status.announcement
        self.outbox.flush()  # the queued messages may tell the peer of its removal
        self._forget_when_done(peer.stop())
        _log.info("removed remote peer", fields)

    def add_remote(self, id: int, urls: Sequence[Url]) -> None:
        """Allow messages to a sender that is not a peer yet."""
        if self._stopped or id in self._peers or id in self._remotes or len(self._remotes) >= REMOTES_MAX:
            return
        self._remotes[id] = Remote(self._link(id, urls))
        _log.info("added new remote peer", self._fields(id, urls=[url.text for url in urls]))

    def doubt_peers(self) -> None:
        """Post no further request to a peer until it has shown again that it lists this member."""
        for peer in self._peers.values():
            peer.doubt()

    def has_peer(self, id: int) -> bool:
        return id in self._peers

    def has_remote(self, id: int) -> bool:
        return id in self._remotes

    def active_since(self, id: int) -> float | None:
        """Return the loop time since which a peer has been reachable, or None if it is not."""
        peer = self._peers.get(id)
        return None if peer is None else peer.link.status.since

    def announcement(self, id: int) -> Announcement:
        """Return what a member, which may be this one or a removed one, has last announced."""
        if id == self.identity.local_id:
            return self._announcement
        peer = self._peers.get(id)
        return self._removed.get(id, NOTHING) if peer is None else peer.link.status.announcement

    def is_gone(self, id: int) -> bool:
        """Return whether a peer was removed, or its process seems to have ended, as behind a rejecting
        firewall."""
        peer = self._peers.get(id)
        return id in self._removed if peer is None else peer.is_gone

    def send(self, messages: Sequence[Message]) -> None:
        """Queue messages; they go out with `flush`."""
        for message in messages:
            to = message.to
            peer = self._peers.get(to)
            if message.type is MessageType.MsgReadIndex and (peer is None or not peer.takes_bound_reads()):
                message.term = 0  # Go etcd would panic when it forwards the request
            if peer is not None:
                peer.send(message)
                continue
            remote = self._remotes.get(to)
            if remote is not None:
                remote.send(message)
            elif to != NONE:
                _log.debug(
                    "ignored message send request; unknown remote peer target",
                    {"type": message.type.name, "unknown-target-peer-id": hex_id(to)},
                )

    @property
    def internal_errors(self) -> int:
        return self._wire.internal_errors

    def begin_turn(self) -> None:
        """Announce that `flush` will follow, so that the outbox need not schedule its own."""
        self.outbox.begin_turn()

    def flush(self) -> None:
        """Hand the queued output of all streams to the wire."""
        self.outbox.flush()

    def send_snapshot(self, message: Message, database: SnapshotSource) -> None:
        """Send a snapshot to a peer and report the outcome to raft. The database is always closed, even if
        the receiver is not a peer and nothing is sent."""
        peer = self._peers.get(message.to)
        if peer is None or self._stopped:
            database.close()
            return
        peer.snapshots.send(message, database)

    def handle(self, call: int, request: HttpRequest, meta: Meta) -> bool:
        """Serve a request under `/raft`. Return False for any other path."""
        if self._stopped:
            replies.error(self._wire.server, call, 503, "etcdserver: server stopped")
            return True
        return self._served.handle(call, request)

    def attach(self, id: int, call: int, kind: StreamKind, announcement: Announcement = NOTHING) -> None:
        """Attach a peer's accepted request to its outgoing stream."""
        self._peers[id].attach(call, kind, announcement)

    def counters_of(self, id: int) -> Counters:
        """Return the counters of a peer or remote, or `unknown` for any other sender."""
        return self.counters.get(id, self.unknown)

    async def stop(self) -> None:
        """End all streams and abort the requests in flight."""
        self._stopped = True
        self.outbox.flush()
        for remote in self._remotes.values():
            remote.stop()
        self._messages.stop()
        tasks = [*self._ending, *self._receiver.stop()]
        for peer in self._peers.values():
            tasks += peer.stop()
        self._remotes.clear()
        self._peers.clear()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _link(self, id: int, urls: Sequence[Url]) -> Link:
        counters = self.counters.setdefault(id, Counters())
        return Link(
            identity=self.identity,
            id=id,
            picker=UrlPicker(urls),
            status=PeerStatus(id, counters, self._loop),
            counters=counters,
            wire=self._wire,
            raft=self._raft,
            loop=self._loop,
            timeouts=self._timeouts,
        )

    def _forget_when_done(self, tasks: Sequence[asyncio.Task[None]]) -> None:
        for task in tasks:
            self._ending.add(task)
            task.add_done_callback(self._ending.discard)

    def _fields(self, id: int, urls: Sequence[str]) -> logs.Fields:
        return {
            "local-member-id": hex_id(self.identity.local_id),
            "remote-peer-id": hex_id(id),
            "remote-peer-urls": urls,
        }
