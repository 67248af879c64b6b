"""Watches the autopilot of a random run. `lost_majority` checks that it leaves a lost quorum alone.

* It costs no quorum: it removes no member that has served, unless that is the one that has lost its data.
* It costs no last copy: data is moved aside only once its ID is removed, and outlasts the healing.
* It costs no write, which the checks of the clients' history show.
"""

from __future__ import annotations

import asyncio
from pathlib import Path

from pyetcd.store.storage.wal.segments import ASIDE
from tests.clusters.history import Violation
from tests.simulator.world.cluster import Cluster
from tests.simulator.world.machine import Machine

POLL_SECONDS = 0.1
MOVED = b"moved the data to"

Image = dict[str, bytes | None]


class Healing:
    """Ends `cluster.lost` when that member is well again, and touches nothing. `run` raises Violation."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._ran_as: dict[str, int] = {}  # the latest ID of each machine
        self._lines = 0  # of the journal, that have been read

    async def run(self) -> None:
        cluster = self._cluster
        if cluster.removed:
            raise Violation("the autopilot has replaced a founder, which has lost nothing")
        while True:
            await asyncio.sleep(POLL_SECONDS)
            cluster.look()
            lines, self._lines = cluster.journal.lines[self._lines :], len(cluster.journal.lines)
            if cluster.is_abandoned:
                continue
            if sound := (cluster.removed & cluster.served) - cluster.expendable:
                raise Violation(f"the autopilot has removed {min(sound):x}, which has lost nothing")
            with_data = cluster.served - cluster.removed
            if cluster.lost is not None and not cluster.lost_image:
                # If no peer answers, an emptied member begins a log. It moves that aside once one does.
                with_data -= {cluster.lost.member_id}
            for at, name, _, line in lines:
                if MOVED in line and self._ran_as.get(name, 0) in with_data:
                    raise Violation(f"{name} has moved the data of a listed member aside at {at:.3f}")
            self._ran_as |= {each.name: each.member.id for each in cluster.machines if each.member}
            if cluster.lost is not None:
                self._follow(cluster.lost)

    def _follow(self, machine: Machine) -> None:
        cluster = self._cluster
        listed, image = cluster.listed(machine), cluster.lost_image
        aside = moved_aside(machine, image)
        if machine.member_id not in cluster.removed:
            if aside and image:
                raise Violation(f"{machine.name} has moved its data aside before its removal: {aside[0]}")
            if self._has_caught_up(machine):
                cluster.lost, machine.has_lost_data = None, False
        elif listed is not None and listed.client_urls and (machine.is_replica or not listed.is_learner):
            check_kept(machine, image)
            machine.member_id, cluster.lost, machine.has_lost_data = listed.id, None, False
            machine.is_removed = False

    def _has_caught_up(self, machine: Machine) -> bool:
        """Only a leader that remembers its acknowledgements notices a rollback. Under another one, the member
        fetches what it lacks like any follower, and has all of it once it has published itself."""
        member = machine.member
        if member is None or not machine.is_ready or member.peers.suspects_log_loss:
            return False
        if self._cluster.journal.is_damaged or member.id != machine.member_id:
            return False
        if not self._cluster.lost_image:
            raise Violation(f"{machine.name} serves under its old ID with an empty disk")
        return True


def moved_aside(machine: Machine, image: Image) -> list[Path]:
    """What has been moved aside since the disk was left with `image`."""
    return [path for path in machine.disk.root.rglob("*") if ASIDE in str(path) and str(path) not in image]


def check_kept(machine: Machine, image: Image) -> None:
    """Raise Violation unless a healed member still has the log and the database of `image`."""
    kept = {_former(path) for path in moved_aside(machine, image)}
    for name in (".wal", "/snap/db"):
        had = {path for path in image if path.endswith(name) and ASIDE not in path}
        if had and not any(path.endswith(name) for path in kept):
            raise Violation(f"{machine.name} has not kept {min(had)}")
    if gone := [path for path in image if ASIDE in path and not Path(path).exists()]:
        raise Violation(f"{machine.name} has deleted {gone[0]}")


def _former(path: Path) -> str:
    """The name of a log segment of `--wal-dir` has the suffix itself."""
    return str(path.with_name(path.name.partition(ASIDE)[0]))
