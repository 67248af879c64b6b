"""Schedules in which one member cannot serve, and sends its clients to the others."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from itertools import cycle, islice

from pyetcd.config.features import FeatureGates
from pyetcd.proto import errors
from pyetcd.proto.health_pb2 import HealthCheckRequest, HealthCheckResponse
from pyetcd.proto.retries import (
    ATTEMPTS_MAX,
    AUTHENTICATE,
    LINEARIZABLE,
    RETRY_SECONDS,
    TOO_LATE,
    TURNED_AWAY,
)
from pyetcd.proto.rpc_pb2 import (
    AuthenticateRequest,
    AuthenticateResponse,
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
    PutRequest,
    RangeRequest,
    RangeResponse,
    StatusRequest,
    StatusResponse,
)
from pyetcd.raft import MessageType
from tests.simulator.schedules.stage import KV, Schedule, Stage, failure_of
from tests.simulator.world.client import GO_CLIENT, REQUIRE_LEADER, Stream
from tests.simulator.world.cluster import CLIENTS
from tests.simulator.world.machine import Machine

KEY = b"key"
LEASE = "/etcdserverpb.Lease/"
STRANDED_SECONDS = 4.0
# A hung disk then strands its member at once, and not only when a share of the memory is used up.
WAITS_FOR_ITS_DISK = {"features": FeatureGates({"ApplyAheadOfDisk": False})}


async def follower_of_go_clients(stage: Stage) -> Machine:
    stage.around.agent = GO_CLIENT
    leader = await stage.leader()
    await stage.ask(leader, LEASE + "LeaseGrant", LeaseGrantRequest(ID=7, TTL=60), LeaseGrantResponse)
    await asyncio.sleep(0.5)
    return stage.others(leader)[0]


async def _reports_serving(stage: Stage, machine: Machine, service: str = LINEARIZABLE) -> bool:
    request = HealthCheckRequest(service=service)
    answer = await stage.ask(machine, "/grpc.health.v1.Health/Check", request, HealthCheckResponse)
    return answer.status == HealthCheckResponse.SERVING


async def _put_as_go_does(stage: Stage, endpoints: Sequence[Machine], trip_seconds: float = 0.0) -> list[str]:
    """Put until the call is let in. Return the error of each attempt."""
    deadline, outcomes = stage.world.now + 30, []
    for machine in islice(cycle(endpoints), ATTEMPTS_MAX):
        outcomes.append(await failure_of(stage.put(machine, KEY, seconds=deadline - stage.world.now)))
        if outcomes[-1] != TURNED_AWAY:
            break
        await asyncio.sleep(RETRY_SECONDS + trip_seconds)
    return outcomes


async def _check_stranded(stage: Stage, machine: Machine, cause: str) -> None:
    assert machine.member.stranding.cause.name == cause
    assert await failure_of(stage.put(machine, KEY, seconds=0.5)) == TURNED_AWAY
    assert await failure_of(stage.get(machine, KEY)) == TURNED_AWAY
    assert not await _reports_serving(stage, machine)
    assert await _reports_serving(stage, machine, service="")
    await stage.ask(machine, KV + "Range", RangeRequest(key=KEY, serializable=True), RangeResponse)
    await stage.ask(machine, "/etcdserverpb.Maintenance/Status", StatusRequest(), StatusResponse)


async def _check_recovered(stage: Stage, machine: Machine) -> None:
    await asyncio.sleep(1.0)
    assert await _reports_serving(stage, machine)
    assert await stage.get(machine, KEY) is None, "a write that was turned away has been applied"


async def a_member_that_is_cut_off_turns_calls_away(stage: Stage) -> None:
    follower = await follower_of_go_clients(stage)
    links = stage.cut_off(follower)
    proposed = asyncio.create_task(failure_of(stage.put(follower, b"proposed")))
    await stage.until(lambda: not follower.member.leader, "it keeps its leader")
    renewal = Stream(stage.around, follower.client_address, LEASE + "LeaseKeepAlive", timeout_seconds=5.0)
    lasting = Stream(stage.around, follower.client_address, LEASE + "LeaseKeepAlive")
    for stream in (renewal, lasting):
        stream.send(LeaseKeepAliveRequest(ID=7))
    waiting = stage.put(follower, KEY, seconds=2.2), stage.get(follower, KEY), renewal.receive(2.2)
    login = stage.ask(follower, AUTHENTICATE, AuthenticateRequest(name="root"), AuthenticateResponse)
    assert await asyncio.gather(*map(failure_of, (*waiting, login))) == [TURNED_AWAY] * 4
    await _check_stranded(stage, follower, "NO_LEADER")
    assert "request timed out" in await proposed
    assert await failure_of(lasting.receive(7.0)) == errors.NO_LEADER.message
    stage.heal(follower, links)
    await _check_recovered(stage, follower)


async def a_member_whose_disk_hangs_turns_calls_away(stage: Stage) -> None:
    """But it goes on forwarding renewals."""
    for machine in (await follower_of_go_clients(stage), await stage.leader()):
        renewal = Stream(stage.around, machine.client_address, LEASE + "LeaseKeepAlive", REQUIRE_LEADER)
        machine.disk.hangs = True
        proposed = asyncio.create_task(stage.put(machine, b"proposed"))
        await asyncio.sleep(STRANDED_SECONDS)
        await _check_stranded(stage, machine, "HUNG_LOG")
        renewal.send(LeaseKeepAliveRequest(ID=7))
        assert LeaseKeepAliveResponse.FromString(await renewal.receive(0.1)).TTL == 60
        machine.disk.hangs = False
        await proposed
        await _check_recovered(stage, machine)


async def a_member_that_cannot_send_turns_calls_away(stage: Stage) -> None:
    follower = await follower_of_go_clients(stage)
    follower.intercept(lambda message, send: None)
    await asyncio.sleep(STRANDED_SECONDS)
    await _check_stranded(stage, follower, "UNANSWERED")
    follower.intercept(None)
    await _check_recovered(stage, follower)


async def a_member_that_gets_no_entries_turns_calls_away(stage: Stage) -> None:
    follower, leader = await follower_of_go_clients(stage), await stage.leader()

    def route(message, send) -> None:
        if message.type is not MessageType.MsgApp or message.to != follower.member.id:
            send()

    leader.intercept(route)
    await asyncio.sleep(STRANDED_SECONDS)
    assert await stage.get(follower, KEY) is None, "it can serve until the others go on"
    await stage.put(leader, b"other")
    await asyncio.sleep(STRANDED_SECONDS)
    await _check_stranded(stage, follower, "NO_ENTRIES")
    leader.intercept(None)
    await _check_recovered(stage, follower)


async def a_member_that_is_cut_off_while_its_disk_hangs_turns_calls_away(stage: Stage) -> None:
    follower, leader = await follower_of_go_clients(stage), await stage.leader()
    for machine in stage.machines:
        machine.disk.hangs = True
    put = asyncio.create_task(stage.put(leader, b"other"))
    await asyncio.sleep(0.1)
    stage.cut_off(follower)
    for machine in stage.others(follower):
        machine.disk.hangs = False
    await put
    await asyncio.sleep(STRANDED_SECONDS)
    await _check_stranded(stage, follower, "NO_LEADER")


async def the_first_writes_after_a_cut_are_turned_away(stage: Stage) -> None:
    """They are not proposed, at a follower and at a leader."""
    for machine in (await follower_of_go_clients(stage), await stage.leader()):
        links = stage.cut_off(machine)
        await asyncio.sleep(0.45)
        assert await failure_of(stage.put(machine, KEY, seconds=3.0)) == TURNED_AWAY
        stage.heal(machine, links)
        await _check_recovered(stage, machine)


async def a_queued_write_that_is_turned_away_is_withdrawn(stage: Stage) -> None:
    """It waits in the queue, because a leadership transfer was under way when the cut came."""
    follower, leader = await follower_of_go_clients(stage), await stage.leader()
    links = stage.cut_off(leader)
    leader.member.consensus.node.transfer_leader(follower.member.id)
    await asyncio.sleep(0.01)
    put = asyncio.create_task(failure_of(stage.put(leader, KEY)))
    await asyncio.sleep(0.1)
    leader.member.consensus.node.step_down()
    assert await put == TURNED_AWAY
    stage.heal(leader, links)
    await _check_recovered(stage, leader)


async def a_write_outlasts_a_short_silence(stage: Stage) -> None:
    for machine in (await follower_of_go_clients(stage), await stage.leader()):
        links = stage.cut_off(machine)
        await asyncio.sleep(0.45)
        put = asyncio.create_task(stage.put(machine, KEY, seconds=0.5))
        await asyncio.sleep(0.1)
        stage.cluster.network.mend(links)
        await put


async def a_held_write_whose_cancellation_is_cut_off_overwrites_nothing(stage: Stage) -> None:
    await follower_of_go_clients(stage)
    leader = await stage.leader()
    links = stage.cut_off(leader)
    await asyncio.sleep(0.45)
    put = Stream(stage.around, leader.client_address, KV + "Put", (), PutRequest(key=KEY, value=b"old"), 30.0)
    await asyncio.sleep(0.01)
    stage.cluster.network.cut([(CLIENTS, leader.name)])
    put.close()
    successor = await stage.leader(*stage.others(leader))
    await stage.put(successor, KEY, b"new")
    stage.heal(leader, links)
    await asyncio.sleep(2.0)
    assert (await stage.get(successor, KEY)).value == b"new"


async def a_read_that_requires_a_leader_is_refused_at_once(stage: Stage) -> None:
    follower = await follower_of_go_clients(stage)
    stage.cut_off(follower)
    await asyncio.sleep(STRANDED_SECONDS)
    read = Stream(stage.around, follower.client_address, KV + "Range", REQUIRE_LEADER, RangeRequest(key=KEY))
    assert await failure_of(read.receive(0.01)) == errors.NO_LEADER.message


async def only_kubernetes_is_told_that_a_streamed_list_is_unimplemented(stage: Stage) -> None:
    follower = await follower_of_go_clients(stage)

    def begin_list(seconds: float, key: bytes = b"/registry/pods/") -> Stream:
        stream = Stream(stage.around, follower.client_address, KV + "RangeStream", timeout_seconds=seconds)
        stream.send(RangeRequest(key=key))
        stream.call.half_close()
        return stream

    links = stage.cut_off(follower)
    for seconds in (60.0, 2.0):
        failure = await failure_of(begin_list(seconds).receive(seconds))
        assert failure.startswith("RangeStream is not served while this member is stranded: it has no leader")
    assert await failure_of(begin_list(60.0, KEY).receive(60.0)) == errors.TIMEOUT.message
    in_time = begin_list(60.0)
    await asyncio.sleep(3.0)
    stage.heal(follower, links)
    await in_time.receive(3.0)


async def a_read_of_another_client_loses_one_attempt(stage: Stage) -> None:
    """jetcd makes three, so the others must last as long as in etcd."""
    follower = await follower_of_go_clients(stage)
    stage.cut_off(follower)
    await asyncio.sleep(STRANDED_SECONDS)
    stage.around.agent = [("user-agent", "grpc-java-netty/1.76.0")]

    async def attempts(*pauses: float) -> list[str]:
        outcomes = []
        for pause in pauses:
            await asyncio.sleep(pause)
            read = Stream(stage.around, follower.client_address, KV + "Range", (), RangeRequest(key=KEY))
            outcomes.append(await failure_of(read.receive()))
        return outcomes

    first, equal = await asyncio.gather(attempts(0.0, 0.5, 1.0), attempts(0.3, 0.5, 1.0))
    assert first == [TURNED_AWAY, errors.TIMEOUT.message, errors.TIMEOUT.message]
    assert equal == [errors.TIMEOUT.message] * 3


async def a_login_without_a_deadline_does_not_time_out(stage: Stage) -> None:
    """Go's client would give up the watch that it is about to resume."""
    follower = await follower_of_go_clients(stage)
    follower.disk.hangs = True
    await stage.put(await stage.leader(), KEY)
    await asyncio.sleep(STRANDED_SECONDS)
    began = stage.world.now
    for _ in range(20):
        login = Stream(stage.around, follower.client_address, AUTHENTICATE, (), AuthenticateRequest(name="a"))
        assert await failure_of(login.receive()) == TURNED_AWAY
    assert stage.world.now - began > 30, "its attempts must last"


