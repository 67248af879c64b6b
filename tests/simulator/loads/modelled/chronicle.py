"""Reads the cluster's history into the model, and runs each check once the model has come far enough.

One watch on all keys tells the order of the revisions. It is not trusted for more than that: `judge` has to
explain each change of our keys by a request, and every other response is held against the result.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Sequence
from heapq import heappop, heappush
from itertools import count, groupby

from pyetcd.proto.kv_pb2 import Event
from pyetcd.proto.rpc_pb2 import RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest, WatchResponse
from tests.clusters.history import Violation
from tests.simulator.loads.modelled.calls import KV, WATCH, Call, text
from tests.simulator.loads.modelled.store import NO_END, Store
from tests.simulator.world.client import UNAVAILABLE, CallFailed, unary
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

SILENCE_SECONDS = 1.5  # then it tries another member
POLL_SECONDS = 0.05


class Chronicle:
    """`store` is the history so far. `newest` is the highest revision that our clients have heard of."""

    def __init__(
        self, around: Surroundings, machines: Sequence[Machine], choice: random.Random, first_revision: int
    ) -> None:
        self.store = Store(first_revision)
        self.newest = first_revision
        self.is_open = first_revision == 1  # the keys at the first revision are known
        self.on_revision: Callable[[int], None] = lambda revision: None
        self._around = around
        self._machines = machines
        self._choice = choice
        self._waiting: list[tuple[int, int, Callable[[], None]]] = []
        self._numbers = count()

    def heard_of(self, revision: int) -> None:
        self.newest = max(self.newest, revision)

    def once(self, revision: int, check: Callable[[], None]) -> None:
        """Call `check` as soon as the model has `revision`. Checks of one revision keep their order."""
        self.heard_of(revision)
        if revision <= self.store.revision:
            check()
        else:
            heappush(self._waiting, (revision, next(self._numbers), check))

    async def catch_up(self, seconds: float) -> None:
        """Wait until no check waits any more. Raises CallFailed."""
        end, newest = self._around.world.now + seconds, self.newest
        while self.store.revision < newest:
            if self._around.world.now > end:
                raise CallFailed(UNAVAILABLE, f"a watch came to {self.store.revision} instead of {newest}")
            await asyncio.sleep(POLL_SECONDS)

    async def run(self) -> None:
        """Follow the history for ever."""
        while True:
            machine = self._choice.choice(self._machines)
            try:
                await (self._follow(machine) if self.is_open else self._open(machine))
            except CallFailed:
                pass
            await asyncio.sleep(POLL_SECONDS)

    async def _open(self, machine: Machine) -> None:
        request = RangeRequest(key=NO_END, range_end=NO_END, revision=self.store.first)
        found = await unary(self._around, machine.client_address, KV + "Range", request, RangeResponse, 3.0)
        self.store.begin_with(found.kvs)
        self.is_open = True

    async def _follow(self, machine: Machine) -> None:
        call = Call(self._around, machine, WATCH)
        create = WatchCreateRequest(key=NO_END, range_end=NO_END, start_revision=self.store.revision + 1)
        call.stream.send(WatchRequest(create_request=create))
        try:
            while True:
                response = WatchResponse.FromString(await call.receive(SILENCE_SECONDS))
                if response.compact_revision:
                    raise Violation(f"{call} has compacted what nobody asked it to: {text(response)}")
                if response.canceled:
                    return
                for revision, events in groupby(response.events, lambda event: event.kv.mod_revision):
                    self._append(call, revision, list(events))
        finally:
            call.close()

    def _append(self, call: Call, revision: int, events: list[Event]) -> None:
        if revision != self.store.revision + 1:
            raise Violation(f"{call} told revision {revision} after {self.store.revision}: {text(events)}")
        self.store.append(events)
        self.heard_of(revision)
        self.on_revision(revision)
        while self._waiting and self._waiting[0][0] <= revision:
            heappop(self._waiting)[2]()
