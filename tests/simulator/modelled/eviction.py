"""Takes the pages of a database out of memory, so that reads, writes and watchers have to wait for them."""

from __future__ import annotations

import random
from collections.abc import Sequence

from tests.simulator.machine import Machine
from tests.simulator.pages import ColdMap


async def evict(machines: Sequence[Machine], choice: random.Random) -> None:
    """Evict all pages of one member. That works once it has mapped its database anew, as it does to grow."""
    for machine in machines:
        machine.disk.map_type = ColdMap
    member = choice.choice(machines).member
    if member is not None and isinstance(map := member.backend.database.pages.map, ColdMap):
        map.touched.clear()
        map.chill()
