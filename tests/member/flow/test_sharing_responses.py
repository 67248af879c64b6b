"""The jobs of connections take turns, and keep their responses within one budget."""

from __future__ import annotations

import asyncio
from collections import Counter

import pytest

from pyetcd._native import Meta
from pyetcd.member.flow.jobs import Jobs
from pyetcd.member.flow.response_budget import STALLED_SECONDS, TURN_BYTES, ResponseBudget
from pyetcd.proto import errors
from tests.member import virtual_time

MIB = 1 << 20
ROOM = 64 * MIB
SLICES_PER_TURN = 8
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
                self.budget.spend(TURN_BYTES // SLICES_PER_TURN)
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
        assert member.slices.count(GREEDY) <= 4 * SLICES_PER_TURN
        member.jobs.close()

    virtual_time.run(scenario())


def test_a_client_that_does_not_read_is_stopped_at_the_share_and_others_go_on():
    async def scenario():
        member = Member()
        for _ in range(1000):
            member.start(GREEDY, 1, sends=MIB)
        await asyncio.sleep(1)
        assert member.unsent.total() == ROOM + MIB
        member.start(LIGHT, 5, keeps=MIB)
        await asyncio.sleep(0.2)
        assert member.ended[-1] == LIGHT
        while member.jobs:
            member.unsent.clear()
            await asyncio.sleep(0.01)
        assert Counter(member.ended) == {GREEDY: 1000, LIGHT: 1}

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


def test_while_all_memory_is_held_clients_that_read_go_on_at_once_and_the_holder_with_pauses():
    async def scenario():
        member = Member()
        member.unsent[GREEDY.peer] = 2 * ROOM
        for meta in (OTHER, GREEDY) * 10:
            member.start(meta, 20, keeps=MIB)
        await asyncio.sleep(0.1)
        assert member.ended.count(OTHER) == 10
        await asyncio.sleep(5 * STALLED_SECONDS)
        assert 2 <= member.ended.count(GREEDY) <= 3
        member.jobs.close()

    virtual_time.run(scenario())


def test_beyond_the_share_the_next_response_waits_until_the_last_is_sent():
    async def scenario():
        member = Member()
        member.unsent[GREEDY.peer] = 2 * ROOM
        member.start(OTHER, 100, sends=MIB)
        await asyncio.sleep(1)
        member.start(LIGHT, 20, keeps=MIB)
        await asyncio.sleep(STALLED_SECONDS)
        assert member.ended == [OTHER]
        del member.unsent[OTHER.peer]
        await asyncio.sleep(0.1)
        assert member.ended == [OTHER, LIGHT]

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
            member.start(GREEDY, 10_000, keeps=MIB, call=call)
        for _ in range(100):
            await asyncio.sleep(0)
        assert member.budget.kept_bytes
        member.jobs.abandon(range(100))
        assert [type(error) for error in member.ended] == [errors.CANCELED] * 100
        assert member.budget.kept_bytes == len(member.jobs) == 0

    virtual_time.run(scenario())


def test_no_number_of_reads_is_refused():
    async def scenario():
        member, read = Member(), []
        for _ in range(30_000):
            member.jobs.in_turn(lambda: read.append(1), pytest.fail, GREEDY)
        await asyncio.sleep(1)
        assert len(read) == 30_000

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
            member.jobs.in_turn(run, pytest.fail, GREEDY, is_small=True)
        for count in (2, 3, 4):
            await asyncio.sleep(0)
            assert len(read) == count
        member.jobs.close()
        await asyncio.sleep(0)
        assert member.budget.admits(LIGHT)

    virtual_time.run(scenario())
