"""Clients that renew their leases in time, through any member, and others that revoke or abandon theirs.

They are for runs in which only disks fail. Every renewal then reaches a leader in time, so no lease may end.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress

from pyetcd.proto.rpc_pb2 import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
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
FOR_GOOD_SECONDS = 3600


async def granted(around: Surroundings, machine: Machine, ttl: int, lease: int = 0) -> LeaseGrantResponse:
    request = LeaseGrantRequest(ID=lease, TTL=ttl)
    return await unary(around, machine.client_address, GRANT, request, LeaseGrantResponse, CALL_SECONDS)


async def revoke(around: Surroundings, machine: Machine, lease: int) -> None:
    path, request = LEASE + "LeaseRevoke", LeaseRevokeRequest(ID=lease)
    await unary(around, machine.client_address, path, request, LeaseRevokeResponse, CALL_SECONDS)


class Keeper:
    """Renews leases on one stream after each pause, as Go's client does, however late the answers are.

    They must confirm its own leases but none that was gone when it asked. They must come in order, unless the
    client says that it is one which matches them by ID.
    """

    def __init__(self, around: Surroundings, machine: Machine, leases: Sequence[int], pause: float) -> None:
        self._around = around
        self._address = machine.client_address
        self._leases = leases
        self._pause = pause
        self._stream = Stream(around, self._address, KEEP_ALIVE)
        self._asked: deque[tuple[int, bool | None]] = deque()  # each lease, and whether it must exist

    async def run(self) -> None:
        while True:
            if await self._has_ended():
                self._stream = Stream(self._around, self._address, KEEP_ALIVE)
                self._asked.clear()
            for lease in self._leases:
                self.renew(lease, exists=True)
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
            self.renew(NEVER_GRANTED, exists=False)

    def renew(self, lease: int, exists: bool | None = None) -> None:
        self._asked.append((lease, exists))
        self._stream.send(LeaseKeepAliveRequest(ID=lease))

    async def _has_ended(self) -> bool:
        """Check the answers that have come, and return whether the member has ended the stream."""
        try:
            while True:
                answer = LeaseKeepAliveResponse.FromString(await self._stream.receive(0.0))
                at = [lease for lease, _ in self._asked].index(answer.ID) if self._around.agent else 0
                lease, exists = self._asked[at]
                del self._asked[at]
                assert lease == answer.ID, f"a stream answers for lease {answer.ID} in place of {lease}"
                assert exists in (None, answer.TTL > 0), f"lease {lease} is told a TTL of {answer.TTL}"
        except CallFailed as error:
            return error.call is None


async def renew_revoked(
    around: Surroundings, machines: Sequence[Machine], keepers: Sequence[Keeper], ttl: int
) -> None:
    """Keep revoking leases, and renewing each just afterwards on the streams of other leases."""
    chance = around.chance
    while True:
        with suppress(CallFailed):
            lease = (await granted(around, chance.choice(machines), ttl)).ID
            await asyncio.sleep(chance.uniform(0.0, ttl / 2))
            await revoke(around, chance.choice(machines), lease)
            for keeper in keepers:
                keeper.renew(lease, exists=False)
        await asyncio.sleep(chance.random())


async def reuse_ids(
    around: Surroundings, machines: Sequence[Machine], ttl: int, kept: Callable[[int], None]
) -> None:
    """Keep revoking a lease shortly before it expires, and granting its ID for good. `kept` gets the ID."""
    chance = around.chance
    while True:
        machine = chance.choice(machines)
        with suppress(CallFailed):
            lease = (await granted(around, machine, ttl)).ID
            await asyncio.sleep(ttl + chance.uniform(-1.0, 2.0))  # a lagging leader begins its time late
            await revoke(around, machine, lease)
            kept((await granted(around, machine, FOR_GOOD_SECONDS, lease)).ID)
        await asyncio.sleep(chance.random())
