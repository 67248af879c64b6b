"""Manages the traffic with one peer: two streams each way, a pipeline of POSTs, snapshots and a prober.

Messages are routed as in etcd. A MsgApp uses the append stream if the peer has opened one. Otherwise messages
use the general stream. A MsgSnap, and any message without an open stream, goes out as a POST.

A proposal that is bound to a term never reaches a program that would ignore the term, or crash on it. It uses
a stream only if that very stream's request has announced support, and is otherwise posted to `BOUND_PATH`.

Go etcd serves the posted requests of anybody with its cluster's ID, but gives streams only to its members.
The process at the peer's URLs may have been restored without us. So a request that finds no stream to that
process is posted only once it has given us one, and is dropped if it gives none. Behind a proxy that has
never passed a stream, all requests are posted.

Incoming messages are processed at once and in order. Their sender must be the stream's peer, except for
forwarded proposals, read indexes and leader transfers. A MsgSnap without its database is dropped; it would
crash etcd.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from pyetcd._native import FAILURES
from pyetcd.base import logs
from pyetcd.member.peer import kinds, pipeline
from pyetcd.member.peer.announcement import NOTHING, Announcement
from pyetcd.member.peer.context import Link
from pyetcd.member.peer.headers import hex_id
from pyetcd.member.peer.kinds import StreamKind
from pyetcd.member.peer.pipeline import Pipeline
from pyetcd.member.peer.prober import Prober
from pyetcd.member.peer.seams import PeerRefusal
from pyetcd.member.peer.snapshot_out import SnapshotSender
from pyetcd.member.peer.stream_in import IncomingStream
from pyetcd.member.peer.stream_out import Outbox, OutgoingStream
from pyetcd.net.urls import Url
from pyetcd.raft import InvalidMessage, Message, MessageType, ProposalDropped

FORWARDED: Final = frozenset((MessageType.MsgProp, MessageType.MsgReadIndex, MessageType.MsgTransferLeader))

# A peer reopens a lost stream within a tenth of a second. Waiting for that spares the one that still works.
REOPEN_SECONDS: Final = 0.25

_log = logs.get("peer")


def unfit(message: Message, sender: int) -> str | None:
    """Return the reason to drop a message that arrived outside a snapshot request, or None to accept it."""
    if message.from_ != sender and message.type not in FORWARDED:
        return "from field mismatch"
    if message.type == MessageType.MsgSnap:
        return "snapshot without a database"
    return None


def described(message: Message, sender: int) -> dict[str, object]:
    """Fields of a log line about a message."""
    return {
        "message-type": message.type.name,
        "from": hex_id(message.from_),
        "remote-peer-id": hex_id(sender),
    }


class Peer:
    """`announcement` is this member's. `on_refused` is called when the peer refuses a connection."""

    def __init__(
        self,
        link: Link,
        urls: Sequence[Url],
        outbox: Outbox,
        announcement: Announcement = NOTHING,
        on_refused: Callable[[], None] = lambda: None,
    ) -> None:
        self.link = link
        self._on_refused = on_refused
        self._binds_reads = announcement.takes_bound_reads
        self._refusing: set[Url] = set()  # the URLs that have refused since any dial last ended otherwise
        self._gives_streams = False  # it has accepted `_incoming_appends` at least once
        self._is_listed = False  # by the process that has accepted `_incoming_appends`, and is still there
        self._held: list[Message] = []  # until that is known
        self._asking: asyncio.TimerHandle | None = None
        self._reader = NOTHING  # what the process that reads `_messages` has announced
        _log.info("starting remote peer", {"remote-peer-id": hex_id(link.id)})
        self._pipeline = Pipeline(link)
        self._appends = OutgoingStream(link, kinds.MSGAPP, outbox)
        self._messages = OutgoingStream(link, kinds.MESSAGE, outbox)
        self.snapshots = SnapshotSender(link)
        self._incoming_appends, incoming_messages = (
            IncomingStream(link, kind, self.receive, lambda: self._messages.attached, announcement, dialled)
            for kind, dialled in ((kinds.MSGAPP, self._appends_dialled), (kinds.MESSAGE, self._dialled))
        )
        self._incoming = [self._incoming_appends, incoming_messages]
        self._prober = Prober(link, tuple(urls))
        self._ending: list[asyncio.Task[None]] = []
        _log.info("started remote peer", {"remote-peer-id": hex_id(link.id)})

    @property
    def is_gone(self) -> bool:
        """Whether all streams with the peer have ended, and all its URLs refuse connections."""
        if self._messages.attached or self._appends.attached:
            return False
        is_read = any(stream.is_open for stream in self._incoming)
        return not is_read and self._refusing.issuperset(self.link.picker.urls)

    def _dialled(self, url: Url, is_refused: bool) -> None:
        if is_refused:
            self._refusing.add(url)
            self._on_refused()
        else:
            self._refusing.clear()

    def _appends_dialled(self, url: Url, is_refused: bool) -> None:
        """Post the held requests if the peer has accepted the stream, and drop them if not."""
        held, self._held = self._held, []
        self._is_listed = self._incoming_appends.is_open
        if self._is_listed:
            self._gives_streams = True
            for message in held:
                self.send(message)
        elif held:
            self.link.counters.sent_failures += len(held)
            self.link.raft.report_unreachable(self.link.id)
        self._dialled(url, is_refused)

    def update(self, urls: Sequence[Url]) -> None:
        self.link.picker.update(urls)
        self._ending = [task for task in (*self._ending, self._prober.stop()) if not task.done()]
        self._prober = Prober(self.link, tuple(urls))

    def send(self, message: Message) -> None:
        if message.type == MessageType.MsgApp and self._appends.attached:
            self._appends.send(message)
        elif message.type != MessageType.MsgSnap and self._has_stream_for(message):
            self._is_listed = False  # if that stream ends, another process may have taken the peer's place
            self._messages.send(message)
        elif not (self._hold(message) if self._must_wait(message) else self._pipeline.put(message)):
            self._dropped(message)

    def doubt(self) -> None:
        """Stop trusting an open stream, whose end may wait unread, and a dial, whose answer may."""
        self._is_listed = False
        if not self._incoming_appends.is_open:
            self._incoming_appends.redial()

    def _must_wait(self, message: Message) -> bool:
        is_request = message.type in FORWARDED and not message.is_bound_proposal  # Go has no `BOUND_PATH`
        return is_request and self._gives_streams and not (self._is_listed and self._incoming_appends.is_open)

    def _hold(self, message: Message) -> bool:
        """Keep a request until the peer asks for a stream or answers a new dial. False if too many wait."""
        if len(self._held) >= pipeline.QUEUE_MAX:
            return False
        self._held.append(message)
        if self._incoming_appends.is_open and self._asking is None:
            self._asking = self.link.loop.call_later(REOPEN_SECONDS, self._ask_anew)
        return True

    def _ask_anew(self) -> None:
        self._asking = None
        if self._held and self._incoming_appends.is_open:
            self._incoming_appends.redial()  # raft repeats the appends that this loses

    def _has_stream_for(self, message: Message) -> bool:
        if message.is_bound_proposal and not self._reader.takes_bound_proposals:
            return False
        return self._messages.attached

    def takes_bound_reads(self) -> bool:
        """Return whether a MsgReadIndex may have a term: both sides want that, and it will use the stream."""
        return self._binds_reads and self._reader.takes_bound_reads and self._messages.attached

    def attach(self, call: int, kind: StreamKind, announcement: Announcement = NOTHING) -> None:
        """Attach the peer's request for a stream. Its response headers have already been sent."""
        self.link.status.announcement = announcement
        if kind is kinds.MSGAPP:
            self._appends.attach(call)
        else:
            self._reader = announcement
            self._messages.attach(call)
            held, self._held = self._held, []
            for message in held:
                self.send(message)

    def receive(self, message: Message) -> None:
        """Check a message from one of this peer's streams and pass it to raft."""
        link = self.link
        reason = unfit(message, link.id)
        if reason is not None:
            link.counters.received_failures += 1
            _log.warn("ignored Raft message", {**described(message, link.id), "error": reason})
            return
        try:
            link.raft.process(message)
        except (PeerRefusal, InvalidMessage, ProposalDropped) as error:
            _log.warn("failed to process Raft message", {"error": error})
        except FAILURES as error:  # our own bug, which must not break the peer's stream
            link.wire.internal_errors += 1
            _log.error("failed to process Raft message", exc=error)

    def stop(self) -> list[asyncio.Task[None]]:
        """Stop all traffic, and return the tasks that the caller must await."""
        who = {"remote-peer-id": hex_id(self.link.id)}
        _log.info("stopping remote peer", who)
        if self._asking is not None:
            self._asking.cancel()
        self._appends.stop()
        self._messages.stop()
        self._pipeline.stop()
        tasks = [*self.snapshots.stop(), self._prober.stop(), *self._ending]
        for stream in self._incoming:
            stream.stop()
        self.link.status.forget()
        _log.info("stopped remote peer", who)
        return tasks

    def _dropped(self, message: Message) -> None:
        """Log and report a message that did not fit into the pipeline's queue."""
        link = self.link
        _log.warn(
            "dropped internal Raft message since sending buffer is full",
            {
                "message-type": message.type.name,
                "local-member-id": hex_id(link.identity.local_id),
                "from": hex_id(message.from_),
                "remote-peer-id": hex_id(link.id),
                "remote-peer-name": pipeline.NAME,
                "remote-peer-active": link.status.active,
            },
        )
        link.counters.sent_failures += 1
        link.raft.report_unreachable(link.id)
        if message.type == MessageType.MsgSnap:
            link.raft.report_snapshot(link.id, False)
