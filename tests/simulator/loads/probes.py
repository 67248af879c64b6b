"""Probes and scrapes the members over HTTP, as Kubernetes and Prometheus do, and asks for their status.

No such request may fail inside the member, and a member that calls itself ready must be current, and
without a long stall. The member measures its stalls, and `_Hangs` measures those of its log independently.
A status must show each entry that its member has applied and synced, once it has had the time to notice.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from functools import partial
from typing import NamedTuple

from pyetcd._native import RESPONSE
from pyetcd.member.member import Member
from pyetcd.proto.rpc_pb2 import StatusRequest, StatusResponse
from tests.clusters.history import Violation
from tests.simulator.checks.durable_log import DurableLog
from tests.simulator.world.client import CallFailed, unary
from tests.simulator.world.cluster import Cluster
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings
from tests.simulator.world.wire import Server, Wake

LINEARIZABLE = "/readyz", "/health"
PATHS = *LINEARIZABLE, "/health?serializable=true", "/livez", "/metrics"
POLL_SECONDS = 0.05
OK, UNAVAILABLE = 200, 503


class _Probe(NamedTuple):
    path: str
    machine: Machine
    member: Member
    applied: int  # by any member, when the probe began
    stall: tuple[object, int] | None  # its long stall at that time
    hang: tuple[Member, int] | None  # its long hang at that time


def _long_stall(member: Member) -> tuple[object, int] | None:
    """Return the disk and the step for which a member has waited for half of its limit, if it has."""
    disk = member.stalls.disk
    return (disk, disk.step) if 2 * disk.seconds >= member.config.disk_stall_limit_seconds else None


class _Hangs:
    """Knows for how long each log has waited for a hanging disk, while its member had the CPU to notice."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._polls: Counter[tuple[Member, int]] = Counter()  # by member and write

    def poll(self) -> None:
        waiting = [_awaited(each) for each in self._cluster.machines if each.disk.hangs and _has_cpu(each)]
        self._polls = Counter({write: self._polls[write] + 1 for write in waiting if write is not None})

    def long(self, machine: Machine) -> tuple[Member, int] | None:
        """Return the write for which a member has waited for all of its limit, if it has."""
        write = _awaited(machine)
        is_long = write and self._polls[write] * POLL_SECONDS > write[0].config.disk_stall_limit_seconds
        return write if is_long else None


def _awaited(machine: Machine) -> tuple[Member, int] | None:
    member = machine.member
    sequence = member is not None and member._opened.wal._appender.awaited_write
    return (member, sequence) if sequence else None


def _has_cpu(machine: Machine) -> bool:
    is_slowed = machine.stutters or machine.is_starved or machine.is_ending
    return machine.is_ready and not (
        is_slowed or machine.around.loop.suspended or machine.around.loop.is_held_up
    )


class Monitor:
    """Asks until `is_stopped` is set. `run` raises Violation."""

    def __init__(self, around: Surroundings, cluster: Cluster) -> None:
        self._around = around
        self._cluster = cluster
        self._random = around.chance
        self._wire = Server(around, Wake(around), [], None)
        self._probes: dict[int, _Probe] = {}  # by call
        self._hangs = _Hangs(cluster)
        self.is_stopped = False

    async def run(self) -> None:
        await asyncio.gather(self._probe_for_ever(), self._ask_for_ever())

    async def _probe_for_ever(self) -> None:
        while not self.is_stopped:
            await asyncio.sleep(POLL_SECONDS)
            self._hangs.poll()
            if self._random.random() < 0.1:
                self._probe(self._random.choice(PATHS), self._random.choice(self._cluster.machines))
            for kind, call, _, response, _ in self._wire.drain(100):
                probe = self._probes.pop(call, None)
                if probe is not None and kind == RESPONSE:
                    self._check(probe, response.status)

    def _probe(self, path: str, machine: Machine) -> None:
        if machine.member is not None:
            applied = max(each.member.applied_index for each in self._cluster.machines if each.member)
            call = self._wire.dial(machine.client_address, "GET", path, (), timeout=3.0)
            stalls = _long_stall(machine.member), self._hangs.long(machine)
            self._probes[call] = _Probe(path, machine, machine.member, applied, *stalls)

    def _check(self, probe: _Probe, status: int) -> None:
        what = f"{probe.path} of {probe.machine.name} answers {status} at {self._cluster.world.now:.3f}"
        if status not in (OK, UNAVAILABLE):
            raise Violation(what)
        is_behind = probe.machine.member is probe.member and probe.member.applied_index < probe.applied
        if status == OK and probe.path in LINEARIZABLE and is_behind:
            raise Violation(f"{what}, though it lacks entry {probe.applied}")
        is_stalled = probe.stall is not None and probe.stall == _long_stall(probe.member)
        is_stalled |= probe.hang is not None and probe.hang == self._hangs.long(probe.machine)
        if (
            status == OK
            and probe.path in LINEARIZABLE
            and is_stalled
            and probe.machine.member is probe.member
        ):
            raise Violation(f"{what}, though its disk has stalled all the while")

    async def _noticed_index(self, machine: Machine, member: Member) -> int:
        """Return an index that was applied and durable before the member's last tick, or 0.

        Raft learns of a sync only in the term of the entry, and not amid a snapshot or a new segment.
        """
        witness, consensus = self._cluster.witnesses.of[machine.name], member.consensus
        wal = member._opened.wal
        log: DurableLog = wal._appender
        log.catch_up()
        index, term = min(witness.applied, log.synced.last_index), witness.applied_term
        is_durable = index > log.synced.covered and log.synced.holds(index, term)
        if not (machine.is_ready and is_durable and wal._cut is None):
            return 0
        seconds, loop = member.config.heartbeat_interval_ms / 1000, machine.around.loop
        snapshot_index, has_ticked = consensus.begun_anew_at, []
        loop.call_soon(loop.call_later, 2 * seconds, partial(has_ticked.append, True))
        await asyncio.sleep(3 * seconds)
        takes_snapshot = consensus.node.restoring_index or consensus.begun_anew_at != snapshot_index
        is_steady = consensus.node.term == term and not (takes_snapshot or machine.is_closing)
        return index if has_ticked and is_steady else 0

    async def _ask_for_ever(self) -> None:
        path = "/etcdserverpb.Maintenance/Status"
        while not self.is_stopped:
            await asyncio.sleep(4 * self._random.random())
            machine = self._random.choice(self._cluster.machines)
            address, member = machine.client_address, machine.member
            synced = 0 if member is None else await self._noticed_index(machine, member)
            try:
                status = await unary(self._around, address, path, StatusRequest(), StatusResponse, 3.0)
            except CallFailed:
                continue
            if member is None or machine.member is not member:
                continue
            # `raftIndex` stays with a stalled log, so the applied index may exceed it.
            highest = max(status.raftIndex, status.raftAppliedIndex)
            if (
                status.raftIndex < synced
                or highest > member.committed_index
                or status.dbSizeInUse > status.dbSize
            ):
                raise Violation(f"the status of {address} is impossible: {' '.join(str(status).split())}")
