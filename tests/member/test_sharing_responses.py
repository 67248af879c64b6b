"""The jobs of connections take turns, and keep their responses within one budget."""

from __future__ import annotations

import asyncio
from collections import Counter

import pytest
import virtual_time

from pyetcd._native import Meta
from pyetcd.member import jobs as jobs_module
from pyetcd.member.jobs import MAX_RUNNING, PATIENCE_SECONDS, Jobs
from pyetcd.member.response_budget import TURN_BYTES, ResponseBudget
from pyetcd.proto import errors

MIB = 1 << 20
ROOM = 64 * MIB
GREEDY, OTHER, LIGHT = (Meta(peer=f"10.0.0.{n}:1", authority="", headers=[]) for n in (1, 2, 3))


class Member:
    """Jobs, their budget, and a wire whose clients read only when told to."""

    def __init__(self):
        loop = asyncio.get_running_loop()
        self.unsent = Counter()
        self.budget = ResponseBudget(loop, 2 * ROOM)
        self.budget.wire = self
        self.jobs = Jobs(loop, self.budget)
        self.jobs.kept = lambda: self.kept
        self.kept = self.peak = 0
        self.slices, self.ended = [], []

    def held_bytes(self):
        return 0, self.unsent.total()

    def unsent_bytes(self, meta):
        return self.unsent[meta.peer]

    def start(self, meta, slices, *, keeps=0, sends=0, call=None):
        def job():
            for _ in range(slices):
                self.slices.append(meta)
                self.kept += keeps
                self.unsent[meta.peer] += sends
                yield
                self.peak = max(self.peak, self.budget.kept_bytes + self.unsent.total())
            return meta

        return self.jobs.start(job(), self.ended.append, self.ended.append, meta=meta, call=call)


def test_connections_get_equal_slices_however_many_jobs_they_have():
    async def scenario():
        member = Member()
        for _ in range(1000):
            member.start(GREEDY, 10)
        member.start(LIGHT, 3)
        while LIGHT not in member.ended:
            await asyncio.sleep(0)
        assert member.slices[:2] == [GREEDY, LIGHT]
        assert member.slices.count(GREEDY) <= 4 * MAX_RUNNING
        member.jobs.close()

    virtual_time.run(scenario())


def test_clients_that_do_not_read_leave_room_for_one_that_does():
    async def scenario():
        member = Member()
        member.start(GREEDY, 1000, sends=MIB)
        await asyncio.sleep(1)
        assert member.unsent.total() == ROOM // 2 + MIB
        member.start(OTHER, 1000, sends=MIB)
        member.start(LIGHT, 5, keeps=MIB)
        await asyncio.sleep(1)
        assert member.ended == [LIGHT]
        assert member.peak < ROOM
        while len(member.ended) < 3:
            member.unsent.clear()
            await asyncio.sleep(0.01)
        assert member.ended == [LIGHT, OTHER, GREEDY] or member.ended == [LIGHT, GREEDY, OTHER]

    virtual_time.run(scenario())


def test_responses_larger_than_the_budget_are_built_one_at_a_time():
    async def scenario():
        member = Member()
        for meta in (GREEDY, OTHER) * 10:
            member.start(meta, 200, keeps=MIB)
        await asyncio.sleep(1)
        assert Counter(member.ended) == {GREEDY: 10, OTHER: 10}
        assert 200 * MIB <= member.peak <= 200 * MIB + ROOM
        assert member.budget.kept_bytes == 0

    virtual_time.run(scenario())


def test_none_goes_alone_while_the_last_is_unsent_and_the_wait_ends():
    async def scenario():
        member = Member()
        member.unsent[GREEDY.peer] = 2 * ROOM
        member.start(OTHER, 200, keeps=MIB)
        member.start(LIGHT, 2, keeps=1000)
        await asyncio.sleep(PATIENCE_SECONDS - 1)
        assert member.ended == [LIGHT]
        assert member.budget.kept_bytes == MIB
        await asyncio.sleep(2)
        assert isinstance(member.ended[1], errors.TIMEOUT)
        assert member.budget.kept_bytes == len(member.jobs) == 0

    virtual_time.run(scenario())


@pytest.mark.parametrize("looks", range(1, 5))
def test_the_wire_may_change_its_counts_between_two_looks(looks):
    async def scenario():
        member, failures = Member(), []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: failures.append(context))
        totals = iter([2 * ROOM, *[0] * looks])
        member.held_bytes = lambda: (0, next(totals, 2 * ROOM))
        member.unsent[GREEDY.peer] = MIB
        member.start(GREEDY, 10)
        await asyncio.sleep(1)
        assert not failures
        member.jobs.close()

    virtual_time.run(scenario())


def test_jobs_that_wait_for_room_end_with_their_calls_at_once():
    async def scenario():
        member = Member()
        for call in range(100):
            member.start(GREEDY, 1000, keeps=1000, sends=MIB, call=call)
        await asyncio.sleep(1)
        assert member.budget.kept_bytes
        member.jobs.abandon(range(100))
        assert [type(error) for error in member.ended] == [errors.CANCELED] * 100
        assert member.budget.kept_bytes == len(member.jobs) == 0

    virtual_time.run(scenario())


def test_only_connections_with_a_queue_are_refused(monkeypatch):
    monkeypatch.setattr(jobs_module, "MAX_JOBS", 100)

    async def scenario():
        member = Member()
        for _ in range(100):
            assert not member.jobs.is_full_for(GREEDY)
            member.start(GREEDY, 1)
        assert member.jobs.is_full_for(GREEDY)
        assert not member.jobs.is_full_for(LIGHT)
        member.jobs.close()

    virtual_time.run(scenario())


def test_reads_beyond_a_turns_bytes_wait_for_later_turns_but_for_no_queue():
    async def scenario():
        member, read = Member(), []
        for _ in range(100):
            member.start(GREEDY, 1000)

        def run():
            read.append(member.budget.spend(TURN_BYTES))

        run()
        assert not member.budget.admits(LIGHT)
        for _ in range(3):
            member.jobs.in_turn(run, pytest.fail, GREEDY)
        for count in (2, 3, 4):
            await asyncio.sleep(0)
            assert len(read) == count
        await asyncio.sleep(0)
        assert member.budget.admits(LIGHT)
        member.jobs.close()

    virtual_time.run(scenario())
