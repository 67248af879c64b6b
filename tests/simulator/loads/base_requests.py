"""Asks members for bases over HTTP, as `etcdctl archive base` does. That changes the writer at any time.

Between the requests, the store throttles and loses answers at a drawn rate.
"""

from __future__ import annotations

import asyncio

from pyetcd.server.api.routes import ARCHIVE_BASE
from tests.simulator.world.cluster import Cluster
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings
from tests.simulator.world.wire import Server, Wake


class BaseRequests:
    """Asks until `is_stopped` is set. The final checks find a request that is never served."""

    def __init__(self, around: Surroundings, cluster: Cluster) -> None:
        self._cluster = cluster
        self._random = around.chance
        self._wire = Server(around, Wake(around), [], None)
        self._trouble_rate = 0.0
        self.is_stopped = False

    async def run(self) -> None:
        store = self._cluster.archive
        store.throttles = store.loses_answer = store.repeats = self._meets_trouble
        while not self.is_stopped:
            self._trouble_rate = self._random.choice((0.0, 0.0, 0.02, 0.1, 1.0))
            self.ask(self._random.choice(self._cluster.machines))
            await asyncio.sleep(20 * self._random.random())

    def _meets_trouble(self, name: str = "") -> bool:
        return not self.is_stopped and self._random.random() < self._trouble_rate

    def ask(self, machine: Machine) -> None:
        self._wire.drain(100)
        self._wire.dial(machine.client_address, "POST", ARCHIVE_BASE, (), timeout=3.0)
