"""A request for a read index with a term is answered at once only in that term, and changes nothing else."""

from __future__ import annotations

from random import Random

import pytest

from pyetcd.raft import (
    ConfChange,
    ConfChangeType,
    Config,
    ConfState,
    Entry,
    MemoryStorage,
    Message,
    MessageType,
    Node,
    Snapshot,
    SnapshotMetadata,
)

M = MessageType
TERM = 3


class Leader:
    """Member 1 of three voters, which has committed in TERM."""

    def __init__(self) -> None:
        self._storage = storage = MemoryStorage()
        storage.apply_snapshot(Snapshot(SnapshotMetadata(5, 1, ConfState(voters=(1, 2, 3)))))
        ticks = {"election_ticks": 10, "heartbeat_ticks": 1}
        self.node = Node(
            Config(id=1, storage=storage, random=Random(1), applied=5, check_quorum=True, **ticks)
        )
        self.step(M.MsgHeartbeat, term=TERM - 1)
        self.node.campaign()
        self.step(M.MsgVoteResp, term=TERM)
        self.step(M.MsgAppResp, term=TERM, index=6)

    def step(self, type: MessageType, sender: int = 2, **fields: object) -> list[Message]:
        self.node.step(Message(type, to=1, from_=sender, **fields))
        sent = []
        while (ready := self.node.ready()) is not None:
            self._storage.append(ready.entries)
            sent += ready.messages
            self.node.advance()
        return sent

    def ask(self, term: int = TERM) -> list[Message]:
        return self.step(M.MsgReadIndex, term=term, entries=[Entry(0, 0, 0, b"context")])


def test_a_request_of_this_term_gets_the_commit_index_and_no_heartbeats() -> None:
    assert [(each.type, each.to, each.index) for each in Leader().ask()] == [(M.MsgReadIndexResp, 2, 6)]


@pytest.mark.parametrize("term", [0, TERM - 1, TERM + 1])
def test_any_other_is_confirmed_by_heartbeats(term: int) -> None:
    assert [(each.type, each.term) for each in Leader().ask(term)] == [(M.MsgHeartbeat, TERM)] * 2


def test_so_is_a_request_during_a_change_of_members() -> None:
    leader = Leader()
    leader.node.propose_conf_change(ConfChange(ConfChangeType.ConfChangeAddNode, 4))
    assert {each.type for each in leader.ask()} - {M.MsgApp} == {M.MsgHeartbeat}


def test_a_former_leader_passes_a_request_on_without_its_term() -> None:
    former = Leader()
    former.step(M.MsgHeartbeat, sender=3, term=TERM + 1)
    assert [(each.to, each.from_, each.term) for each in former.ask()] == [(3, 2, 0)]


def test_requests_count_neither_for_leases_nor_for_the_check_of_the_quorum() -> None:
    leader = Leader()
    leader.node.begin_round()
    for _ in range(20):
        leader.ask()
        assert leader.node.answered_round() == 0
        leader.node.tick()
    assert not leader.node.is_leader
