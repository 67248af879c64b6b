"""Schedules in which a log or a database stalls for long, and the members must tell the truth about it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from pyetcd._native import RESPONSE
from pyetcd.config.server_config import MEMORY_BUDGET_BYTES_MIN
from pyetcd.member.health.stranding import Cause
from pyetcd.member.replication.snapshot_in import Incoming
from pyetcd.proto import errors
from pyetcd.proto.health_pb2 import HealthCheckRequest, HealthCheckResponse
from pyetcd.proto.retries import TURNED_AWAY
from pyetcd.proto.rpc_pb2 import (
    DefragmentRequest,
    DefragmentResponse,
    MemberAddRequest,
    MemberAddResponse,
    MemberRemoveRequest,
    MemberRemoveResponse,
    StatusRequest,
    StatusResponse,
)
from pyetcd.raft import Message, MessageType
from tests.simulator.schedules.ahead_of_disks import OFF
from tests.simulator.schedules.guarantees import leased_key, renewed
from tests.simulator.schedules.stage import LIMITS, MEMBERS, Schedule, Stage, failure_of
from tests.simulator.world import limits
from tests.simulator.world.client import GO_CLIENT
from tests.simulator.world.machine import Machine
from tests.simulator.world.wire import Server, Wake

KEY = b"key"
MAINTENANCE = "/etcdserverpb.Maintenance/"
READINESS = ("/readyz", "/health")
LIVENESS = ("/livez", "/health?serializable=true")
PASS, FAIL = [200, 200], [503, 503]
SHORT_LOG = {"snapshot_catchup_entries": 5}

Mend = Callable[[], None]


def _hang_log(machine: Machine) -> Mend:
    machine.disk.hang("log")
    return machine.disk.end_hang


def _hang_database(machine: Machine) -> Mend:
    machine.disk.hang("database")
    return machine.disk.end_hang


async def _settled(stage: Stage) -> list[Machine]:
    """Return the machines, the leader first, once the founding has been written."""
    stage.around.agent = GO_CLIENT
    leader = await stage.leader()
    await asyncio.sleep(6.0)  # strict reconfiguration needs connections older than five seconds
    return [leader, *stage.others(leader)]


async def _probe(stage: Stage, machine: Machine, paths: tuple[str, ...], seconds: float = 0.1) -> list[int]:
    """Request the paths at once, and return the statuses that have arrived after `seconds`."""
    wire = Server(stage.around, Wake(stage.around), [], None)
    for path in paths:
        wire.dial(machine.client_address, "GET", path, (), timeout=30.0)
    await asyncio.sleep(seconds)
    return [response.status for kind, _, _, response, _ in wire.drain(100) if kind == RESPONSE]


async def _check_lives(stage: Stage, machine: Machine) -> None:
    assert await _probe(stage, machine, LIVENESS) == PASS
    health = await stage.ask(
        machine, "/grpc.health.v1.Health/Check", HealthCheckRequest(), HealthCheckResponse
    )
    assert health.status == HealthCheckResponse.SERVING
    assert not (await _status(stage, machine)).errors


async def _status(stage: Stage, machine: Machine) -> StatusResponse:
    return await stage.ask(machine, MAINTENANCE + "Status", StatusRequest(), StatusResponse)


async def _remove(stage: Stage, machine: Machine, through: Machine) -> str:
    request = MemberRemoveRequest(ID=machine.member.id)
    return await failure_of(stage.ask(through, MEMBERS + "Remove", request, MemberRemoveResponse))


async def _keep_writing(stage: Stage, machine: Machine, seconds: float) -> None:
    """Begin a put twice a second, whatever becomes of it."""
    for _ in range(int(2 * seconds)):
        await asyncio.gather(failure_of(stage.put(machine, KEY, seconds=0.5)), asyncio.sleep(0.5))


def _check_undisturbed(stage: Stage) -> None:
    for *_, line in stage.cluster.journal.lines:
        assert b"is stranded" not in line, line
        assert b"handing leadership over" not in line, line


async def a_stall_fails_the_health_checks_and_then_the_reads(stage: Stage) -> None:
    """One write is enough, and an idle disk has no stall."""
    leader, follower, _ = await _settled(stage)
    for hang, cause in ((_hang_log, "HUNG_LOG"), (_hang_database, "HUNG_DATABASE")):
        mend = hang(follower)
        await asyncio.sleep(6.0)
        await stage.put(follower, KEY)
        await asyncio.sleep(4.5)
        assert await _probe(stage, follower, READINESS) == PASS
        await asyncio.sleep(1.0)
        timing_out = asyncio.create_task(_probe(stage, follower, READINESS, 7.2))
        assert await _probe(stage, follower, READINESS, 4.0) == []
        assert await asyncio.wait_for(stage.get(follower, KEY), 0.1)
        await asyncio.sleep(1.0)
        assert await failure_of(stage.get(follower, KEY)) == TURNED_AWAY
        assert follower.member.stranding.cause.name == cause
        assert await timing_out == FAIL
        await _check_lives(stage, follower)
        assert await _probe(stage, leader, READINESS) == PASS
        stage.world.after(1.0, mend)
        assert await _probe(stage, follower, READINESS, 1.5) == PASS
        assert await stage.get(follower, KEY)
        await stage.all_alike()


async def a_member_stops_running_ahead_at_the_limit_of_its_flag(stage: Stage) -> None:
    leader, follower, _ = await _settled(stage)
    mend = _hang_log(follower)
    revision = await stage.put(follower, KEY)
    await asyncio.sleep(2.3)
    await _keep_writing(stage, leader, 120.0)
    assert follower.member.store.revision == revision
    mend()
    await stage.all_alike()


async def _check_halts_in_place(stage: Stage, count: int) -> None:
    """Hang the disks of the leader and of further members, `count` in all."""
    hung = (await _settled(stage))[:count]
    for hang in (_hang_log, _hang_database):
        mends = [hang(machine) for machine in hung]
        await _keep_writing(stage, hung[0], 11.0)
        reads = await asyncio.gather(*(failure_of(stage.get(machine, KEY)) for machine in hung))
        assert reads == [errors.TIMEOUT.message] * count
        await _check_lives(stage, hung[0])
        waiting = asyncio.create_task(stage.get(hung[0], KEY))
        await asyncio.sleep(0.1)
        for mend in mends:
            mend()
        await asyncio.wait_for(waiting, 1.0)
        await stage.all_alike()
    _check_undisturbed(stage)


async def a_sole_member_with_a_dead_disk_times_out(stage: Stage) -> None:
    await _check_halts_in_place(stage, 1)


async def members_whose_disks_all_stay_hung_keep_their_clients_and_leader(stage: Stage) -> None:
    await _check_halts_in_place(stage, 3)


async def a_sound_member_is_unhealthy_while_nothing_commits(stage: Stage) -> None:
    leader, hung, stopped = await _settled(stage)
    stopped.kill()
    mend = _hang_log(hung)
    await _keep_writing(stage, leader, 5.5)
    timing_out = asyncio.create_task(_probe(stage, leader, READINESS, 7.2))
    await asyncio.sleep(3.5)
    await _check_lives(stage, leader)
    _check_undisturbed(stage)
    assert await timing_out == FAIL
    await asyncio.sleep(5.0)
    assert not leader.member.leader, "it steps down at the limit"
    assert await _probe(stage, leader, LIVENESS) == PASS
    assert not leader.member.stranding.sends_clients_on
    mend()
    await stage.leader(leader, hung)
    assert await _probe(stage, leader, READINESS, 0.5) == PASS


async def a_slow_disk_that_keeps_up_passes_all_checks(stage: Stage) -> None:
    """A whole commit of its database takes longer than the limit."""
    leader, follower, _ = await _settled(stage)
    follower.disk.sync_seconds = lambda: 4.0
    defragment = stage.ask(
        follower, MAINTENANCE + "Defragment", DefragmentRequest(), DefragmentResponse, 200.0
    )
    await stage.compact(leader, await stage.put(follower, KEY))
    defragmenting = asyncio.create_task(defragment)
    while not defragmenting.done():
        await stage.put(follower, KEY, seconds=0.1)
        assert await _probe(stage, follower, READINESS, 0.5) == PASS
    await defragmenting


async def a_disk_whose_every_sync_is_too_slow_passes_no_check(stage: Stage) -> None:
    """Each sync ends a stall, but no write succeeds in time."""
    [sole] = await _settled(stage)
    sole.disk.sync_seconds = lambda: 8.0
    writing = asyncio.create_task(_keep_writing(stage, sole, 40.0))
    await asyncio.sleep(5.5)
    for _ in range(4):
        assert await _probe(stage, sole, READINESS, 7.2) == FAIL
    await _check_lives(stage, sole)
    sole.disk.be_quick()
    await writing
    await asyncio.sleep(8.0)
    assert await _probe(stage, sole, READINESS) == PASS


async def a_defragmentation_hides_no_dead_disk(stage: Stage) -> None:
    leader, follower, _ = await _settled(stage)
    follower.disk.hang("database")
    request = stage.ask(follower, MAINTENANCE + "Defragment", DefragmentRequest(), DefragmentResponse, 60.0)
    defragmenting = asyncio.create_task(request)
    await asyncio.sleep(1.0)
    await _keep_writing(stage, leader, 6.0)
    assert await _probe(stage, follower, READINESS, 7.2) == FAIL
    follower.disk.end_hang()
    await defragmenting


async def a_disk_that_hangs_while_a_snapshot_is_installed_strands_its_member(stage: Stage) -> None:
    leader, follower, _ = await _settled(stage)
    links = stage.cut_off(follower)
    for _ in range(150):
        await stage.put(leader, KEY)
    async with follower.member.backend.exchanging:
        stage.heal(follower, links)
        await stage.until(lambda: follower.member.installer.in_progress > 0, "it gets no snapshot")
        follower.disk.hang("database")
    await _keep_writing(stage, leader, 11.0)
    assert follower.member.stranding.cause is Cause.HUNG_DATABASE
    follower.disk.end_hang()
    await stage.all_alike()


async def _check_hang_within_a_transfer(stage: Stage, part: str, is_due: Callable[[Incoming], bool]) -> None:
    leader, follower, sound = await _settled(stage)
    links = stage.cut_off(follower)
    for _ in range(150):
        await stage.put(leader, KEY)
    stage.heal(follower, links)
    await stage.until(lambda: is_due(follower.member.incoming), "it gets no snapshot", step=0.00005)
    follower.disk.hang(part)
    await _keep_writing(stage, leader, 11.0)
    assert follower.member.stranding.cause is Cause.HUNG_DATABASE
    assert await _remove(stage, sound, leader) == errors.UNHEALTHY.message
    follower.disk.end_hang()
    await stage.all_alike()


async def a_received_snapshot_that_cannot_be_written_is_a_stall(stage: Stage) -> None:
    await _check_hang_within_a_transfer(stage, "file system", lambda incoming: incoming._attempts > 0)


async def a_received_snapshot_that_cannot_be_synced_is_a_stall(stage: Stage) -> None:
    await _check_hang_within_a_transfer(stage, "database", lambda incoming: incoming.finishing > 0)


async def the_status_of_a_stalled_log_shows_what_it_has_synced(stage: Stage) -> None:
    leader, follower, _ = await _settled(stage)
    before = await _status(stage, follower)
    _hang_log(follower)
    await _keep_writing(stage, follower, 1.0)
    hung, sound = await _status(stage, follower), await _status(stage, leader)
    assert before.raftIndex == hung.raftIndex < sound.raftIndex
    assert (hung.raftAppliedIndex, hung.header.revision) == (sound.raftAppliedIndex, sound.header.revision)


async def a_leader_that_reaches_too_few_disks_gives_way(stage: Stage) -> None:
    leader, hung, sound, *distant = await _settled(stage)
    _hang_log(hung)
    await _keep_writing(stage, leader, 2.0)
    for machine in distant:
        stage.cluster.network.cut([(leader.name, machine.name), (machine.name, leader.name)])
    await stage.put(sound, KEY, seconds=3.0)


async def a_leader_that_is_elected_again_blames_no_disk(stage: Stage) -> None:
    """It has uncommitted entries from before. A slow link brings them to a follower, and the rest later."""
    leader, *followers = await _settled(stage)
    node, old_term = leader.member.consensus.node, leader.member.term
    for machine in followers:
        machine.kill()
    await failure_of(stage.put(leader, KEY, seconds=3.0))

    def send_only_old_entries(message: Message, send: Callable[[], None]) -> None:
        message.entries = [entry for entry in message.entries if entry.term == old_term]
        send()

    leader.intercept(send_only_old_entries)
    stage.start_again(followers[0])
    await stage.until(lambda: node.is_leader, "it is not elected")
    assert not leader.member.stalls.commits.hangs
    await asyncio.sleep(3.0)
    assert not any(b"too few working disks" in line for *_, line in stage.cluster.journal.lines)
    leader.intercept(None)
    await stage.put(leader, KEY)


async def slow_disks_cause_no_election(stage: Stage) -> None:
    """One follower is quick, but it would wait for the same disks as the leader."""
    leader, _, slow = await _settled(stage)
    for seconds in (1.5, 4.0):
        for machine in (leader, slow):
            machine.disk.sync_seconds = partial(float, seconds)
        await _keep_writing(stage, leader, 15.0)
    _check_undisturbed(stage)


async def disks_that_overtake_each_other_cause_no_election(stage: Stage) -> None:
    """All are equally slow, and each sync of the leader may be the last to end."""
    machines = await _settled(stage)
    for seconds in ((0.8, 1.3), (1.0, 4.0)):
        for machine in machines:
            machine.disk.sync_seconds = partial(stage.around.chance.uniform, *seconds)
        await asyncio.gather(*(_keep_writing(stage, machine, 40.0) for machine in machines))
    _check_undisturbed(stage)


async def a_leader_with_a_dead_disk_gives_way_to_slow_ones(stage: Stage) -> None:
    leader, *followers = await _settled(stage)
    for machine in followers:
        machine.disk.sync_seconds = lambda: 1.5
    await _keep_writing(stage, followers[0], 5.0)
    _hang_log(leader)
    await _keep_writing(stage, followers[0], 7.0)
    assert leader.member.leader != leader.member.id
    await _check_takes_writes(stage, followers[0])


async def a_leader_whose_dead_database_blocks_all_writes_gives_way_to_slow_disks(stage: Stage) -> None:
    """They fall idle, and then count as sound."""
    leader, *followers = await _settled(stage)
    for machine in followers:
        machine.disk.sync_seconds = lambda: 1.5
    _hang_database(leader)
    writing = asyncio.create_task(_keep_writing(stage, followers[0], 60.0))
    for first in range(0, 600, 100):
        await failure_of(stage.put_many(followers[0], range(first, first + 100)))
    assert leader.member.backend.full
    await asyncio.sleep(7.0)
    assert leader.member.leader != leader.member.id
    await _check_takes_writes(stage, followers[0])
    writing.cancel()


async def _check_takes_writes(stage: Stage, machine: Machine) -> None:
    """Slow disks may need several rounds for an election."""
    end = stage.world.now + 30.0
    while failure := await failure_of(stage.put(machine, KEY)):
        assert stage.world.now < end, failure
        await asyncio.sleep(0.5)


async def _check_keeps_leases(stage: Stage, stop_applying: Callable[[Machine], Awaitable[object]]) -> None:
    """All logs hang for a moment, so the others seem slow too. Only the leader's stays hung."""
    leader, *followers = await _settled(stage)
    lease = await leased_key(stage, leader, ttl=3)

    async def keep_alive() -> None:
        for _ in range(10):
            await asyncio.gather(renewed(stage, followers[0], lease, 1.0), asyncio.sleep(1.0))

    renewing = asyncio.create_task(keep_alive())
    _hang_log(leader)
    for machine in followers:
        asyncio.get_running_loop().call_later(1.0, _hang_log(machine))
    await stage.put(followers[0], KEY)
    await stop_applying(followers[0])
    await renewing
    assert await stage.get(followers[0], b"leased"), "a lease that was renewed in time has expired"