async def a_member_that_restarts_while_cut_off_takes_no_calls(stage: Stage) -> None:
    follower = await follower_of_go_clients(stage)
    links = stage.cut_off(follower)
    follower.kill()
    stage.start_again(follower)
    await asyncio.sleep(STRANDED_SECONDS)
    assert follower.member is not None
    assert follower.client_address not in stage.cluster.network.listeners
    stage.heal(follower, links)
    await stage.serves()
    await stage.put(follower, KEY)


async def disks_that_all_hang_strand_nobody(stage: Stage) -> None:
    follower = await follower_of_go_clients(stage)
    for machine in stage.machines:
        machine.disk.hangs = True
    put = asyncio.create_task(stage.put(follower, KEY))
    await asyncio.sleep(STRANDED_SECONDS + 0.5)
    assert all([await _reports_serving(stage, machine) for machine in stage.machines])
    for machine in stage.machines:
        machine.disk.hangs = False
    await put


def _check_nobody_is_stranded(stage: Stage) -> None:
    stranded = [entry for entry in stage.cluster.journal.lines if b"stranded" in entry[-1]]
    assert not stranded, stranded


async def disks_that_are_all_slow_strand_nobody(stage: Stage) -> None:
    """Nor does an election among them, whose winner answers no read until its first commit."""
    follower, leader = await follower_of_go_clients(stage), await stage.leader()
    for machine in stage.machines:
        machine.disk.sync_seconds = lambda: 2.0
    for _ in range(3):
        await stage.put(follower, KEY)
    await asyncio.sleep(2.5)
    for machine in stage.machines:
        machine.disk.be_quick()
    leader.member.consensus.node.transfer_leader(follower.member.id)
    await stage.until(lambda: follower.member.consensus.node.is_leader, "it is not elected", step=0.0001)
    for machine in stage.machines:
        machine.disk.sync_seconds = lambda: 4.0
    await asyncio.sleep(10.0)
    _check_nobody_is_stranded(stage)


