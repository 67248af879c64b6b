"""Moves that leave a log in a rare shape before a restart, and the schedules that are made of them.

`runs/restarts.py` draws sequences of these moves. No load runs beside them, so a log keeps its shape until
the next move. `raft_rules` judges each start, and `Moves.check` the keys.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from itertools import count
from pathlib import Path

from pyetcd.proto.raft_pb2 import HardState
from pyetcd.proto.rpc_pb2 import (
    MemberAddRequest,
    MemberAddResponse,
    MemberPromoteRequest,
    MemberPromoteResponse,
    MemberRemoveRequest,
    MemberRemoveResponse,
    MoveLeaderRequest,
    MoveLeaderResponse,
    RangeRequest,
    RangeResponse,
)
from tests.simulator.checks.log_model import Record, records, segments
from tests.simulator.schedules.stage import KV, LIMITS, MEMBERS, Schedule, Stage, failure_of
from tests.simulator.world import limits
from tests.simulator.world.client import CallFailed
from tests.simulator.world.machine import Machine

STOPS = {"SIGTERM": Machine.stop, "kill -9": Machine.kill, "power lost": Machine.lose_power}
SETTINGS = {"strict_reconfig_check": False, "max_learners": 4}
SHORT_LOG = {"snapshot_count": 3, "snapshot_catchup_entries": 1}
HARDLY_ANY_CACHE = {  # so that a member which has missed a few writes gets them from the disk
    **LIMITS,
    "member.replication.retention.CACHE_BYTES_MAX": 60,
    "member.replication.retention.CACHE_BYTES_KEPT": 30,
    "member.replication.snapshot_out.HOLD_SECONDS": 0.5,
    "store.storage.wal.places.PIECE_BYTES": 500,
}
MOVE_LEADER = "/etcdserverpb.Maintenance/MoveLeader"
KEYS = 8  # so that a write that comes back overwrites a newer one
CATCH_UP_SECONDS = 1.0
PATIENCE_SECONDS = 20.0


class Moves:
    """Acts on a stage, and knows which values each key may have. Long values fill the log's segments."""

    def __init__(self, stage: Stage, value_bytes: int = 0) -> None:
        self._value_bytes = value_bytes
        self._stage = stage
        self._cluster = stage.cluster
        self._numbers = count()
        self._written: set[bytes] = {b""}
        self._allowed: dict[bytes, set[bytes]] = defaultdict(lambda: {b""})
        self._absent: list[int] = []  # the IDs of learners that never start

    async def leader(self) -> Machine:
        """Wait for a leader that has applied its whole log."""
        cluster = self._cluster

        def has_settled() -> bool:
            leader = cluster.leader()
            return leader is not None and leader.is_ready and _is_at_its_end(leader)

        await self._stage.until(has_settled, "nobody leads", PATIENCE_SECONDS)
        cluster.look()
        return cluster.leader()

    # Writes

    def _next_write(self) -> tuple[bytes, bytes]:
        number = next(self._numbers)
        key, value = b"%d" % (number % KEYS), b"%d" % number
        self._allowed[key].add(value)
        self._written.add(value)
        return key, value

    async def _put(self, machine: Machine, key: bytes, value: bytes, seconds: float) -> None:
        await self._stage.put(machine, key, value.ljust(self._value_bytes), seconds)

    async def write(self, puts: int) -> None:
        """Make one put after the other."""
        for _ in range(puts):
            leader, (key, value) = await self.leader(), self._next_write()
            if not await failure_of(self._put(leader, key, value, 1.0)):
                self._allowed[key] = {value}

    async def _values(self, machine: Machine) -> dict[bytes, bytes]:
        request, end = RangeRequest(key=b"\0", range_end=b"\0"), self._stage.world.now + PATIENCE_SECONDS
        while self._stage.world.now < end:
            with suppress(CallFailed):
                found = await self._stage.ask(machine, KV + "Range", request, RangeResponse, 1.0)
                return dict.fromkeys(self._allowed, b"") | {kv.key: kv.value.rstrip() for kv in found.kvs}
            await asyncio.sleep(0.1)
        raise AssertionError(f"no read succeeds: {machine}")

    async def check(self) -> None:
        """Check that no acknowledged write is lost or overwritten, at any member."""
        await self._stage.serves()
        for machine in self._stage.machines:
            for key, value in (await self._values(machine)).items():
                assert value in self._allowed[key], (
                    f"{machine.name} has {key} = {value}, not {self._allowed[key]}"
                )
        self._cluster.journal.check_errors()

    # Tails and markers

    async def strand_leader(self, puts: int) -> Machine:
        """Cut the leader off under many writers, whose entries never commit. Return it."""
        leader = await self.leader()
        await self._stage.until(lambda: _is_written(leader), "the commit index is not written")
        self._stage.cut_off(leader)
        writes = [self._put(leader, *self._next_write(), 0.1) for _ in range(puts)]
        await asyncio.gather(*map(failure_of, writes))
        return leader

    async def replace_leader(self, old: Machine) -> None:
        await self._stage.until(lambda: self._cluster.leader() not in (old, None), "no other member leads")

    async def elect(self, machine: Machine) -> None:
        """Move the leadership to a member. That may fail."""
        await asyncio.sleep(2.0)  # one that was cut off would still doubt the others' disks, and hand over
        leader, request = await self.leader(), MoveLeaderRequest(targetID=machine.member_id)
        await failure_of(self._stage.ask(leader, MOVE_LEADER, request, MoveLeaderResponse))

    async def catch_up(self, machine: Machine) -> None:
        """End a running member's isolation, and wait until it has applied all that the leader has."""
        self._reconnect(machine)
        leader = (await self.leader()).member
        await self._stage.until(
            lambda: machine.member.applied_index >= leader.applied_index, f"{machine.name} does not catch up"
        )

    def _reconnect(self, machine: Machine) -> None:
        self._cluster.network.heal()
        for other in self._stage.others(machine):
            self._cluster.network.reset(machine.name, other.name)

    async def mark(self, machine: Machine) -> None:
        """Let a member write a marker at its last applied entry, as a downgrade does."""
        member = machine.member
        if member.retention.snapshot_index < (index := member.applied_index):
            machine.around.loop.call_soon(member.retention.force)
            await self._stage.until(lambda: member.retention.snapshot_index >= index, "no marker is written")

    # Stops and starts

    async def stop(self, machine: Machine, how: str) -> None:
        STOPS[how](machine)
        await self._stage.until(lambda: not machine.is_up, f"{machine.name} does not stop")

    async def start(self, machine: Machine) -> None:
        """Start a member, and wait until it has read its log."""
        self._stage.start_again(machine)
        await self._stage.until(
            lambda: machine.member is not None, f"{machine.name} does not start", step=0.001
        )

    async def restart(self, machines: Sequence[Machine], how: str) -> None:
        for machine in machines:
            await self.stop(machine, how)
        for machine in machines:
            await self.start(machine)

    async def tear_catch_up(self, machine: Machine, kept: int, cuts: int) -> None:
        """Cut a lagging member's power `cuts` times, or until it has no more to write. Each time, its disk
        has got `kept` more records. It runs again afterwards."""
        for _ in range(cuts):
            if not machine.is_up:
                await self.start(machine)
            if not await self._tear(machine, kept):
                return
        await self.start(machine)

    async def _tear(self, machine: Machine, kept: int) -> bool:
        """Return whether the member has written anything to be torn, and so is down."""
        [*_, path], world = segments(machine.member.config.effective_wal_dir), self._stage.world
        machine.disk.hang("log")
        synced, end = len(_records(path)), world.now + CATCH_UP_SECONDS
        self._reconnect(machine)
        while not machine.member.consensus.oldest_write and world.now < end:
            await asyncio.sleep(0.01)
        unsynced = _records(path)[synced:]
        if unsynced:
            machine.kill()
            if lost := unsynced[kept:]:
                data = path.read_bytes()
                path.write_bytes(data[: lost[0][0]].ljust(len(data), b"\0"))
            machine.disk.sync(str(path))
            machine.lose_power()
        machine.disk.end_hang()
        return bool(unsynced)

    # Members

    async def change_members(self, changes: int) -> None:
        """Add and remove learners that never start."""
        for _ in range(changes):
            leader = await self.leader()
            if len(self._absent) < 2:
                urls = [f"http://10.0.9.{next(self._numbers)}:2380"]
                self._absent.append(await self._add(leader, MemberAddRequest(peerURLs=urls, isLearner=True)))
            else:
                removal = MemberRemoveRequest(ID=self._absent.pop(0))
                await self._stage.ask(leader, MEMBERS + "Remove", removal, MemberRemoveResponse)

    async def _add(self, leader: Machine, request: MemberAddRequest) -> int:
        return (await self._stage.ask(leader, MEMBERS + "Add", request, MemberAddResponse)).member.ID

    async def grow(self, *, as_learner: bool = False) -> Machine:
        """Add a member on a spare machine, and wait until it serves."""
        cluster = self._cluster
        while self._absent:  # a joiner would have to name them
            removal = MemberRemoveRequest(ID=self._absent.pop())
            await self._stage.ask(await self.leader(), MEMBERS + "Remove", removal, MemberRemoveResponse)
        machine = next(each for each in cluster.pool if each not in cluster.machines)
        id = await self._add(
            await self.leader(), MemberAddRequest(peerURLs=[machine.peer_url], isLearner=as_learner)
        )
        cluster.look()
        cluster.join(machine, id)
        await self._stage.serves(machine)
        return machine

    async def grow_past_a_sole_voter(self) -> None:
        """A learner applies its promotion and a write, while the only voter so far has yet to apply both."""
        stage, learner, sole = self._stage, await self.grow(as_learner=True), await self.leader()
        sole.stall_applying()
        await self.write(1)
        promotion = MemberPromoteRequest(ID=learner.member_id)
        await failure_of(stage.ask(sole, MEMBERS + "Promote", promotion, MemberPromoteResponse, 0.3))
        key, value = self._next_write()
        await self._put(learner, key, value, 1.0)
        self._allowed[key] = {value}
        stage.around.loop.call_later(0.3, sole.apply_again)
        assert (await stage.get(sole, key)).value.rstrip() == value, "the read is stale"

    async def force(self, survivor: Machine, how: str) -> None:
        """Lose all other members, and start this one with `--force-new-cluster`. It may lack any write."""
        cluster = self._cluster
        for machine in self._stage.others(survivor):
            cluster.retire(machine)
        await self.stop(survivor, how)
        cluster.network.heal()
        cluster.begin_anew([survivor])
        survivor.settings["force_new_cluster"] = True
        await self.start(survivor)
        await self._stage.serves()
        del survivor.settings["force_new_cluster"]
        self._absent.clear()
        for key, value in (await self._values(survivor)).items():
            assert value in self._written, f"nobody has written {key} = {value}"
            self._allowed[key] = {value}


