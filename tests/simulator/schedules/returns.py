"""A follower returns after a long absence, near the quota and under steady writes. `checks/harm.py` says what
must hold, and `runs/returns.py` draws such absences at random."""

from __future__ import annotations

import asyncio
import hashlib
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import NamedTuple

from pyetcd.config.features import FeatureGates
from pyetcd.proto.rpc_pb2 import (
    CompactionRequest,
    CompactionResponse,
    DefragmentRequest,
    DefragmentResponse,
    HashRequest,
    HashResponse,
    MoveLeaderRequest,
    MoveLeaderResponse,
    RangeRequest,
    SnapshotRequest,
    SnapshotResponse,
    WatchRequest,
)
from tests.simulator.checks.harm import Harm, scaled_limits
from tests.simulator.schedules.flow_control import SMALL_BUDGET, VALUE, WATCH, filled, unread
from tests.simulator.schedules.restarts import HARDLY_ANY_CACHE
from tests.simulator.schedules.stage import KV, LIMITS, Schedule, Stage, failure_of
from tests.simulator.world import limits
from tests.simulator.world.client import CallFailed, Stream
from tests.simulator.world.cluster import CLIENTS
from tests.simulator.world.machine import Machine

MAINTENANCE = "/etcdserverpb.Maintenance/"
QUOTA_BYTES = 8 << 20
WRITTEN_BYTES_PER_SECOND = 1 << 20
SPARE_SECONDS = 60.0  # for a start, an election and the compactions, besides the time on the link
SETTINGS = {
    "quota_backend_bytes": QUOTA_BYTES,
    "max_request_bytes": 64 << 10,
    "max_wals": 0,
    "compaction_batch_limit": 20,
}
SLOW_COMPACTIONS = {"compaction_sleep_interval_seconds": 0.1}  # they take their time, as in a large database
BY_SNAPSHOT = {"snapshot_catchup_entries": 5}
UNCHECKED = {"features": FeatureGates({"InitialCorruptCheck": False})}  # so that only a snapshot reads a page
ROOMY = {**SMALL_BUDGET, "quota_backend_bytes": 48 << 20}  # 200 of `VALUE` fill less than half
SHORT_LOG = limits.tiny("member.replication.retention.COMPACT_EVERY_ENTRIES")


class Absence(NamedTuple):
    """Shares are of the quota. `link_factor` is the rate of a slow link to the follower, as a multiple of
    that of the writes, or 0."""

    live_share: float = 0.7
    history_share: float = 0.08  # between two compactions
    missed_share: float = 0.55
    value_bytes: int = 60_000
    link_factor: float = 0.0
    sync_seconds: float = 0.001  # of the follower's disk
    has_backup: bool = False  # over a link of the same rate
    mishap: str = ""  # one of `MISHAPS`, soon after the return


MISHAPS = ("killed again", "leader moved", "connections reset")


class _Writer:
    """Rewrites the keys in turn, and compacts."""

    def __init__(self, stage: Stage, machine: Machine, absence: Absence, harm: Harm) -> None:
        self._stage = stage
        self._machine = machine
        self._harm = harm
        self._value = bytes(absence.value_bytes)
        self._keys = self.puts_of(absence.live_share)
        self._period = self.puts_of(absence.history_share)
        self._numbers = count(1)

    def puts_of(self, share: float) -> int:
        return int(share * QUOTA_BYTES / len(self._value))

    async def put(self) -> None:
        number = next(self._numbers)
        key = b"key/%d" % (number % self._keys)
        self._harm.putting(key, self._value)
        with suppress(CallFailed):
            await self._stage.put(self._machine, key, self._value)
        while number > self._keys and number % self._period == 0:
            with suppress(CallFailed):
                await self._stage.compact(self._machine, await self._stage.put(self._machine, b"compaction"))
                self._harm.compacted()
                break
            await asyncio.sleep(0.1)

    async def write(self, share: float) -> None:
        """Write so much, pausing for as long as the rate of the writes demands."""
        for _ in range(self.puts_of(share)):
            await asyncio.gather(self.put(), asyncio.sleep(len(self._value) / WRITTEN_BYTES_PER_SECOND))

    async def write_on(self) -> None:
        while True:
            await self.write(1.0)


async def come_back(absence: Absence, stage: Stage) -> None:
    """Play an absence on a new cluster, and check it."""
    limits.apply(LIMITS | scaled_limits())
    for machine in stage.machines:  # a start reads some of the limits
        machine.kill()
        stage.start_again(machine)
    await stage.serves()
    harm = Harm(stage.cluster, QUOTA_BYTES)
    tasks = [asyncio.create_task(harm.watch()), asyncio.create_task(_play(absence, stage, harm))]
    done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for task in tasks:
        task.cancel()
    for task in done:
        task.result()


