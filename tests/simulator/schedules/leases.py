"""Schedules of leases and of places in a lock's queue: a key goes when it must, and only then."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

from pyetcd.member.client_requests.leader import ASKED_AT_ONCE
from pyetcd.proto.lock_pb2 import LockRequest, LockResponse
from pyetcd.proto.rpc_pb2 import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
    LeaseRevokeRequest,
    LeaseRevokeResponse,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
    MoveLeaderRequest,
    MoveLeaderResponse,
    TxnRequest,
    TxnResponse,
)
from pyetcd.raft import Message, MessageType
from tests.simulator.loads.kept_leases import KEEP_ALIVE, Keeper, granted, revoke
from tests.simulator.loads.leases import NEVER_GRANTED
from tests.simulator.loads.users import Users
from tests.simulator.schedules.ahead_of_disks import OFF
from tests.simulator.schedules.failover import AS_ETCD
from tests.simulator.schedules.guarantees import leased_key, renewed
from tests.simulator.schedules.healing_limits import has_said
from tests.simulator.schedules.slow_spells import move_apart
from tests.simulator.schedules.stage import KV, Schedule, Stage
from tests.simulator.world import limits
from tests.simulator.world.client import GO_CLIENT, CallFailed, Stream
from tests.simulator.world.machine import Machine

GRANT = "/etcdserverpb.Lease/LeaseGrant"
REVOKE = "/etcdserverpb.Lease/LeaseRevoke"
TIME_TO_LIVE = "/etcdserverpb.Lease/LeaseTimeToLive"
LOCK = "/v3lockpb.Lock/Lock"
MOVE_LEADER = "/etcdserverpb.Maintenance/MoveLeader"
TTL = 2


async def a_put_without_a_lease_frees_its_key(stage: Stage) -> None:
    machine = await stage.leader()
    await leased_key(stage, machine, TTL)
    await stage.put(machine, b"leased")
    await asyncio.sleep(2 * TTL)
    assert await stage.get(machine, b"leased"), "the key has ended with its former lease"


async def a_lost_revocation_is_repeated_in_an_idle_cluster(stage: Stage) -> None:
    """It is dropped during a transfer that fails. It has filled the revoker's window, which no commit of the
    database empties any more."""
    limits.apply(limits.tiny("store.lease.revoker.COMMIT_WINDOW"))
    leader = await stage.leader()
    absent, _ = stage.others(leader)
    await leased_key(stage, leader, TTL)
    stage.cut_off(absent)
    await asyncio.sleep(TTL - 0.2)
    with suppress(CallFailed):
        await stage.ask(leader, MOVE_LEADER, MoveLeaderRequest(targetID=absent.member.id), MoveLeaderResponse)
    await asyncio.sleep(leader.member.config.request_timeout_seconds)
    assert has_said(stage, leader, "failed to revoke lease")
    assert not await stage.get(leader, b"leased"), "the lease does not end"


async def a_lease_ends_on_time_when_its_leader_returns(stage: Stage) -> None:
    """The revocation of the leader's earlier term is lost, and times out only later."""
    leader = await stage.leader()
    await leased_key(stage, leader, TTL)
    await asyncio.sleep(TTL - 0.2)
    links = stage.cut_off(leader)
    successor = await stage.leader(*stage.others(leader))
    stage.heal(leader, links)
    await asyncio.sleep(0.5)
    await stage.ask(successor, MOVE_LEADER, MoveLeaderRequest(targetID=leader.member.id), MoveLeaderResponse)
    await asyncio.sleep(TTL + stage.cluster.election_seconds + 0.5)
    assert not await stage.get(leader, b"leased"), "the lease ends late"
    await asyncio.sleep(leader.member.config.request_timeout_seconds)
    assert not has_said(stage, leader, "failed to revoke lease")


async def a_leader_returns_after_its_revocation_has_timed_out(stage: Stage) -> None:
    """Its log was longer at that time than it is when it leads again."""
    leader = await stage.leader()
    await leased_key(stage, leader, TTL)
    await asyncio.sleep(TTL - 0.2)
    links = stage.cut_off(leader)
    await asyncio.gather(*(stage.put(leader, b"lost", seconds=0.1) for _ in range(5)), return_exceptions=True)
    await asyncio.sleep(0.5)
    successor = await stage.leader(*stage.others(leader))
    await asyncio.sleep(leader.member.config.request_timeout_seconds)
    stage.heal(leader, links)
    await asyncio.sleep(0.5)
    await stage.ask(successor, MOVE_LEADER, MoveLeaderRequest(targetID=leader.member.id), MoveLeaderResponse)
    for _ in range(10):
        await stage.put(leader, b"other")
    assert not await stage.get(leader, b"leased"), "the lease does not end"


