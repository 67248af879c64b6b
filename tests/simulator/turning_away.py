"""Schedules in which one member cannot serve, and sends its clients to the others."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from itertools import cycle, islice

from pyetcd.config.features import FeatureGates
from pyetcd.proto import errors
from pyetcd.proto.health_pb2 import HealthCheckRequest, HealthCheckResponse
from pyetcd.proto.retries import ATTEMPTS_MAX, AUTHENTICATE, RETRY_SECONDS, TOO_LATE, TURNED_AWAY
from pyetcd.proto.rpc_pb2 import (
    AuthenticateRequest,
    AuthenticateResponse,
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
    RangeRequest,
    RangeResponse,
    StatusRequest,
    StatusResponse,
)
from tests.simulator.client import GO_CLIENT, OWN_TIMEOUT, REQUIRE_LEADER, Stream
from tests.simulator.machine import Machine
from tests.simulator.stage import KV, Schedule, Stage, failure_of
from tests.simulator.wire import Headers

KEY = b"key"
LEASE = "/etcdserverpb.Lease/"
WATCH = "/etcdserverpb.Watch/Watch"
STRANDED_SECONDS = 4.0


async def _follower_of_go_clients(stage: Stage) -> Machine:
    stage.around.agent = GO_CLIENT
    leader = await stage.leader()
    await stage.ask(leader, LEASE + "LeaseGrant", LeaseGrantRequest(ID=7, TTL=60), LeaseGrantResponse)
    await asyncio.sleep(0.5)
    return stage.others(leader)[0]


async def _reports_serving(stage: Stage, machine: Machine) -> bool:
    answer = await stage.ask(
        machine, "/grpc.health.v1.Health/Check", HealthCheckRequest(), HealthCheckResponse
    )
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


async def _check_stranded(stage: Stage, machine: Machine, watch: Stream) -> None:
    assert await failure_of(stage.put(machine, KEY, seconds=0.5)) == TURNED_AWAY
    assert await failure_of(stage.get(machine, KEY)) == TURNED_AWAY
    for stream in (watch, Stream(stage.around, machine.client_address, WATCH, REQUIRE_LEADER)):
        assert await failure_of(stream.receive(0.1)) == errors.NO_LEADER.message
    assert not await _reports_serving(stage, machine)
    await stage.ask(machine, KV + "Range", RangeRequest(key=KEY, serializable=True), RangeResponse)
    await stage.ask(machine, "/etcdserverpb.Maintenance/Status", StatusRequest(), StatusResponse)


async def _check_recovered(stage: Stage, machine: Machine) -> None:
    await asyncio.sleep(1.0)
    assert await _reports_serving(stage, machine)
    assert await stage.get(machine, KEY) is None, "a write that was turned away has been applied"


async def a_member_that_is_cut_off_turns_calls_away(stage: Stage) -> None:
    follower = await _follower_of_go_clients(stage)
    watch = Stream(stage.around, follower.client_address, WATCH, REQUIRE_LEADER)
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
    await _check_stranded(stage, follower, watch)
    assert "request timed out" in await proposed
    assert await failure_of(lasting.receive(7.0)) == errors.NO_LEADER.message
    stage.heal(follower, links)
    await _check_recovered(stage, follower)


async def a_member_whose_disk_hangs_turns_calls_away(stage: Stage) -> None:
    """But it goes on forwarding renewals."""
    for machine in (await _follower_of_go_clients(stage), await stage.leader()):
        watch = Stream(stage.around, machine.client_address, WATCH, REQUIRE_LEADER)
        renewal = Stream(stage.around, machine.client_address, LEASE + "LeaseKeepAlive", REQUIRE_LEADER)
        machine.disk.hangs = True
        proposed = asyncio.create_task(stage.put(machine, b"proposed"))
        await asyncio.sleep(STRANDED_SECONDS)
        await _check_stranded(stage, machine, watch)
        renewal.send(LeaseKeepAliveRequest(ID=7))
        assert LeaseKeepAliveResponse.FromString(await renewal.receive(0.1)).TTL == 60
        machine.disk.hangs = False
        await proposed
        await _check_recovered(stage, machine)


async def _check_watches_outlast_a_hung_disk(stage: Stage, agent: Headers) -> None:
    follower = await _follower_of_go_clients(stage)
    stage.around.agent = agent
    older = Stream(stage.around, follower.client_address, WATCH, REQUIRE_LEADER)
    follower.disk.hangs = True
    await stage.put(await stage.leader(), KEY)
    await asyncio.sleep(STRANDED_SECONDS)
    assert not await _reports_serving(stage, follower)
    for stream in (older, Stream(stage.around, follower.client_address, WATCH, REQUIRE_LEADER)):
        assert await failure_of(stream.receive(0.1)) == OWN_TIMEOUT
    follower.disk.hangs = False


async def a_member_whose_disk_hangs_keeps_the_watches_of_etcds_proxy(stage: Stage) -> None:
    await _check_watches_outlast_a_hung_disk(stage, GO_CLIENT[:1])


async def a_member_whose_disk_hangs_keeps_the_watches_of_our_older_proxy(stage: Stage) -> None:
    await _check_watches_outlast_a_hung_disk(stage, [("user-agent", "grpc-pyetcd/0.3.0"), GO_CLIENT[1]])


async def a_member_that_restarts_while_cut_off_takes_no_calls(stage: Stage) -> None:
    follower = await _follower_of_go_clients(stage)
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
    follower = await _follower_of_go_clients(stage)
    for machine in stage.machines:
        machine.disk.hangs = True
    put = asyncio.create_task(stage.put(follower, KEY))
    await asyncio.sleep(STRANDED_SECONDS + 0.5)
    assert all([await _reports_serving(stage, machine) for machine in stage.machines])
    for machine in stage.machines:
        machine.disk.hangs = False
    await put


async def a_call_with_nowhere_else_to_go_waits_as_in_etcd(stage: Stage) -> None:
    follower = await _follower_of_go_clients(stage)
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
    await _follower_of_go_clients(stage)
    for machine in stage.machines:
        stage.cut_off(machine)
    await asyncio.sleep(STRANDED_SECONDS + 0.5)
    outcomes = await _put_as_go_does(stage, stage.machines, trip_seconds=0.03)
    assert outcomes[-1] == TOO_LATE, f"turned away {len(outcomes)} times"
    assert len(outcomes) < 20, "retries must not become a storm"


async def equal_calls_of_a_poller_are_each_turned_away(stage: Stage) -> None:
    follower = await _follower_of_go_clients(stage)
    stage.cut_off(follower)
    await asyncio.sleep(STRANDED_SECONDS)
    for _ in range(40):
        assert await failure_of(stage.put(follower, KEY)) == TURNED_AWAY


async def clients_that_would_not_move_on_get_the_answers_of_etcd(stage: Stage) -> None:
    follower = await _follower_of_go_clients(stage)
    stage.cut_off(follower)
    await asyncio.sleep(STRANDED_SECONDS)
    agent, version = GO_CLIENT
    for stage.around.agent in (
        [agent],
        [("user-agent", "grpc-java-netty/1.60.0"), version],
        [("user-agent", "grpc-pyetcd/0.3.0"), version],
    ):
        assert await failure_of(stage.put(follower, KEY)) == TOO_LATE


async def without_the_gate_nobody_is_turned_away(stage: Stage) -> None:
    follower = await _follower_of_go_clients(stage)
    stage.cut_off(follower)
    await asyncio.sleep(STRANDED_SECONDS)
    assert await failure_of(stage.put(follower, KEY)) == TOO_LATE
    assert await _reports_serving(stage, follower)


SCHEDULES = (
    Schedule(a_member_that_is_cut_off_turns_calls_away),
    Schedule(a_member_whose_disk_hangs_turns_calls_away),
    Schedule(a_member_whose_disk_hangs_keeps_the_watches_of_etcds_proxy),
    Schedule(a_member_whose_disk_hangs_keeps_the_watches_of_our_older_proxy),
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