def _is_at_its_end(machine: Machine) -> bool:
    return machine.member.applied_index == machine.member.consensus.node.last_index


def _is_written(machine: Machine) -> bool:
    """Whether its log says that all it has applied is committed."""
    [*_, path] = segments(machine.member.config.effective_wal_dir)
    commits = [record.commit for _, record in _records(path) if isinstance(record, HardState)]
    return max(commits, default=0) >= machine.member.applied_index


def _records(path: Path) -> list[tuple[int, Record]]:
    return list(records(path.read_bytes()))


async def overwritten_entries_stay_away_after_a_marker_at_the_last_entry(stage: Stage) -> None:
    """https://github.com/etcd-io/etcd/issues/22442"""
    moves = Moves(stage)
    old = await moves.strand_leader(40)
    await moves.replace_leader(old)
    await moves.write(KEYS)
    await moves.catch_up(old)
    await moves.mark(old)
    await moves.restart([old], "SIGTERM")
    await moves.check()


async def puts_that_a_forced_start_has_discarded_stay_away(stage: Stage) -> None:
    moves = Moves(stage)
    survivor = await moves.strand_leader(60)
    await moves.force(survivor, "SIGTERM")
    await moves.write(KEYS)
    await moves.mark(survivor)
    await moves.restart([survivor], "SIGTERM")
    await moves.check()