async def a_leader_at_its_memory_bound_revokes_no_renewed_lease(stage: Stage) -> None:
    async def fill(machine: Machine) -> None:
        for _ in range(18):
            await failure_of(stage.put(machine, KEY, bytes(1_000_000)))

    await _check_keeps_leases(stage, fill)


async def a_leader_that_cannot_apply_a_change_of_members_revokes_no_renewed_lease(stage: Stage) -> None:
    learner = MemberAddRequest(peerURLs=["http://10.0.0.99:2380"], isLearner=True)
    await _check_keeps_leases(stage, lambda at: stage.ask(at, MEMBERS + "Add", learner, MemberAddResponse))


async def a_leader_that_does_not_apply_ahead_revokes_no_renewed_lease(stage: Stage) -> None:
    await _check_keeps_leases(stage, lambda machine: stage.put(machine, KEY))


async def a_hung_log_takes_only_so_much_from_a_leader_without_a_bound(stage: Stage) -> None:
    """Go's leader counts only messages. These values are too small for ours to count their bytes."""
    leader, follower, _ = await _settled(stage)
    limits.apply(LIMITS | limits.tiny("member.replication.consensus._UNSYNCED_BYTES_MAX"))
    mend = _hang_log(follower)
    before = follower.member.log_bytes_written
    for _ in range(30):
        await stage.put(leader, KEY, bytes(20_000))
    assert follower.member.log_bytes_written - before < 3 * 20_000
    mend()
    await stage.all_alike()


