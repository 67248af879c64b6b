"""Moves the leadership away from a slow disk. (`member.leadership.stalled_leader` deals with one that hangs.)

The leader times single entries from their append until its own log and each voter acknowledge them. So Go
members are measured too. A voter's time includes the network, which errs on the side of staying.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence
from statistics import median

from pyetcd.member.member import Member
from pyetcd.proto.errors import EtcdError
from pyetcd.server.autopilot.decisions import PROBES, Probe, choose_transferee
from pyetcd.server.autopilot.logbook import Action, Logbook

PAUSE_SECONDS = 0.5  # between probes
POLL_SECONDS = 0.02  # the resolution of a probe
IDLE_SECONDS = 10.0  # so long a probe waits for an entry
REST_SECONDS = 120.0  # after an attempt to move


async def leave_slow_disks(member: Member, logbook: Logbook) -> None:
    """Probe the disks while this member leads, and hand over to a voter that is much faster."""
    node = member.consensus.node
    probes: deque[Probe] = deque(maxlen=PROBES)
    term = 0
    last_index = 0
    while True:
        await asyncio.sleep(PAUSE_SECONDS)
        if not node.is_leader or node.term != term:
            probes.clear()
        has_written = node.last_index != last_index
        term = node.term
        last_index = node.last_index
        if not has_written or len(member.cluster.members) < 2:
            continue
        probe = await _probe(member)
        if probe is None:
            continue
        probes.append(probe)
        transferee = await _choose_well_connected(member, probes)
        if transferee is None:
            continue
        sync_seconds = median(each.own_seconds for each in probes)
        await _transfer_leadership(member, logbook, transferee, sync_seconds)
        probes.clear()
        await asyncio.sleep(REST_SECONDS)


async def _choose_well_connected(member: Member, probes: Sequence[Probe]) -> int | None:
    """Return the best of the much faster voters that reach all voters which this member reaches, or None."""
    passed_over: set[int] = set()

    def choose(ids: Sequence[int]) -> int:
        return member.succession.choose([id for id in ids if id not in passed_over])

    while (id := choose_transferee(probes, choose)) and await member.links.why_worse_connected(id):
        passed_over.add(id)
    return id


async def _transfer_leadership(member: Member, logbook: Logbook, id: int, sync_seconds: float) -> None:
    """Try to make the voter `id` the leader, and record the outcome."""
    why = f"its own syncs took {1000 * sync_seconds:.0f} ms, far longer"
    try:
        await member.transfer.move(id)
    except EtcdError as error:
        logbook.note(Action.WAIT, f"could not hand the leadership to {id:x} ({error.message}), though {why}")
    else:
        logbook.note(Action.MOVE_LEADER, f"handed the leadership to {id:x}, because {why}")


async def _probe(member: Member) -> Probe | None:
    """Time the next entry. Return None if none comes, or if this member does not lead."""
    node = member.consensus.node
    clock = asyncio.get_running_loop().time
    last = node.last_index
    before = clock()
    end = before + IDLE_SECONDS
    while node.last_index == last:
        before = clock()
        if before > end or not node.is_leader:
            return None
        await asyncio.sleep(POLL_SECONDS)
    # The leader's time is rounded down and the others' up, so that a late poll blames no disk.
    seen = clock()
    own_seconds = 0.0
    others: dict[int, float] = {}
    while True:
        progress = node.progress()
        if node.id not in progress:
            return None
        for id, each in progress.items():
            if id != node.id and each.match > last and not each.is_learner:
                others.setdefault(id, clock() - before)
        if progress[node.id].match > last:
            return Probe(own_seconds, others)
        own_seconds = clock() - seen
        await asyncio.sleep(POLL_SECONDS)