async def a_revocation_that_times_out_spares_the_next_lease_of_its_id(stage: Stage) -> None:
    """The revocation waits in the log for a hung disk, with a new grant behind it."""
    machine = await stage.leader()
    timeout_seconds = machine.member.config.request_timeout_seconds
    await stage.ask(machine, GRANT, LeaseGrantRequest(ID=7, TTL=TTL), LeaseGrantResponse)
    await asyncio.sleep(TTL - 0.2)
    machine.disk.hangs = True
    await asyncio.sleep(timeout_seconds - 2)
    again = LeaseGrantRequest(ID=7, TTL=600)
    granting = asyncio.ensure_future(stage.ask(machine, GRANT, again, LeaseGrantResponse))
    await asyncio.sleep(4)
    machine.disk.hangs = False
    await granting
    await asyncio.sleep(timeout_seconds)
    assert machine.member.state.lessor.exists(7), "the new lease has ended"


async def a_lagging_leader_confirms_no_renewal_of_a_revoked_lease(stage: Stage) -> None:
    """It goes on confirming those of other leases."""
    leader = await stage.leader()
    follower, _ = stage.others(leader)
    revoked, other = [await leased_key(stage, leader, 60) for _ in range(2)]
    await stage.until(lambda: leader.member.is_certain, "no heartbeat is answered")
    leader.disk.hang("log")
    await stage.ask(follower, REVOKE, LeaseRevokeRequest(ID=revoked), LeaseRevokeResponse)
    assert leader.member.leases.lessor.exists(revoked), "it has applied the revocation"
    for machine in (follower, leader):
        assert await renewed(stage, machine, revoked) == 0
        assert await renewed(stage, machine, other) == 60


async def a_leader_that_has_handed_over_unawares_confirms_no_renewal(stage: Stage) -> None:
    """A successor that runs Go etcd would acknowledge a revocation at once."""
    leader = await stage.leader()
    heir, _ = stage.others(leader)
    lease = await leased_key(stage, leader, 60)
    await asyncio.sleep(0.3)
    stage.cluster.network.cut([(other.name, leader.name) for other in stage.others(leader)])
    leader.member.consensus.node.transfer_leader(heir.member.id)
    await stage.leader(*stage.others(leader))
    assert leader.member.consensus.node.is_leader, "it has stepped down already"
    assert await renewed(stage, leader, lease) == 0


async def _replaced_early(stage: Stage, leader: Machine) -> Machine:
    """Let a firewall reject the leader's connections, and return its successor."""
    links = [(leader.name, other.name) for other in stage.others(leader)]
    stage.cluster.network.reject([*links, *(link[::-1] for link in links)])
    successor = await stage.leader(*stage.others(leader))
    assert leader.member.is_certain, "the election was not early"
    return successor


async def _check_confirms_no_renewal_behind(stage: Stage, is_forwarded: bool) -> None:
    """Revoke a lease after an early election, and renew it at the former leader. A put does not wait."""
    leader = await stage.leader()
    lease = await leased_key(stage, leader, 60)
    await asyncio.sleep(2.0)
    successor = await _replaced_early(stage, leader)
    follower = next(each for each in stage.others(leader) if each is not successor)
    machine = follower if is_forwarded else successor
    revoking = asyncio.create_task(revoke(stage.around, machine, lease))
    await asyncio.sleep(0.05)
    await stage.put(machine, b"other")
    assert leader.member.is_certain, "the put has waited"
    await revoking
    assert await renewed(stage, leader, lease) == 0


async def a_rejected_leader_confirms_no_renewal_behind_its_successors_revocation(stage: Stage) -> None:
    await _check_confirms_no_renewal_behind(stage, is_forwarded=False)


