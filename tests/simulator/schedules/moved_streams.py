"""Schedules in which a stranded member moves its streams and connections to the others."""

from __future__ import annotations

import asyncio

from pyetcd.proto import errors
from pyetcd.proto.lock_pb2 import LockRequest
from pyetcd.proto.retries import TURNED_AWAY
from pyetcd.proto.rpc_pb2 import (
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    WatchCreateRequest,
    WatchRequest,
    WatchResponse,
)
from tests.simulator.loads.moved_watches import WATCH, GoWatch
from tests.simulator.schedules.stage import Schedule, Stage, failure_of
from tests.simulator.schedules.stranded_members import (
    KEY,
    KV,
    LEASE,
    STRANDED_SECONDS,
    follower_of_go_clients,
)
from tests.simulator.world.client import GO_CLIENT, OWN_TIMEOUT, REQUIRE_LEADER, Stream
from tests.simulator.world.machine import Machine
from tests.simulator.world.wire import Headers

TOKEN_SECONDS = 5


async def _created(
    stage: Stage, machine: Machine, metadata: Headers = (), key: bytes = b"quiet", **options: bool
) -> Stream:
    stream = Stream(stage.around, machine.client_address, WATCH, metadata)
    stream.send(WatchRequest(create_request=WatchCreateRequest(key=key, **options)))
    assert not WatchResponse.FromString(await stream.receive(0.1)).canceled
    return stream


async def _end_of(stream: Stream, seconds: float = 0.1) -> str:
    """Return the error of a stream, after its messages."""
    while not (failure := await failure_of(stream.receive(seconds))):
        pass
    return failure


async def _mute(follower: Machine) -> None:
    """Strand a member that still hears its leader."""
    follower.intercept(lambda message, send: None)
    await asyncio.sleep(STRANDED_SECONDS)


def _goodbyes(machine: Machine) -> int:
    return sum(server.goodbyes for server in machine.around.servers)


async def _after_an_event(stage: Stage, endpoints: list[Machine], metadata: Headers = ()) -> GoWatch:
    watch = GoWatch(stage.around, endpoints, metadata)
    await asyncio.sleep(0.1)
    await stage.put(endpoints[0], KEY)
    assert await watch.next_events()
    return watch


async def a_moved_watch_misses_and_repeats_no_event(stage: Stage) -> None:
    """One that would get the event before its creation stays."""
    follower, leader = await follower_of_go_clients(stage), await stage.leader()
    moving = await _after_an_event(stage, [follower, follower, leader])
    staying = GoWatch(stage.around, [follower, leader])
    await asyncio.sleep(0.1)
    links = stage.cut_off(follower)
    revision = await stage.put(leader, KEY)
    assert await moving.next_events(STRANDED_SECONDS)
    assert (moving.reached, moving.member) == (revision, leader)
    stage.heal(follower, links)
    assert await staying.next_events()
    assert (staying.reached, staying.member) == (revision, follower)


async def only_a_watcher_that_has_asked_gets_a_notice(stage: Stage) -> None:
    follower = await follower_of_go_clients(stage)
    plain, asking = [await _created(stage, follower, progress_notify=each) for each in (False, True)]
    revision = await stage.put(follower, KEY)
    stage.cut_off(follower)
    assert await failure_of(plain.receive(STRANDED_SECONDS)) == TURNED_AWAY
    assert WatchResponse.FromString(await asking.receive(0.1)).header.revision == revision
    assert await failure_of(asking.receive(0.1)) == TURNED_AWAY


async def a_watch_that_requires_a_leader_moves_only_if_the_others_go_on(stage: Stage) -> None:
    follower = await follower_of_go_clients(stage)
    watch = await _created(stage, follower, REQUIRE_LEADER)
    links = stage.cut_off(follower)
    assert await failure_of(watch.receive(5.2)) == errors.NO_LEADER.message
    assert _goodbyes(follower) == 0
    assert await failure_of(_created(stage, follower, REQUIRE_LEADER)) == errors.NO_LEADER.message
    assert _goodbyes(follower) == 1, "or a client with one address would never get elsewhere"
    stage.heal(follower, links)
    await asyncio.sleep(1.0)
    await stage.put(follower, KEY)
    watch = await _created(stage, follower, REQUIRE_LEADER)
    await _mute(follower)
    assert await failure_of(watch.receive(0.1)) == TURNED_AWAY