async def a_leader_whose_database_hangs_hands_over_to_a_sound_one(stage: Stage) -> None:
    leader, *followers = await _settled(stage)
    sound, hung = sorted(followers, key=lambda machine: machine.member.id)  # a tie would go to the higher ID
    term = leader.member.term
    for machine in (leader, hung):
        _hang_database(machine)
    await _keep_writing(stage, sound, 6.0)
    assert (sound.member.leader, sound.member.term) == (sound.member.id, term + 1)


async def a_removal_does_not_count_on_a_hung_disk(stage: Stage) -> None:
    leader, hung, sound = await _settled(stage)
    for hang in (_hang_database, _hang_log):
        mend = hang(hung)
        await _keep_writing(stage, leader, 1.5)
        for through in stage.machines:
            assert await _remove(stage, sound, through) == errors.UNHEALTHY.message
        mend()
        await stage.all_alike()
    _hang_log(hung)
    await _keep_writing(stage, leader, 15.0)
    assert await _remove(stage, sound, leader) == errors.UNHEALTHY.message, "also once it has halted"
    assert await _remove(stage, hung, leader) == ""


async def a_hung_database_with_a_full_buffer_takes_no_more_entries(stage: Stage) -> None:
    leader, follower, _ = await _settled(stage)
    mend = _hang_database(follower)
    await _keep_writing(stage, leader, 1.5)
    while not follower.member.backend.full:
        await stage.put_many(leader, range(100))
    await asyncio.sleep(0.2)
    assert not follower.member.consensus.node.are_appends_paused, "so few rows take little memory"
    limits.apply(LIMITS | limits.tiny("store.storage.backend.FULL_BYTES"))
    await asyncio.sleep(0.2)
    last_index = follower.member.consensus.node.last_index
    assert await failure_of(stage.put(follower, KEY, seconds=2.0)) == TURNED_AWAY
    for _ in range(700):
        await stage.put(leader, KEY)
    assert follower.member.consensus.node.last_index == last_index
    mend()
    await stage.all_alike()


