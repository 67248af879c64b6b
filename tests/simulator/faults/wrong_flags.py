"""An operator who starts a member with wrong flags. It must exit, name the cause, and write no log."""

from __future__ import annotations

import asyncio

from tests.clusters.history import Violation
from tests.simulator.world.cluster import Cluster
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

EXIT_SECONDS = 60.0  # each peer may let a question time out


class Mistakes:
    """Uses a `machine` outside the cluster's pool, until `is_stopped` is set. `run` raises Violation."""

    def __init__(self, around: Surroundings, cluster: Cluster, machine: Machine) -> None:
        self._cluster = cluster
        self._machine = machine
        self._random = around.chance
        self.is_stopped = False

    async def run(self) -> None:
        machine, world = self._machine, self._cluster.world
        while not self.is_stopped:
            await asyncio.sleep(6 * self._random.random())
            state, initial, causes = self._mistake()
            machine.settings = {"initial_cluster_state": state, "initial_cluster": initial}
            machine.start()
            end = world.now + EXIT_SECONDS
            while machine.is_up and world.now < end:
                await asyncio.sleep(0.5)
            is_named = any(cause in str(machine.failure) for cause in causes)
            if not is_named or any(machine.disk.root.rglob("*.wal")):
                raise Violation(f"a start as {state} with {initial} ends with {machine.failure!r}")

    def _mistake(self) -> tuple[str, str, tuple[str, ...]]:
        """Return a cluster state, a list of members, and the causes that a refusal may name."""
        name, url = self._machine.name, self._machine.peer_url
        members = self._cluster.initial_cluster().split(",")
        state = self._random.choice(("new", "existing"))
        not_added = "error validating peerURLs", "cannot fetch cluster info"
        return self._random.choice(
            (
                (state, ",".join(members), ("couldn't find local name",)),
                (state, f"{name}={url},twin={url}", ("has duplicate url",)),
                (state, f"{name}=nowhere", ("error setting up initial cluster",)),
                ("new", f"{name}=http://10.0.9.9:2380", ("--initial-advertise-peer-urls",)),
                ("existing", ",".join([*members, f"{name}={url}"]), not_added),
                ("existing", ",".join([*members[1:], f"{name}={url}"]), not_added),
            )
        )