async def a_rejected_leader_confirms_no_renewal_behind_a_forwarded_revocation(stage: Stage) -> None:
    await _check_confirms_no_renewal_behind(stage, is_forwarded=True)


async def a_rejected_leader_confirms_no_renewal_behind_a_revocation_in_its_log(stage: Stage) -> None:
    """It never learns that its followers have the entry, which its successor commits."""
    leader = await stage.leader()
    lease = await leased_key(stage, leader, 60)
    await asyncio.sleep(2.0)
    for other in stage.others(leader):
        other.intercept(lambda message, send: message.type is MessageType.MsgAppResp or send())
    revoking = asyncio.create_task(revoke(stage.around, stage.others(leader)[0], lease))
    await asyncio.sleep(0.05)
    for other in stage.others(leader):
        other.intercept(lambda message, send: message.to == leader.member.id or send())
    await _replaced_early(stage, leader)
    await revoking
    assert leader.member.is_certain, "the revocation has waited"
    assert await renewed(stage, leader, lease) == 0


async def a_held_revocation_is_dropped_when_its_client_gives_up(stage: Stage) -> None:
    leader = await stage.leader()
    lease = await leased_key(stage, leader, 60)
    await asyncio.sleep(2.0)
    successor = await _replaced_early(stage, leader)
    with suppress(CallFailed):
        await stage.ask(successor, REVOKE, LeaseRevokeRequest(ID=lease), LeaseRevokeResponse, 0.1)
    await asyncio.sleep(2.0)
    assert await renewed(stage, successor, lease) == 60


async def no_grant_overtakes_a_held_revocation_of_its_id(stage: Stage) -> None:
    leader = await stage.leader()
    await asyncio.sleep(2.0)
    successor = await _replaced_early(stage, leader)
    follower = next(each for each in stage.others(leader) if each is not successor)
    with suppress(CallFailed):
        await stage.ask(follower, REVOKE, LeaseRevokeRequest(ID=77), LeaseRevokeResponse, 0.3)
    await stage.ask(follower, GRANT, LeaseGrantRequest(ID=77, TTL=60), LeaseGrantResponse)
    await asyncio.sleep(1.5)
    assert await renewed(stage, follower, 77) == 60


async def no_grant_waits_behind_a_held_revocation_of_another_id(stage: Stage) -> None:
    leader = await stage.leader()
    await asyncio.sleep(2.0)
    successor = await _replaced_early(stage, leader)
    revoking = asyncio.create_task(revoke(stage.around, successor, 77))
    await asyncio.sleep(0.05)
    await stage.ask(successor, GRANT, LeaseGrantRequest(TTL=60), LeaseGrantResponse, 0.1)
    assert not revoking.done()
    revoking.cancel()


async def a_sole_voter_renews_a_lease_whose_revocation_waits_for_its_disk(stage: Stage) -> None:
    leader = await stage.leader()
    lease = await leased_key(stage, leader, 60)
    leader.disk.hang("log")
    with suppress(CallFailed):
        await stage.ask(leader, REVOKE, LeaseRevokeRequest(ID=lease), LeaseRevokeResponse, 0.1)
    assert await renewed(stage, leader, lease) == 60


async def no_revocation_waits_after_a_handover(stage: Stage) -> None:
    leader = await stage.leader()
    heir, _ = stage.others(leader)
    lease = await leased_key(stage, leader, 60)
    await stage.ask(leader, MOVE_LEADER, MoveLeaderRequest(targetID=heir.member.id), MoveLeaderResponse)
    await stage.ask(heir, REVOKE, LeaseRevokeRequest(ID=lease), LeaseRevokeResponse, 0.3)


async def _told(stage: Stage, machine: Machine, lease: int) -> int:
    """Renew a lease, and return its TTL. Raise CallFailed unless the answer comes much sooner than a sync."""
    stream = Stream(stage.around, machine.client_address, KEEP_ALIVE)
    stream.send(LeaseKeepAliveRequest(ID=lease))
    return LeaseKeepAliveResponse.FromString(await stream.receive(0.5)).TTL


async def only_a_revocation_makes_an_answer_wait_for_the_leaders_disk(stage: Stage) -> None:
    """Go's client gives a lease up if the answers stay away, even though it lives."""
    leader = await stage.leader()
    follower, _ = stage.others(leader)
    old = await leased_key(stage, leader, 60)
    leader.disk.hang("log")
    new = (await granted(stage.around, follower, 30)).ID
    for machine in (follower, leader):
        assert [await _told(stage, machine, lease) for lease in (old, new, NEVER_GRANTED)] == [60, 30, 0]


