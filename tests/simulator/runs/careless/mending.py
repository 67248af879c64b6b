"""After a blunder the operator reads the manual, and makes the cluster whole again.

That must always be possible. Where all members have the autopilot, correct flags and an empty directory are
all that it may need. Elsewhere the operator replaces members by hand, but not those whose healing has begun.
"""

from __future__ import annotations

import asyncio

from tests.simulator.runs.careless.estate import Estate
from tests.simulator.runs.careless.sites import Data, Incarnation, Site
from tests.simulator.runs.careless.steps import EXISTING, PATIENCE_SECONDS, Steps

HEALING_SECONDS = 90.0  # for each member; a learner that is in the way takes a minute to go
ADDITIONS_MAX = 3  # the autopilot gives a machine no more IDs in ten minutes
SETTLING_SECONDS = 6.0  # then the connections count as healthy, and all disks have what was written before


class Mending:
    """Its methods raise Violation."""

    def __init__(self, estate: Estate, steps: Steps) -> None:
        self._estate = estate
        self._steps = steps

    async def mend(self, home: Incarnation) -> Incarnation:
        """Return the incarnation that goes on."""
        self._estate.tell(f"the operator mends {home}")
        self._clear_strays(home)
        sound = [each for each in home.wanted if each.is_sound_in(home)]
        home.seats = home.seats or list(home.wanted)
        for site in sound:
            site.switch_on()
        if 2 * len(sound) > len(home.seats):
            await self._estate.expect(PATIENCE_SECONDS, lambda: home.roster, f"{home} elects no leader")
        if 2 * sum(map(home.is_voter, sound)) <= sum(not each.is_learner for each in home.roster):
            home = await self._go_on_with(home, sound[0])
        for site in self._estate.sites:
            if site not in home.wanted:
                await self._steps.remove(home, site)
        await self._fill(home)
        home.refounded.clear()
        await self.settle(home)
        return home

    def _clear_strays(self, home: Incarnation) -> None:
        """Wipe the machines of this cluster that are not, or no longer, meant to be in this incarnation."""
        for site in self._estate.sites:
            if site.home is None or site.home.name != home.name:
                continue
            if site.home is not home or site.is_dismissed or site not in home.wanted:
                self._steps.wipe(site)
                site.home = home if site in home.wanted else None

    async def _go_on_with(self, old: Incarnation, survivor: Site) -> Incarnation:
        others = [each for each in old.wanted if each is not survivor]
        for site in others:
            self._steps.wipe(site)
        home = await self._steps.force(old, survivor)
        for site in others:
            site.home = home
        return home

    async def _fill(self, home: Incarnation) -> None:
        missing = [each for each in home.wanted if not home.is_voter(each)]
        is_piloted = all(each.is_piloted for each in home.wanted)
        healed = [
            each
            for each in missing
            if each.additions < ADDITIONS_MAX and (is_piloted or each in home.healing)
        ]
        by_hand = [each for each in missing if each not in healed]
        for site in by_hand:
            site.switch_off()
        await asyncio.sleep(SETTLING_SECONDS if by_hand else 0.0)  # for a change that is under way
        for site in by_hand:
            await self._steps.remove(home, site)
        for site in healed:
            if site.may_be_a_newer_restore:  # only a person may give that up
                self._steps.wipe(site)
            await self._correct_flags(home, site)
        await self._until_healed(home, healed)
        for site in by_hand:
            await self._steps.bring_in(home, site)

    async def _correct_flags(self, home: Incarnation, site: Site) -> None:
        """Leave it alone if nothing is wrong, because a member must not need a restart to go on."""
        is_right = site.settings.get("initial_cluster_token") == home.token and set(site.named) == set(
            home.wanted
        )
        if not (is_right and site.is_enabled):
            await self._steps.stop(site)
            site.flag(home, home.wanted, EXISTING)
            self._steps.start(site)

    async def _until_healed(self, home: Incarnation, sites: list[Site]) -> None:
        """Only a newcomer may need the operator for its promotion."""
        end = self._estate.world.now + HEALING_SECONDS * len(sites)
        is_promoting = not any("explicit" in each.own_settings for each in home.wanted)
        while missing := [each for each in sites if not home.is_voter(each)]:
            for site in missing:
                if not is_promoting and site.is_sound_in(home) and site not in home.healing:
                    await self._steps.promote(home, site)
            if self._estate.world.now > end:
                site = max(missing, key=lambda each: each.data is Data.SOUND)
                what = (
                    "a healed voter stays a learner" if site.data is Data.SOUND else "a member is not healed"
                )
                raise self._estate.violation(f"{what}: {site.name} of {home}, with {site.data.value}")
            await asyncio.sleep(0.2)

    async def settle(self, home: Incarnation) -> None:
        """Wait until each member has acknowledged a write, and all have it."""
        began = self._estate.world.now
        await self._estate.expect(
            PATIENCE_SECONDS,
            lambda: all(each.served_at > began for each in home.wanted),
            f"a whole cluster does not serve: {home}",
        )
        count = len(home.due)
        await asyncio.sleep(SETTLING_SECONDS)
        home.everywhere = count
