"""One careless run: a cluster is founded, and each blunder is played and mended."""

from __future__ import annotations

import asyncio
import hashlib
import random
import shutil
import tempfile
from collections.abc import Sequence
from pathlib import Path

from tests.simulator.runs.careless import plan
from tests.simulator.runs.careless.accidents import accident
from tests.simulator.runs.careless.blunders import KINDS, Blunders
from tests.simulator.runs.careless.estate import Estate
from tests.simulator.runs.careless.ledger import Ledger
from tests.simulator.runs.careless.mending import Mending
from tests.simulator.runs.careless.rules import Rules
from tests.simulator.runs.careless.sites import Site
from tests.simulator.runs.careless.steps import Steps
from tests.simulator.runs.story import story
from tests.simulator.runs.with_faults import Report
from tests.simulator.world import limits
from tests.simulator.world.clock import World
from tests.simulator.world.cluster import CLIENTS
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

POLL_SECONDS = 0.05


class CarelessRun:
    """Like `with_faults.Run`. `schedule` replaces the blunders that the seed would draw."""

    def __init__(self, seed: int, seconds: float, schedule: Sequence[plan.Blunder] | None = None) -> None:
        self.seed = seed
        self.plan = drawn = plan.draw(seed, seconds)
        self.schedule = list(drawn.schedule if schedule is None else schedule)
        limits.apply({})
        self._root = Path(tempfile.mkdtemp(prefix=f"seed-{seed}-"))
        self.world = World(seed)
        self._estate = estate = Estate(self.world, self._root)
        for site, own in zip(estate.sites, drawn.own_settings, strict=True):
            site.shared_settings, site.own_settings = dict(drawn.settings), dict(own)
            site.restart_seconds = drawn.restart_seconds
        desk = Machine(self.world, estate.network, CLIENTS, self._root / "clients")
        self._around = Surroundings(desk, self.world, lambda level, line: None)
        self._rules = Rules(estate)
        self._ledger = Ledger(self._around, estate)
        self._tasks: list[asyncio.Task[None]] = []  # the operator's comes first

    def close(self) -> None:
        for site in self._estate.sites:
            site.kill()
        self._around.kill()
        shutil.rmtree(self._root, ignore_errors=True)

    def go(self) -> Report:
        """Run the simulation and its checks. Raises Violation."""
        self._around.loop.call_soon(self._begin)
        while not (self._tasks and self._tasks[0].done()):
            self.world.advance(self.world.now + POLL_SECONDS)
            self._rules.check()
            for task in self._tasks:
                if task.done():
                    task.result()
            for site in self._estate.sites:
                site.supervise()
        return self._report()

    def _begin(self) -> None:
        works = self._operate(), *map(self._ledger.run, self._estate.sites)
        self._tasks += map(self._around.loop.create_task, works)

    async def _operate(self) -> None:
        estate, steps = self._estate, Steps(self._around, self._estate)
        mending = Mending(estate, steps)
        home = await steps.found("prod", estate.sites[: self.plan.size])
        await mending.settle(home)
        for kind, seed, count in self.schedule:
            estate.tell(f"BLUNDER: {kind}")
            choice = random.Random(seed)
            faults = [
                asyncio.create_task(accident(estate, random.Random(choice.random()))) for _ in range(count)
            ]
            home = await KINDS[kind][1](Blunders(estate, steps, home, choice))
            await asyncio.gather(*faults)
            home = await mending.mend(home)

    def story(self, violation: str) -> list[str]:
        """Return the plan, a timeline of the steps and the log lines, and where each machine stands."""
        journal, used = self._estate.journal, [each for each in self._estate.sites if each.home is not None]
        return [str(self.plan), *story(violation, journal.faults, journal.story()), *map(_standing, used)]

    def _report(self) -> Report:
        world, estate = self.world, self._estate
        trace = world.now, world.turns, estate.network.delivered, [each.due for each in estate.incarnations]
        digest = hashlib.sha256(repr(trace).encode()).hexdigest()[:16]
        faults = len(self.schedule) + sum(each.faults for each in self.schedule)
        return Report(self.seed, self.plan.size, world.now, digest, self._ledger.outcomes, faults)


def _standing(site: Site) -> str:
    what = f"{site.name} waits" if site.is_up and site.member is None else str(site)
    return f"{what}; it has {site.data.value} and belongs to {site.home}"