async def entries_do_not_pile_up_behind_a_snapshot_that_cannot_be_installed(stage: Stage) -> None:
    leader, follower, _ = await _settled(stage)
    exchanging = follower.member.backend.exchanging
    await exchanging.acquire()  # as a defragmentation does whose last step hangs
    links = stage.cut_off(follower)
    for _ in range(150):
        await stage.put(leader, KEY)
    stage.heal(follower, links)
    await stage.until(lambda: follower.member.installer.in_progress > 0, "it gets no snapshot")
    chunks = follower.member.incoming.chunks
    for _ in range(40):
        await stage.put(leader, KEY, bytes(1 << 20))
        await asyncio.sleep(0.1)
    assert follower.member.log_cache.size_bytes < 2 * MEMORY_BUDGET_BYTES_MIN + (3 << 20)
    await asyncio.sleep(35.0)  # until the leader no longer keeps its log for the first snapshot
    for _ in range(150):
        await stage.put(leader, KEY, bytes(100_000))
    await asyncio.sleep(1.0)
    assert follower.member.incoming.chunks == chunks, "it is sent a second snapshot"
    follower.around.loop.call_soon(exchanging.release)
    await stage.until(lambda: follower.member.applied_index == leader.member.applied_index, "it stays behind")


async def a_leader_that_is_heard_now_and_then_does_not_delay_stranding(stage: Stage) -> None:
    leader, follower, _ = await _settled(stage)

    def route(message: Message, send: Callable[[], None]) -> None:
        is_heard = message.type is MessageType.MsgHeartbeat and not follower.member.leader
        if message.to != follower.member.id or is_heard:
            send()

    leader.intercept(route)
    await asyncio.sleep(3.5)
    assert follower.member.stranding.cause
    leader.intercept(None)
    await asyncio.sleep(0.7)
    assert follower.member.stranding.cause is None


