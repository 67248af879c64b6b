"""Simulated clients that contend for a lock and in an election, and checks of these guarantees:

* A lock has one holder at a time, and an election one leader. A client has that tenure from the response
  until it begins to release, or until its lease may have expired.
* During a tenure, the client's key exists and heads the queue.

Each attempt uses the member's service or the recipe of Go's `concurrency` package, which Go members run for
their callers too. An attempt is often given up, and then repeated with the same lease in either way.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import pairwise
from typing import Protocol

from google.protobuf.message import Message

from pyetcd.proto.election_pb2 import (
    CampaignRequest,
    CampaignResponse,
    LeaderKey,
    LeaderRequest,
    LeaderResponse,
    ProclaimRequest,
    ProclaimResponse,
    ResignRequest,
    ResignResponse,
)
from pyetcd.proto.kv_pb2 import Event, KeyValue
from pyetcd.proto.lock_pb2 import LockRequest, LockResponse, UnlockRequest, UnlockResponse
from pyetcd.proto.rpc_pb2 import (
    Compare,
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
    WatchCreateRequest,
    WatchRequest,
    WatchResponse,
)
from tests.clusters.history import Violation
from tests.simulator.world.client import UNKNOWN, CallFailed, Stream, unary
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

LOCK, ELECTION = b"the lock", b"the election"
KV, LOCKS, ELECTIONS = "/etcdserverpb.KV/", "/v3lockpb.Lock/", "/v3electionpb.Election/"
PATIENCES_SECONDS = (0.002, 0.01, 0.05, 0.5, 2.0, 8.0)  # the short ones end while an entry is on its way
CALL_SECONDS = 2.0
ATTEMPTS_MAX = 6


class Session(Protocol):
    """A lease that its client keeps alive."""

    @property
    def id(self) -> int: ...

    def sure_until(self) -> float: ...


@dataclass(frozen=True, slots=True)
class Tenure:
    """A time in which a client surely held the lock or led. Its key was there at `revision`."""

    name: bytes
    key: bytes
    revision: int
    begun: float
    ended: float


class Contender:
    """One lease in one queue."""

    def __init__(
        self, around: Surroundings, members: Sequence[Machine], session: Session, tenures: list[Tenure]
    ) -> None:
        self._around = around
        self._members = members
        self._session = session
        self._tenures = tenures
        self._random = around.chance
        self._is_election = self._random.random() < 0.4
        self._name = ELECTION if self._is_election else LOCK
        self._key = b"%b/%x" % (self._name, session.id)
        self._value = b"candidate" if self._is_election else b""

    async def contend(self) -> bool:
        """Try to win, keep the win for a while, and release it. Return whether it was won.

        After CallFailed, do not call this again: a deletion of the key may still be on its way.
        """
        for _ in range(self._random.randint(1, ATTEMPTS_MAX)):
            patience = self._random.choice(PATIENCES_SECONDS) * self._random.random()
            attempt = self._by_service if self._random.random() < 0.6 else self._by_recipe
            revision = await attempt(patience)
            if revision:
                await self._hold(revision)
                await self._release(revision)
                return True
            await asyncio.sleep(self._random.choice((0.0, 0.0, 0.3)) * self._random.random())
        return False

    def _any(self) -> str:
        return self._random.choice(self._members).client_address

    async def _ask[Answer: Message](self, path: str, request: Message, answer: type[Answer]) -> Answer:
        return await unary(self._around, self._any(), path, request, answer, CALL_SECONDS)

    # Attempts. Each returns 0, or the revision of a win: for an election, the key's create revision.

    async def _by_service(self, patience: float) -> int:
        path, lease = LOCKS + "Lock", self._session.id
        request: Message = LockRequest(name=self._name, lease=lease)
        if self._is_election:
            path = ELECTIONS + "Campaign"
            request = CampaignRequest(name=self._name, lease=lease, value=self._value)
        deadline = self._random.choice((patience, None))  # without one, only the cancellation ends the call
        call = Stream(self._around, self._any(), path, (), request, deadline)
        try:
            answer = await call.receive(patience)
        except CallFailed:
            return 0
        finally:
            call.close()
        if self._is_election:
            return CampaignResponse.FromString(answer).leader.rev
        return LockResponse.FromString(answer).header.revision

    async def _by_recipe(self, patience: float) -> int:
        """A key that exists is not written again, unless it holds another value."""
        put = RequestOp(request_put=PutRequest(key=self._key, value=self._value, lease=self._session.id))
        own = RequestOp(request_range=RangeRequest(key=self._key))
        first = RequestOp(request_range=self._first())
        missing = Compare(key=self._key, target=Compare.CREATE, create_revision=0)
        take = TxnRequest(compare=[missing], success=[put, first], failure=[own, first])
        try:
            taken = await self._ask(KV + "Txn", take, TxnResponse)
        except CallFailed:
            return 0
        created = taken.header.revision
        if not taken.succeeded:
            found = taken.responses[0].response_range.kvs[0]
            created = found.create_revision
            if found.value != self._value:
                await self._proclaim(created)
        if taken.responses[1].response_range.kvs[0].key == self._key:
            return created
        with suppress(CallFailed, TimeoutError):
            async with asyncio.timeout(patience):
                await self._until_first(created)
            return created  # Go's Campaign, and its Mutex up to 3.4, do not look at the key again
        await self._release(created)
        return 0

    async def _until_first(self, created: int) -> None:
        before = self._first()
        before.sort_order, before.max_create_revision = RangeRequest.DESCEND, created - 1
        while True:
            found = await self._ask(KV + "Range", before, RangeResponse)
            if not found.kvs:
                return
            await self._until_deleted(found.kvs[0].key, found.header.revision)

    async def _until_deleted(self, key: bytes, revision: int) -> None:
        stream = Stream(self._around, self._any(), "/etcdserverpb.Watch/Watch")
        try:
            stream.send(WatchRequest(create_request=WatchCreateRequest(key=key, start_revision=revision)))
            while True:
                told = WatchResponse.FromString(await stream.receive())
                if told.canceled:
                    raise CallFailed(UNKNOWN, "the watch was cancelled")
                if any(event.type == Event.DELETE for event in told.events):
                    return
        finally:
            stream.close()

    # After a win

    async def _hold(self, revision: int) -> None:
        world = self._around.world
        begun = world.now
        await asyncio.sleep(self._random.choice((0.05, 0.5, 3.0)) * self._random.random())
        with suppress(CallFailed):
            if self._is_election and self._random.random() < 0.5:
                self._value = b"leader since %d" % revision
                await self._proclaim(revision)
            first = await self._head()
            if first.key != self._key and world.now < self._session.sure_until():
                raise Violation(f"{self._key!r} has won at {begun:.3f}, but {first.key!r} heads the queue")
        ended = min(world.now, self._session.sure_until())
        if ended > begun:
            self._tenures.append(Tenure(self._name, self._key, revision, begun, ended))

    async def _head(self) -> KeyValue:
        if self._is_election:
            return (await self._ask(ELECTIONS + "Leader", LeaderRequest(name=self._name), LeaderResponse)).kv
        found = await self._ask(KV + "Range", self._first(), RangeResponse)
        return found.kvs[0] if found.kvs else KeyValue()

    async def _proclaim(self, created: int) -> None:
        request = ProclaimRequest(leader=self._leader_key(created), value=self._value)
        await self._ask(ELECTIONS + "Proclaim", request, ProclaimResponse)

    async def _release(self, created: int) -> None:
        if self._is_election:
            request = ResignRequest(leader=self._leader_key(created))
            await self._ask(ELECTIONS + "Resign", request, ResignResponse)
        elif self._random.random() < 0.5:
            await self._ask(LOCKS + "Unlock", UnlockRequest(key=self._key), UnlockResponse)
        else:
            await self._ask(KV + "DeleteRange", DeleteRangeRequest(key=self._key), DeleteRangeResponse)

    # Parts of requests

    def _first(self) -> RangeRequest:
        return RangeRequest(
            key=self._name + b"/",
            range_end=self._name + b"0",
            limit=1,
            sort_order=RangeRequest.ASCEND,
            sort_target=RangeRequest.CREATE,
        )

    def _leader_key(self, created: int) -> LeaderKey:
        return LeaderKey(name=self._name, key=self._key, rev=created, lease=self._session.id)


def check(tenures: Sequence[Tenure], deletions: Iterable[tuple[bytes, int, float]]) -> None:
    """Raise Violation if two tenures overlap, or a key was deleted during its tenure. Each deletion is a key,
    its revision, and the time at which a watcher heard of it."""
    for name in (LOCK, ELECTION):
        in_order = sorted((each for each in tenures if each.name == name), key=lambda each: each.begun)
        for one, other in pairwise(in_order):
            if other.begun < one.ended:
                raise Violation(f"two held {name.decode()}: {_shown(one)} and {_shown(other)}")
    by_key: dict[bytes, list[Tenure]] = {}
    for tenure in tenures:
        by_key.setdefault(tenure.key, []).append(tenure)
    for key, revision, told in deletions:
        for tenure in by_key.get(key, ()):
            if revision > tenure.revision and told < tenure.ended:
                raise Violation(f"held {_shown(tenure)}, but deleted at {revision}, told at {told:.3f}")


def _shown(tenure: Tenure) -> str:
    return f"{tenure.key!r} from {tenure.begun:.3f} to {tenure.ended:.3f}"
