"""Proposals wait for cancellations: briefly for a new leader, and longer after a pause."""

from __future__ import annotations

import asyncio

import pytest

from pyetcd.member.replication.pause_guard import LISTEN_SECONDS, STILL_SECONDS, TURN_SECONDS, PauseGuard
from tests.member.virtual_time import run, stand_still


@pytest.mark.parametrize(("idle", "delay"), [(0.0, 0.0), (STILL_SECONDS, LISTEN_SECONDS)])
def test_a_new_leader_does_not_shorten_the_delay_after_a_pause(idle: float, delay: float) -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        ends: list[float] = []
        guard = PauseGuard(loop, 0.1, lambda: ends.append(loop.time()))
        guard.ticked()
        await asyncio.sleep(idle + 0.01)
        began = loop.time()
        guard.leader_found()
        guard.ticked()
        assert guard.is_needed()
        await asyncio.sleep(0.2)
        assert not guard.is_needed()
        assert ends == [pytest.approx(began + delay + TURN_SECONDS, abs=TURN_SECONDS / 2)]

    run(main())


@pytest.mark.parametrize(("backlog", "delay"), [(0.02, 0.02), (10.0, LISTEN_SECONDS)])
def test_proposals_wait_for_a_backlog_of_events_but_not_for_ever(backlog: float, delay: float) -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        ends: list[float] = []
        began = loop.time()
        guard = PauseGuard(loop, 0.1, lambda: ends.append(loop.time()))
        guard.has_backlog = lambda: loop.time() < began + backlog
        guard.leader_found()
        await asyncio.sleep(0.2)
        assert ends == [pytest.approx(began + delay, abs=2 * TURN_SECONDS)]

    run(main())


def turns_until_open(burst_seconds: float) -> int:
    """Run in bursts between pauses, and return the number of the burst in which proposals may go."""

    async def main() -> int:
        loop = asyncio.get_running_loop()
        guard = PauseGuard(loop, 0.1, lambda: None)
        guard.ticked()
        for burst in range(1, 20):
            stand_still(0.35)
            guard.ticked()
            if burst_seconds:
                await asyncio.sleep(burst_seconds)
            if not guard.is_needed():
                return burst
        raise AssertionError("the delay never ends")

    return run(main())


@pytest.mark.parametrize(("burst_seconds", "burst"), [(0.12, 1), (0.08, 2), (0.01, 3), (0.0, 5)])
def test_a_process_that_is_paused_again_and_again_comes_to_propose(burst_seconds: float, burst: int) -> None:
    assert turns_until_open(burst_seconds) == burst
