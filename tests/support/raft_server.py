"""One raft node with its storage, driven by a test."""

from __future__ import annotations

from random import Random

from pyetcd.raft import (
    Config,
    ConfState,
    Entry,
    HardState,
    MemoryStorage,
    Message,
    MessageType,
    Node,
    Ready,
    Snapshot,
    SnapshotMetadata,
)

VOTERS = (1, 2, 3)


class Lines:
    """Keeps what is logged."""

    def __init__(self) -> None:
        self.lines: list[str] = []

    def debug(self, message: str, /) -> None:
        self.lines.append(message)

    info = warning = error = debug


class Server:
    """A node with its storage; keeps what is to be sent and what has been applied."""

    def __init__(self, id: int = 1, voters: tuple[int, ...] = (1,), **settings: object) -> None:
        self.storage = MemoryStorage()
        self.storage.apply_snapshot(Snapshot(SnapshotMetadata(1, 1, ConfState(voters=voters))))
        self.storage.set_hard_state(HardState(1, 0, 1))
        defaults: dict[str, object] = {
            "election_ticks": 10,
            "heartbeat_ticks": 1,
            "async_storage": True,
            "random": Random(id),
        }
        self.node = Node(Config(id=id, storage=self.storage, applied=1, **{**defaults, **settings}))
        self.sent: list[Message] = []
        self.applied: list[Entry] = []
        self.reads: dict[bytes, int] = {}

    def take(self) -> Ready | None:
        ready = self.node.ready()
        if ready is not None:
            self.storage.append(ready.entries)
            self.sent += ready.messages
            self.applied += ready.committed
            self.reads.update({state.context: state.index for state in ready.read_states})
        return ready

    def settle(self) -> None:
        while ready := self.take():
            if ready.wants_append():
                self.sent += self.node.stable(ready)
            if ready.committed:
                self.node.applied(ready.committed[-1].index)

    def lead(self) -> Server:
        self.node.campaign()
        self.settle()
        if not self.node.is_leader:
            self.hear(MessageType.MsgVoteResp, 2)
            self.settle()
        assert self.node.is_leader
        return self

    def hear(self, type: MessageType, from_: int, **fields: object) -> None:
        term = fields.pop("term", self.node.term)
        self.node.step(Message(type, to=self.node.id, from_=from_, term=term, **fields))

    def sent_of(self, type: MessageType) -> list[Message]:
        found = [m for m in self.sent if m.type is type]
        self.sent.clear()
        return found
