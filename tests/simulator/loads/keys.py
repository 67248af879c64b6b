"""Simulated clients that load a cluster, and watchers on every member. Both record their responses.

Each client has a few requests in flight, with short deadlines, to any member. An outcome that it cannot know
is recorded as unknown. There are few keys, so that clients conflict.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cache, lru_cache, partial

from mypy_extensions import mypyc_attr

from pyetcd.proto import errors
from pyetcd.proto.kv_pb2 import Event, KeyValue
from pyetcd.proto.retries import TURNED_AWAY
from pyetcd.proto.rpc_pb2 import (
    Compare,
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
    WatchCreateRequest,
    WatchRequest,
    WatchResponse,
)
from tests.clusters import history
from tests.clusters.history import Changes, KeyState, Kind, Outcome
from tests.simulator.world.client import CallFailed, Stream, may_have_happened, unary
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

PREFIX = b"load/"
PREFIX_END = b"load0"
KEYS = 5
HEADER_TAG = 0x0A  # one byte of length follows
DELETED = Event.DELETE
SILENCE_SECONDS = 5.0  # then a watcher reconnects, as after a failed keep-alive
_STALE_TOKEN = (errors.INVALID_AUTH_TOKEN.message, errors.AUTH_OLD_REVISION.message)


@mypyc_attr(native_class=False)
@dataclass(slots=True)
class Operation(history.Operation):
    """`never_left` marks a request that was turned away, or was abandoned at a member that had no leader
    until it learned of that."""

    never_left: bool = False


class Client:
    """Sends requests until `is_stopped` is set."""

    def __init__(
        self,
        around: Surroundings,
        members: Sequence[Machine],
        number: int,
        pause_seconds: float,
        at_once: int = 1,
    ) -> None:
        """The client sends `at_once` requests together, then pauses for `pause_seconds` on average."""
        self._around = around
        self._members = members
        self._number = number
        self._pause_seconds = pause_seconds
        self._at_once = at_once
        self._random = around.chance
        self._known: dict[bytes, int] = {}  # key → the revision it was last modified at, as far as is known
        self.done: list[Operation] = []
        self.is_stopped = False

    async def run(self) -> None:
        while not self.is_stopped:
            await asyncio.sleep(self._pause_seconds * 2 * self._random.random())
            at = self._random.randrange(len(self._members))
            if self._at_once == 1:
                await self._ask(at)
            else:
                await asyncio.gather(*(self._ask(at) for _ in range(self._at_once)))

    async def _ask(self, at: int) -> None:
        """After a failure, move on to the next member at once, as a client with several endpoints does."""
        for _ in self._members:
            if await self._once(self._members[at % len(self._members)]) is Outcome.OK:
                return
            at += 1

    async def _once(self, member: Machine) -> Outcome:
        rnd, now = self._random, self._around.world
        kind, ask = LOTS[int(rnd.random() * len(LOTS))]
        key = PREFIX + (b"" if kind is Kind.READ_ALL else b"%d" % rnd.randrange(KEYS))
        operation = Operation(kind, key, now.now, asked=member.name)
        if kind in (Kind.PUT, Kind.SWAP):
            operation.value = b"%d-%d" % (self._number, len(self.done))
            operation.expected = self._known.get(key, 0)
        self.done.append(operation)
        timeout = rnd.choice((0.05, 0.3, 1.0, 3.0))
        alone = _without_leader(member)
        try:
            await ask(self._around, member.client_address, operation, timeout)
        except CallFailed as error:
            operation.error = str(error)
            operation.never_left = error.message == TURNED_AWAY
            if operation.never_left or not may_have_happened(error):
                operation.returned = now.now
                operation.outcome = Outcome.FAILED
            elif alone is not None and error.call is None:
                _judge(operation, member, alone)
            elif alone is not None and error.call is not None:  # a cut link may hold the cancellation back
                error.call.on_member_told = partial(_judge, operation, member, alone)
            return operation.outcome
        operation.returned = now.now
        operation.outcome = Outcome.OK
        if operation.changed:
            self._known[key] = 0 if kind is Kind.DELETE else operation.revision
        elif kind is not Kind.READ_ALL:
            self._known[key] = operation.found[0].modified if operation.found else 0
        return operation.outcome


def _judge(operation: Operation, member: Machine, alone: object) -> None:
    """Call this when the member learns that the client has left."""
    operation.never_left = alone == _without_leader(member)


def _without_leader(machine: Machine) -> object:
    """Return a value that stays equal while a member remains leaderless, or None if it has a leader."""
    member = machine.member
    if member is None or member.leader:
        return None
    return id(member), machine.leaders_found


def _states(kvs: Iterable[KeyValue]) -> tuple[KeyState, ...]:
    return tuple(KeyState(kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version) for kv in kvs)


@cache
def _deletion(key: bytes) -> DeleteRangeRequest:
    return DeleteRangeRequest(key=key)


@cache
def _reading(key: bytes, whole: bool, stale: bool) -> RangeRequest:
    return RangeRequest(key=key, range_end=PREFIX_END if whole else b"", serializable=stale)


@cache
def _swapping(key: bytes) -> tuple[TxnRequest, Compare, PutRequest]:
    """Return a transaction and its two parts that vary. A call encodes it before it first waits."""
    request = TxnRequest(
        compare=[Compare(key=key, target=Compare.MOD, result=Compare.EQUAL)],
        success=[RequestOp(request_put=PutRequest(key=key))],
        failure=[RequestOp(request_range=RangeRequest(key=key))],
    )
    return request, request.compare[0], request.success[0].request_put


async def _put(around: Surroundings, address: str, operation: Operation, timeout: float) -> None:
    request = PutRequest(key=operation.key, value=operation.value)
    answer = await unary(around, address, "/etcdserverpb.KV/Put", request, PutResponse, timeout)
    operation.revision, operation.changed = answer.header.revision, True


async def _delete(around: Surroundings, address: str, operation: Operation, timeout: float) -> None:
    request, path = _deletion(operation.key), "/etcdserverpb.KV/DeleteRange"
    answer = await unary(around, address, path, request, DeleteRangeResponse, timeout)
    operation.revision, operation.changed = answer.header.revision, bool(answer.deleted)


async def _swap(around: Surroundings, address: str, operation: Operation, timeout: float) -> None:
    request, guard, put = _swapping(operation.key)
    guard.mod_revision, put.value = operation.expected, operation.value
    answer = await unary(around, address, "/etcdserverpb.KV/Txn", request, TxnResponse, timeout)
    operation.revision, operation.changed = answer.header.revision, answer.succeeded
    if not answer.succeeded:
        operation.found = _states(answer.responses[0].response_range.kvs)


async def _read(around: Surroundings, address: str, operation: Operation, timeout: float) -> None:
    request = _reading(operation.key, operation.kind is Kind.READ_ALL, operation.kind is Kind.STALE_READ)
    answer = await unary(around, address, "/etcdserverpb.KV/Range", request, RangeResponse, timeout)
    operation.revision, operation.found = answer.header.revision, _states(answer.kvs)


KINDS = (
    (Kind.PUT, _put, 30),
    (Kind.SWAP, _swap, 30),
    (Kind.READ, _read, 22),
    (Kind.DELETE, _delete, 8),
    (Kind.READ_ALL, _read, 7),
    (Kind.STALE_READ, _read, 3),
)
LOTS = [(kind, ask) for kind, ask, weight in KINDS for _ in range(weight)]


class Watcher:
    """Watches all keys on one member. When the stream ends, it resumes after the last revision it saw."""

    def __init__(self, around: Surroundings, member: Machine, first: int) -> None:
        self._around = around
        self.member = member
        self.last = first
        self.seen: list[tuple[int, Changes]] = []
        self.told: list[float] = []  # the arrival time of each item in `seen`
        self.trouble = ""
        self.is_stopped = False

    async def run(self) -> None:
        while not self.is_stopped:
            stream = Stream(self._around, self.member.client_address, "/etcdserverpb.Watch/Watch")
            try:
                await self._watch(stream)
            except CallFailed as error:
                self.trouble = str(error)
            finally:
                stream.close()
            await asyncio.sleep(0.1)

    async def _watch(self, stream: Stream) -> None:
        create = WatchCreateRequest(key=b"\0", range_end=b"\0", start_revision=self.last + 1)
        stream.send(WatchRequest(create_request=create))
        while not self.is_stopped:
            message = await stream.receive(SILENCE_SECONDS)
            assert message[0] == HEADER_TAG, "a response begins with its header"
            cancel_reason, revisions = _decode(message[2 + message[1] :])
            if cancel_reason is not None:
                self.trouble = f"cancelled: {cancel_reason}"
                if cancel_reason.endswith(_STALE_TOKEN):
                    self._around.metadata = ()  # makes `Users` log in again
                return
            for told in revisions:
                self.seen.append(told)
                self.told.append(self._around.world.now)
                self.last = max(self.last, told[0])


@lru_cache(maxsize=256)
def _decode(message: bytes) -> tuple[str | None, list[tuple[int, Changes]]]:
    """Decode a watch response without its header. All members mostly send the same bytes."""
    answer = WatchResponse.FromString(message)
    return answer.cancel_reason if answer.canceled else None, list(_revisions(answer.events))


def _revisions(events: Iterable[Event]) -> Iterator[tuple[int, Changes]]:
    """Group events by revision. A revision split over two responses appears twice, which `merge` reports.

    A key that one revision both creates and deletes is left out.
    """
    last: tuple[int, Changes] | None = None
    created: set[bytes] = set()
    for event in events:
        kv = event.kv
        revision = kv.mod_revision
        if last is None or last[0] != revision:
            if last is not None:
                yield last
            last = revision, {}
            created.clear()
        key, changes = kv.key, last[1]
        if event.type != DELETED:
            if kv.version == 1 and key not in changes:
                created.add(key)
            changes[key] = kv.value
        elif key in created:
            created.remove(key)
            del changes[key]
        else:
            changes[key] = None
    if last is not None:
        yield last
