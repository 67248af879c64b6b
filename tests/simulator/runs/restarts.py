"""A fifth kind of run: short scenes in which members restart with logs of rare shapes.

Under a steady load, a stale tail is a few entries long, and newer entries cover it long before the next
restart. So each scene draws a few acts from the moves of `schedules/restarts.py`, on a cluster that is
otherwise idle.
"""

from __future__ import annotations

import asyncio
import random
from functools import partial
from typing import NamedTuple

from tests.simulator.runs.drills import DrillRun
from tests.simulator.schedules.restarts import HARDLY_ANY_CACHE, SETTINGS, STOPS, Moves
from tests.simulator.schedules.stage import Schedule, Stage
from tests.simulator.world import limits
from tests.simulator.world.cluster import MACHINES
from tests.simulator.world.machine import Machine

SCENE_SECONDS = 7.5  # of `--run-seconds`, for each scene. It takes as long as it needs.
ACTS = 3  # of a scene
TAILS = (3, 20, 60)


class Scene(NamedTuple):
    """`seed` decides its cluster, its acts and its world."""

    seed: int

    @property
    def name(self) -> str:
        return "a scene of restarts"


class _Acts:
    """Each act begins and ends with all members running."""

    def __init__(self, stage: Stage, choice: random.Random) -> None:
        self._stage = stage
        self._choice = choice
        self._moves = Moves(stage, choice.choice((0, 3000)))

    async def play(self) -> None:
        for _ in range(ACTS):
            await self._moves.write(self._choice.randrange(6))
            if len(self._stage.machines) == 1 and self._chance(0.5):
                await self._moves.grow_past_a_sole_voter()
            while len(self._stage.machines) < 3:
                await self._moves.grow()
            act = self._choice.choice((self.depose, self.lag) * 2 + (self.lead_again,) * 3 + (self.force,))
            self._stage.cluster.journal.faults.append(f"{self._stage.world.now:9.4f} ACT {act.__name__}")
            await act()
            await self._moves.check()

    def _chance(self, share: float) -> bool:
        return self._choice.random() < share

    def _how(self) -> str:
        return self._choice.choice(list(STOPS))

    async def depose(self) -> None:
        """A leader is left with a stale tail, which the others' entries or their snapshot replace."""
        old = await self._moves.strand_leader(self._choice.choice(TAILS))
        await self._moves.replace_leader(old)
        await self._go_on_without(old)

    async def lag(self) -> None:
        """A follower is down, and then gets all that it has missed in one append or a snapshot."""
        follower = self._choice.choice(self._stage.others(await self._moves.leader()))
        await self._moves.stop(follower, self._how())
        await self._go_on_without(follower)

    async def lead_again(self) -> None:
        """A leader whose stale tail has been replaced leads again, and serves a member that was down."""
        moves, choice = self._moves, self._choice
        tail = choice.choice(TAILS[1:]) // 2
        old = await moves.strand_leader(tail)
        await moves.replace_leader(old)
        await moves.write(choice.randrange(3))
        await moves.catch_up(old)
        lagging = choice.choice(self._stage.others(old))
        await moves.stop(lagging, self._how())
        await moves.write(choice.randrange(8))
        if self._chance(0.3):
            await moves.restart([old], self._how())
            await self._stage.serves(old)
        await moves.elect(old)
        await moves.write(tail)  # so that its cache begins beyond that tail
        await self._go_on_without(lagging)

    async def _go_on_without(self, machine: Machine) -> None:
        moves, choice = self._moves, self._choice
        await moves.write(choice.randrange(8))
        await moves.change_members(choice.choice((0, 0, 2, 3)))
        if len(self._stage.machines) < MACHINES and self._chance(0.15):
            await moves.grow()
        await moves.write(choice.randrange(3))
        if self._chance(0.4):
            await moves.mark(await moves.leader())
        if not machine.is_up or self._chance(0.4):
            await moves.tear_catch_up(machine, choice.choice((1, 1, 2, 3, 5)), choice.choice((1, 3, 12)))
            if self._chance(0.2):
                await moves.force(machine, self._how())
        await moves.catch_up(machine)
        await self._mark_and_restart(machine)

    async def force(self) -> None:
        """A leader with a stale tail is the last member, and is started with `--force-new-cluster`."""
        survivor = await self._moves.strand_leader(self._choice.choice(TAILS))
        await self._moves.force(survivor, self._how())
        await self._moves.write(self._choice.randrange(10))
        await self._mark_and_restart(survivor)

    async def _mark_and_restart(self, machine: Machine) -> None:
        if self._chance(0.8):
            await self._moves.mark(machine)
        await asyncio.sleep(self._choice.choice((0.0, 0.3)))
        await self._moves.restart(list(self._stage.machines) if self._chance(0.2) else [machine], self._how())


async def _play(choice: random.Random, stage: Stage) -> None:
    if choice.random() < 0.8:
        limits.apply(HARDLY_ANY_CACHE)
    await _Acts(stage, choice).play()


class RestartRun(DrillRun):
    """Several scenes, each on a new cluster."""

    @staticmethod
    def draw(seed: int, seconds: float) -> list[Scene]:
        choice = random.Random(seed)
        return [Scene(choice.getrandbits(32)) for _ in range(max(1, int(seconds / SCENE_SECONDS)))]

    @staticmethod
    def script_of(scene: Scene) -> Schedule:
        choice = random.Random(scene.seed)
        settings = {
            **SETTINGS,
            "election_timeout_ms": 500,
            "pre_vote": choice.random() < 0.8,
            "snapshot_count": choice.choice((1, 5, 10_000, 10_000)),
            "snapshot_catchup_entries": choice.choice((1, 5_000, 5_000)),
            "max_wals": choice.choice((1, 5)),
            "backend_batch_interval_seconds": choice.choice((0.0, 0.01, 20.0)),
        }
        return Schedule(partial(_play, choice), choice.choice((3, 3, 3, 5)), settings)