async def distance_strands_nobody(stage: Stage) -> None:
    """The responses to its reads come ever later, but they come."""
    follower, leader = await follower_of_go_clients(stage), await stage.leader()
    for seconds in (1.0, 2.0, 3.0, 3.5):
        stage.cluster.network.slow_down((follower.name, leader.name), seconds)
        await asyncio.sleep(5.0)
    _check_nobody_is_stranded(stage)


async def a_member_that_catches_up_is_not_stranded(stage: Stage) -> None:
    """It applies slowly, and then receives a snapshot slowly."""
    follower, leader = await follower_of_go_clients(stage), await stage.leader()
    follower.stall_applying()
    await stage.put(leader, KEY)
    await asyncio.sleep(2 * STRANDED_SECONDS)
    follower.apply_again()
    links = stage.cut_off(follower)
    for number in range(150):
        await stage.put(leader, b"%d" % number)
    follower.disk.sync_seconds = lambda: 2.0
    stage.heal(follower, links)
    await stage.until(
        lambda: follower.member.store.revision == leader.member.store.revision, "it stays behind"
    )
    assert follower.member.incoming.chunks
    _check_nobody_is_stranded(stage)


async def a_call_with_nowhere_else_to_go_waits_as_in_etcd(stage: Stage) -> None:
    follower = await follower_of_go_clients(stage)
    for machine in stage.machines:
        stage.cut_off(machine)
    await asyncio.sleep(STRANDED_SECONDS + 0.5)
    for endpoints in ([follower], stage.machines):
        outcomes = await _put_as_go_does(stage, endpoints)
        assert outcomes[-1] == TOO_LATE
        assert 2 < len(outcomes) < 20, "retries must not become a storm"
    stage.world.after(4.0, stage.cluster.network.heal)
    assert (await _put_as_go_does(stage, [follower]))[-1] == ""
    found = await stage.get(follower, KEY)
    assert found.version == 1, "Go's client repeats the earlier puts, so they must have had no effect"


