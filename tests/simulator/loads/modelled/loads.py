"""Clients of the KV service. Each method of `Loads` is one round of one client."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import (
    CompactionRequest,
    CompactionResponse,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    TxnRequest,
)
from tests.clusters.history import Violation
from tests.simulator.loads.modelled.calls import KV, Call, exchange, together
from tests.simulator.loads.modelled.causes import PREFIX
from tests.simulator.loads.modelled.drawing import LARGE, MANY, SMALL_VALUE_BYTES, Drawing, branch, end_of
from tests.simulator.loads.modelled.judge import Judge
from tests.simulator.loads.modelled.leasing import Leasing
from tests.simulator.loads.modelled.store import NO_END, Request
from tests.simulator.world.client import CallFailed

LARGE_BYTES_MAX = (
    7 << 20
)  # written in one run. Members store them, and watchers are sent them, several times.
OVERLAP_SECONDS = 0.004  # about two commits


class Loads:
    """`compact` compacts as much as all oracles allow. Each method may raise CallFailed."""

    def __init__(
        self, judge: Judge, draw: Drawing, leasing: Leasing, compact: Callable[[], Awaitable[None]]
    ) -> None:
        self._judge = judge
        self._draw = draw
        self._choice = draw.choice
        self._leasing = leasing
        self._compact = compact
        self._large_bytes = 0

    async def anything(self) -> None:
        """Send a few requests of any kind at once."""
        draw = self._draw
        kinds = (
            draw.range,
            draw.put,
            draw.delete,
            draw.txn,
            partial(draw.txn, True),
            draw.rewrite,
            draw.invalid,
        )
        drawn = self._choice.choices(kinds, (10, 10, 3, 8, 3, 1, 2), k=self._choice.choice((1, 1, 2, 5)))
        await together(*(self._judge.ask(request()) for request in drawn))

    async def read(self) -> None:
        """Read in any way, also as a stream that is left unread for a while."""
        request = self._draw.range()
        if self._draw.chance(0.6):
            await self._judge.ask(request)
        else:
            await self._judge.stream(request, self._dawdle)

    async def read_beside_writes(self) -> None:
        """Let one member apply puts while read-only transactions pause there."""
        draw, machine = self._draw, self._judge.any_machine()

        async def ask(request: Request) -> None:
            await asyncio.sleep(OVERLAP_SECONDS * self._choice.random())
            await self._judge.ask(request, machine)

        await together(*(ask(request()) for request in (draw.put, draw.slow_read) * 4))

    def _dawdle(self, call: Call) -> None:
        if self._draw.chance(0.2):
            call.dawdle(self._choice.random())

    async def come_and_go(self) -> None:
        """Write hundreds of keys, and delete them at once while other requests concern them."""
        draw, judge = self._draw, self._judge
        lease = await self._leasing.grant() if draw.chance(0.5) else None
        await self._fill(lease.id if lease is not None else 0)
        await asyncio.sleep(self._choice.random())
        if draw.chance(0.3):
            return  # a lease may expire with them
        key = draw.one_of_many(self._choice.randrange(draw.many_keys // 3))
        deletion: Request = DeleteRangeRequest(key=key, range_end=end_of(MANY), prev_kv=draw.chance(0.5))
        if draw.chance(0.3):
            deletion = TxnRequest(success=branch(draw.range(), deletion, draw.put(), draw.range()))
        machine = judge.any_machine()
        others = self._choice.choices((draw.range, draw.put, draw.txn), k=self._choice.randrange(4))
        await together(
            judge.ask(deletion, machine)
            if lease is None or draw.chance(0.3)
            else self._leasing.revoke(lease),
            *(self._soon(request()) for request in (*others, draw.put, draw.put)),
            *(self._stream_old(pause) for pause in (0.002, 0.01, 0.05) if draw.chance(0.3)),
            *([self._leasing.look_up(lease)] if lease is not None else []),
            self._compact(),
        )

    async def _soon(self, request: Request) -> None:
        await asyncio.sleep(self._choice.choice((0.0, 0.001, 0.01)) * self._choice.random())
        await self._judge.ask(request)

    async def _stream_old(self, pause_seconds: float) -> None:
        """Stream the many keys at a revision that is about to be compacted."""
        request = RangeRequest(key=MANY, range_end=end_of(MANY), revision=self._judge.chronicle.newest)
        request.limit, request.count_only = self._choice.choice((0, 0, -1, 5)), self._draw.chance(0.2)
        await asyncio.sleep(pause_seconds * self._choice.random())
        await self._judge.stream(request, self._dawdle)

    async def _fill(self, lease: int) -> None:
        draw, machine = self._draw, self._judge.any_machine()
        step = min(self._choice.choice((25, 100)), machine.member.config.max_txn_ops if machine.member else 1)
        numbers = range(self._choice.randrange(draw.many_keys // 3), draw.many_keys)
        if draw.chance(0.3):
            numbers = numbers[::-2]
        for first in range(0, len(numbers), step)[:20]:
            keys = map(draw.one_of_many, numbers[first : first + step])
            puts = (PutRequest(key=key, value=draw.value(1), lease=lease * draw.chance(0.9)) for key in keys)
            await self._judge.ask(TxnRequest(success=branch(*puts)), machine)

    async def large(self) -> None:
        """Write a few values of up to the greatest size, read them, and delete them."""
        draw, judge = self._draw, self._judge
        if self._large_bytes > LARGE_BYTES_MAX:
            return
        greatest = max(draw.value_bytes_max, SMALL_VALUE_BYTES)
        sizes = self._choice.choices((greatest, greatest - 200, greatest // 3), k=self._choice.randint(1, 3))
        self._large_bytes += sum(sizes)
        puts = [PutRequest(key=LARGE + b"%d" % at, value=draw.value(size)) for at, size in enumerate(sizes)]
        await together(*map(judge.ask, puts), self._compact())
        request = RangeRequest(key=LARGE, range_end=end_of(LARGE), keys_only=draw.chance(0.3))
        await together(judge.ask(request) if draw.chance(0.5) else judge.stream(request, self._dawdle))
        await judge.ask(DeleteRangeRequest(key=LARGE, range_end=end_of(LARGE), prev_kv=draw.chance(0.3)))

    async def compact_wrongly(self) -> None:
        judge = self._judge
        revision, due = self._choice.choice(((1 << 50, errors.FUTURE_REVISION), (-1, errors.COMPACTED)))
        request = CompactionRequest(revision=revision, physical=self._draw.chance(0.5))
        call, told = await exchange(
            judge.around, judge.any_machine(), KV + "Compact", request, CompactionResponse
        )
        if not isinstance(told, CallFailed) or told.message != due.message:
            raise Violation(f"{call} was asked to compact revision {revision} and answered {told}")

    async def clear(self) -> None:
        """Delete all our keys."""
        await self._judge.ask(DeleteRangeRequest(key=PREFIX, range_end=NO_END))
