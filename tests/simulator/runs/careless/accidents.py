"""Short faults that strike during a blunder. The supervisor or time mends each of them."""

from __future__ import annotations

import asyncio
import random
from contextlib import suppress

from tests.simulator.runs.careless.estate import Estate
from tests.simulator.runs.careless.sites import Data, Site

WITHIN_SECONDS = 40.0  # from the start of the blunder
LASTING_SECONDS_MAX = 5.0
KINDS = ("kill -9", "power lost", "power lost in a write", "cut off")


async def accident(estate: Estate, choice: random.Random) -> None:
    """Strike once: at any time, or right after one of the autopilot's next actions."""
    actor = None
    if choice.random() < 0.5:
        await asyncio.sleep(choice.uniform(1.0, WITHIN_SECONDS))
    else:
        with suppress(TimeoutError):
            async with asyncio.timeout(WITHIN_SECONDS):
                for _ in range(choice.randint(1, 4)):
                    actor = await estate.next_actor()
    running = [each for each in estate.sites if each.is_up and "force_new_cluster" not in each.settings]
    aimed_at = [each for each in running if each is actor or each.data is not Data.SOUND]
    if running:
        await _strike(estate, choice.choice(choice.choice((running, aimed_at or running))), choice)


async def _strike(estate: Estate, site: Site, choice: random.Random) -> None:
    kind, seconds = choice.choice(KINDS), choice.uniform(0.5, LASTING_SECONDS_MAX)
    if kind == "cut off":
        mend = estate.cut_off(site)
        await asyncio.sleep(seconds)
        mend()
        return
    estate.tell(f"{kind}: {site.name}")
    if kind == "kill -9":
        site.kill()
    elif kind == "power lost":
        site.lose_power()
    else:
        site.disk.cut_after = choice.randrange(30)
        await asyncio.sleep(seconds)
        site.disk.cut_after = -1
