"""A member's `Peers`, with fakes for raft and the transport."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Sequence
from contextlib import suppress
from typing import Any

from pyetcd.member.bootstrap.amnesia import Amnesia
from pyetcd.member.peer.calls import Calls
from pyetcd.member.peer.seams import PeerRefusal
from pyetcd.member.peer.wire import Unreachable
from pyetcd.member.replication.peers import Peers, PeersListener
from pyetcd.net.urls import Url
from pyetcd.raft import Message, MessageType
from pyetcd.store.cluster.datadir import DataDir
from pyetcd.store.cluster.members import Member, to_json
from tests.member.member_seams import UnsyncedFiles
from tests.member.peer.fake_calls import Answer, Request, Wire
from tests.member.small_cluster import CLUSTER_ID, member, membership
from tests.support.member.fake_node import FakeNode

M = MessageType
LOCAL, OTHER, THIRD, NEW, GONE = 1, 2, 3, 0xAB, 0xDEAD


class FakeTransport:
    """Refuses what the real one must not be given."""

    def __init__(self) -> None:
        self.peers: dict[int, list[str]] = {}
        self.remotes: dict[int, list[str]] = {}
        self.sent: list[Message] = []
        self.unreachable: set[int] = set()

    def add_peer(self, id: int, urls: Sequence[Url]) -> None:
        assert urls
        assert id not in self.peers
        self.peers[id] = [url.text for url in urls]

    def update_peer(self, id: int, urls: Sequence[Url]) -> None:
        assert urls
        assert id in self.peers
        self.peers[id] = [url.text for url in urls]

    def remove_peer(self, id: int) -> None:
        self.peers.pop(id, None)

    def add_remote(self, id: int, urls: Sequence[Url]) -> None:
        assert urls
        self.remotes[id] = [url.text for url in urls]

    def has_peer(self, id: int) -> bool:
        return id in self.peers

    def has_remote(self, id: int) -> bool:
        return id in self.remotes

    def active_since(self, id: int) -> float | None:
        return 1.0 if id in self.peers and id not in self.unreachable else None

    def send(self, messages: Sequence[Message]) -> None:
        self.sent += messages


class FakeOutgoing:
    def __init__(self) -> None:
        self.sent: list[Message] = []

    def send(self, message: Message) -> None:
        self.sent.append(message)


class World:
    """Member 1 of a cluster of three. `known`: what other members answer when they are asked for the members;
    None where they cannot be reached."""

    def __init__(self, directory: str = "/nowhere") -> None:
        self.cluster = membership(member(LOCAL), member(OTHER), member(THIRD))
        self.cluster.removed.add(GONE)
        self.known: dict[str, list[Member] | None] = {}
        self.their_cluster = CLUSTER_ID
        self.node = FakeNode(lead=THIRD)
        self.transport = FakeTransport()
        self.outgoing = FakeOutgoing()
        self.failures: list[BaseException] = []
        self.removals = 0
        self.now = 100.0
        self.wire = Wire(self._answer)
        self.tasks: list[asyncio.Task[None]] = []
        self.peers = Peers(
            self.cluster,
            self.node,
            Calls(self.wire),
            None,
            lambda: self.now,
            self._spawn,
            PeersListener(
                admits=lambda message: True,
                admits_pre_vote=lambda request: True,
                forward=self.node.step,
                on_removed=self._removed,
                on_failure=self.failures.append,
            ),
            Amnesia(UnsyncedFiles(), DataDir(directory), LOCAL, True, False, stored_term=0, stored_index=0),
            ask_seconds=1.0,
            token="",
        )
        self.peers.connect(self.transport, self.outgoing)
        self.peers.begin((), ())

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        self.tasks.append(asyncio.get_running_loop().create_task(work))

    def _removed(self) -> None:
        self.removals += 1

    def _answer(self, url: Url, request: Request) -> Answer | Exception:
        members = self.known.get(url.text)
        if members is None:
            return Unreachable("connection refused")
        body = b"[" + b",".join(map(to_json, members)) + b"]\n"
        return Answer(200, (("x-etcd-cluster-id", f"{self.their_cluster:x}"),), body)

    async def introduced(self, id: int, url: str = "http://anywhere:1") -> None:
        self.peers.stranger(id, [url])
        await asyncio.gather(*self.tasks)

    def hears(self, sender: int) -> bool:
        """Whether raft hears a message of this sender's."""
        before = len(self.node.stepped)
        with suppress(PeerRefusal):
            self.peers.process(Message(M.MsgHeartbeat, to=LOCAL, from_=sender, term=1))
        return len(self.node.stepped) > before
