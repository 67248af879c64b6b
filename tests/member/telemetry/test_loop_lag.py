"""Loop lag: measured against the loop's own clock."""

import asyncio

import pytest

from pyetcd.base.metrics import Registry
from pyetcd.member.telemetry.loop_lag import INTERVAL_SECONDS, LoopLag
from tests.support.clock import Clock


def test_the_delay_of_a_timer_is_observed(capfd: pytest.CaptureFixture[str]) -> None:
    clock = Clock()
    histogram = Registry().histogram("lag", "Lag.", (0.01, 1))
    lag = LoopLag(clock, histogram, lambda: None)
    lag.start()
    for late in (0.001, 0.5):
        clock.now += INTERVAL_SECONDS + late
        clock.advance(0)
    assert histogram.counts == [1, 1, 0]
    assert lag.worst_seconds == pytest.approx(0.5)
    assert capfd.readouterr().err.count("the event loop was held up") == 1
    lag.stop()
    assert clock.live_timers == 0


def test_it_runs_on_a_real_loop() -> None:
    histogram = Registry().histogram("lag", "Lag.", (10,))

    async def run() -> None:
        loop = asyncio.get_running_loop()
        lag = LoopLag(loop, histogram, lambda: None)
        lag.start()
        seen = loop.create_future()
        loop.call_later(INTERVAL_SECONDS * 1.5, seen.set_result, None)
        await seen
        lag.stop()

    asyncio.run(run())
    assert sum(histogram.counts) == 1