async def entries_that_a_received_snapshot_has_replaced_stay_away(stage: Stage) -> None:
    """https://github.com/etcd-io/etcd/issues/22443"""
    moves = Moves(stage)
    old = await moves.strand_leader(60)
    await moves.replace_leader(old)
    await moves.write(KEYS)
    await moves.mark(await moves.leader())
    await moves.catch_up(old)
    assert old.member.consensus.begun_anew_at == old.member.consensus.node.last_index
    await moves.restart([old], "SIGTERM")
    await moves.check()


async def a_torn_catch_up_leaves_one_change_of_members_uncommitted_at_most(stage: Stage) -> None:
    """Else the member would campaign among three voters, of five: https://github.com/etcd-io/etcd/issues/7625"""
    moves = Moves(stage)
    lagging = stage.others(await moves.leader())[0]
    await moves.stop(lagging, "SIGTERM")
    await moves.grow()
    await moves.grow()
    await moves.tear_catch_up(lagging, kept=1, cuts=10)
    await moves.check()


async def a_leader_sends_no_overwritten_entry_from_its_disk(stage: Stage) -> None:
    """The log of the returning member ends within the stale tail that the leader once had."""
    limits.apply(HARDLY_ANY_CACHE)
    moves = Moves(stage)
    old = await moves.strand_leader(20)
    await moves.replace_leader(old)
    await moves.catch_up(old)
    lagging = next(each for each in stage.others(old) if each is not stage.cluster.leader())
    await moves.stop(lagging, "SIGTERM")
    await moves.elect(old)
    await moves.write(30)
    await moves.start(lagging)
    await moves.check()
    assert old.member.catch_up.sent_entries > 20


