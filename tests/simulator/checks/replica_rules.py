"""Watches that the replicas of a run stay learners, and raise no alarm.

`Reconfiguring` adds them. They are among `Cluster.machines`, so all loads, faults and other checks reach them
as they reach a follower.
"""

from __future__ import annotations

import asyncio

from tests.clusters.history import Violation
from tests.simulator.world.cluster import Cluster

POLL_SECONDS = 0.1
RAISING = b"raising alarm"


async def watch_replicas(cluster: Cluster) -> None:
    """Run until cancelled. Raises Violation."""
    replicas = {machine.name: machine for machine in cluster.pool if machine.is_replica}
    read = len(cluster.journal.lines)
    while True:
        await asyncio.sleep(POLL_SECONDS)
        for name, machine in replicas.items():
            if (listed := cluster.listed(machine)) is not None and not listed.is_learner:
                raise Violation(f"a replica is promoted unasked: {name}, {cluster.world.now:.3f}")
        lines, read = cluster.journal.lines[read:], len(cluster.journal.lines)
        for at, name, _, line in lines:
            if name in replicas and RAISING in line:
                raise Violation(f"a replica raises an alarm: {name}, {at:.3f}")
