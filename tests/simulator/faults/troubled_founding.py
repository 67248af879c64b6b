"""Starts a new cluster in which founders come late, or lose power in their first start."""

from __future__ import annotations

import random

from tests.simulator.world.cluster import Cluster
from tests.simulator.world.machine import Machine

LATE_SECONDS = 8.0
CHANGES_OF_A_START = 60  # on the disk, up to and beyond the first entries


def found_with_trouble(cluster: Cluster, choice: random.Random) -> None:
    """Return once each founder has been started for the last time."""

    def start(machine: Machine) -> None:
        at = choice.choice((0.0, LATE_SECONDS * choice.random()))
        if choice.random() < 0.5 and not cluster.settings["unsafe_no_fsync"]:
            cluster.world.after(at, _start_until_cut, cluster, machine, choice.randrange(CHANGES_OF_A_START))
            at += 2 * choice.random()
            cluster.world.after(at, machine.lose_power)
        cluster.world.after(at + 0.01, cluster.start, machine)

    cluster.found(start)
    cluster.world.advance(cluster.world.now + LATE_SECONDS + 3)


def _start_until_cut(cluster: Cluster, machine: Machine, changes: int) -> None:
    machine.disk.cut_after = changes
    cluster.start(machine)
