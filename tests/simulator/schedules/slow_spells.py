"""Spells in which disks stay slow and nothing else fails. `runs/slow_spells.py` draws them at random.

* No lease is revoked that is renewed in time, through any member. One that nobody renews still ends.
* No member confirms the renewal of a revoked lease, and no expiry ends a later lease with the same ID.
* Equally slow disks begin no handover, and cost no sitting leader its place.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from functools import partial
from itertools import permutations
from typing import Any, NamedTuple

from google.protobuf.empty_pb2 import Empty

from pyetcd.config.features import FeatureGates
from pyetcd.proto.rpc_pb2 import (
    MemberAddRequest,
    MemberPromoteRequest,
    MemberRemoveRequest,
    MemberUpdateRequest,
    PutRequest,
    RequestOp,
    TxnRequest,
)
from tests.comparison.differences import GATES_OFF
from tests.simulator.faults.membership import Staffing
from tests.simulator.loads import kept_leases
from tests.simulator.schedules.stage import KV, MEMBERS, Schedule, Stage
from tests.simulator.world.client import CallFailed, Stream
from tests.simulator.world.machine import Machine

ALL, LEADER, FOLLOWER, HUNG_LEADER = "all", "the leader's", "a follower's", "the leader's log hangs"
CAUTIOUS = FeatureGates().with_text(GATES_OFF)
ABSENT_URL = "http://10.0.0.99:2380"  # of a learner that never starts
SPARE_SECONDS = 0.3  # that a late client leaves of its lease
HANDOVER = b"handing leadership over", b"stepping down", b"starts to transfer leadership"
SMALL_BUFFER = {"backend_batch_limit": 50}
RECOVERY_SECONDS = 120.0

Work = Coroutine[Any, Any, None]


class Spell(NamedTuple):
    """For `seconds`, each sync of these `disks` takes between the two `sync_seconds`.

    A round trip between members takes `distance_seconds`, and a client has up to `leases_per_stream`.
    """

    disks: str
    sync_seconds: tuple[float, float]
    seconds: float
    puts_per_second: float = 10.0
    changes_members: bool = False
    has_bursts: bool = False
    distance_seconds: float = 0.0
    leases_per_stream: int = 8


async def endure(spell: Spell, stage: Stage) -> None:
    """Play a spell on a new cluster, and check it."""
    leader = await stage.leader()
    await asyncio.sleep(6.0)  # strict reconfiguration needs connections older than five seconds
    founders, term, around = list(stage.machines), leader.member.term, stage.around
    ttl = max(around.chance.choice((2, 5, 10)), int(1.5 * stage.cluster.election_seconds + 1))
    tasks: list[asyncio.Task[None]] = []

    def begin(work: Work) -> None:
        tasks.append(asyncio.create_task(work))

    if spell.distance_seconds:
        move_apart(stage, founders, spell.distance_seconds)
    kept = await _keep_leases(stage, ttl, spell.leases_per_stream, begin)
    reused: list[int] = []
    begin(kept_leases.reuse_ids(around, founders, ttl, reused.append))
    abandoned = (await kept_leases.granted(around, leader, ttl + 5)).ID
    begin(_write(stage, founders, spell.puts_per_second))
    if spell.has_bursts:
        begin(_write_bursts(stage, founders))
    if spell.changes_members:
        begin(Staffing(around, stage.cluster).run())
        begin(_change_members(stage, founders))
    await asyncio.sleep(around.chance.random())
    began, since = len(stage.cluster.journal.lines), stage.world.now
    await _slow_down(stage, spell, leader)
    while stage.world.now < since + spell.seconds:
        await asyncio.sleep(0.5)
        _check_kept(founders, kept)
        if spell.disks == ALL:
            _check_leads_on(stage, leader, term, began)
            began = len(stage.cluster.journal.lines)
    if leader.member.term == term and spell.seconds > ttl + 4 * leader.member.config.request_timeout_seconds:
        assert not all(_has(each, abandoned) for each in founders), "a lease that nobody renews does not end"
    for machine in stage.cluster.pool:
        machine.heal()
    await _check_recovers(stage, founders)
    _check_kept(founders, kept)
    for lease in reused[:]:
        await stage.revision(founders[0])
        assert _has(founders[0], lease), "an expiry has ended a later lease with the same ID"
    for task in tasks:
        if task.done():
            task.result()
        task.cancel()


def move_apart(stage: Stage, machines: Sequence[Machine], round_trip_seconds: float) -> None:
    for one, other in permutations(machines, 2):
        stage.cluster.network.slow_down((one.name, other.name), round_trip_seconds / 2)


async def _keep_leases(stage: Stage, ttl: int, most: int, begin: Callable[[Work], None]) -> dict[int, str]:
    """Begin two clients at each member: one that renews at the last moment, and one with several leases,
    ever new ones and revoked ones. Return how each lease is renewed."""
    around, founders, kept = stage.around, list(stage.machines), {}
    keepers = []
    for machine in founders:
        for count, pause in ((1, ttl - SPARE_SECONDS), (around.chance.choice((1, most, most)), ttl / 3)):
            grants = await asyncio.gather(*(kept_leases.granted(around, machine, ttl) for _ in range(count)))
            leases = [each.ID for each in grants]
            kept |= dict.fromkeys(leases, f"of {ttl} s, renewed every {pause:.1f} s through {machine.name}")
            keeper = kept_leases.Keeper(around, machine, leases, pause)
            begin(keeper.run())
        begin(keeper.begin_sessions(founders))
        begin(keeper.renew_unknown())
        keepers.append(keeper)
    begin(kept_leases.renew_revoked(around, founders, keepers, 2 * ttl))
    return kept


async def _slow_down(stage: Stage, spell: Spell, leader: Machine) -> None:
    """Slow the disks down one after the other within a sync, so that their syncs do not end together."""
    if spell.disks == HUNG_LEADER:
        leader.disk.hang("log")
        return
    slow = {ALL: stage.cluster.pool, LEADER: [leader], FOLLOWER: stage.others(leader)[:1]}[spell.disks]
    for machine in slow:
        machine.disk.sync_seconds = partial(stage.around.chance.uniform, *spell.sync_seconds)
        await asyncio.sleep(spell.sync_seconds[0] / len(slow))


async def _write(stage: Stage, machines: Sequence[Machine], per_second: float) -> None:
    """Keep beginning puts, whatever becomes of them."""
    chance = stage.around.chance
    while True:
        request = PutRequest(key=b"key", value=bytes(chance.randrange(500)))
        Stream(stage.around, chance.choice(machines).client_address, KV + "Put", (), request, 10.0)
        await asyncio.sleep(chance.expovariate(per_second))


async def _write_bursts(stage: Stage, machines: Sequence[Machine]) -> None:
    chance = stage.around.chance
    while True:
        await asyncio.sleep(chance.uniform(5.0, 30.0))
        await _write_burst(stage, chance.choice(machines), chance.randrange(20, 300))


async def _write_burst(stage: Stage, machine: Machine, count: int) -> None:
    """Begin transactions fast enough to keep the buffer of a slow database with `SMALL_BUFFER` full."""
    writes = [PutRequest(key=b"burst/%d" % at, value=bytes(200)) for at in range(20)]
    puts = TxnRequest(success=[RequestOp(request_put=each) for each in writes])
    for _ in range(count):
        Stream(stage.around, machine.client_address, KV + "Txn", (), puts, 30.0)
        await asyncio.sleep(0.05)


async def _change_members(stage: Stage, founders: Sequence[Machine]) -> None:
    """Keep updating members, and adding, promoting and removing a further one."""
    cluster, chance = stage.cluster, stage.around.chance
    urls = [ABSENT_URL, *(each.peer_url for each in cluster.pool[len(founders) :][:1])]
    while True:
        cluster.look()
        updated = chance.choice(cluster.roster)
        deeds = [("Update", MemberUpdateRequest(ID=updated.id, peerURLs=updated.peer_urls))]
        added = [each.id for each in cluster.roster if each.peer_urls[0] in urls]
        if added:
            deeds += [("Promote", MemberPromoteRequest(ID=added[0]))] * 2
            deeds += [("Remove", MemberRemoveRequest(ID=added[0]))]
        else:
            deeds += [("Add", MemberAddRequest(peerURLs=[chance.choice(urls)], isLearner=True))] * 2
        what, request = chance.choice(deeds)
        with suppress(CallFailed):
            await stage.ask(chance.choice(founders), MEMBERS + what, request, Empty, 20.0)
        await asyncio.sleep(chance.uniform(0.0, 10.0))


def _has(machine: Machine, lease: int) -> bool:
    assert machine.member is not None, f"{machine.name} has ended: {machine.failure!r}"
    return machine.member.leases.lessor.exists(lease)


def _check_kept(machines: Sequence[Machine], kept: dict[int, str]) -> None:
    for lease, how in kept.items():
        assert all(_has(machine, lease) for machine in machines), f"a renewed lease is revoked: {how}"


def _check_leads_on(stage: Stage, leader: Machine, term: int, first_line: int) -> None:
    for _, name, _, line in stage.cluster.journal.lines[first_line:]:
        assert not any(text in line for text in HANDOVER), f"equal disks begin a handover: {name} {line}"
    assert (leader.member.leader, leader.member.term) == (leader.member.id, term), "the leader has changed"


async def _check_recovers(stage: Stage, machines: Sequence[Machine]) -> None:
    end = stage.world.now + RECOVERY_SECONDS
    for machine in machines:
        while True:
            with suppress(CallFailed):
                await stage.put(machine, b"recovered")
                break
            assert stage.world.now < end, f"nobody can write through {machine.name} after the spell"
            await asyncio.sleep(1.0)


async def a_slow_leader_keeps_the_leases_that_are_renewed(stage: Stage) -> None:
    await endure(Spell(LEADER, (0.85, 0.85), 25.0), stage)


async def a_very_slow_leader_keeps_the_leases_of_its_own_clients_too(stage: Stage) -> None:
    await endure(Spell(LEADER, (3.0, 3.0), 25.0, puts_per_second=2.0), stage)


async def a_slow_and_distant_leader_keeps_the_leases_of_crowded_streams(stage: Stage) -> None:
    await endure(Spell(LEADER, (2.0, 2.0), 15.0, 2.0, distance_seconds=0.1, leases_per_stream=150), stage)


async def changes_of_members_on_equally_slow_disks_cause_no_handover(stage: Stage) -> None:
    await endure(Spell(ALL, (2.3, 2.6), 60.0, puts_per_second=2.0, changes_members=True), stage)


async def five_equally_slow_disks_cause_no_handover(stage: Stage) -> None:
    """The spell is long, so that the syncs drift apart, and commits come more often than any one sync."""
    await endure(Spell(ALL, (1.2, 1.25), 90.0), stage)


async def a_buffer_that_keeps_filling_up_causes_no_handover(stage: Stage) -> None:
    """The syncs are just too short to count as hangs, so the followers look sound."""
    leader = await stage.leader()
    await asyncio.sleep(6.0)
    term, began = leader.member.term, len(stage.cluster.journal.lines)
    await _slow_down(stage, Spell(ALL, (0.9, 0.95), 0.0), leader)
    await _write_burst(stage, leader, 1200)
    _check_leads_on(stage, leader, term, began)


SCHEDULES = (
    Schedule(a_buffer_that_keeps_filling_up_causes_no_handover, settings=SMALL_BUFFER),
    Schedule(a_slow_leader_keeps_the_leases_that_are_renewed, settings={"features": CAUTIOUS}),
    Schedule(
        a_very_slow_leader_keeps_the_leases_of_its_own_clients_too,
        settings={"features": CAUTIOUS},
    ),
    Schedule(a_slow_and_distant_leader_keeps_the_leases_of_crowded_streams, settings={"features": CAUTIOUS}),
    Schedule(changes_of_members_on_equally_slow_disks_cause_no_handover),
    Schedule(five_equally_slow_disks_cause_no_handover, size=5),
)