async def a_leader_in_a_minority_is_no_sign_that_the_others_go_on(stage: Stage) -> None:
    """It sends heartbeats for one to two election timeouts, so the fault is tried at many moments."""
    await follower_of_go_clients(stage)
    for tenths in range(10):
        await asyncio.sleep(5.0 + tenths / 10)
        follower, *frozen = stage.others(await stage.leader())
        watch = await _created(stage, follower, REQUIRE_LEADER)
        for machine in frozen:
            machine.around.suspend()
        assert await failure_of(watch.receive(8.0)) == errors.NO_LEADER.message
        for machine in frozen:
            machine.around.resume()


async def a_watch_stays_if_it_could_not_be_created_again(stage: Stage) -> None:
    """A watch outlasts its token. Go's client would log in again, but ours would send the expired one."""
    follower = await follower_of_go_clients(stage)
    await stage.enable_users(KEY)
    of_go = await _created(stage, follower)
    stage.around.agent = [("user-agent", "grpc-pyetcd/0.8.0"), ("client-api-version", "3.7")]
    ours = await _created(stage, follower)
    await asyncio.sleep(2 * TOKEN_SECONDS)
    await _mute(follower)
    assert await _end_of(of_go) == TURNED_AWAY
    assert await _end_of(ours) == OWN_TIMEOUT


async def _check_that_renewals_stay(stage: Stage, follower: Machine) -> None:
    stage.cut_off(follower)
    await asyncio.sleep(STRANDED_SECONDS)
    renewal = Stream(stage.around, follower.client_address, LEASE + "LeaseKeepAlive", timeout_seconds=5.0)
    renewal.send(LeaseKeepAliveRequest(ID=7))
    assert await failure_of(renewal.receive(4.0)) == OWN_TIMEOUT
    assert await failure_of(stage.put(follower, KEY)) == TURNED_AWAY
    assert _goodbyes(follower) == 0


async def renewals_stay_with_a_compacted_wait_for_a_lock(stage: Stage) -> None:
    follower, place = await follower_of_go_clients(stage), b"lock/write/1700000000"
    await stage.ask(follower, KV + "Put", PutRequest(key=place, lease=7), PutResponse)
    await stage.put(follower, KEY)
    waiting = await _created(stage, follower, key=place)
    await stage.compact(follower, await stage.put(follower, KEY))
    await _check_that_renewals_stay(stage, follower)
    assert await _end_of(waiting) == OWN_TIMEOUT


async def renewals_stay_with_a_call_of_the_lock_service(stage: Stage) -> None:
    follower = await follower_of_go_clients(stage)
    await stage.put(follower, b"lock/holder")
    Stream(
        stage.around, follower.client_address, "/v3lockpb.Lock/Lock", (), LockRequest(name=b"lock", lease=7)
    )
    await asyncio.sleep(0.5)
    await _check_that_renewals_stay(stage, follower)


async def an_unknown_client_keeps_its_connection(stage: Stage) -> None:
    follower = await follower_of_go_clients(stage)
    await _mute(follower)
    for agent, goodbyes in (("tonic/0.12.3", 0), ("grpc-python/1.76.0 grpc-c/51.0.0", 1)):
        stage.around.agent = [("user-agent", agent)]
        assert await failure_of(stage.put(follower, KEY, seconds=0.5)) == OWN_TIMEOUT
        assert _goodbyes(follower) == goodbyes


async def without_a_quorum_only_watches_that_require_a_leader_end(stage: Stage) -> None:
    await follower_of_go_clients(stage)
    plain, demanding = (GoWatch(stage.around, stage.machines, each) for each in ((), REQUIRE_LEADER))
    await asyncio.sleep(0.1)
    for machine in stage.machines:
        stage.cut_off(machine)
    waiting = asyncio.create_task(plain.next_events(100.0))
    assert await failure_of(demanding.next_events(5.0)) == errors.NO_LEADER.message
    await asyncio.sleep(55.0)
    assert plain.attempts < 400, "reopening must not become a storm"
    stage.cluster.network.heal()
    await stage.put(await stage.leader(), KEY)
    assert await waiting


async def new_watches_do_not_look_like_one_that_returns(stage: Stage) -> None:
    """Go's mutex opens a stream for each wait."""
    follower = await follower_of_go_clients(stage)
    await _mute(follower)
    for revision in range(1, 40):
        stream = Stream(stage.around, follower.client_address, WATCH)
        stream.send(WatchRequest(create_request=WatchCreateRequest(key=KEY, start_revision=revision)))
        assert await failure_of(stream.receive(0.1)) == TURNED_AWAY