async def a_leader_sends_nothing_from_its_disk_that_a_snapshot_has_replaced(stage: Stage) -> None:
    """Its stale tail reaches beyond that snapshot, and the log of the returning member ends before it."""
    moves = Moves(stage)
    old = await moves.strand_leader(40)
    await moves.replace_leader(old)
    leader = await moves.leader()
    lagging = next(each for each in stage.others(old) if each is not leader)
    await moves.stop(lagging, "SIGTERM")
    await moves.write(KEYS)
    leader.member.consensus.node._raft.older = None  # as if it were Go etcd
    limits.apply(HARDLY_ANY_CACHE)
    await moves.write(KEYS)
    await moves.catch_up(old)
    assert old.member.consensus.begun_anew_at
    await moves.elect(old)
    await moves.write(KEYS)
    await moves.start(lagging)
    await moves.check()
    assert stage.cluster.leader() is old
    assert lagging.member.consensus.begun_anew_at


SCHEDULES = (
    Schedule(overwritten_entries_stay_away_after_a_marker_at_the_last_entry),
    Schedule(puts_that_a_forced_start_has_discarded_stay_away),
    Schedule(entries_that_a_received_snapshot_has_replaced_stay_away, settings=SHORT_LOG),
    Schedule(a_torn_catch_up_leaves_one_change_of_members_uncommitted_at_most, settings=SETTINGS),
    Schedule(a_leader_sends_no_overwritten_entry_from_its_disk),
    Schedule(a_leader_sends_nothing_from_its_disk_that_a_snapshot_has_replaced, size=5),
)