async def a_call_that_goes_round_five_distant_members_is_let_in(stage: Stage) -> None:
    await follower_of_go_clients(stage)
    for machine in stage.machines:
        stage.cut_off(machine)
    await asyncio.sleep(STRANDED_SECONDS + 0.5)
    outcomes = await _put_as_go_does(stage, stage.machines, trip_seconds=0.03)
    assert outcomes[-1] == TOO_LATE, f"turned away {len(outcomes)} times"
    assert len(outcomes) < 20, "retries must not become a storm"


async def equal_calls_of_a_poller_are_each_turned_away(stage: Stage) -> None:
    follower = await follower_of_go_clients(stage)
    stage.cut_off(follower)
    await asyncio.sleep(STRANDED_SECONDS)
    for _ in range(40):
        assert await failure_of(stage.put(follower, KEY)) == TURNED_AWAY


async def clients_that_would_not_move_on_get_the_answers_of_etcd(stage: Stage) -> None:
    follower = await follower_of_go_clients(stage)
    stage.cut_off(follower)
    await asyncio.sleep(STRANDED_SECONDS)
    agent, version = GO_CLIENT
    for stage.around.agent in (
        [agent],
        [("user-agent", "grpc-java-netty/1.60.0"), version],
    ):
        assert await failure_of(stage.put(follower, KEY)) == TOO_LATE