async def a_watch_with_a_token_moves_only_if_a_quorum_lives(stage: Stage) -> None:
    follower = await follower_of_go_clients(stage)
    await stage.enable_users(KEY)
    await stage.put(follower, KEY)
    plain = await _created(stage, follower)
    demanding = await _created(stage, follower, [*stage.around.metadata, *REQUIRE_LEADER])
    links = stage.cut_off(follower)
    assert await _end_of(demanding, 5.2) == errors.NO_LEADER.message
    assert await _end_of(plain, 30.0) == OWN_TIMEOUT
    stage.heal(follower, links)
    await asyncio.sleep(1.0)
    await stage.put(follower, KEY)
    await _mute(follower)
    assert await _end_of(plain) == TURNED_AWAY


async def a_wait_for_a_lock_moves_despite_its_token(stage: Stage) -> None:
    follower, place = await follower_of_go_clients(stage), b"lock/7"
    await stage.enable_users(KEY)
    await stage.ask(follower, KV + "Put", PutRequest(key=place, lease=7), PutResponse)
    await stage.put(follower, KEY)
    waiting = await _created(stage, follower, key=place)
    stage.cut_off(follower)
    assert await _end_of(waiting, STRANDED_SECONDS) == TURNED_AWAY


async def a_watch_with_the_latest_event_is_moved_without_a_notice(stage: Stage) -> None:
    """Go's client of 3.5.0 would get that event again."""
    follower = await follower_of_go_clients(stage)
    stream = await _created(stage, follower, key=KEY, progress_notify=True)
    await stage.put(follower, KEY)
    assert WatchResponse.FromString(await stream.receive(0.1)).events
    stage.cut_off(follower)
    assert await failure_of(stream.receive(STRANDED_SECONDS)) == TURNED_AWAY


async def only_watches_that_would_be_resumed_are_moved(stage: Stage) -> None:
    """Those of etcd's gRPC proxy are. A bare stub has the same headers."""
    follower = await follower_of_go_clients(stage)
    stage.around.agent = GO_CLIENT[:1]
    of_the_proxy = await _created(stage, follower, prev_kv=True, progress_notify=True)
    staying = [await _created(stage, follower, REQUIRE_LEADER)]
    for agent in ("grpc-java-netty/1.76.0", "an-unknown-library/1.0"):
        stage.around.agent = [("user-agent", agent), GO_CLIENT[1]]
        staying.append(await _created(stage, follower, REQUIRE_LEADER))
    await _mute(follower)
    assert await _end_of(of_the_proxy) == TURNED_AWAY
    assert [await _end_of(stream) for stream in staying] == [OWN_TIMEOUT] * 3


async def a_renewal_that_waits_is_moved(stage: Stage) -> None:
    follower, leader = await follower_of_go_clients(stage), await stage.leader()
    renewal = Stream(stage.around, follower.client_address, LEASE + "LeaseKeepAlive", REQUIRE_LEADER)
    await _mute(follower)
    renewal.send(LeaseKeepAliveRequest(ID=7))
    assert LeaseKeepAliveResponse.FromString(await renewal.receive(0.1)).TTL == 60, "forwarding still works"
    stage.cluster.network.cut([(follower.name, leader.name)])
    renewal.send(LeaseKeepAliveRequest(ID=7))
    assert await failure_of(renewal.receive(2.0)) == TURNED_AWAY


async def a_single_renewal_with_nowhere_else_to_go_learns_that_there_is_no_leader(stage: Stage) -> None:
    follower = await follower_of_go_clients(stage)
    stage.cut_off(follower)
    await asyncio.sleep(STRANDED_SECONDS)
    deadline, failure = stage.world.now + 15.0, TURNED_AWAY
    while failure == TURNED_AWAY:
        seconds = deadline - stage.world.now
        renewal = Stream(
            stage.around, follower.client_address, LEASE + "LeaseKeepAlive", timeout_seconds=seconds
        )
        renewal.send(LeaseKeepAliveRequest(ID=7))
        failure = await failure_of(renewal.receive(seconds))
    assert failure == errors.NO_LEADER.message


