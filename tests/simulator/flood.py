"""A greedy writer: bursts of puts on one connection, many of them given up. Beside it, a check of the bounds.

That light clients are served meanwhile is checked by `availability`.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

from history import Violation

from pyetcd.member.member import Member
from pyetcd.member.replication import window
from pyetcd.member.replication.fair_queue import ENTRY_BYTES
from pyetcd.proto.rpc_pb2 import PutRequest, PutResponse
from simulator.client import CallFailed, unary
from simulator.cluster import Cluster
from simulator.surroundings import Surroundings

BURST_BYTES_MAX = 400_000
LOOK_SECONDS = 0.01
UNQUEUED_BYTES = 16 << 10  # for revocations, checkpoints and changes of members, which do not queue


class Flood:
    """`around` is a machine of its own, so that it has a connection of its own. `run` raises Violation."""

    def __init__(self, around: Surroundings, cluster: Cluster, clients: Surroundings) -> None:
        self._around = around
        self._cluster = cluster
        self._clients = clients  # whose login it borrows
        self.is_stopped = False

    async def run(self) -> None:
        chance = self._around.chance
        while not self.is_stopped:
            await asyncio.sleep(chance.uniform(2.0, 15.0))
            if self._cluster.is_lulled:
                continue
            size = chance.choice((10, 3000, 20_000))
            address = chance.choice(self._cluster.machines).client_address
            count = min(BURST_BYTES_MAX // size, 100)
            burst = asyncio.gather(*(self._put(address, size) for _ in range(count)))
            while not burst.done():
                await asyncio.sleep(LOOK_SECONDS)
                for machine in self._cluster.machines:
                    if machine.member is not None:
                        _check_pipeline(machine.name, machine.member)
            burst.result()

    async def _put(self, address: str, size: int) -> None:
        request = PutRequest(key=b"flood", value=bytes(size))
        seconds, login = self._around.chance.choice((0.02, 0.3, 2.0)), self._clients.metadata
        with suppress(CallFailed):
            await unary(self._around, address, "/etcdserverpb.KV/Put", request, PutResponse, seconds, login)


def _check_pipeline(name: str, member: Member) -> None:
    node = member.consensus.node
    used = node.unapplied_bytes if node.is_leader else member.consensus.pipeline_bytes
    most = 2 * window.WINDOW_BYTES + member.config.max_request_bytes + ENTRY_BYTES + UNQUEUED_BYTES
    if used > most:
        raise Violation(f"{name} has {used} bytes in raft's pipeline, and may have {most}")
