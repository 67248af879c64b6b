"""Messages and calls for peers on the network in memory."""

from __future__ import annotations

import asyncio

from pyetcd.member.peer.calls import Calls
from pyetcd.member.peer.endpoints import PeerHandlers, Response, Serving
from pyetcd.raft import ConfState, Message, MessageType, Snapshot, SnapshotMetadata
from tests.member.peer.fake_calls import FakeMember, Meta, Request, Straight


def handlers_of(member: Serving) -> PeerHandlers:
    """Return handlers that add no headers to the member list, and begin no comparison."""
    return PeerHandlers(member, tuple, lambda is_outvoted: False)


def straight(member: FakeMember) -> Calls:
    return Calls(Straight(handlers_of(member)))


def ask(member: FakeMember, request: Request) -> Response:
    return asyncio.run(handlers_of(member).handle(request, Meta()))


def snapshot(from_: int = 1, to: int = 2, index: int = 7, data: bytes = b"{}") -> Message:
    metadata = SnapshotMetadata(index, 3, ConfState((1, 2)))
    return Message(MessageType.MsgSnap, to=to, from_=from_, term=3, snapshot=Snapshot(metadata, data))


def heartbeat(commit: int = 0, to: int = 2, from_: int = 1) -> Message:
    return Message(MessageType.MsgHeartbeat, to=to, from_=from_, term=3, commit=commit)
