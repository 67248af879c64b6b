"""Clients of the Watch service: watchers that come and go, crowds of equal ones, and slow readers."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from pyetcd.proto.rpc_pb2 import (
    WatchCancelRequest,
    WatchCreateRequest,
    WatchProgressRequest,
    WatchRequest,
    WatchResponse,
)
from pyetcd.server.api.services.slow_readers import PATIENCE_SECONDS
from pyetcd.server.api.services.watch import OVERRUN
from tests.clusters.history import Violation
from tests.simulator.loads.modelled.calls import WATCH, Call, is_circumstantial, together
from tests.simulator.loads.modelled.causes import PREFIX
from tests.simulator.loads.modelled.drawing import LARGE, MANY, Drawing, end_of
from tests.simulator.loads.modelled.judge import Judge
from tests.simulator.loads.modelled.watch_judge import WatchJudge
from tests.simulator.world.client import UNAVAILABLE, CallFailed
from tests.simulator.world.machine import Machine

WATCHERS_MAX = 8  # on a stream whose watchers come and go
OVERTAKEN_WATCHERS = 16
REFUSALS = 100
HITCH_EVENTS = 10  # a response with more takes a prompt client a moment
HITCH_SECONDS = 0.1
POLL_SECONDS = 0.1
PROGRESS = WatchRequest(progress_request=WatchProgressRequest())


class WatchStream:
    """One judged stream. `read` must run for as long as it is open."""

    def __init__(self, judge: Judge, machine: Machine) -> None:
        self.call = Call(judge.around, machine, WATCH)
        self.judge = WatchJudge(judge.chronicle, self.call)
        self.on_events: Callable[[int], object] | None = None  # with their number in a response
        self.has_ended = False

    def send(self, request: WatchRequest) -> None:
        self.judge.sent(request)
        self.call.stream.send(request)

    def create(self, create: WatchCreateRequest) -> None:
        self.send(WatchRequest(create_request=create))

    def cancel(self, id: int) -> None:
        self.send(WatchRequest(cancel_request=WatchCancelRequest(watch_id=id)))

    @property
    def is_served(self) -> bool:
        """Whether its member still runs. A client would learn of a power cut from a keep-alive."""
        return not self.has_ended and self.call.member in (None, self.call.machine.member)

    async def read(self) -> None:
        try:
            while True:
                response = WatchResponse.FromString(await self.call.receive(None))
                self.judge.told(response)
                if self.on_events is not None:
                    self.on_events(len(response.events))
        except CallFailed as error:
            is_overrun = error.message == OVERRUN and self.call.stream.call.times_full > 0
            if not self.has_ended and not is_overrun and not is_circumstantial(error):
                raise Violation(f"a watch stream opened {self.call} has ended with {error}") from None
        finally:
            self.close()

    def close(self) -> None:
        self.has_ended, self.on_events = True, None
        self.call.close()


class Watching:
    """`start` runs a coroutine in the background. Each public method is one round of one client."""

    def __init__(self, judge: Judge, draw: Drawing, start: Callable[..., asyncio.Task[None]]) -> None:
        self.is_stopped = False  # then streams stay open, for `check_complete`
        self._judge = judge
        self._draw = draw
        self._choice = draw.choice
        self._start = start
        self._open: dict[WatchStream, asyncio.Task[None]] = {}

    def open(self, machine: Machine | None = None) -> WatchStream:
        stream = WatchStream(self._judge, machine or self._judge.any_machine())
        self._open[stream] = self._start(stream.read())
        return stream

    async def keep(self, stream: WatchStream, act: Callable[[], object], pause_seconds: float) -> None:
        """Keep a stream for a while, and `act` on it now and then."""
        world = self._judge.around.world
        end = world.now + self._choice.choice((2, 10, 40)) * self._choice.random()
        while world.now < end and stream.is_served and not self.is_stopped:
            act()
            await asyncio.sleep(2 * pause_seconds * self._choice.random())
        self._leave(stream)

    def _leave(self, stream: WatchStream) -> None:
        if not self.is_stopped:
            stream.close()
            self._open.pop(stream).cancel()

    async def come_and_go(self) -> None:
        stream = self.open()
        for _ in range(3):
            stream.create(self._draw.watch())
        await self.keep(stream, lambda: self._change(stream), 0.4)

    def _change(self, stream: WatchStream) -> None:
        draw, ids = self._draw, list(stream.judge.watchers)
        for _ in range(self._choice.choice((1, 1, 3))):
            if draw.chance(0.3):
                stream.send(PROGRESS if draw.chance(0.95) else WatchRequest())
            elif self._choice.randrange(WATCHERS_MAX) >= len(ids):
                stream.create(draw.watch())
            else:
                stream.cancel(self._choice.choice(ids) if draw.chance(0.7) else self._choice.randrange(10))

    async def read_slowly(self) -> None:
        """Stop reading now and then, for a moment or for seconds."""
        stream, longest = self.open(), self._choice.choice((0.1, 0.5, 10.0))
        for _ in range(4):
            stream.create(self._draw.watch())

        def act() -> None:
            stream.call.dawdle(longest * self._choice.random())
            self._change(stream)
            if self._draw.chance(0.02):  # the member cuts off a client that asks on, and reads no answers
                for _ in range(REFUSALS):
                    stream.create(WatchCreateRequest(start_revision=-1))

        await self.keep(stream, act, 1.0)

    async def crowd(self) -> None:
        """Open several streams at one member, with many watchers of a few kinds."""
        draw, machine = self._draw, self._judge.any_machine()
        kinds = [draw.watch(is_wide=False) for _ in range(3)]
        creates = self._choice.choices(kinds, k=self._choice.choice((2, 4, 12)))
        streams = [self.open(machine) for _ in range(self._choice.randint(2, 4))]
        for stream in streams:
            for create in creates:
                stream.create(create)
        await together(
            *(self.keep(stream, lambda stream=stream: self._stir(stream), 1.0) for stream in streams)
        )

    def _stir(self, stream: WatchStream) -> None:
        if self._draw.chance(0.1):
            stream.call.dawdle(self._choice.random())
        if self._draw.chance(0.1):
            stream.cancel(self._choice.randrange(4))
        stream.send(PROGRESS)

    async def keep_up(self) -> None:
        """Watch the many keys from now on at one member, and read with at most a short hitch."""
        stream, draw = self.open(), self._draw
        for _ in range(self._choice.choice((1, 3, 10))):
            stream.create(WatchCreateRequest(key=MANY, range_end=end_of(MANY), prev_kv=draw.chance(0.7)))

        def hitch(count: int) -> None:
            if count > HITCH_EVENTS and not self.is_stopped:  # or the last look would wait for this client
                stream.call.dawdle(HITCH_SECONDS)

        if draw.chance(0.5):
            stream.on_events = hitch
        await self.keep(stream, lambda: None, 1.0)

    async def overtaken(self, compact: Callable[[], Awaitable[None]]) -> None:
        """Keep starting watchers of the history while a compaction is on its way.

        It finds them waiting for a round, in one, or stalled, and the last ones come too late.
        """
        stream, draw = self.open(), self._draw
        await asyncio.sleep(POLL_SECONDS)
        unread_seconds = self._choice.choice((0.0, 0.0, 0.5, PATIENCE_SECONDS + 1))
        if unread_seconds:
            stream.call.dawdle(unread_seconds)

        async def create() -> None:
            pause_seconds = self._choice.choice((0.0005, 0.002, 0.005))
            for _ in range(OVERTAKEN_WATCHERS):
                if stream.is_served:
                    request = WatchCreateRequest(key=PREFIX, range_end=end_of(PREFIX))
                    request.start_revision, request.prev_kv = (
                        min(draw.revision(), draw.revision()),
                        draw.chance(0.5),
                    )
                    stream.create(request)
                await asyncio.sleep(pause_seconds * self._choice.random())

        await together(create(), compact())
        await asyncio.sleep(unread_seconds + 0.5)
        self._leave(stream)

    async def large(self) -> None:
        """Watch the large values, mostly in fragments."""
        stream, draw = self.open(), self._draw
        create = WatchCreateRequest(key=LARGE, range_end=end_of(LARGE))
        create.prev_kv, create.fragment = draw.chance(0.7), draw.chance(0.8)
        stream.create(create)
        await self.keep(stream, lambda: stream.send(PROGRESS), 2.0)

    async def check_complete(self, revision: int, seconds: float) -> None:
        """Wait until every open stream has told all up to `revision`, and close it. Raises CallFailed."""
        world = self._judge.around.world
        end = world.now + seconds
        for stream in list(self._open):
            while stream.is_served and stream.call.machine in self._judge.machines:
                lacking = stream.judge.lacking(revision)
                if not lacking:
                    break
                if world.now > end:
                    raise CallFailed(UNAVAILABLE, f"on a watch stream opened {stream.call}: {lacking}")
                await asyncio.sleep(POLL_SECONDS)
            stream.close()
            self._open.pop(stream).cancel()
