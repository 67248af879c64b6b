"""A client that reads at one member what another has just acknowledged.

It finds stale reads in windows that are too short for the other clients, so it hurries while the membership
changes.
"""

from __future__ import annotations

import asyncio

from pyetcd.proto.rpc_pb2 import PutRequest, PutResponse, RangeRequest, RangeResponse
from tests.clusters.history import Violation
from tests.simulator.world.client import CallFailed, unary
from tests.simulator.world.cluster import Cluster
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

KEY = b"echo"
KV = "/etcdserverpb.KV/"
HURRY_SECONDS = 2.0  # after a change was asked for


class Echo:
    """Writes and reads until `is_stopped` is set. `run` raises Violation."""

    def __init__(self, around: Surroundings, cluster: Cluster) -> None:
        self._around = around
        self._cluster = cluster
        self._random = around.chance
        self.is_stopped = False

    async def run(self) -> None:
        await asyncio.gather(self._ask(), self._ask())

    async def _ask(self) -> None:
        cluster = self._cluster
        while not self.is_stopped:
            is_changing = cluster.world.now < cluster.changed_at + HURRY_SECONDS
            await asyncio.sleep(self._random.random() * (0.04 if is_changing else 0.6))
            try:
                await self._once(self._random.choice(cluster.machines), self._random.choice(cluster.machines))
            except CallFailed:
                pass

    async def _once(self, writer: Machine, reader: Machine) -> None:
        around = self._around
        put = await unary(around, writer.client_address, KV + "Put", PutRequest(key=KEY), PutResponse, 0.5)
        asked, request = around.world.now, RangeRequest(key=KEY)
        found = await unary(around, reader.client_address, KV + "Range", request, RangeResponse, 0.5)
        if not found.kvs or found.kvs[0].mod_revision < put.header.revision:
            raise Violation(
                f"a stale read at {asked:.3f}: {writer.name} has acknowledged revision "
                f"{put.header.revision}, and {reader.name} answers from {found.header.revision}"
            )
