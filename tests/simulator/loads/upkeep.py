"""Simulates operators and bulk users: compactions, defragmentations, leader transfers, downgrades, responses
to alarms, and bulk writes and deletions."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Sequence
from functools import cache, partial

from pyetcd.member.member import Member
from pyetcd.proto.rpc_pb2 import (
    NOSPACE,
    AlarmRequest,
    AlarmResponse,
    CompactionRequest,
    CompactionResponse,
    Compare,
    DefragmentRequest,
    DefragmentResponse,
    DeleteRangeRequest,
    DeleteRangeResponse,
    DowngradeRequest,
    DowngradeResponse,
    LeaseGrantRequest,
    LeaseGrantResponse,
    MoveLeaderRequest,
    MoveLeaderResponse,
    PutRequest,
    PutResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
)
from pyetcd.store.mvcc.record import key_of
from pyetcd.store.storage import schema
from tests.clusters.history import Violation
from tests.simulator.checks.availability import KEY as PROBE
from tests.simulator.world.client import UNKNOWN, CallFailed, unary
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

BULK, BULK_END = b"bulk/", b"bulk0"
FULL_SHARE = 0.35  # of the quota; records can take twice their size in pages, and there are other buckets
LARGE_BYTES = 12 << 20  # of large values in one run
PUT = "/etcdserverpb.KV/Put"
TXN = "/etcdserverpb.KV/Txn"
MAINTENANCE = "/etcdserverpb.Maintenance/"


@cache
def _bulk_write(first: int, value: bytes) -> TxnRequest:
    puts = [PutRequest(key=BULK + b"%06d" % key, value=value) for key in range(first, first + 12)]
    return TxnRequest(success=[RequestOp(request_put=put) for put in puts])


def _is_full_of_live_keys(member: Member) -> bool:
    records = {key_of(record): len(record) for _, record in member.backend.scan(schema.KEY, b"")}
    live_bytes = sum(records.get(key, 0) + 40 for key in member.store.keys_from(b"", len(records)))
    return live_bytes >= FULL_SHARE * (member.quota.limit_bytes or math.inf)


class Operator:
    """Performs one random action at a time. It never compacts beyond the revision `seen()`."""

    def __init__(
        self, around: Surroundings, members: Sequence[Machine], seen: Callable[[], int], value_bytes_max: int
    ) -> None:
        self._value_bytes_max = value_bytes_max
        self._large_bytes_left = LARGE_BYTES
        self._around = around
        self._members = members
        self._seen = seen
        self._random = around.chance
        self._count = 0
        self.may_downgrade = True  # meanwhile no member can join, even if the quorum needs it
        self.is_stopped = False

    async def come_and_go(self, seconds: float) -> None:
        """Repeatedly write one key, delete it and compact it away."""
        end = self._around.world.now + seconds
        while self._around.world.now < end:
            member = self._random.choice(self._members)
            try:
                request = PutRequest(key=BULK)
                await unary(self._around, member.client_address, PUT, request, PutResponse, 3.0)
                await self._delete(member)
                await asyncio.sleep(self._random.random() / 10)
                await self._compact(member, 0)
            except CallFailed:
                pass
            await asyncio.sleep(self._random.random() / 2)

    async def run(self) -> None:
        deeds = (
            *[self._write] * 4,
            *[self._write_if_all_are_there] * 2,
            *[self._write_large] * (4 if self._value_bytes_max > 500 else 0),
            *[self._delete] * 2,
            *[self._compact] * 4,
            *[self._defragment] * 2,
            *[self._move] * 2,
            self._move_twice,
            *[self._downgrade] * self.may_downgrade,
            *[self._answer_alarm] * 2,
            self._alarm_by_hand,
            self._ask_for_too_much,
        )
        omitted = {deed for deed in dict.fromkeys(deeds[1:]) if self._random.random() < 0.3} - {self._write}
        deeds = tuple(deed for deed in deeds if deed not in omitted)
        while not self.is_stopped:
            await asyncio.sleep(2 * self._random.random())
            try:
                await self._random.choice(deeds)(self._random.choice(self._members))
            except CallFailed:
                pass

    async def _write(self, member: Machine) -> None:
        """Write many keys, sometimes so many that a request for all of them takes several turns."""
        count, value = self._random.choice((1, 1, 5, 5, 12, 45)), bytes(self._random.choice((2, 20, 500)))
        for at in range(count):
            first = 12 * at if count > 12 else self._random.randrange(100)
            request = _bulk_write(first, value)
            await unary(self._around, member.client_address, TXN, request, TxnResponse, 3.0)

    async def _write_large(self, member: Machine) -> None:
        """Write several values at once. The largest are around the limit of a request."""
        sizes = [
            self._value_bytes_max
            - self._random.choice((0, 100, self._random.randrange(self._value_bytes_max)))
            for _ in range(self._random.choice((1, 4)))
        ]
        self._large_bytes_left -= sum(sizes)
        if self._large_bytes_left > 0:
            puts = (
                PutRequest(key=BULK + b"large-%d" % at, value=b"v" * size) for at, size in enumerate(sizes)
            )
            calls = (unary(self._around, member.client_address, PUT, put, PutResponse, 3.0) for put in puts)
            await asyncio.gather(*calls, return_exceptions=True)

    async def _write_if_all_are_there(self, member: Machine) -> None:
        """Run a transaction whose comparison covers many keys, and so takes several turns."""
        condition = Compare(
            key=BULK, range_end=BULK_END, target=Compare.VERSION, result=Compare.GREATER, version=0
        )
        self._count += 1
        put = RequestOp(request_put=PutRequest(key=b"all", value=b"%d" % self._count + bytes(1000)))
        request = TxnRequest(compare=[condition], success=[put])
        await unary(self._around, member.client_address, TXN, request, TxnResponse, 3.0)

    async def _delete(self, member: Machine) -> None:
        """Delete all bulk keys."""
        request = DeleteRangeRequest(key=BULK, range_end=BULK_END, prev_kv=self._random.random() < 0.5)
        path = "/etcdserverpb.KV/DeleteRange"
        await unary(self._around, member.client_address, path, request, DeleteRangeResponse, 3.0)

    async def _compact(self, member: Machine, kept: int | None = None) -> None:
        """Compact all but the last `kept` revisions."""
        kept = self._random.choice((0, 10, 300)) if kept is None else kept
        request = CompactionRequest(revision=max(1, self._seen() - kept))
        path = "/etcdserverpb.KV/Compact"
        try:
            await unary(self._around, member.client_address, path, request, CompactionResponse, 3.0)
        except CallFailed as error:
            if "has been compacted" not in error.message:
                raise

    async def _defragment(self, member: Machine, seconds: float = 5.0) -> None:
        path = "/etcdserverpb.Maintenance/Defragment"
        request = DefragmentRequest()
        await unary(self._around, member.client_address, path, request, DefragmentResponse, seconds)

    async def _move(self, member: Machine) -> None:
        ids = [each.member.id for each in self._members if each.member is not None]
        request = MoveLeaderRequest(targetID=self._random.choice(ids) if ids else 1)
        path = "/etcdserverpb.Maintenance/MoveLeader"
        await unary(self._around, member.client_address, path, request, MoveLeaderResponse, 3.0)

    async def _move_twice(self, member: Machine) -> None:
        await asyncio.gather(self._move(member), self._move(member), return_exceptions=True)

    async def _downgrade(self, member: Machine) -> None:
        """Enable a downgrade, and cancel it after a while."""
        ask = partial(unary, self._around, member.client_address, MAINTENANCE + "Downgrade")
        enable = DowngradeRequest(action=DowngradeRequest.ENABLE, version="3.6.0")
        await ask(DowngradeRequest(action=DowngradeRequest.VALIDATE, version="3.6.0"), DowngradeResponse, 3.0)
        await ask(enable, DowngradeResponse, 3.0)
        await asyncio.sleep(self._random.choice((4, 15)) * self._random.random())
        await ask(DowngradeRequest(action=DowngradeRequest.CANCEL), DowngradeResponse, 3.0)

    async def _answer_alarm(self, member: Machine) -> None:
        """Make room if a NOSPACE alarm is active."""
        ask = partial(unary, self._around, member.client_address, MAINTENANCE + "Alarm")
        if (await ask(AlarmRequest(alarm=NOSPACE), AlarmResponse, 3.0)).alarms:
            await self.make_room()

    async def _alarm_by_hand(self, member: Machine) -> None:
        """Raise a member's NOSPACE alarm twice, and clear it twice."""
        ask = partial(unary, self._around, member.client_address, MAINTENANCE + "Alarm")
        for action in (AlarmRequest.ACTIVATE,) * 2 + (AlarmRequest.DEACTIVATE,) * 2:
            await ask(
                AlarmRequest(action=action, memberID=member.member_id, alarm=NOSPACE), AlarmResponse, 3.0
            )
            await asyncio.sleep(self._random.random() / 2)

    async def _ask_for_too_much(self, member: Machine) -> None:
        request, path = LeaseGrantRequest(TTL=1 << 40), "/etcdserverpb.Lease/LeaseGrant"
        granted = await unary(self._around, member.client_address, path, request, LeaseGrantResponse, 3.0)
        raise Violation(f"a lease beyond the limit is granted: {granted}")

    async def call_off(self) -> None:
        """Cancel any downgrade, which would keep members of this version from joining. Raises CallFailed."""
        member, cancel = (
            self._random.choice(self._members),
            DowngradeRequest(action=DowngradeRequest.CANCEL),
        )
        path = MAINTENANCE + "Downgrade"
        await unary(self._around, member.client_address, path, cancel, DowngradeResponse, 3.0)
        # As in etcd, the response is OK even if the cancellation failed, for example in a leader change.
        running = [each.member for each in self._members if each.member is not None]
        if max(running, key=lambda each: each.applied_index).cluster.downgrade.enabled:
            raise CallFailed(UNKNOWN, "the downgrade is still enabled")

    async def expect_need(self) -> None:
        """Do nothing. Unless live keys fill a quota, every member must take a key. Raises CallFailed."""
        if not any(each.member and _is_full_of_live_keys(each.member) for each in self._members):
            await self._put_at_all()

    async def expect_room(self) -> None:
        """Only delete. The autopilot must do the rest, until every member takes a key. Raises CallFailed."""
        await self._delete(self._random.choice(self._members))
        await asyncio.sleep(1.0)
        await self._put_at_all()

    async def _put_at_all(self) -> None:
        for each in self._members:
            request = PutRequest(key=BULK + each.name.encode(), value=bytes(2000))
            await unary(self._around, each.client_address, PUT, request, PutResponse, 3.0)

    async def make_room(self) -> None:
        """Delete, compact, defragment all members and disarm the alarms. Raises CallFailed."""
        member = self._random.choice(self._members)
        await self._delete(member)
        # A compaction keeps the tombstones of its own revision, so another revision must follow them.
        probe, path = DeleteRangeRequest(key=PROBE), "/etcdserverpb.KV/DeleteRange"
        deleted = await unary(self._around, member.client_address, path, probe, DeleteRangeResponse, 3.0)
        await asyncio.sleep(1.0)
        is_seen = self._seen() >= deleted.header.revision
        await self._compact(member, 0)
        await asyncio.sleep(1.0)
        for each in self._members:
            await self._defragment(each, 20.0)
        if any(each.member and not each.member.quota.has_room(10_000) for each in self._members):
            raise CallFailed(UNKNOWN, "a member had not finished its compaction")
        await self._disarm(member)
        if not is_seen:
            raise CallFailed(UNKNOWN, "a watcher was behind, so the deleted keys are not compacted yet")

    async def _disarm(self, member: Machine) -> None:
        ask = partial(unary, self._around, member.client_address, MAINTENANCE + "Alarm")
        for alarm in (await ask(AlarmRequest(alarm=NOSPACE), AlarmResponse, 3.0)).alarms:
            request = AlarmRequest(action=AlarmRequest.DEACTIVATE, memberID=alarm.memberID, alarm=alarm.alarm)
            await ask(request, AlarmResponse, 3.0)
