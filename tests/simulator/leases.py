"""Simulated clients that hold leases and locks, and checks of these guarantees:

* A lease does not expire early: its key lives for at least the returned TTL after the renewal was sent.
* A lock has one holder at a time. A client holds it from the response until it unlocks, or until its lease
  may have expired.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise

from history import Violation

from pyetcd.proto.lock_pb2 import LockRequest, LockResponse, UnlockRequest, UnlockResponse
from pyetcd.proto.rpc_pb2 import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
    PutRequest,
    PutResponse,
)
from simulator.client import CallFailed, Stream, unary
from simulator.load import Watcher
from simulator.machine import Machine
from simulator.surroundings import Surroundings

LOCK = b"the lock"
CLOCK_ERROR = 0.01  # tolerated drift between the clocks of clients and members, in percent
GRANT, PUT = "/etcdserverpb.Lease/LeaseGrant", "/etcdserverpb.KV/Put"


@dataclass(slots=True)
class Held:
    """A lease as its client sees it: guaranteed to live until `until`."""

    id: int
    until: float


class Holder:
    """Takes leases, keeps them for a while, and asks for the lock with some."""

    def __init__(self, around: Surroundings, members: Sequence[Machine], number: int) -> None:
        self._around = around
        self._members = members
        self._number = number
        self._random = around.chance
        self._count = 0
        self.keys: dict[bytes, Held] = {}  # keys attached to leases
        self.locked: list[tuple[float, float]] = []  # from when to when this client surely held the lock
        self.is_stopped = False

    def _now(self) -> float:
        return self._around.world.now

    def _any(self) -> str:
        return self._random.choice(self._members).client_address

    async def run(self) -> None:
        while not self.is_stopped:
            try:
                await self._once()
                continue
            except CallFailed:
                pause = 0.5 * self._random.random()
            await asyncio.sleep(pause)

    async def _once(self) -> None:
        ttl = self._random.choice((2, 3, 5))
        asked = self._now()
        answer = await unary(
            self._around, self._any(), GRANT, LeaseGrantRequest(TTL=ttl), LeaseGrantResponse, 2.0
        )
        held = Held(answer.ID, asked + answer.TTL)
        keeping = asyncio.get_running_loop().create_task(self._keep(held, self._random.random() * 15))
        try:
            if self._random.random() < 0.5:
                await self._put(held)
            else:
                await self._lock(held)
            await keeping
        finally:
            keeping.cancel()

    async def _put(self, held: Held) -> None:
        """Put a key that is attached to the lease."""
        self._count += 1
        key = b"leased/%d-%d" % (self._number, self._count)
        self.keys[key] = held
        request = PutRequest(key=key, value=b"%d" % held.id, lease=held.id)
        await unary(self._around, self._any(), PUT, request, PutResponse, 2.0)

    async def _lock(self, held: Held) -> None:
        request = LockRequest(name=LOCK, lease=held.id)
        timeout = self._random.choice((0.5, 2.0, 8.0))
        answer = await unary(self._around, self._any(), "/v3lockpb.Lock/Lock", request, LockResponse, timeout)
        begun = self._now()
        await asyncio.sleep(self._random.random())
        ended = min(self._now(), held.until)
        if ended > begun:
            self.locked.append((begun, ended))
        unlock = UnlockRequest(key=answer.key)
        await unary(self._around, self._any(), "/v3lockpb.Lock/Unlock", unlock, UnlockResponse, 2.0)

    async def _keep(self, held: Held, seconds: float) -> None:
        """Renew the lease again and again, at any member."""
        end = self._now() + seconds
        while self._now() < end and not self.is_stopped:
            if await self._renew(held) <= 0:
                return  # it has ended
            await asyncio.sleep(0.5)

    async def _renew(self, held: Held) -> int:
        """Renew once. Return the TTL, or 1 if there was no response."""
        stream = Stream(self._around, self._any(), "/etcdserverpb.Lease/LeaseKeepAlive")
        try:
            asked = self._now()
            stream.send(LeaseKeepAliveRequest(ID=held.id))
            answer = LeaseKeepAliveResponse.FromString(await stream.receive(1.0))
            if answer.TTL > 0:
                held.until = max(held.until, asked + answer.TTL)
            return answer.TTL
        except CallFailed:
            return 1
        finally:
            stream.close()


def check(holders: Sequence[Holder], watchers: Sequence[Watcher]) -> None:
    """Raise Violation if a watcher saw a leased key deleted early, or two clients held the lock at once."""
    held = {key: lease for holder in holders for key, lease in holder.keys.items()}
    for watcher in watchers:
        for (revision, changes), told in zip(watcher.seen, watcher.told, strict=True):
            for key, value in changes.items():
                lease = held.get(key)
                if (
                    value is None
                    and lease is not None
                    and told < lease.until * (1 - CLOCK_ERROR / 100) - 0.02
                ):
                    raise Violation(
                        f"{key!r} was deleted at {revision}, told at {told:.3f}, but its lease {lease.id} "
                        f"was promised until {lease.until:.3f}"
                    )
    intervals = sorted(interval for holder in holders for interval in holder.locked)
    for (begun, ended), (next_begun, next_ended) in pairwise(intervals):
        if next_begun < ended - 0.02:
            raise Violation(
                f"two held the lock: {begun:.3f} to {ended:.3f} and {next_begun:.3f} to {next_ended:.3f}"
            )
