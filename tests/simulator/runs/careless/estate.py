"""All machines and clusters of a careless run, and the passing of time."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from pathlib import Path

from tests.clusters.history import Violation
from tests.simulator.checks.journal import Journal
from tests.simulator.runs.careless.sites import Incarnation, Site
from tests.simulator.world.clock import World
from tests.simulator.world.network import Network

SITES = 9
POLL_SECONDS = 0.1


class Estate:
    """`incarnations` has every cluster that there has been."""

    def __init__(self, world: World, root: Path) -> None:
        self.world = world
        self.network = Network(world)
        self.journal = Journal(world)
        self.sites = [
            Site(world, self.network, f"10.0.0.{at}", root / f"machine-{at}") for at in range(1, SITES + 1)
        ]
        self.incarnations: list[Incarnation] = []
        self.raised_from: dict[int, int] = {}  # the cluster IDs that flags give, by those that restores made
        self.is_idle = False  # clients only read
        self._awaiting: list[asyncio.Future[Site]] = []

    def begin(self, name: str, token: str, id: int, origin: str, wanted: Sequence[Site]) -> Incarnation:
        number = 1 + sum(each.name == name for each in self.incarnations)
        self.incarnations.append(Incarnation(name, number, token, id, origin, list(wanted)))
        return self.incarnations[-1]

    def flagged_id(self, home: Incarnation) -> int:
        """Return the cluster ID that it would have if no restore had raised its revision."""
        return self.raised_from.get(home.cluster_id, home.cluster_id)

    def spares(self) -> list[Site]:
        return [each for each in self.sites if each.home is None]

    def at_urls(self, urls: Sequence[str] | None) -> Site:
        return next(each for each in self.sites if each.peer_url in (urls or ()))

    def tell(self, what: str) -> None:
        """Add a line to the story."""
        self.journal.faults.append(f"{self.world.now:9.4f} FAULT {what}")

    def violation(self, what: str) -> Violation:
        return Violation(f"{what}, at {self.world.now:.3f}")

    def cut_off(self, site: Site, others: Sequence[Site] = ()) -> Callable[[], None]:
        """Cut its links to these machines, or to all. Clients still reach it. Return what mends the links."""
        names = [each.name for each in others or self.sites if each is not site]
        links = [link for name in names for link in ((site.name, name), (name, site.name))]
        self.tell(f"{site.name} is cut off{f' from {names}' if others else ''}")
        self.network.cut(links)
        site.cuts += 1

        def mend() -> None:
            self.tell(f"{site.name} is connected again")
            self.network.mend(links)
            site.cuts, site.cut_at = site.cuts - 1, self.world.now

        return mend

    def next_actor(self) -> asyncio.Future[Site]:
        """The machine on which the autopilot acts next."""
        self._awaiting.append(asyncio.get_running_loop().create_future())
        return self._awaiting[-1]

    def acted(self, site: Site) -> None:
        awaiting, self._awaiting = self._awaiting, []
        for future in awaiting:
            if not future.done():
                future.set_result(site)

    async def within(self, seconds: float, holds: Callable[[], object]) -> bool:
        """Wait until `holds()`, at most for `seconds`. Return whether it holds."""
        end = self.world.now + seconds
        while not holds():
            if self.world.now >= end:
                return False
            await asyncio.sleep(POLL_SECONDS)
        return True

    async def expect(self, seconds: float, holds: Callable[[], object], otherwise: str) -> None:
        if not await self.within(seconds, holds):
            raise self.violation(otherwise)
