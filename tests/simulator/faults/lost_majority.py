"""All members but one lose their data at once, and run on with the autopilot.

It must wait, because the quorum is lost. Once the operator has forced a new cluster on the last copy, it must
bring those back that are empty. The forced start has removed the others, which stay out with their old data.
If a learner reports that the data does not fit its quota, the operator raises that, as the log advises.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Iterable

from pyetcd.store.cluster.datadir import DataDir, move_aside
from pyetcd.store.cluster.members import Member
from pyetcd.store.storage.files import OsFiles
from tests.clusters.history import Violation
from tests.simulator.checks.autopilot_rules import Image, check_kept, moved_aside
from tests.simulator.faults.injection import garbled
from tests.simulator.world.cluster import Cluster
from tests.simulator.world.machine import Machine

RETURN_SECONDS = 30.0  # for each member
QUOTA_ADVICE = b"delete keys and compact, or raise --quota-backend-bytes"


class Stranding:
    """The cluster must be complete. Both steps raise Violation."""

    def __init__(self, cluster: Cluster, survivor: Machine, choice: random.Random) -> None:
        self._cluster = cluster
        self._survivor = survivor
        self._choice = choice
        self._left: dict[Machine, tuple[Image, dict[str, object]]] = {}  # with their disks and flags

    async def begin(self) -> None:
        """Strand the others, let them try for a while, and kill them."""
        cluster, survivor = self._cluster, self._survivor
        cluster.look()
        cluster.is_abandoned = True
        images = {survivor: survivor.disk.image()}
        for machine in cluster.machines:
            if machine is not survivor:
                ending = self._choice.choice(("", "/snap/db", ".wal"))
                images[machine] = garbled(machine, ending) if ending else {}
                cluster.roll_back(machine, images[machine])
                self._left[machine] = images[machine], machine.settings
        for machine in self._left:
            cluster.start(machine)
        await asyncio.sleep(self._choice.uniform(2.0, 15.0))
        if survivor.member is None or _seats(survivor.member.cluster.list()) != _seats(cluster.roster):
            raise Violation(f"the autopilot has changed a cluster without a quorum: {survivor}")
        for machine, image in images.items():
            if moved_aside(machine, image) or (machine.member is not None and machine is not survivor):
                raise Violation(f"{machine.name} has given up its data, or runs without, beside no quorum")
        for machine in self._left:
            machine.is_out = True
            machine.kill()

    async def end(self) -> None:
        """Start the others as they were, beside the survivor's new cluster."""
        cluster, member = self._cluster, self._survivor.member
        assert member is not None, "it serves"
        cluster.is_abandoned = True
        for machine, (_, settings) in self._left.items():
            machine.is_out, machine.settings = False, settings
            cluster.machines.append(machine)
            cluster.start(machine)
        await asyncio.sleep(self._choice.uniform(0.0, 15.0))
        for machine, (image, _) in self._left.items():
            if image:
                if moved_aside(machine, image) or machine.member is not None:
                    raise Violation(f"{machine.name} was removed, and has come back with its old directory")
                machine.lose_power()
                move_aside(OsFiles(), DataDir(machine.data_dir, machine.wal_dir), 0)
                cluster.start(machine)
        end = cluster.world.now + RETURN_SECONDS * cluster.slowness * len(self._left)
        while len(member.cluster.voters()) < len(cluster.machines):
            if cluster.world.now > end:
                raise Violation(f"the autopilot does not bring all members back by {end:.3f}")
            lines_read = len(cluster.journal.lines)
            await asyncio.sleep(0.1)
            self._follow_quota_advice(lines_read)
        for machine, (image, _) in self._left.items():
            check_kept(machine, image)
            machine.has_lost_data = False
        await asyncio.sleep(0.5)  # `Healing` skips the lines of this time
        cluster.is_abandoned = False
        cluster.look()

    def _follow_quota_advice(self, lines_read: int) -> None:
        """Restart each learner with a larger quota that has just asked for one. Others wait behind it."""
        cluster = self._cluster
        asking = {name for _, name, _, line in cluster.journal.lines[lines_read:] if QUOTA_ADVICE in line}
        for machine in self._left:
            member = machine.member
            if machine.name in asking and member is not None and member.is_learner:
                machine.own_settings["quota_backend_bytes"] = 2 * member.backend.size_bytes
                machine.stop()
                cluster.start(machine)


def _seats(members: Iterable[Member]) -> list[Member]:
    """Leave out what members publish about themselves. Such an entry may have been on its way."""
    return [member._replace(name="", client_urls=()) for member in members]
