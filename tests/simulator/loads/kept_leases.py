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
from tests.simulator.loads.leases import GRANT, LEASE, NEVER_GRANTED
from tests.simulator.world.client import CallFailed, Stream, unary
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

KEEP_ALIVE = LEASE + "LeaseKeepAlive"
CALL_SECONDS = 20.0
SESSION_SECONDS = 30


async def granted(around: Surroundings, machine: Machine, ttl: int) -> LeaseGrantResponse:
    request = LeaseGrantRequest(TTL=ttl)
    return await unary(around, machine.client_address, GRANT, request, LeaseGrantResponse, CALL_SECONDS)


class Keeper:
    """Renews leases on one stream after each pause, as Go's client does, whatever becomes of the answers."""

    def __init__(self, around: Surroundings, machine: Machine, leases: Sequence[int], pause: float) -> None:
        self._around = around
        self._address = machine.client_address
        self._leases = leases
        self._pause = pause
        self._stream = Stream(around, self._address, KEEP_ALIVE)

    async def run(self) -> None:
        while True:
            if await _has_ended(self._stream):
                self._stream = Stream(self._around, self._address, KEEP_ALIVE)
            for lease in self._leases:
                self.renew(lease)
            await asyncio.sleep(self._pause)

    async def begin_sessions(self, machines: Sequence[Machine]) -> None:
        """Keep renewing a lease on the same stream as soon as any member has granted it."""
        chance = self._around.chance
        while True:
            await asyncio.sleep(chance.uniform(1.0, 4.0))
            with suppress(CallFailed):
                self.renew((await granted(self._around, chance.choice(machines), SESSION_SECONDS)).ID)

    async def renew_unknown(self) -> None:
        """Keep renewing a lease that never existed."""
        while True:
            await asyncio.sleep(self._around.chance.uniform(1.0, 8.0))
            self.renew(NEVER_GRANTED)

    def renew(self, lease: int) -> None:
        self._stream.send(LeaseKeepAliveRequest(ID=lease))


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