async def an_expiry_spares_the_next_lease_of_its_id(stage: Stage) -> None:
    """The leader has applied neither the client's revocation nor its new grant."""
    leader = await stage.leader()
    follower, _ = stage.others(leader)
    await granted(stage.around, follower, TTL, lease=7)
    await asyncio.sleep(TTL - 0.5)
    leader.disk.hang("log")
    await revoke(stage.around, follower, 7)
    await granted(stage.around, follower, 600, lease=7)
    await asyncio.sleep(1.5)
    leader.disk.end_hang()
    await asyncio.sleep(TTL)
    assert await renewed(stage, follower, 7) == 600, "the new lease has ended"


async def a_distant_follower_keeps_many_leases_of_one_stream(stage: Stage) -> None:
    """As many on that stream are unknown, so that the leader must ask a quorum about each."""
    follower, _ = stage.others(await stage.leader())
    move_apart(stage, stage.machines, 0.1)
    grants = await asyncio.gather(*(granted(stage.around, follower, 3) for _ in range(1500)))
    keeper = Keeper(stage.around, follower, [each.ID for each in grants], 1.0)
    keeping = asyncio.create_task(keeper.run())
    for _ in range(3):
        for _ in grants:
            keeper.renew(NEVER_GRANTED, exists=False)
        await asyncio.sleep(1.5)
    assert len(follower.member.leases.lessor) == len(grants), "leases have ended"
    assert not keeping.done(), keeping.exception()
    keeping.cancel()


async def evenly_spread_renewals_do_not_pile_up_at_a_distant_follower(stage: Stage) -> None:
    """More batches would leave in one round trip than there are places for requests."""
    follower, _ = stage.others(await stage.leader())
    lease = (await granted(stage.around, follower, 60)).ID
    round_trip, count = 0.3, 2000
    move_apart(stage, stage.machines, round_trip)
    stream = Stream(stage.around, follower.client_address, KEEP_ALIVE)

    async def read() -> None:
        for _ in range(count):
            await stream.receive()

    reading = asyncio.create_task(read())
    for _ in range(count):
        stream.send(LeaseKeepAliveRequest(ID=lease))
        await asyncio.sleep(0.002)
    await asyncio.sleep(3 * round_trip)
    assert reading.done(), "the renewals have fallen behind"
    await reading


async def a_renewal_counts_behind_the_first_ones_of_a_term_that_all_wait(stage: Stage) -> None:
    """They fill their stream's share until the follower learns that the leader takes batches."""
    leader = await stage.leader()
    follower, _ = stage.others(leader)
    revoked = (await granted(stage.around, follower, 60)).ID
    lease = await leased_key(stage, leader, TTL)
    await asyncio.sleep(TTL - 0.5)
    leader.disk.hang("log")
    await revoke(stage.around, follower, revoked)
    stream = Stream(stage.around, follower.client_address, KEEP_ALIVE)
    for each in [revoked] * ASKED_AT_ONCE + [lease]:
        stream.send(LeaseKeepAliveRequest(ID=each))
    await asyncio.sleep(0.3)
    lessor = leader.member.leases.lessor
    assert lessor.remaining_seconds(lessor.lookup(lease)) >= TTL - 1, "its renewal has not arrived"


async def _with_a_longer_election_timeout(stage: Stage, **settings: object) -> Machine:
    """Restart a follower with a timeout of 10 s, and thus a minimum TTL of 15 s."""
    follower, _ = stage.others(await stage.leader())
    follower.kill()
    follower.own_settings = {"election_timeout_ms": 10_000, **settings}
    stage.start_again(follower)
    await stage.serves()
    return follower


async def a_lease_lasts_as_long_as_a_member_with_a_longer_minimum_has_said(stage: Stage) -> None:
    patient = await _with_a_longer_election_timeout(stage)
    grant = await granted(stage.around, patient, TTL)
    await asyncio.sleep(grant.TTL - 0.5)
    assert await renewed(stage, patient, grant.ID) == grant.TTL == 15


