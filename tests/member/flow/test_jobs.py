"""Long work on the loop: each job ends once, whatever becomes of the others."""

from __future__ import annotations

import asyncio

import pytest

from pyetcd._native import Meta
from pyetcd.member.flow.jobs import MAX_RUNNING, Job, Jobs
from pyetcd.member.flow.response_budget import ResponseBudget
from tests.member import virtual_time

SLICES = 5


def counting() -> Job[int]:
    for _ in range(SLICES):
        yield
    return SLICES


def test_a_callback_that_fails_keeps_no_other_job_from_its_end() -> None:
    failed: list[object] = []
    ended: list[int] = []

    def broken(result: int) -> None:
        raise RuntimeError("broken")

    async def scenario() -> None:
        asyncio.get_running_loop().set_exception_handler(lambda loop, context: failed.append(context))
        jobs = Jobs(asyncio.get_running_loop())
        for _ in range(MAX_RUNNING):
            jobs.start(counting(), broken, pytest.fail)
        for _ in range(MAX_RUNNING):
            jobs.start(counting(), ended.append, pytest.fail)
        await asyncio.sleep(1)

    virtual_time.run(scenario())
    assert ended == [SLICES] * MAX_RUNNING
    assert len(failed) == MAX_RUNNING


def test_jobs_that_block_apply_do_not_wait_for_client_jobs() -> None:
    def endless() -> Job[None]:
        while True:
            yield

    async def scenario() -> None:
        jobs = Jobs(asyncio.get_running_loop())
        for _ in range(2 * MAX_RUNNING):
            jobs.start(endless(), pytest.fail, pytest.fail)
        ended: list[int] = []
        jobs.start(counting(), ended.append, pytest.fail, goes_first=True)
        for _ in range(SLICES + 2):
            await asyncio.sleep(0)
        assert ended == [SLICES]
        jobs.close()

    virtual_time.run(scenario())


def test_many_jobs_of_a_connection_that_each_keep_one_slice_stay_within_the_share() -> None:
    async def scenario() -> None:
        loop, meta = asyncio.get_running_loop(), Meta(peer="10.0.0.1:1", authority="", headers=[])
        jobs = Jobs(loop, ResponseBudget(loop, 16 << 20))
        held: list[int] = []
        jobs.kept = lambda: len(held) * 500_000

        def sorting() -> Job[int]:
            held.append(jobs.budget.kept_bytes)
            return (yield from counting())

        ends = [loop.create_future() for _ in range(80)]
        for call, end in enumerate(ends):
            jobs.start(sorting(), end.set_result, end.set_exception, call=call, meta=meta, queues=False)
        assert await asyncio.gather(*ends) == [SLICES] * 80
        assert 0 < max(held) <= jobs.budget.size_bytes

    virtual_time.run(scenario())
