"""A member asks to be healed while a voter that the quorum needs is down or differs."""

from __future__ import annotations

import asyncio
import random

from pyetcd.proto.rpc_pb2 import PutRequest
from pyetcd.store.cluster.datadir import DataDir
from pyetcd.store.storage.files import OsFiles
from tests.clusters.history import Violation
from tests.simulator.checks.autopilot_rules import moved_aside
from tests.simulator.faults.damage import UNASKED
from tests.simulator.faults.injection import garbled
from tests.simulator.world.cluster import Cluster
from tests.simulator.world.machine import Machine

ASKING_SECONDS = 12.0


async def ask_without_a_sound_quorum(cluster: Cluster, choice: random.Random) -> None:
    """Raise Violation if the autopilot acts. The cluster must be restored afterwards."""
    if not (cluster.is_piloted and cluster.is_complete() and len(cluster.machines) >= 3):
        return
    applicant, unsound, *others = choice.sample(cluster.machines, len(cluster.machines))
    sound = others[: len(cluster.machines) // 2]
    image = garbled(applicant, choice.choice(("/snap/db", ".wal")))
    cluster.is_abandoned = cluster.journal.is_damaged = True
    cluster.roll_back(applicant, image)
    for machine in [applicant, *others[len(sound) :]]:
        machine.is_out = True  # a restart after an earlier fault may still be due
        machine.kill()
    await asyncio.sleep(ASKING_SECONDS / 2)  # for an election, and for snapshots that would undo a difference
    if choice.random() < 0.3 or not await _make_differ(unsound, sound[0]):
        unsound.is_out = True
        unsound.kill()
    applicant.is_out = False
    cluster.start(applicant)
    await asyncio.sleep(ASKING_SECONDS)
    has_removed = any(each.member and set(each.member.cluster.removed) - cluster.removed for each in sound)
    has_given_up = OsFiles().exists(DataDir(applicant.data_dir).forgotten)
    if has_removed or has_given_up or moved_aside(applicant, image):
        raise Violation(f"the autopilot heals {applicant.name}, though {unsound.name} is down or differs")


async def _make_differ(machine: Machine, sound: Machine) -> bool:
    """Add a revision that no entry asked for. Return whether a write has followed, so that hashes show it."""
    member, other = machine.member, sound.member
    if member is None or machine.around is None or other is None:
        return False
    machine.around.loop.call_soon(member.store.put, PutRequest(key=UNASKED))
    await asyncio.sleep(0.1)
    revision = member.store.revision
    await asyncio.sleep(1.0)
    return other.store.revision > revision