async def _check_lasts_after_the_leadership_of(stage: Stage, patient: Machine) -> None:
    leader = await stage.leader()
    lease = await leased_key(stage, leader, TTL)
    for former, successor in ((leader, patient), (patient, leader)):
        await asyncio.sleep(0.2)
        told = await renewed(stage, former, lease)
        request = MoveLeaderRequest(targetID=successor.member.id)
        await stage.ask(former, MOVE_LEADER, request, MoveLeaderResponse)
    assert told == 15
    await asyncio.sleep(told - 0.5)
    assert await stage.get(leader, b"leased"), "the lease has ended early"


async def a_lease_lasts_as_long_as_a_former_leader_with_a_longer_minimum_has_said(stage: Stage) -> None:
    await _check_lasts_after_the_leadership_of(stage, await _with_a_longer_election_timeout(stage))


async def a_lease_lasts_as_long_as_a_former_leader_without_early_elections_has_said(stage: Stage) -> None:
    patient = await _with_a_longer_election_timeout(stage, pre_vote=False, **AS_ETCD)
    await _check_lasts_after_the_leadership_of(stage, patient)


async def _lagging(stage: Stage, leader: Machine) -> asyncio.Task[None]:
    """Keep the leader more than two seconds behind its followers, by the task that this returns."""

    async def write() -> None:
        while True:
            await asyncio.gather(stage.put(stage.others(leader)[0], b"key"), asyncio.sleep(0.02))

    leader.disk.sync_seconds = lambda: 2.2
    writing = asyncio.create_task(write())
    await asyncio.sleep(3.0)
    return writing


async def _check_keeps(
    stage: Stage, machine: Machine, ttl: int, disturb: Callable[[Keeper], Awaitable]
) -> None:
    """Keep a lease alive through a machine while the leader lags, and call `disturb` twice a second."""
    leader = await stage.leader()
    lease, lessor = await leased_key(stage, leader, ttl), leader.member.leases.lessor
    keeper = Keeper(stage.around, machine, [lease], ttl / 3)
    tasks = [asyncio.create_task(keeper.run()), await _lagging(stage, leader)]
    for _ in range(50):
        await disturb(keeper)
        await asyncio.sleep(0.5)
        found = lessor.lookup(lease)
        assert found, "the lease has ended"
        assert lessor.remaining_seconds(found) > 0, "the lease has run out, even if it is held"
    assert await stage.get(stage.others(leader)[0], b"leased"), "the lease has ended"
    for task in tasks:
        assert not task.done(), task.exception()
        task.cancel()


async def _check_keeps_behind_revoked_leases(stage: Stage, machine: Machine) -> None:
    """Each answer before the lease's waits until the leader has applied a revocation."""
    follower, _ = stage.others(await stage.leader())

    async def renew_a_revoked_lease(keeper: Keeper) -> None:
        lease = (await granted(stage.around, follower, 60)).ID
        await revoke(stage.around, follower, lease)
        keeper.renew(lease, exists=False)

    await _check_keeps(stage, machine, TTL, renew_a_revoked_lease)


async def renewals_count_while_answers_queue_at_the_leader(stage: Stage) -> None:
    await _check_keeps_behind_revoked_leases(stage, await stage.leader())


async def renewals_count_while_answers_queue_at_a_follower(stage: Stage) -> None:
    await _check_keeps_behind_revoked_leases(stage, stage.others(await stage.leader())[0])


async def a_revoked_lease_holds_up_its_stream_only_once(stage: Stage) -> None:
    """Go's client repeats a renewal twice a second until it has an answer."""
    follower, _ = stage.others(await stage.leader())
    lease = (await granted(stage.around, follower, 60)).ID

    async def revoke_once(keeper: Keeper) -> None:
        if follower.member.leases.lessor.exists(lease):
            await stage.ask(follower, REVOKE, LeaseRevokeRequest(ID=lease), LeaseRevokeResponse)
        keeper.renew(lease)

    await _check_keeps(stage, follower, 10, revoke_once)


async def calls_for_times_to_live_hold_up_no_renewal(stage: Stage) -> None:
    follower, _ = stage.others(await stage.leader())

    async def ask_often(keeper: Keeper) -> None:
        for _ in range(30):
            Stream(
                stage.around, follower.client_address, TIME_TO_LIVE, (), LeaseTimeToLiveRequest(ID=1), 10.0
            )

    await _check_keeps(stage, follower, TTL, ask_often)