async def connections_stay_if_the_other_members_are_gone(stage: Stage) -> None:
    """A balancer has no member left that it could choose."""
    follower = await follower_of_go_clients(stage)
    watch = GoWatch(stage.around, [follower])
    for machine in stage.others(follower):
        machine.kill()
    assert await failure_of(watch.next_events(30.0)) == OWN_TIMEOUT
    assert await failure_of(stage.put(follower, KEY)) == TURNED_AWAY
    assert _goodbyes(follower) == 0
    assert watch.attempts < 20


async def nothing_moves_if_a_second_member_falls_silent(stage: Stage) -> None:
    """The first has frozen or ended earlier, so no member can serve. A moved watch would stay silent."""
    follower, leader = await follower_of_go_clients(stage), await stage.leader()
    (first,) = (machine for machine in stage.others(leader) if machine is not follower)
    for fail, seconds in ((first.around.suspend, 8.0), (first.kill, 2.0)):
        fail()
        await asyncio.sleep(seconds)
        plain, demanding = [await _created(stage, follower, each) for each in ((), REQUIRE_LEADER)]
        leader.around.suspend()
        assert await _end_of(demanding, 6.0) == errors.NO_LEADER.message
        assert await _end_of(plain, 20.0) == OWN_TIMEOUT
        assert await failure_of(stage.put(follower, KEY, seconds=0.5)) == OWN_TIMEOUT
        assert _goodbyes(follower) == 0
        leader.around.resume()
        await stage.until(lambda: not follower.member.stranding.cause, "it stays stranded")
        await stage.put(follower, KEY)


async def nothing_moves_while_the_quorum_returns(stage: Stage) -> None:
    """A member that has started again is connected before a leader is elected."""
    follower, leader = await follower_of_go_clients(stage), await stage.leader()
    (first,) = (machine for machine in stage.others(leader) if machine is not follower)
    first.kill()
    await asyncio.sleep(2.0)
    watch = await _created(stage, follower, key=KEY)
    leader.around.suspend()
    await asyncio.sleep(15.0)
    stage.start_again(first)
    await stage.leader(follower, first)
    await stage.put(follower, KEY)
    assert WatchResponse.FromString(await watch.receive(0.1)).events


async def a_client_that_is_served_keeps_its_connection(stage: Stage) -> None:
    """If the quorum is lost, its balancer has no member left that it could choose."""
    follower = await follower_of_go_clients(stage)
    stage.cut_off(follower)
    await asyncio.sleep(STRANDED_SECONDS)
    await stage.ask(follower, KV + "Range", RangeRequest(key=KEY, serializable=True), RangeResponse)
    assert _goodbyes(follower) == 0
    assert await failure_of(stage.put(follower, KEY)) == TURNED_AWAY
    assert _goodbyes(follower) == 1


SCHEDULES = (
    Schedule(a_moved_watch_misses_and_repeats_no_event),
    Schedule(only_a_watcher_that_has_asked_gets_a_notice),
    Schedule(a_watch_that_requires_a_leader_moves_only_if_the_others_go_on),
    Schedule(a_leader_in_a_minority_is_no_sign_that_the_others_go_on, size=5),
    Schedule(
        a_watch_stays_if_it_could_not_be_created_again, settings={"auth_token_ttl_seconds": TOKEN_SECONDS}
    ),
    Schedule(renewals_stay_with_a_compacted_wait_for_a_lock),
    Schedule(renewals_stay_with_a_call_of_the_lock_service),
    Schedule(an_unknown_client_keeps_its_connection),
    Schedule(without_a_quorum_only_watches_that_require_a_leader_end),
    Schedule(new_watches_do_not_look_like_one_that_returns),
    Schedule(a_watch_with_a_token_moves_only_if_a_quorum_lives),
    Schedule(a_wait_for_a_lock_moves_despite_its_token),
    Schedule(a_watch_with_the_latest_event_is_moved_without_a_notice),
    Schedule(only_watches_that_would_be_resumed_are_moved),
    Schedule(a_renewal_that_waits_is_moved),
    Schedule(a_single_renewal_with_nowhere_else_to_go_learns_that_there_is_no_leader),
    Schedule(connections_stay_if_the_other_members_are_gone),
    Schedule(nothing_moves_if_a_second_member_falls_silent),
    Schedule(nothing_moves_while_the_quorum_returns),
    Schedule(a_client_that_is_served_keeps_its_connection),
)
