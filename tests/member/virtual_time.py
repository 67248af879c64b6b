"""Runs a test on the simulator's loop. Time starts at 0 and passes only while all tasks wait."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from math import inf
from typing import Any, cast

from tests.member.member_seams import InPlace
from tests.simulator.world.clock import World
from tests.simulator.world.loop import Loop


def run[Result](work: Coroutine[Any, Any, Result]) -> Result:
    """Like `asyncio.run`. The work must not use real threads or sockets."""
    world = World(0)
    loop = Loop(world, turn_seconds=0.0)
    loop.set_default_executor(InPlace())
    task = loop.create_task(work)
    world.advance(inf, task.done)
    assert task.done(), "all tasks wait, and no timer is left"
    for left in asyncio.all_tasks(loop):
        left.cancel()
    world.advance(inf, lambda: not asyncio.all_tasks(loop))
    loop.kill()
    return task.result()


def stand_still(seconds: float) -> None:
    """Let time pass without running anything, as in a suspended process."""
    cast(Loop, asyncio.get_running_loop())._world.skip(seconds)
