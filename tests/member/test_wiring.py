"""Events that one part of a member must pass on to another, or something happens late or never."""

from __future__ import annotations

import asyncio
from math import inf
from pathlib import Path

import pytest

from pyetcd.member.bootstrap.checks import CannotOpen
from pyetcd.member.upkeep.compactor import REVISION_INTERVAL_SECONDS
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.rpc_pb2 import AuthRoleAddRequest, MoveLeaderRequest
from pyetcd.raft import EntryType, MessageType
from pyetcd.server.api.services.maintenance import Maintenance
from pyetcd.store.cluster import changes
from pyetcd.store.cluster.members import Member
from tests.member.driven_members import Log, bare, fed
from tests.member.member_seams import UnsyncedFiles
from tests.member.virtual_time import run
from tests.member.whole_members import (
    ELECTION_MS,
    LEARNER_URL,
    SEGMENT_BYTES,
    ask,
    configured,
    put,
    serving,
    until,
    voting,
)
from tests.support.member.old_directories import OTHER, OWN, THIRD, write


def test_a_forced_snapshot_is_taken_though_no_entry_follows(tmp_path: Path) -> None:
    async def work() -> None:
        async with voting(tmp_path, 1) as [member]:
            await asyncio.sleep(10)
            await put(member, b"key", b"value")
            await asyncio.sleep(1)
            assert member.retention.snapshot_index < member.applied_index
            member.retention.force()
            await until(lambda: member.retention.snapshot_index == member.applied_index, seconds=1)

    run(work())


def test_a_sole_voter_stops_answering_reads_at_once_when_it_proposes_a_change(tmp_path: Path) -> None:
    async def work() -> None:
        async with voting(tmp_path, 1) as voters:
            [member] = voters
            await asyncio.sleep(10)
            assert member.reads.are_current
            voters.disk(member).seconds, last = inf, member.consensus.node.last_index
            adding = asyncio.ensure_future(member.reconfiguration.add([LEARNER_URL], True, 1_700_000_000))
            await until(lambda: member.consensus.node.last_index > last)
            assert not member.reads.are_current
            voters.repair()
            await adding

    run(work())


def test_a_write_in_a_new_segment_is_answered_when_that_has_its_name_without_a_tick(tmp_path: Path) -> None:
    async def work() -> None:
        async with voting(tmp_path, 1) as voters:
            [member] = voters
            await asyncio.sleep(10.01)
            voters.aside(member).hangs = True
            writes = [asyncio.ensure_future(put(member, b"key", bytes(SEGMENT_BYTES)))]
            await asyncio.sleep(0.01)
            writes.append(asyncio.ensure_future(put(member, b"key", b"in the next")))
            await asyncio.sleep(0.01)
            assert not writes[1].done()
            voters.aside(member).go_on()
            await asyncio.wait_for(asyncio.gather(*writes), 0.01)

    run(work())


def test_a_move_of_the_leadership_fails_as_soon_as_raft_gives_it_up(tmp_path: Path) -> None:
    """The leader stays the same, so only a tick can tell."""

    async def work() -> None:
        async with voting(tmp_path) as voters:
            leader = await voters.led()
            voters.network.lost = {MessageType.MsgTimeoutNow}
            with pytest.raises(EtcdError, match="took too long"):
                await asyncio.wait_for(
                    leader.transfer.move(voters.others(leader)[0].id), 2 * ELECTION_MS / 1000
                )

    run(work())


def test_an_operators_move_waits_for_a_target_that_takes_over_late(tmp_path: Path) -> None:
    async def work() -> None:
        async with voting(tmp_path) as voters:
            leader, network, sent = await voters.led(), voters.network, []
            target = voters.others(leader)[0]
            network.lost, network.on_sent = {MessageType.MsgTimeoutNow}, sent.append
            request = MoveLeaderRequest(targetID=target.id).SerializeToString()
            moving = asyncio.ensure_future(Maintenance(leader, None, None).move_leader(1, request, None))
            await asyncio.sleep(2 * ELECTION_MS / 1000)
            assert not leader.consensus.node.transferee, "raft has given up"
            network.lost = set()
            network.deliver(next(each for each in sent if each.type == MessageType.MsgTimeoutNow))
            await moving
            assert await voters.led() is target

    run(work())


def test_a_member_that_only_a_snapshot_tells_of_is_connected_to(tmp_path: Path) -> None:
    async def work() -> None:
        log, added = Log(), Member(0xAB, ("http://127.0.0.1:3383",), True)
        log.add(changes.add(1, added), EntryType.EntryConfChange)
        async with fed(tmp_path / "ahead", log) as ahead:
            await ahead.feed()
            snapshot, database = await ahead.snapshot()
        async with fed(tmp_path / "behind", log) as behind:
            assert not behind.member.transport.has_peer(added.id)
            await behind.install(snapshot, database)
            assert behind.member.transport.has_peer(added.id)

    run(work())


def test_the_auth_revision_begins_at_one_and_a_restart_keeps_it(tmp_path: Path) -> None:
    async def work() -> None:
        for revision in (1, 2):
            async with serving(configured(tmp_path), UnsyncedFiles()) as member:
                assert member.auth.revision == revision
                await ask(member, AuthRoleAddRequest(name=f"role {revision}"))

    run(work())


def test_only_revisions_beyond_the_retention_are_compacted_and_none_by_default(tmp_path: Path) -> None:
    async def compacted(**settings: object) -> int:
        async with voting(tmp_path / str(len(settings)), 1, **settings) as [member]:
            for _ in range(5):
                await put(member, b"key", b"value")
            await asyncio.sleep(REVISION_INTERVAL_SECONDS + 10)
            return member.store.compact_revision

    assert run(compacted(auto_compaction_mode="revision")) == -1
    assert run(compacted(auto_compaction_mode="revision", auto_compaction_retention="2")) == 4


@pytest.mark.parametrize("added", [OWN, THIRD], ids=["its addition is logged", "it is still to come"])
def test_a_joiner_restarts_on_a_database_that_does_not_list_it_yet(tmp_path: Path, added: Member) -> None:
    write(tmp_path, "3.6", bucket=[OTHER], v2=[OTHER], stored=[OTHER], log=[changes.add(1, added)], applied=0)
    bare(configured(tmp_path)).stop()


def test_a_database_without_a_member_that_the_log_had_by_then_is_refused(tmp_path: Path) -> None:
    log = [changes.add(1, OWN)]
    write(tmp_path / "entry", "3.6", bucket=[OTHER], v2=[OTHER], stored=[OTHER], log=log, applied=1)
    write(tmp_path / "marker", "3.6", bucket=[OTHER], v2=[OWN, OTHER], stored=[OTHER], log=[], applied=0)
    for shown_by in ("entry", "marker"):
        with pytest.raises(CannotOpen, match="does not belong to the log"):
            bare(configured(tmp_path / shown_by))
