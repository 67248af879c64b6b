"""Which senders raft accepts messages from, how unknown senders are verified, and which peers are dialled."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from pyetcd.member.peer.seams import PeerRefusal
from pyetcd.member.replication.peers import INTRODUCTION_SECONDS
from pyetcd.raft import Entry, InvalidMessage, InvariantBroken, Message, PeerNotFound
from pyetcd.raft.codec import decode_message, encode_message
from pyetcd.store.cluster import changes
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.membership import Applied
from tests.member import virtual_time
from tests.member.small_cluster import member
from tests.support.member.peers import GONE, LOCAL, NEW, OTHER, THIRD, M, World


def play(scenario: Callable[[World], Coroutine[Any, Any, None]]) -> None:
    async def whole() -> None:
        await scenario(World())

    virtual_time.run(whole())


# Whom raft hears


def test_only_messages_from_members_are_accepted() -> None:
    world = World()
    assert world.hears(OTHER)
    assert world.hears(THIRD)
    for sender in (LOCAL, NEW, GONE, 0, 2**64 - 1):
        assert not world.hears(sender)


@pytest.mark.parametrize("type", [M.MsgProp, M.MsgReadIndex])
def test_a_request_that_a_former_leader_sends_back_is_dropped_quietly(
    type: M, capfd: pytest.CaptureFixture[str]
) -> None:
    world = World()
    world.peers.process(Message(type, to=LOCAL, from_=LOCAL, entries=[Entry(0, 0, 0, b"request")]))
    assert world.node.stepped == []
    assert "unknown member" not in capfd.readouterr().err


def test_a_response_of_a_member_that_raft_does_not_know_yet_is_dropped_quietly() -> None:
    world = World()
    world.node.error = PeerNotFound()
    world.peers.process(Message(M.MsgReadIndexResp, to=LOCAL, from_=OTHER, term=1))
    assert world.failures == []


def test_no_sender_gets_the_status_that_makes_it_exit() -> None:
    """A stranger may be a member whose coming has not been heard of here, even the leader."""
    world = World()
    for sender, status in ((GONE, 500), (NEW, 503), (0, 503)):
        with pytest.raises(PeerRefusal) as refusal:
            world.peers.process(Message(M.MsgApp, to=LOCAL, from_=sender, term=1))
        assert refusal.value.status == status


def test_a_message_for_another_member_is_refused() -> None:
    world = World()
    for to in (OTHER, NEW, 0):
        with pytest.raises(PeerRefusal, match="mismatch member") as refusal:
            world.peers.process(Message(M.MsgHeartbeat, to=to, from_=OTHER, term=1))
        assert refusal.value.status == 500
    assert world.node.stepped == []


def test_a_removed_member_is_told_so_whatever_it_sends(capfd: pytest.CaptureFixture[str]) -> None:
    world = World()
    for type in (M.MsgProp, M.MsgVote, M.MsgApp, M.MsgSnap):
        with pytest.raises(PeerRefusal, match="removed member"):
            world.peers.process(Message(type, to=OTHER, from_=GONE, term=1))
    with pytest.raises(PeerRefusal, match="removed member"):
        world.peers.receive_snapshot(Message(M.MsgSnap, to=LOCAL, from_=GONE, term=1))
    assert world.peers.is_removed(GONE)
    assert not world.peers.is_removed(NEW)
    assert '"removed-member-id":"dead"' in capfd.readouterr().err


def test_a_broken_invariant_ends_the_member_and_a_refused_message_does_not() -> None:
    world = World()
    world.node.error = InvalidMessage("no")
    with pytest.raises(InvalidMessage):
        world.peers.process(Message(M.MsgHeartbeat, to=LOCAL, from_=OTHER, term=1))
    assert world.failures == []
    world.node.error = InvariantBroken("cannot be")
    world.peers.process(Message(M.MsgHeartbeat, to=LOCAL, from_=OTHER, term=1))
    assert [str(error) for error in world.failures] == ["cannot be"]


GOOD_ADDITION = changes.add(7, Member(9, ("http://m9:2380",)))
PROPOSED = {
    "a request": (0, b"request"),
    "an addition": (1, GOOD_ADDITION),
    "a promotion": (1, changes.promote(7, 9)),
    "a removal": (1, changes.remove(7, 9)),
    "an update": (1, changes.update(7, 9, ["http://m9:1"])),
}
NEVER_PROPOSED = {
    "nothing": (0, b""),
    "a joint change": (2, b"\x12\x04\x08\x00\x10\x09"),
    "the end of one": (2, b""),
    "no change": (1, b"\xff\xff\xff"),
    "an addition of nobody": (1, b"\x10\x00\x18\x09"),
    "an addition of garbage": (1, b"\x10\x00\x18\x09\x22\x03{]\x00"),
    "an addition of somebody else": (1, GOOD_ADDITION.replace(b"\x18\x09", b"\x18\x0a")),
    "an addition without URLs": (1, changes.add(7, Member(9, ()))),
    "an update to no URL": (1, changes.update(7, 9, [])),
    "an update to garbage": (1, changes.update(7, 9, ["nowhere", "http://"])),
}


def forwarded(type: int, data: bytes) -> Message:
    """A proposal as it arrives."""
    message = Message(M.MsgProp, to=LOCAL, from_=OTHER, entries=[Entry(0, 0, type, data)])
    return decode_message(encode_message(message))


@pytest.mark.parametrize("name", PROPOSED)
def test_valid_proposals_are_passed_to_raft(name: str) -> None:
    world = World()
    world.peers.process(forwarded(*PROPOSED[name]))
    assert len(world.node.stepped) == 1


@pytest.mark.parametrize("name", NEVER_PROPOSED)
def test_malformed_proposals_do_not_reach_raft(name: str) -> None:
    """Most of it ends every member of real etcd that applies it."""
    world = World()
    with pytest.raises(InvalidMessage):
        world.peers.process(forwarded(*NEVER_PROPOSED[name]))
    mixed = Message(M.MsgProp, to=LOCAL, from_=OTHER, entries=[Entry(0, 0, 0, b"request")])
    mixed.entries += forwarded(*NEVER_PROPOSED[name]).entries
    with pytest.raises(InvalidMessage):
        world.peers.process(mixed)
    assert world.node.stepped == []


def test_the_leader_is_the_one_that_raft_reports() -> None:
    world = World()
    assert not world.peers.leads(OTHER)
    world.node.lead = OTHER
    assert world.peers.leads(OTHER)
    assert not world.peers.leads(THIRD)


# Strangers


def test_an_unknown_sender_is_accepted_once_a_member_lists_it() -> None:
    async def scenario(world: World) -> None:
        world.known["http://m3:2380"] = [member(OTHER), member(THIRD), member(NEW)]
        await world.introduced(NEW)
        assert world.hears(NEW)
        assert world.transport.remotes == {NEW: [f"http://m{NEW}:2380"]}  # not where it says it is

    play(scenario)


def test_an_unknown_sender_that_nobody_lists_stays_refused() -> None:
    async def scenario(world: World) -> None:
        world.known["http://m2:2380"] = [member(OTHER), member(THIRD)]
        await world.introduced(NEW)
        assert not world.hears(NEW)
        assert world.transport.remotes == {}

    play(scenario)


def test_members_of_another_cluster_vouch_for_nobody() -> None:
    async def scenario(world: World) -> None:
        world.their_cluster = 0xC2
        world.known["http://m2:2380"] = [member(NEW)]
        await world.introduced(NEW)
        assert not world.hears(NEW)

    play(scenario)


def test_nobody_vouches_for_a_member_that_was_removed() -> None:
    async def scenario(world: World) -> None:
        world.known["http://m2:2380"] = [member(GONE), member(NEW)]
        await world.introduced(GONE)
        assert world.wire.asked == []
        await world.introduced(NEW)
        world.cluster.removed.add(NEW)
        assert not world.hears(NEW)

    play(scenario)


def test_a_sender_that_is_removed_during_its_lookup_stays_refused() -> None:
    async def scenario(world: World) -> None:
        world.known["http://m2:2380"] = [member(NEW)]
        world.peers.stranger(NEW, [])
        world.cluster.removed.add(NEW)
        await asyncio.gather(*world.tasks)
        assert world.transport.remotes == {}
        world.cluster.removed.discard(NEW)
        assert not world.hears(NEW)

    play(scenario)


def test_unknown_senders_cause_at_most_one_lookup_a_second() -> None:
    async def scenario(world: World) -> None:
        world.known["http://m2:2380"] = []
        for id in range(1000, 1100):
            await world.introduced(id)
        assert len(world.wire.asked) == 1
        world.now += INTRODUCTION_SECONDS
        for id in range(1000, 1100):
            await world.introduced(id)
        assert len(world.wire.asked) == 2
        assert len(world.tasks) == 2

    play(scenario)


def test_an_unknown_sender_without_a_usable_url_is_refused() -> None:
    async def scenario(world: World) -> None:
        world.known["http://m2:2380"] = [Member(NEW, ("nowhere",)), Member(NEW + 1, ())]
        await world.introduced(NEW)
        world.now += INTRODUCTION_SECONDS
        await world.introduced(NEW + 1)
        assert not world.hears(NEW)
        assert not world.hears(NEW + 1)

    play(scenario)


NOWHERE = "http://nowhere:1"


@pytest.mark.parametrize("lead", [0, THIRD], ids=["no leader is known", "the leader cannot be reached"])
def test_without_a_leader_an_unknown_sender_is_accepted_until_another_leads(lead: int) -> None:
    """Nobody may be left who could name it, and it may be the only one who can be elected."""
    world = World()
    world.node.lead = lead
    world.transport.unreachable.add(THIRD)
    assert not world.hears(NEW)
    world.peers.stranger(NEW, [NOWHERE])
    assert world.transport.remotes == {NEW: [NOWHERE]}  # it is answered where it says it is
    assert world.hears(NEW)
    world.node.lead = NEW
    assert world.hears(NEW)
    world.node.lead = OTHER
    assert not world.hears(NEW)
    world.node.lead = LOCAL
    assert not world.hears(NEW)
    assert world.wire.asked == []


def test_without_a_leader_removed_and_unanswerable_senders_are_still_refused() -> None:
    async def scenario(world: World) -> None:
        world.node.lead = 0
        world.peers.stranger(GONE, [NOWHERE])
        await world.introduced(NEW, "nowhere")
        assert not world.hears(GONE)
        assert not world.hears(NEW)
        assert world.transport.remotes == {}

    play(scenario)


def test_a_sender_accepted_without_a_leader_is_looked_up_once_there_is_one() -> None:
    async def scenario(world: World) -> None:
        world.node.lead = 0
        await world.introduced(NEW)
        world.node.lead = THIRD
        assert not world.hears(NEW)
        world.known["http://m2:2380"] = [member(NEW)]
        await world.introduced(NEW)
        assert world.hears(NEW)

    play(scenario)


# Who is connected to


def added(world: World, one: Member) -> None:
    world.cluster.members[one.id] = one
    world.peers.changed(Applied("add", one.id, one))


def updated(world: World, one: Member) -> None:
    world.cluster.members[one.id] = one
    world.peers.changed(Applied("update", one.id, one))


def removed(world: World, id: int) -> None:
    gone = world.cluster.members.pop(id, None)
    world.cluster.removed.add(id)
    world.peers.changed(Applied("remove", id, gone))


def test_members_are_connected_to_as_they_come_and_go() -> None:
    world = World()
    assert set(world.transport.peers) == {OTHER, THIRD}
    added(world, member(NEW))
    updated(world, member(OTHER, "http://elsewhere:1"))
    removed(world, THIRD)
    assert world.transport.peers == {OTHER: ["http://elsewhere:1"], NEW: [f"http://m{NEW}:2380"]}
    assert world.hears(NEW)
    assert not world.hears(THIRD)


def test_a_member_with_urls_that_cannot_be_dialled_keeps_those_it_had() -> None:
    world = World()
    for urls in (("nowhere",), ()):
        updated(world, Member(OTHER, urls))
        assert world.transport.peers[OTHER] == ["http://m2:2380"]
        assert world.hears(OTHER)


def test_a_member_with_unusable_urls_is_connected_once_they_are_updated() -> None:
    world = World()
    added(world, Member(NEW, ("nowhere",)))
    assert NEW not in world.transport.peers
    updated(world, member(NEW))
    assert NEW in world.transport.peers
    assert world.hears(NEW)


def test_the_usable_ones_among_a_members_urls_are_dialled() -> None:
    world = World()
    added(world, Member(NEW, ("nowhere", "http://new:1")))
    assert world.transport.peers[NEW] == ["http://new:1"]


def test_a_snapshot_brings_another_membership() -> None:
    world = World()
    world.cluster.members = {
        LOCAL: member(LOCAL),
        OTHER: Member(OTHER, ("http://moved:1",)),
        NEW: member(NEW),
        NEW + 1: Member(NEW + 1, ("nowhere",)),
    }
    world.peers.replaced()
    assert world.transport.peers == {OTHER: ["http://moved:1"], NEW: [f"http://m{NEW}:2380"]}
    assert not world.hears(THIRD)


def test_of_the_changes_to_the_local_member_only_its_removal_is_reported() -> None:
    world = World()
    updated(world, member(LOCAL, "http://elsewhere:1"))
    assert world.removals == 0
    removed(world, LOCAL)
    assert world.removals == 1
    assert set(world.transport.peers) == {OTHER, THIRD}


def test_nothing_leaves_for_a_removed_member_and_snapshots_go_their_own_way() -> None:
    world = World()
    snapshot = Message(M.MsgSnap, to=OTHER, from_=LOCAL, term=1)
    world.peers.send(
        [
            Message(M.MsgAppResp, to=OTHER, from_=LOCAL, term=1, index=5),
            Message(M.MsgApp, to=GONE, from_=LOCAL, term=1),
            snapshot,
            Message(M.MsgSnap, to=GONE, from_=LOCAL, term=1),
            Message(M.MsgAppResp, to=OTHER, from_=LOCAL, term=1, index=6),
        ]
    )
    assert [(message.to, message.index) for message in world.transport.sent] == [(OTHER, 6)]
    assert world.outgoing.sent == [snapshot]