async def many_renewals_of_revoked_leases_hold_up_no_other(stage: Stage) -> None:
    """Each has a stream of its own at the same follower."""
    follower, other = stage.others(await stage.leader())
    leases = [(await granted(stage.around, other, 60)).ID for _ in range(2 * ASKED_AT_ONCE)]

    async def revoke_and_renew(lease: int) -> None:
        await stage.ask(other, REVOKE, LeaseRevokeRequest(ID=lease), LeaseRevokeResponse)
        await asyncio.sleep(0.006 * leases.index(lease))  # too slowly for batches
        Stream(stage.around, follower.client_address, KEEP_ALIVE).send(LeaseKeepAliveRequest(ID=lease))

    async def revoke_all(keeper: Keeper) -> None:
        await asyncio.gather(*map(revoke_and_renew, leases))
        leases.clear()
        assert await _told(stage, follower, NEVER_GRANTED) == 0  # no batch answers it, but it needs no disk

    await _check_keeps(stage, follower, TTL, revoke_all)


async def _check_renews_behind_more_waits_than_room(stage: Stage, machine: Machine) -> None:
    """Go's client repeats the renewals of its revoked leases, and each copy would wait for the disk."""
    limits.apply(limits.tiny("member.leasing.leader_leases.UNDER_WAY_MAX"))
    leader, around = await stage.leader(), stage.around
    follower, _ = stage.others(leader)
    grants = await asyncio.gather(*(granted(around, follower, 60) for _ in range(151)))
    kept, *revoked = (each.ID for each in grants)
    leader.disk.hang("log")
    await asyncio.gather(*(revoke(around, follower, lease) for lease in revoked))
    around.agent = GO_CLIENT
    stream = Stream(around, machine.client_address, KEEP_ALIVE)

    async def answer() -> tuple[int, int]:
        response = LeaseKeepAliveResponse.FromString(await stream.receive(1.0))
        return response.ID, response.TTL

    for _ in range(3):
        for lease in (*revoked, kept):
            stream.send(LeaseKeepAliveRequest(ID=lease))
        assert await answer() == (kept, 60)
    leader.disk.end_hang()
    ends = [await answer() for _ in 3 * revoked]
    assert sorted(ends) == sorted((lease, 0) for lease in 3 * revoked)


async def waits_for_the_disk_do_not_fill_a_stream_at_the_leader(stage: Stage) -> None:
    await _check_renews_behind_more_waits_than_room(stage, await stage.leader())


async def waits_for_the_disk_do_not_fill_a_stream_at_a_follower(stage: Stage) -> None:
    await _check_renews_behind_more_waits_than_room(stage, stage.others(await stage.leader())[0])


async def _check_keeps_the_next_lease_of_a_client_that_waits(stage: Stage, machine: Machine) -> None:
    """The client sends each renewal when it has the answer before. Its second lease runs out meanwhile."""
    leader = await stage.leader()
    expired = (await granted(stage.around, leader, TTL)).ID
    kept = await leased_key(stage, leader, TTL + 1)
    abandoned = (await granted(stage.around, leader, TTL + 1)).ID
    move_apart(stage, stage.machines, 0.1)
    leader.disk.hang("log")
    await asyncio.sleep(TTL + 0.2)
    stage.world.after(2.5, leader.disk.end_hang)
    stream = Stream(stage.around, machine.client_address, KEEP_ALIVE)
    for lease, ttl in ((expired, 0), (kept, TTL + 1)):
        stream.send(LeaseKeepAliveRequest(ID=lease))
        assert ttl == LeaseKeepAliveResponse.FromString(await stream.receive()).TTL
        await asyncio.sleep(0.1)
    await asyncio.sleep(3.0)
    assert not leader.member.leases.lessor.exists(abandoned), "a lease that nobody renews does not end"


async def a_client_of_the_leader_can_renew_after_an_answer_that_has_waited(stage: Stage) -> None:
    await _check_keeps_the_next_lease_of_a_client_that_waits(stage, await stage.leader())


async def a_client_of_a_follower_can_renew_after_an_answer_that_has_waited(stage: Stage) -> None:
    await _check_keeps_the_next_lease_of_a_client_that_waits(stage, stage.others(await stage.leader())[0])