async def without_the_gate_nobody_is_turned_away(stage: Stage) -> None:
    follower = await follower_of_go_clients(stage)
    stage.cut_off(follower)
    await asyncio.sleep(STRANDED_SECONDS)
    assert await failure_of(stage.put(follower, KEY)) == TOO_LATE
    assert await _reports_serving(stage, follower)


SCHEDULES = (
    Schedule(a_member_that_is_cut_off_turns_calls_away),
    Schedule(a_member_whose_disk_hangs_turns_calls_away, settings=WAITS_FOR_ITS_DISK),
    Schedule(a_member_that_cannot_send_turns_calls_away),
    Schedule(a_member_that_gets_no_entries_turns_calls_away),
    Schedule(a_member_that_is_cut_off_while_its_disk_hangs_turns_calls_away),
    Schedule(the_first_writes_after_a_cut_are_turned_away),
    Schedule(a_queued_write_that_is_turned_away_is_withdrawn),
    Schedule(a_write_outlasts_a_short_silence),
    Schedule(a_held_write_whose_cancellation_is_cut_off_overwrites_nothing),
    Schedule(a_read_that_requires_a_leader_is_refused_at_once),
    Schedule(only_kubernetes_is_told_that_a_streamed_list_is_unimplemented),
    Schedule(a_read_of_another_client_loses_one_attempt),
    Schedule(a_login_without_a_deadline_does_not_time_out, settings=WAITS_FOR_ITS_DISK),
    Schedule(disks_that_are_all_slow_strand_nobody),
    Schedule(distance_strands_nobody),
    Schedule(a_member_that_catches_up_is_not_stranded, settings={"snapshot_catchup_entries": 5}),
    Schedule(a_member_that_restarts_while_cut_off_takes_no_calls),
    Schedule(disks_that_all_hang_strand_nobody),
    Schedule(a_call_with_nowhere_else_to_go_waits_as_in_etcd),
    Schedule(a_call_that_goes_round_five_distant_members_is_let_in, size=5),
    Schedule(equal_calls_of_a_poller_are_each_turned_away),
    Schedule(clients_that_would_not_move_on_get_the_answers_of_etcd),
    Schedule(
        without_the_gate_nobody_is_turned_away,
        settings={"features": FeatureGates({"TurnAwayWhenStranded": False})},
    ),
)
