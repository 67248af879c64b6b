"""Watches the autopilot of a random run, in which no operator changes the membership.

* It costs no quorum: every member but the one that has lost its data stays a voter, under its ID.
* It costs no last copy: data is moved aside only once its ID is removed, and outlasts the healing.
* It costs no write, which the checks of the clients' history show.
"""

from __future__ import annotations

import asyncio
from pathlib import Path

from history import Violation

from pyetcd.storage.wal.segments import ASIDE
from simulator.cluster import Cluster
from simulator.machine import Machine

LOOK_SECONDS = 0.1


class Healing:
    """Ends `cluster.lost` when that member is well again, and touches nothing. `run` raises Violation."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    async def run(self) -> None:
        cluster = self._cluster
        if cluster.removed:
            raise Violation("the autopilot has replaced a founder, which has lost nothing")
        while True:
            await asyncio.sleep(LOOK_SECONDS)
            cluster.look()
            for machine in cluster.machines:
                if machine is cluster.lost:
                    self._follow(machine)
                elif not cluster.is_voter(machine):
                    raise Violation(f"the autopilot has removed {machine.name}, which has lost nothing")

    def _follow(self, machine: Machine) -> None:
        cluster = self._cluster
        listed, image = cluster.listed(machine), cluster.lost_image
        aside = [
            path for path in machine.disk.root.rglob("*") if ASIDE in str(path) and str(path) not in image
        ]
        if machine.member_id not in cluster.removed:
            if aside:
                raise Violation(f"{machine.name} has moved its data aside before its removal: {aside[0]}")
            if self._has_caught_up(machine):
                cluster.lost, machine.has_lost_data = None, False
        elif listed is not None and not listed.is_learner:
            kept = {_former(path) for path in aside}
            for name in (".wal", "/snap/db"):
                had = {path for path in image if path.endswith(name) and ASIDE not in path}
                if had and not any(path.endswith(name) for path in kept):
                    raise Violation(f"{machine.name} has not kept {min(had)}")
            if gone := [path for path in image if ASIDE in path and not Path(path).exists()]:
                raise Violation(f"{machine.name} has deleted {gone[0]}")
            machine.member_id, cluster.lost, machine.has_lost_data = listed.id, None, False

    def _has_caught_up(self, machine: Machine) -> bool:
        """Only a leader that remembers its acknowledgements notices a rollback. Under another one, the member
        fetches what it lacks like any follower, and has all of it once it has published itself."""
        member = machine.member
        if member is None or not machine.is_ready or member.peers.is_accused:
            return False
        if not self._cluster.lost_image:
            raise Violation(f"{machine.name} serves under its old ID with an empty disk")
        return True


def _former(path: Path) -> str:
    """The name of a log segment of `--wal-dir` has the suffix itself."""
    return str(path.with_name(path.name.partition(ASIDE)[0]))