async def _play(absence: Absence, stage: Stage, harm: Harm) -> None:
    leader = await stage.leader()
    away, other = stage.others(leader)[:2]
    writer = _Writer(stage, leader, absence, harm)
    for _ in range(writer.puts_of(absence.live_share)):
        await writer.put()
        await asyncio.sleep(0.005)
    await stage.revision(away)
    away.kill()
    await writer.write(absence.missed_share)
    writing = asyncio.create_task(writer.write_on())
    network, rate = stage.cluster.network, absence.link_factor * WRITTEN_BYTES_PER_SECOND
    for machine in stage.others(away):
        network.link(machine.name, away.name).bytes_per_second = rate
    network.link(leader.name, CLIENTS).bytes_per_second = rate
    away.disk.sync_seconds = lambda: absence.sync_seconds
    stage.start_again(away)
    backup = asyncio.create_task(_back_up(stage, leader)) if absence.has_backup else None
    if absence.mishap:
        await asyncio.sleep(2 * stage.around.chance.random())
        await _strike(absence.mishap, stage, leader, away, other)
    # The follower needs at most the whole quota, and gains on the writes. A mishap may make it begin anew.
    link_seconds = 2 * QUOTA_BYTES / (rate - WRITTEN_BYTES_PER_SECOND) if rate else 0.0
    await harm.check_all_serve(stage.revision, link_seconds + SPARE_SECONDS)
    if backup is not None:
        await backup
    await asyncio.sleep(1.0)  # a member looks at its quota when it applies a write
    writing.cancel()
    await stage.all_alike()
    harm.check()


async def _strike(mishap: str, stage: Stage, leader: Machine, away: Machine, other: Machine) -> None:
    if mishap == "killed again":
        away.kill()
        stage.start_again(away)
    elif mishap == "leader moved":
        request = MoveLeaderRequest(targetID=other.member.id)
        await failure_of(stage.ask(leader, MAINTENANCE + "MoveLeader", request, MoveLeaderResponse))
    else:
        stage.cluster.network.reset(leader.name, away.name)


async def _back_up(stage: Stage, machine: Machine) -> None:
    """Read a snapshot to its end, and compare it with its hash. Raises CallFailed."""
    stream = Stream(stage.around, machine.client_address, MAINTENANCE + "Snapshot")
    stream.send(SnapshotRequest())
    stream.call.half_close()
    digest = hashlib.sha256()
    while True:
        answer = SnapshotResponse.FromString(await stream.receive())
        digest.update(answer.blob)
        if not answer.remaining_bytes:
            break
    assert SnapshotResponse.FromString(await stream.receive()).blob == digest.digest()


async def a_member_returns_from_the_leaders_disk_near_the_quota(stage: Stage) -> None:
    await come_back(Absence(), stage)
    assert any(machine.member.catch_up.sent_entries for machine in stage.machines)


async def a_member_with_a_slow_disk_returns_within_its_memory(stage: Stage) -> None:
    await come_back(Absence(live_share=0.1, history_share=0.7, missed_share=0.3, sync_seconds=0.02), stage)
    assert any(machine.member.catch_up.sent_entries for machine in stage.machines)


async def snapshots_pass_slow_links_near_the_quota(stage: Stage) -> None:
    await come_back(Absence(live_share=0.78, missed_share=0.15, link_factor=2.0, has_backup=True), stage)


async def _read_slowly(stream: Stream) -> None:
    while not stream.call.is_over:
        await asyncio.sleep(6.0)
        stream.call.resume()
        stream.call.pause()


async def _outwrites_a_slow_reader(stage: Stage, path: str, request: RangeRequest | WatchRequest) -> None:
    """A follower's client holds up a compaction, and the writes since then take half of the room."""
    leader, keys = await filled(stage, 200)
    follower = stage.others(leader)[0]
    await stage.revision(follower)
    reading = asyncio.create_task(_read_slowly(unread(stage, follower, path, request)))
    await asyncio.sleep(1.0)
    await stage.compact(leader, await stage.put(leader, b"compaction"))
    for key in keys[:160]:
        await stage.put(leader, key, VALUE)
    began = stage.world.now
    assert follower.member.store.revision < leader.member.store.revision - 1, "no entry waits"
    await stage.revision(follower)
    assert stage.world.now - began < 3.0
    assert not leader.member.alarms.seen
    reading.cancel()


async def a_slow_list_does_not_stall_a_follower(stage: Stage) -> None:
    await _outwrites_a_slow_reader(stage, KV + "Range", RangeRequest(key=b"k", range_end=b"l"))


async def a_slow_watcher_does_not_stall_a_follower(stage: Stage) -> None:
    request = WatchRequest(create_request={"key": b"k", "range_end": b"l", "start_revision": 1})
    await _outwrites_a_slow_reader(stage, WATCH, request)


