"""A candidate that a crash made forget its campaign cannot lead the same term twice."""

from __future__ import annotations

import pytest

from pyetcd.raft import Ready
from tests.raft.raft_sim import Member, Violation, World

THREE_FOUNDERS = 2  # the seed of a world of three, without pre-vote and quorum checks


def exchange(world: World, *others: int) -> None:
    """Member 1 and these hear each other once; whatever else is said is lost. The disk of 1 does nothing."""
    world.members[1].work()
    for wanted in (others, (1,)):
        messages, world.network = world.network, []
        for message in messages:
            if message.to in wanted:
                world.hand_over(message)
        for id in others:
            world.members[id].rest()


def forget_a_campaign(world: World) -> None:
    """Member 1 campaigns, and crashes before any of that is on its disk. Where 2 and 3 have voted for it by
    then, it has led, and 2 has an entry of its. It campaigns again, this time heard by 3 alone."""
    member = world.members[1]
    assert member.node is not None
    member.node.campaign()
    exchange(world, 2, 3)
    if member.node.is_leader:
        member.node.propose([b"A"])
        exchange(world, 2)
    member.writing.clear()
    member.crash()
    member.start()
    member.node.campaign()
    member.work()
    member.write()
    exchange(world, 3)
    assert member.node.is_leader
    member.node.propose([b"B"])
    exchange(world, 3)


def test_a_campaign_that_was_not_persisted_reached_no_peer() -> None:
    world = World(THREE_FOUNDERS)
    forget_a_campaign(world)
    assert world.watch.leaders == {2: 1}


def test_votes_asked_for_at_once_would_let_two_logs_differ(monkeypatch: pytest.MonkeyPatch) -> None:
    def say(member: Member, ready: Ready) -> None:
        member.world.network += ready.messages

    monkeypatch.setattr(Member, "say", say)
    with pytest.raises(Violation, match="log matching"):
        forget_a_campaign(World(THREE_FOUNDERS))
