"""Chooses some of the modelled clients for a run, runs them, and makes their last checks."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from functools import partial
from typing import Any

from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import CompactionRequest, CompactionResponse, RangeRequest
from tests.simulator.loads.modelled.calls import KV, together
from tests.simulator.loads.modelled.causes import PREFIX
from tests.simulator.loads.modelled.drawing import Drawing
from tests.simulator.loads.modelled.eviction import evict
from tests.simulator.loads.modelled.hashes import Hashes
from tests.simulator.loads.modelled.judge import Judge
from tests.simulator.loads.modelled.kubernetes import Kubernetes
from tests.simulator.loads.modelled.leasing import Leasing
from tests.simulator.loads.modelled.loads import Loads
from tests.simulator.loads.modelled.rights import Rights
from tests.simulator.loads.modelled.store import NO_END
from tests.simulator.loads.modelled.watching import Watching
from tests.simulator.world.client import CallFailed, unary
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

POLL_SECONDS = 0.1
FINISH_SECONDS = 10.0
SHARE = 0.5  # of the clients take part in a run

Round = Callable[[], Awaitable[None]]


class Modelled:
    """The modelled clients of one run, on a store that is at `first_revision` or later.

    The operator must not compact beyond `seen`. Await `finish` before making room after a NOSPACE alarm,
    because it deletes our keys.

    `compactable` returns the revision up to which all other oracles allow a compaction. With it, the clients
    compact right behind their large changes, which is when a member is most likely to fail its watchers.
    With `overtakes`, one client also compacts while its own watchers catch up.
    """

    def __init__(
        self,
        around: Surroundings,
        machines: Sequence[Machine],
        choice: random.Random,
        first_revision: int,
        value_bytes_max: int,
        compactable: Callable[[], int] | None = None,
        overtakes: bool = False,
    ) -> None:
        self.is_stopped = False
        self.compactable = compactable
        self._around = around
        self._choice = choice = random.Random(choice.random())
        self._judge = judge = Judge(around, machines, choice, first_revision)
        draw = Drawing(judge, choice, value_bytes_max)
        leasing = Leasing(judge, draw)
        self._loads = loads = Loads(judge, draw, leasing, self._compact)
        self._watching = watching = Watching(judge, draw, self._start)
        kubernetes = Kubernetes(judge, draw, watching)
        # Each group's clients take part together. A client is its round and its mean pause in seconds.
        writers: list[list[tuple[Round, float]]] = [
            [(loads.anything, 0.3), (loads.anything, 0.3)],
            [(loads.come_and_go, 2.0), (watching.keep_up, 0.1), (watching.keep_up, 0.1)],
            [(leasing.move_keys, 0.7)],
            [(kubernetes.write, 0.3), (kubernetes.cache, 0.5), (kubernetes.list, 2.0)],
        ]
        others: list[list[tuple[Round, float]]] = [
            [(loads.large, 5.0), (watching.large, 0.5)],
            [(loads.read, 0.2), (loads.compact_wrongly, 10.0)],
            [(Hashes(judge, draw).ask, 3.0)],
            [(partial(evict, machines, choice), 1.0)],
            [(watching.come_and_go, 0.3), (watching.come_and_go, 0.3)],
            [(watching.read_slowly, 0.3)],
            [(watching.crowd, 2.0)],
        ]
        groups = [writers.pop(choice.randrange(len(writers)))]
        groups += [group for group in writers + others if choice.random() < SHARE]
        groups.append([(loads.read_beside_writes, 5.0)])
        if overtakes:
            groups.append([(partial(watching.overtaken, self._compact_now), 1.0), (loads.anything, 0.2)])
        self._clients = [
            (work, pause * choice.choice((0.5, 1, 2))) for group in groups for work, pause in group
        ]
        self._rights = Rights(judge, draw)
        self._compacts = choice.random() < 0.7
        self._busy = 0  # clients that are in a round
        self._tasks: dict[asyncio.Task[None], None] = {}
        self._failure: BaseException | None = None

    @property
    def seen(self) -> int:
        return self._judge.store.revision

    async def run(self) -> None:
        """Work until `is_stopped` is set. Raises Violation. The history is followed beyond that."""
        self._start(self._judge.chronicle.run())
        for work, pause_seconds in self._clients:
            self._start(self._repeat(work, pause_seconds))
        if self._around.metadata:
            self._start(self._repeat(self._rights.change, 2.0))
        while not self.is_stopped:
            await self._pause()
        self._watching.is_stopped = True

    async def finish(self) -> None:
        """Make the remaining checks once all is sound. Raises Violation, or CallFailed to be called again."""
        self.is_stopped = self._watching.is_stopped = True
        try:
            while self._busy:
                await self._pause()
            await self._judge.ask(RangeRequest(key=PREFIX, range_end=NO_END))
            await self._loads.clear()
            await self._judge.chronicle.catch_up(FINISH_SECONDS)
            await self._watching.check_complete(self.seen, FINISH_SECONDS)
            await self._judge.chronicle.catch_up(FINISH_SECONDS)
        except CallFailed:
            if self._failure is None:
                raise
        await self._pause()

    async def _pause(self) -> None:
        await asyncio.sleep(POLL_SECONDS)
        if self._failure is not None:
            raise self._failure

    def _start(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = self._around.loop.create_task(work)
        self._tasks[task] = None
        task.add_done_callback(self._ended)
        return task

    def _ended(self, task: asyncio.Task[None]) -> None:
        del self._tasks[task]
        if not task.cancelled():
            self._failure = self._failure or task.exception()

    async def _repeat(self, work: Round, pause_seconds: float) -> None:
        while True:
            await asyncio.sleep(2 * pause_seconds * self._choice.random())
            if self.is_stopped:
                return
            self._busy += 1
            try:
                if self._judge.chronicle.is_open:
                    await work()
            except CallFailed as error:
                if error.message == errors.NO_SPACE.message:
                    await together(self._loads.clear())
            finally:
                self._busy -= 1

    async def _compact(self) -> None:
        """Compact the next two revisions away as soon as the oracles have seen them."""
        if self.compactable is None or not self._compacts:
            return
        wanted, pause_seconds = self._judge.chronicle.newest + 2, 0.0005
        while min(self.seen, self.compactable()) < wanted:
            if pause_seconds > POLL_SECONDS:
                return
            await asyncio.sleep(pause_seconds)
            pause_seconds *= 1.3
        await self._compact_now()

    async def _compact_now(self) -> None:
        if self.compactable is None:
            return
        revision = min(self.seen, self.compactable())
        request = CompactionRequest(revision=revision, physical=self._choice.random() < 0.2)
        address = self._judge.any_machine().client_address
        await unary(self._around, address, KV + "Compact", request, CompactionResponse, 1.0)
