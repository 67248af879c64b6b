"""Asserts that the autopilot begins no work for which its disk has clearly been too small.

A disk may shrink at any moment, so the member's latest measurements excuse it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

from pyetcd.member.upkeep.auto_defrag import AutoDefrag
from pyetcd.server.autopilot.id_requests import IdRequest
from pyetcd.server.autopilot.space import Space
from tests.simulator.world.cluster import Watched
from tests.simulator.world.surroundings import current

MEASUREMENTS = 6  # of two directories each, by the metrics and by two parts of the autopilot

Work = Callable[..., Awaitable[Any]]


def install() -> None:
    IdRequest.send = _needing(3, "asks to be healed", IdRequest.send)
    Space._defragment = _needing(1, "defragments", Space._defragment)
    AutoDefrag._run_and_rest = _needing(1, "defragments", AutoDefrag._run_and_rest)


def _needing(segments: int, what: str, work: Work) -> Work:
    def checked(*arguments: Any) -> Awaitable[Any]:
        machine = current().machine
        free = max([machine.disk.free_bytes(), *current().files.seen_free[-MEASUREMENTS:]])
        if isinstance(machine, Watched) and free < segments * machine.segment_bytes:
            machine._fail(f"{what} with only {free} bytes free")
        return work(*arguments)

    return checked
