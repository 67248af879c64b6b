"""Grants and revokes the leases between which the clients move their keys, and checks which keys each has.

No lease is renewed, so all that are not revoked expire with their keys.
"""

from __future__ import annotations

from functools import partial

from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseRevokeRequest,
    LeaseRevokeResponse,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
    RangeRequest,
)
from tests.clusters.history import Violation
from tests.simulator.loads.modelled.calls import LEASE, Call, exchange, text, together
from tests.simulator.loads.modelled.causes import PREFIX, Lease
from tests.simulator.loads.modelled.drawing import Drawing
from tests.simulator.loads.modelled.judge import Judge
from tests.simulator.world.client import CallFailed

CLOCK_ERROR = 0.01  # the share by which a member's clock may be fast
LEASES_KEPT = 3


class Leasing:
    """Each method may raise CallFailed."""

    def __init__(self, judge: Judge, draw: Drawing) -> None:
        self._judge = judge
        self._draw = draw
        self._choice = draw.choice
        self._causes = judge.causes
        self._world = judge.around.world

    async def move_keys(self) -> None:
        """Grant, revoke or look up a lease while keys are put. The puts of all clients use the latest few."""
        draw = self._draw
        if not draw.leases or draw.chance(0.3):
            await self.grant()
        lease = self._causes.leases[self._choice.choice(draw.leases)]
        other = self.revoke(lease) if draw.chance(0.3) else self.look_up(lease)
        await together(*(self._judge.ask(draw.put()) for _ in range(3)), other)

    async def grant(self) -> Lease:
        judge, ttl = self._judge, self._choice.choice((2, 4, 8))
        lease = Lease(self._choice.randrange(1 << 32, 1 << 62), self._world.now + ttl * (1 - CLOCK_ERROR))
        self._causes.leases[lease.id] = lease
        self._draw.leases = [*self._draw.leases[1 - LEASES_KEPT :], lease.id]
        request, path = LeaseGrantRequest(ID=lease.id, TTL=ttl), LEASE + "LeaseGrant"
        call, told = await exchange(judge.around, judge.any_machine(), path, request, LeaseGrantResponse)
        if isinstance(told, CallFailed):
            raise Violation(f"{call} refused to grant {text(request)}: {told}")
        call.check_header(told.header)
        if told != LeaseGrantResponse(header=told.header, ID=lease.id, TTL=max(told.TTL, ttl)):
            raise Violation(f"{call} was asked to grant {text(request)} and answered {text(told)}")
        lease.granted_at, lease.ttl_seconds = self._world.now, told.TTL
        return lease

    async def revoke(self, lease: Lease) -> None:
        judge, promised = self._judge, lease.lives_until
        lease.lives_until = min(promised, self._world.now)
        lease.revocations += 1
        request, path = LeaseRevokeRequest(ID=lease.id), LEASE + "LeaseRevoke"
        call, told = await exchange(judge.around, judge.any_machine(), path, request, LeaseRevokeResponse)
        if not isinstance(told, CallFailed):
            call.check_header(told.header)
            if lease.ended_at < call.sent_at:
                raise Violation(f"{call} has revoked {lease} once more")
            self._causes.note_end(lease, told.header.revision)
            return
        was_granted = lease.granted_at < call.sent_at
        must_exist = was_granted and self._world.now < promised and lease.revocations == 1
        if must_exist or told.message != errors.LEASE_NOT_FOUND.message:
            raise Violation(f"{call} refused to revoke {lease}: {told}")
        if was_granted:
            self._causes.note_end(lease, call.look().revision)

    async def look_up(self, lease: Lease) -> None:
        """The leader lists the keys in slices, at revisions that the header does not tell."""
        judge, first = self._judge, self._judge.chronicle.newest
        request, path = LeaseTimeToLiveRequest(ID=lease.id, keys=True), LEASE + "LeaseTimeToLive"
        call, told = await exchange(judge.around, judge.any_machine(), path, request, LeaseTimeToLiveResponse)
        if isinstance(told, CallFailed) or lease.id != told.ID:
            raise Violation(f"{call} was asked for {lease} and answered {told}")
        call.check_header(told.header)
        if not told.grantedTTL:
            return
        if lease.ttl_seconds not in (0, told.grantedTTL):  # the time left may be more, under a new leader
            raise Violation(f"{call} was asked for {lease} and answered {text(told)}")
        last = (await judge.ask(RangeRequest(key=PREFIX))).header.revision
        judge.chronicle.once(last, partial(self._check_keys, call, told, range(first, last + 1)))

    def _check_keys(self, call: Call, told: LeaseTimeToLiveResponse, revisions: range) -> None:
        states = [set(self._causes.keys_of(told.ID, revision)) for revision in revisions]
        if odd := (set.intersection(*states) - set(told.keys)) | (set(told.keys) - set.union(*states)):
            raise Violation(f"{call} is wrong about {sorted(odd)[:5]} in {revisions}: {text(told)}")