async def a_large_entry_takes_free_pages_during_a_compaction(stage: Stage) -> None:
    """The file has nearly reached the quota, but most of it is free."""
    leader, keys = await filled(stage, 70)
    follower = stage.others(leader)[0]
    for key in keys:
        await stage.delete(leader, key)
    await stage.compact(leader, await stage.put(leader, b"compaction"))
    await asyncio.sleep(20.0)
    await stage.put_many(leader, range(120))
    request = CompactionRequest(revision=await stage.put(leader, b"compaction"))
    await stage.ask(leader, KV + "Compact", request, CompactionResponse)
    backend = follower.member.backend
    await stage.put(leader, b"large", bytes((QUOTA_BYTES - backend.size_bytes) // 2))
    await stage.revision(follower)
    assert not follower.member.store._compactor.is_idle
    assert not leader.member.alarms.seen


async def a_member_returns_after_the_leader_has_defragmented_and_restarted(stage: Stage) -> None:
    """The follower gets the leader's smaller file, although the leader's disk has the log that it lacks."""
    limits.apply(LIMITS | HARDLY_ANY_CACHE)
    leader = await stage.leader()
    away, other = stage.others(leader)
    for number in range(20):
        await stage.put(leader, b"scratch" if number else b"ballast", VALUE)
    await stage.revision(away)
    await asyncio.sleep(1.0)
    size_bytes = away.member.backend.size_bytes
    away.kill()
    await stage.compact(leader, await stage.delete(leader, b"scratch"))
    await asyncio.sleep(1.0)
    for machine in (leader, other):
        await stage.ask(machine, MAINTENANCE + "Defragment", DefragmentRequest(), DefragmentResponse)
        machine.kill()
        stage.start_again(machine)
        await stage.serves(leader, other)
    for number in range(30):
        await stage.put(leader, b"key/%d" % number, bytes(500))
    stage.start_again(away)
    await stage.serves(away)
    assert away.member.backend.size_bytes < size_bytes / 2


async def _damage(stage: Stage, machine: Machine, value: bytes) -> None:
    """Change a value in a member's database, once it is there."""
    path = Path(machine.data_dir, "member/snap/db")
    await stage.until(lambda: value in path.read_bytes(), "the value is not committed", step=0.2)
    await asyncio.sleep(0.5)
    with path.open("r+b") as file:
        data = file.read().replace(value, value.upper())
        file.seek(0)
        file.write(data)


async def a_leader_with_a_damaged_page_hands_over(stage: Stage) -> None:
    """It meets the page when it sends a snapshot. Its priority does not bring the leadership back."""
    limits.apply(LIMITS | limits.SHORT_PROBATION | SHORT_LOG)
    leader = stage.machines[0]
    leader.own_settings["leader_priority"] = 1
    leader.kill()
    stage.start_again(leader)
    await stage.until(lambda: stage.cluster.leader() is leader, "the priority has no effect")
    away, sound = stage.others(leader)
    away.kill()
    await stage.put(leader, b"account", b"balance")
    for number in range(20):
        await stage.put(leader, b"filler/%d" % number, bytes(3000))
    await _damage(stage, leader, b"balance")
    stage.start_again(away)
    await stage.serves(away)
    assert (await stage.get(away, b"account")).value == b"balance"
    term = sound.member.term
    await asyncio.sleep(6.0)
    assert (stage.cluster.leader(), sound.member.term) == (sound, term)


async def a_damaged_leader_without_a_successor_leads_on(stage: Stage) -> None:
    """One follower is damaged too, and the other needs a snapshot, which the leader seldom tries."""
    limits.apply(LIMITS | SHORT_LOG)
    leader = await stage.leader()
    away, damaged = stage.others(leader)
    away.kill()
    await stage.put(leader, b"account", b"balance")
    for number in range(20):
        await stage.put(leader, b"filler/%d" % number, bytes(3000))
    for machine in (damaged, leader):
        await _damage(stage, machine, b"balance")
    await failure_of(stage.ask(damaged, MAINTENANCE + "Hash", HashRequest(), HashResponse))
    term = leader.member.term
    stage.start_again(away)
    await asyncio.sleep(15.0)
    assert (stage.cluster.leader(), leader.member.term) == (leader, term)
    attempts = [
        line for *_, line in stage.cluster.journal.lines if b"failed to send database snapshot" in line
    ]
    assert 1 <= len(attempts) <= 2


SCHEDULES = (
    Schedule(a_member_returns_from_the_leaders_disk_near_the_quota, settings=SETTINGS | SLOW_COMPACTIONS),
    Schedule(a_member_with_a_slow_disk_returns_within_its_memory, settings=SETTINGS),
    Schedule(snapshots_pass_slow_links_near_the_quota, settings=SETTINGS | BY_SNAPSHOT),
    Schedule(a_slow_list_does_not_stall_a_follower, settings=ROOMY),
    Schedule(a_slow_watcher_does_not_stall_a_follower, settings=ROOMY),
    Schedule(
        a_large_entry_takes_free_pages_during_a_compaction,
        settings=SETTINGS | SLOW_COMPACTIONS | {"max_request_bytes": 1 << 20},
    ),
    Schedule(a_member_returns_after_the_leader_has_defragmented_and_restarted, settings={"max_wals": 0}),
    Schedule(a_leader_with_a_damaged_page_hands_over, settings=BY_SNAPSHOT | UNCHECKED),
    Schedule(a_damaged_leader_without_a_successor_leads_on, settings=BY_SNAPSHOT | UNCHECKED),
)
