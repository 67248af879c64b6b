"""Simulated clients that hold leases, and checks of these guarantees:

* A lease does not expire early: it and its key live for at least the returned TTL after the renewal was sent.
  Until then, renewals, TimeToLive and the list of leases know it, and its ID is not granted again.
* Once a revocation is answered, the lease and its key are gone.

Some of the leases contend for a lock or in an election (`locks`).
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Sequence
from typing import Final

from google.protobuf.message import Message

from pyetcd.proto.rpc_pb2 import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
    LeaseLeasesRequest,
    LeaseLeasesResponse,
    LeaseRevokeRequest,
    LeaseRevokeResponse,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
)
from tests.clusters.history import Violation
from tests.simulator.loads import locks
from tests.simulator.loads.keys import Watcher
from tests.simulator.world.client import CallFailed, Stream, unary
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

LOCK: Final = locks.LOCK
CLOCK_ERROR: Final = 0.01  # tolerated drift between the clocks of clients and members, in percent
LEASE: Final = "/etcdserverpb.Lease/"
GRANT: Final = LEASE + "LeaseGrant"
PUT: Final = "/etcdserverpb.KV/Put"
RANGE: Final = "/etcdserverpb.KV/Range"
CHOSEN_IDS: Final = 0x4C << 40  # the first of the IDs that these clients choose
NEVER_GRANTED: Final = 0xBAD
CALL_SECONDS: Final = 2.0


class Held:
    """A lease as its client sees it."""

    def __init__(self, lease: int, ttl: int, until: float) -> None:
        self.id = lease
        self.ttl = ttl
        self.until = until  # by the latest answer
        self.revoked_at = math.inf  # when the client began to revoke it
        self.is_kept = True

    def sure_until(self) -> float:
        return min(self.until * (1 - CLOCK_ERROR / 100) - 0.02, self.revoked_at)

    def disown(self, until: float) -> None:
        """Return to an earlier promise, because later renewals may concern another lease with this ID."""
        self.until, self.is_kept = until, False


class Holder:
    """Takes one lease after another, and uses each while it keeps it alive."""

    def __init__(self, around: Surroundings, members: Sequence[Machine], number: int) -> None:
        self._around = around
        self._members = members
        self._number = number
        self._random = around.chance
        self._count = 0
        self.keys: dict[bytes, Held] = {}  # keys attached to leases
        self.tenures: list[locks.Tenure] = []
        self.violations: list[str] = []  # kept for `check`, because nobody awaits this client's tasks
        self.is_stopped = False

    def _now(self) -> float:
        return self._around.world.now

    def _any(self) -> str:
        return self._random.choice(self._members).client_address

    async def _ask[Answer: Message](
        self, path: str, request: Message, answer: type[Answer], address: str = ""
    ) -> Answer:
        return await unary(self._around, address or self._any(), path, request, answer, CALL_SECONDS)

    def _expect_end(self, held: Held, sign: str) -> None:
        """Note a violation if this sign of the lease's end comes too early."""
        if self._now() < held.sure_until():
            promise = f"lease {held.id} was promised until {held.until:.3f}"
            self.violations.append(f"{promise}, but at {self._now():.3f} {sign}")

    async def run(self) -> None:
        while not self.is_stopped:
            try:
                await self._once()
                continue
            except CallFailed:
                pause = 0.5 * self._random.random()
            except Violation as violation:
                self.violations.append(str(violation))
                pause = 0.0
            await asyncio.sleep(pause)

    async def _once(self) -> None:
        held = await self._grant()
        keeping = asyncio.get_running_loop().create_task(self._keep(held, self._random.random() * 15))
        try:
            if self._random.random() < 0.5:
                await self._attach(held)
            else:
                await self._contend(held)
            await keeping
        finally:
            keeping.cancel()

    async def _grant(self) -> Held:
        self._count += 1
        chosen = self._random.choice((0, 0, 1, -1)) * (CHOSEN_IDS + (self._number << 24) + self._count)
        request = LeaseGrantRequest(ID=chosen, TTL=self._random.choice((2, 3, 5)))
        asked = self._now()
        answer = await self._ask(GRANT, request, LeaseGrantResponse)
        if answer.TTL < request.TTL or not answer.ID or chosen not in (0, answer.ID):
            raise Violation(f"lease {chosen} of {request.TTL} s is granted as {answer.ID} of {answer.TTL} s")
        return Held(answer.ID, answer.TTL, asked + answer.TTL)

    async def _contend(self, held: Held) -> None:
        """A client that does not win keeps its lease, or revokes it to free a place that it may have left."""
        contender = locks.Contender(self._around, self._members, held, self.tenures)
        has_won = True
        while has_won and held.is_kept and not self.is_stopped:
            has_won = await contender.contend()
            await asyncio.sleep(self._random.random())
        if self._random.random() < 0.7:
            await self._revoke(held)

    async def _attach(self, held: Held) -> None:
        """Put a key that is attached to the lease, and ask about the lease now and then."""
        key = b"leased/%d-%d" % (self._number, self._count)
        self.keys[key] = held
        await self._ask(PUT, PutRequest(key=key, value=b"%d" % held.id, lease=held.id), PutResponse)
        while held.is_kept:
            await asyncio.sleep(2 * self._random.random())
            choice = self._random.random()
            if choice < 0.35:
                await self._time_to_live(held, key)
            elif choice < 0.5:
                await self._renew_in_a_crowd(held)
            elif choice < 0.75:
                await self._list(held, key)
            elif choice < 0.9:
                await self._grant_again(held)
            else:
                await self._revoke(held)
                await self._check_gone(held, key)

    async def _time_to_live(self, held: Held, key: bytes) -> None:
        request = LeaseTimeToLiveRequest(ID=held.id, keys=self._random.random() < 0.5)
        until = held.sure_until()
        told = await self._ask(LEASE + "LeaseTimeToLive", request, LeaseTimeToLiveResponse)
        left = until - self._now()
        expected = held.id, held.ttl, [key] if request.keys else []
        if left > 0 and (left > told.TTL + 1 or (told.ID, told.grantedTTL, list(told.keys)) != expected):
            shown = " ".join(str(told).split())
            raise Violation(f"at {self._now():.3f} the lease {expected} has {left:.3f} s left, not: {shown}")

    async def _list(self, held: Held, key: bytes) -> None:
        """The list is not linearizable. A read before it brings the member up to date."""
        member = self._random.choice(self._members)
        process, address = member.around, member.client_address
        await self._ask(RANGE, RangeRequest(key=key), RangeResponse, address)
        told = await self._ask(LEASE + "LeaseLeases", LeaseLeasesRequest(), LeaseLeasesResponse, address)
        if member.around is process and [lease.ID for lease in told.leases].count(held.id) != 1:
            self._expect_end(held, f"{member.name} does not list it once")

    async def _grant_again(self, held: Held) -> None:
        until = held.until
        try:
            await self._ask(GRANT, LeaseGrantRequest(ID=held.id, TTL=held.ttl), LeaseGrantResponse)
        except CallFailed as error:
            if "lease already exists" in error.message:
                return
            held.disown(until)
            raise
        held.disown(until)
        self._expect_end(held, "its ID is granted again")

    async def _revoke(self, held: Held) -> None:
        held.revoked_at, held.is_kept = self._now(), False
        await self._ask(LEASE + "LeaseRevoke", LeaseRevokeRequest(ID=held.id), LeaseRevokeResponse)

    async def _check_gone(self, held: Held, key: bytes) -> None:
        request = LeaseTimeToLiveRequest(ID=held.id)
        if (await self._ask(LEASE + "LeaseTimeToLive", request, LeaseTimeToLiveResponse)).TTL != -1:
            raise Violation(f"lease {held.id} still has a TTL at {self._now():.3f}, after its revocation")
        if (await self._ask(RANGE, RangeRequest(key=key), RangeResponse)).kvs:
            raise Violation(f"{key!r} is still there at {self._now():.3f}, after its lease's revocation")

    async def _keep(self, held: Held, seconds: float) -> None:
        """Renew the lease again and again, at any member."""
        end = self._now() + seconds
        while self._now() < end and held.is_kept and not self.is_stopped:
            if (ttl := await self._renew(held)) is not None and ttl <= 0:
                self._expect_end(held, "a renewal does not find it")
                break
            await asyncio.sleep(0.5)
        held.is_kept = False

    async def _renew_in_a_crowd(self, held: Held) -> None:
        """Renew at one member beside leases that never existed. Followers forward them in batches."""
        address = self._any()
        crowd = [self._random.choice((held, Held(NEVER_GRANTED, 0, 0.0))) for _ in range(6)]
        ttls = await asyncio.gather(*(self._renew(each, address) for each in crowd))
        for each, ttl in zip(crowd, ttls, strict=True):
            if each is not held and ttl:
                raise Violation(f"at {self._now():.3f} a lease that never existed is renewed for {ttl} s")
            if each is held and ttl == 0:
                self._expect_end(held, "a renewal among others does not find it")

    async def _renew(self, held: Held, address: str = "") -> int | None:
        """Renew once. Return the TTL, or None if there was no response."""
        stream = Stream(self._around, address or self._any(), LEASE + "LeaseKeepAlive")
        try:
            asked = self._now()
            stream.send(LeaseKeepAliveRequest(ID=held.id))
            answer = LeaseKeepAliveResponse.FromString(await stream.receive(1.0))
            if answer.TTL > 0 and held.is_kept:
                held.until = max(held.until, asked + answer.TTL)
            return answer.TTL
        except CallFailed:
            return None
        finally:
            stream.close()


def check(holders: Sequence[Holder], watchers: Sequence[Watcher]) -> None:
    """Raise Violation if a holder has noted one, a watcher saw a leased key deleted early, or a guarantee of
    `locks` is broken."""
    deletions = [
        (key, revision, told)
        for watcher in watchers
        for (revision, changes), told in zip(watcher.seen, watcher.told, strict=True)
        for key, value in changes.items()
        if value is None
    ]
    held = {key: lease for holder in holders for key, lease in holder.keys.items()}
    for key, revision, told in deletions:
        lease = held.get(key)
        if lease is not None and told < lease.sure_until():
            raise Violation(
                f"{key!r} was deleted at {revision}, told at {told:.3f}, but its lease {lease.id} "
                f"was promised until {lease.until:.3f}"
            )
    for holder in holders:
        if holder.violations:
            raise Violation(holder.violations[0])
    locks.check([tenure for holder in holders for tenure in holder.tenures], deletions)