SCHEDULES = (
    Schedule(a_stall_fails_the_health_checks_and_then_the_reads),
    Schedule(
        a_member_stops_running_ahead_at_the_limit_of_its_flag, settings={"disk_stall_limit_seconds": 2.0}
    ),
    Schedule(a_sole_member_with_a_dead_disk_times_out, size=1),
    Schedule(members_whose_disks_all_stay_hung_keep_their_clients_and_leader),
    Schedule(a_sound_member_is_unhealthy_while_nothing_commits),
    Schedule(a_slow_disk_that_keeps_up_passes_all_checks),
    Schedule(a_disk_whose_every_sync_is_too_slow_passes_no_check, size=1),
    Schedule(a_defragmentation_hides_no_dead_disk),
    Schedule(a_disk_that_hangs_while_a_snapshot_is_installed_strands_its_member, settings=SHORT_LOG),
    Schedule(a_received_snapshot_that_cannot_be_written_is_a_stall, settings=SHORT_LOG),
    Schedule(a_received_snapshot_that_cannot_be_synced_is_a_stall, settings=SHORT_LOG),
    Schedule(the_status_of_a_stalled_log_shows_what_it_has_synced),
    Schedule(a_leader_that_reaches_too_few_disks_gives_way, size=5),
    Schedule(a_leader_that_is_elected_again_blames_no_disk),
    Schedule(slow_disks_cause_no_election),
    Schedule(disks_that_overtake_each_other_cause_no_election),
    Schedule(a_leader_with_a_dead_disk_gives_way_to_slow_ones),
    Schedule(
        a_leader_whose_dead_database_blocks_all_writes_gives_way_to_slow_disks,
        settings={"backend_batch_limit": 100},
    ),
    Schedule(a_leader_at_its_memory_bound_revokes_no_renewed_lease),
    Schedule(a_leader_that_cannot_apply_a_change_of_members_revokes_no_renewed_lease),
    Schedule(a_leader_that_does_not_apply_ahead_revokes_no_renewed_lease, settings={"features": OFF}),
    Schedule(a_hung_log_takes_only_so_much_from_a_leader_without_a_bound),
    Schedule(a_leader_whose_database_hangs_hands_over_to_a_sound_one),
    Schedule(a_removal_does_not_count_on_a_hung_disk),
    Schedule(a_hung_database_with_a_full_buffer_takes_no_more_entries, settings={"backend_batch_limit": 100}),
    Schedule(
        entries_do_not_pile_up_behind_a_snapshot_that_cannot_be_installed,
        settings={**SHORT_LOG, "memory_budget_bytes": MEMORY_BUDGET_BYTES_MIN},
    ),
    Schedule(a_leader_that_is_heard_now_and_then_does_not_delay_stranding),
)
