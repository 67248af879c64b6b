"""Damages one member's data in a way that no checksum shows, and checks that the comparisons notice it.

The autopilot must then heal that member, and clear the alarm.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress

from pyetcd.config.features import FeatureGates
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.integrity.corruption import Inconsistent
from pyetcd.member.member import Member
from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.proto.rpc_pb2 import CompactionRequest, CompactionResponse, PutRequest
from pyetcd.store.storage import schema
from tests.clusters.history import Violation
from tests.simulator.world.client import CallFailed, unary
from tests.simulator.world.cluster import Cluster
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

NOTICE_SECONDS = 40.0
HEALING_SECONDS = 60.0
UNASKED = b"unasked"


def _only(gate: str, periodic_seconds: float = 0.0) -> dict[str, object]:
    gates = {name: name == gate for name in ("InitialCorruptCheck", "CompactHashCheck")}
    return {
        "features": FeatureGates(gates),
        "corrupt_check_time_seconds": periodic_seconds,
        "compact_hash_check_time_seconds": 3.0,
    }


DETECTORS: Sequence[dict[str, object]] = (
    _only("", 4.0),
    {**_only("", 4.0), "explicit": frozenset({"corrupt-check-time"})},
    _only("CompactHashCheck"),
    {**_only("CompactHashCheck"), "features": FeatureGates({"InitialCorruptCheck": False})},
    _only("InitialCorruptCheck"),
)
"""Flags that each turn one of the three comparisons on, as asked for by the operator or by default."""


def oldest_record(member: Member) -> Sequence[tuple[bytes, bytes]]:
    """The first row of its history, or none."""
    return member.backend.scan(schema.KEY, b"", None, 1)


def spoil_a_value(member: Member) -> None:
    """Change the oldest stored value, if there is one."""
    for revision, stored in oldest_record(member):
        record = KeyValue.FromString(stored)
        record.value = record.value[::-1]
        member.backend.put(schema.KEY, revision, record.SerializeToString())
        member.backend.commit_soon()


async def compact(around: Surroundings, cluster: Cluster, kept: int = 0) -> None:
    """Try to compact all but the last `kept` revisions, so that the members have hashes to compare."""
    machine = around.chance.choice(cluster.machines)
    if machine.member is not None:
        request = CompactionRequest(revision=machine.member.store.revision - kept)
        path = "/etcdserverpb.KV/Compact"
        with suppress(CallFailed):
            await unary(around, machine.client_address, path, request, CompactionResponse, 3.0)


class Damage:
    """The members must run with one of the `DETECTORS`. `stop_writing` ends the load."""

    def __init__(self, around: Surroundings, cluster: Cluster, stop_writing: Callable[[], None]) -> None:
        self._stop_writing = stop_writing
        self._around = around
        self._cluster = cluster
        self._unasked_revision = 0
        self._compacted_before = 0  # the victim's compact revision when it was last spoilt

    async def until_noticed(self) -> None:
        """Raise Violation if the damage goes unnoticed. Without a sound cluster of voters, do nothing."""
        cluster = self._cluster
        await asyncio.sleep(3.0)
        needs_writes = cluster.first_settings["features"].enabled("CompactHashCheck")
        if not needs_writes and self._around.chance.random() < 0.7:  # idle, and compacted at its end
            self._stop_writing()
            await asyncio.sleep(1.0)
            await compact(self._around, cluster)
        await asyncio.sleep(2.0)
        if (
            len(cluster.machines) < 2
            or not cluster.is_calm()
            or not all(map(cluster.is_voter, cluster.machines))
        ):
            return
        victim = self._around.chance.choice(cluster.machines)
        assert victim.member is not None, "all serve"
        config = victim.member.config
        cluster.journal.is_damaged = True
        if cluster.is_piloted:
            cluster.note_loss(victim, victim.disk.image())
        await self._inflict(victim, config)
        end = cluster.world.now + NOTICE_SECONDS
        while not self._is_noticed(victim):
            if cluster.world.now > end:
                if self._looks_ahead_only(victim) or self._awaits_a_compaction(victim, config):
                    return
                raise Violation(f"the damage of {victim.name} is not noticed by {end:.3f}")
            if self._is_undone():
                await self._inflict(victim, config)
            if config.feature("CompactHashCheck"):
                await compact(self._around, cluster)
            for _ in range(40):
                if not self._is_noticed(victim):
                    await asyncio.sleep(0.1)
        peers = [each for each in cluster.machines if each is not victim]
        if (
            cluster.is_piloted
            and len(peers) > 1
            and any(each.peer_url in config.initial_cluster for each in peers)
        ):
            await self._until_healed(victim)

    async def _until_healed(self, victim: Machine) -> None:
        cluster = self._cluster
        end = cluster.world.now + HEALING_SECONDS * cluster.slowness
        while not cluster.is_complete() or cluster.is_alarmed():
            if cluster.world.now > end:
                raise Violation(f"the damage of {victim.name} is not healed by {end:.3f}")
            await asyncio.sleep(0.1)

    async def _inflict(self, victim: Machine, config: ServerConfig) -> None:
        """Spoil its data, and restart it if only a start compares."""
        assert victim.around is not None, "all serve"
        victim.around.loop.call_soon(self._spoil, victim, bool(config.corrupt_check_time_seconds))
        await asyncio.sleep(1.0)
        if config.feature("InitialCorruptCheck"):
            victim.stop()
            self._cluster.start(victim)

    def _is_undone(self) -> bool:
        """Whether the members are equal again: a snapshot has replaced the damage, or brought it to all."""
        members = [machine.member for machine in self._cluster.machines if machine.member]
        if not self._cluster.is_calm() or any(member.installer.in_progress for member in members):
            return False
        return len({(*oldest_record(each), *each.store.keys_from(UNASKED, 1)) for each in members}) == 1

    def _spoil(self, victim: Machine, may_add: bool) -> None:
        """Change a stored value, or make a revision that no entry asked for."""
        member = victim.member
        assert member is not None, "it serves"
        self._compacted_before = member.store.compact_revision
        if may_add and self._around.chance.random() < 0.5:
            member.store.put(PutRequest(key=UNASKED))
            self._unasked_revision = member.store.revision
        else:
            spoil_a_value(member)

    def _looks_ahead_only(self, victim: Machine) -> bool:
        """Whether it leads with a revision too many, and no write has come since, as under a NOSPACE alarm.
        Then nothing distinguishes its followers from slow ones."""
        member = victim.member
        is_leader = victim is self._cluster.leader()
        return member is not None and is_leader and member.store.revision == self._unasked_revision

    def _awaits_a_compaction(self, victim: Machine, config: ServerConfig) -> bool:
        """Whether only compactions are compared, and none can follow the damage: the latest revision was
        compacted before it, and no write has fitted since."""
        member = victim.member
        is_compacted = member is not None and self._compacted_before == member.store.revision
        return is_compacted and config.feature("CompactHashCheck")

    def _is_noticed(self, victim: Machine) -> bool:
        lines = self._cluster.journal.lines if self._cluster.is_piloted else ()  # it does not exit
        has_refused = any(
            name == victim.name and b"found data inconsistency" in line for _, name, _, line in lines
        )
        return has_refused or isinstance(victim.failure, Inconsistent) or self._cluster.is_alarmed()
