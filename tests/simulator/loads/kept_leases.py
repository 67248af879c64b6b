"""Clients that renew their leases in time, through any member, and others that revoke or abandon theirs.

They are for runs in which only disks fail. Every renewal then reaches a leader in time, so no lease may end.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress

from pyetcd.proto.rpc_pb2 import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseKeepAliveRequest,
    LeaseRevokeRequest,
    LeaseRevokeResponse,
)
from tests.simulator.loads.leases import GRANT, LEASE
from tests.simulator.world.client import CallFailed, Stream, unary
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

KEEP_ALIVE = LEASE + "LeaseKeepAlive"
CALL_SECONDS = 20.0


async def granted(around: Surroundings, machine: Machine, ttl: int) -> LeaseGrantResponse:
    request = LeaseGrantRequest(TTL=ttl)
    return await unary(around, machine.client_address, GRANT, request, LeaseGrantResponse, CALL_SECONDS)


async def keep_alive(around: Surroundings, machine: Machine, leases: Sequence[int], pause: float) -> None:
    """Renew leases on one stream after each pause, as Go's client does, whatever becomes of the answers."""
    stream = Stream(around, machine.client_address, KEEP_ALIVE)
    while True:
        if await _has_ended(stream):
            stream = Stream(around, machine.client_address, KEEP_ALIVE)
        for lease in leases:
            stream.send(LeaseKeepAliveRequest(ID=lease))
        await asyncio.sleep(pause)


async def _has_ended(stream: Stream) -> bool:
    """Read the answers that have come, and return whether the member has ended the stream."""
    try:
        while True:
            await stream.receive(0.0)
    except CallFailed as error:
        return error.call is None


async def renew_revoked(around: Surroundings, machines: Sequence[Machine], ttl: int) -> None:
    """Keep revoking leases, and renewing each just afterwards. `checks/renewal_rules` judges the answers."""
    chance = around.chance
    while True:
        with suppress(CallFailed):
            lease = (await granted(around, chance.choice(machines), ttl)).ID
            await asyncio.sleep(chance.uniform(0.0, ttl / 2))
            address, request = chance.choice(machines).client_address, LeaseRevokeRequest(ID=lease)
            await unary(around, address, LEASE + "LeaseRevoke", request, LeaseRevokeResponse, CALL_SECONDS)
            stream = Stream(around, chance.choice(machines).client_address, KEEP_ALIVE)
            stream.send(LeaseKeepAliveRequest(ID=lease))
            with suppress(CallFailed):
                await stream.receive(CALL_SECONDS)
            stream.close()
        await asyncio.sleep(chance.random())