async def a_slow_leader_answers_for_a_revoked_lease_through_a_follower(stage: Stage) -> None:
    """It always lags by more than a follower waits for a first answer."""
    leader = await stage.leader()
    follower, _ = stage.others(leader)
    lease = await leased_key(stage, leader, 60)
    writing = await _lagging(stage, leader)
    await stage.ask(follower, REVOKE, LeaseRevokeRequest(ID=lease), LeaseRevokeResponse)
    stream = Stream(stage.around, follower.client_address, KEEP_ALIVE)
    stream.send(LeaseKeepAliveRequest(ID=lease))
    assert LeaseKeepAliveResponse.FromString(await stream.receive()).TTL == 0
    request = LeaseTimeToLiveRequest(ID=lease)
    assert (await stage.ask(follower, TIME_TO_LIVE, request, LeaseTimeToLiveResponse)).TTL == -1
    writing.cancel()


async def a_leader_without_a_quorum_confirms_no_forwarded_renewal(stage: Stage) -> None:
    """It is cut off with one follower, and raft lets it lead for up to two election timeouts."""
    leader = await stage.leader()
    follower, *majority = stage.others(leader)
    lease = await leased_key(stage, leader, 60)
    await asyncio.sleep(0.3)
    links = [(one.name, other.name) for one in (leader, follower) for other in majority]
    stage.cluster.network.cut([*links, *(link[::-1] for link in links)])
    await asyncio.sleep(stage.cluster.election_seconds + 0.05)
    assert leader.member.consensus.node.is_leader, "it has stepped down already"
    assert await renewed(stage, follower, lease) == 0


async def a_lease_outlasts_the_wait_for_a_new_token(stage: Stage) -> None:
    """Its client logs in at a follower, and renews it at a leader that has yet to apply that login."""
    leader = await stage.leader()
    await stage.enable_users(b"own")
    lease = await leased_key(stage, leader, TTL)
    leader.disk.hang("log")
    stage.world.after(2 * TTL, leader.disk.end_hang)
    stage.around.metadata = await Users(stage.around, stage.around, stage.others(leader)).log_in("root")
    assert await renewed(stage, leader, lease, 3 * TTL) == TTL


async def queued(stage: Stage, machine: Machine, lease: int) -> tuple[Stream, bytes]:
    """Ask for the lock with a new lease of this ID. Return the open call and the key of its place."""
    grant = LeaseGrantRequest(ID=lease, TTL=600)
    await stage.ask(machine, GRANT, grant, LeaseGrantResponse)
    call = Stream(stage.around, machine.client_address, LOCK, (), LockRequest(name=b"lock", lease=lease))
    await asyncio.sleep(0.1)
    return call, b"lock/%x" % lease


async def a_place_that_a_retry_has_won_stays(stage: Stage) -> None:
    """The member of the first call is cut off until the retry holds the lock."""
    leader = await stage.leader()
    follower, _ = stage.others(leader)
    _, held = await queued(stage, leader, lease=1)
    call, place = await queued(stage, follower, lease=2)
    links = stage.cut_off(follower)
    call.close()
    await stage.delete(leader, held)
    await stage.ask(leader, LOCK, LockRequest(name=b"lock", lease=2), LockResponse)
    stage.cluster.network.mend(links)
    await asyncio.sleep(3.0)
    assert await stage.get(leader, place), "the holder has lost its key"


async def a_place_stays_if_a_retry_overtakes_its_release(stage: Stage) -> None:
    """Two callers leave, and one retries with the recipe of Go's client, which writes nothing."""
    leader = await stage.leader()
    follower, _ = stage.others(leader)
    await queued(stage, leader, lease=1)
    call, place = await queued(stage, follower, lease=2)
    other_call, abandoned = await queued(stage, follower, lease=3)

    def hide_the_retry(message: Message, send: Callable[[], None]) -> None:
        """Let the follower's last read end after the retry, and keep that entry from it."""
        if message.type == MessageType.MsgReadIndexResp:
            leader.around.loop.call_later(0.2, send)
        elif message.type != MessageType.MsgApp or message.to != follower.member.id:
            send()

    leader.intercept(hide_the_retry)
    call.close()
    other_call.close()
    await asyncio.sleep(0.1)
    retry = TxnRequest(
        compare=[{"key": place, "target": "CREATE", "create_revision": 0}],
        success=[{"request_put": {"key": place, "lease": 2}}],
        failure=[{"request_range": {"key": place}}],
    )
    assert not (await stage.ask(leader, KV + "Txn", retry, TxnResponse)).succeeded
    await asyncio.sleep(0.5)
    leader.intercept(None)
    await asyncio.sleep(3.0)
    assert await stage.get(leader, place), "the retry waits at a key that is gone"
    assert not await stage.get(leader, abandoned)


