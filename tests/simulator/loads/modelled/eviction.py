"""Takes the pages of a database out of memory, so that reads, writes and watchers have to wait for them."""

from __future__ import annotations

import random
from collections.abc import Sequence

from tests.simulator.world.machine import Machine
from tests.simulator.world.pages import ColdMap


async def evict(machines: Sequence[Machine], choice: random.Random) -> None:
    """Evict all pages of one member. That works once it has mapped its database anew, as it does to grow."""
    for machine in machines:
        machine.disk.map_type = ColdMap
    machine = choice.choice(machines)
    if machine.member is None or machine.is_closing:  # a closed database has no map
        return
    if isinstance(map := machine.member.backend.database.pages.map, ColdMap):
        map.touched.clear()
        map.chill()