SCHEDULES = (
    Schedule(a_put_without_a_lease_frees_its_key, size=1),
    Schedule(a_lost_revocation_is_repeated_in_an_idle_cluster),
    Schedule(a_lease_ends_on_time_when_its_leader_returns),
    Schedule(a_leader_returns_after_its_revocation_has_timed_out),
    Schedule(a_revocation_that_times_out_spares_the_next_lease_of_its_id, size=1),
    Schedule(a_lagging_leader_confirms_no_renewal_of_a_revoked_lease, settings={"features": OFF}),
    Schedule(a_leader_that_has_handed_over_unawares_confirms_no_renewal),
    Schedule(a_rejected_leader_confirms_no_renewal_behind_its_successors_revocation),
    Schedule(a_rejected_leader_confirms_no_renewal_behind_a_forwarded_revocation),
    Schedule(a_rejected_leader_confirms_no_renewal_behind_a_revocation_in_its_log),
    Schedule(a_held_revocation_is_dropped_when_its_client_gives_up),
    Schedule(no_grant_overtakes_a_held_revocation_of_its_id),
    Schedule(no_grant_waits_behind_a_held_revocation_of_another_id),
    Schedule(a_sole_voter_renews_a_lease_whose_revocation_waits_for_its_disk, size=1),
    Schedule(no_revocation_waits_after_a_handover),
    Schedule(only_a_revocation_makes_an_answer_wait_for_the_leaders_disk, settings={"features": OFF}),
    Schedule(an_expiry_spares_the_next_lease_of_its_id, settings={"features": OFF}),
    Schedule(a_distant_follower_keeps_many_leases_of_one_stream),
    Schedule(evenly_spread_renewals_do_not_pile_up_at_a_distant_follower),
    Schedule(a_renewal_counts_behind_the_first_ones_of_a_term_that_all_wait, settings={"features": OFF}),
    Schedule(a_lease_lasts_as_long_as_a_member_with_a_longer_minimum_has_said),
    Schedule(a_lease_lasts_as_long_as_a_former_leader_with_a_longer_minimum_has_said),
    Schedule(a_lease_lasts_as_long_as_a_former_leader_without_early_elections_has_said),
    Schedule(a_leader_without_a_quorum_confirms_no_forwarded_renewal, size=5),
    Schedule(a_lease_outlasts_the_wait_for_a_new_token, settings={"features": OFF}),
    Schedule(a_slow_leader_answers_for_a_revoked_lease_through_a_follower, settings={"features": OFF}),
    Schedule(renewals_count_while_answers_queue_at_the_leader, settings={"features": OFF}),
    Schedule(renewals_count_while_answers_queue_at_a_follower, settings={"features": OFF}),
    Schedule(a_revoked_lease_holds_up_its_stream_only_once, settings={"features": OFF}),
    Schedule(calls_for_times_to_live_hold_up_no_renewal, settings={"features": OFF}),
    Schedule(many_renewals_of_revoked_leases_hold_up_no_other, settings={"features": OFF}),
    Schedule(waits_for_the_disk_do_not_fill_a_stream_at_the_leader, settings={"features": OFF}),
    Schedule(waits_for_the_disk_do_not_fill_a_stream_at_a_follower, settings={"features": OFF}),
    Schedule(a_client_of_the_leader_can_renew_after_an_answer_that_has_waited, settings={"features": OFF}),
    Schedule(a_client_of_a_follower_can_renew_after_an_answer_that_has_waited, settings={"features": OFF}),
    Schedule(a_place_that_a_retry_has_won_stays),
    Schedule(a_place_stays_if_a_retry_overtakes_its_release),
)
