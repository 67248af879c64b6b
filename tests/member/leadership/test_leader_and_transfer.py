"""Forwarding requests to the leader, and transferring leadership."""

from __future__ import annotations

import asyncio
import gc
import weakref
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from pyetcd.member.client_requests.leader import ASKED_AT_ONCE, Leader, WeLead
from pyetcd.member.leadership.transfer import TOOK_TOO_LONG, Transfer
from pyetcd.member.leasing.leader_leases import LeaderLeases
from pyetcd.member.peer.answers import CallFailed
from pyetcd.member.peer.lease_batch import ASK_AGAIN, BATCH_MAX
from pyetcd.net.urls import Url
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.store.cluster.members import Member
from tests.member import virtual_time
from tests.member.small_cluster import member, membership
from tests.support.member.fake_node import FakeNode

TIMEOUT_SECONDS = 7.0
URLS = ("http://m2:1", "http://m2:2")


def play[T](scenario: Callable[[], Coroutine[Any, Any, T]]) -> T:
    return virtual_time.run(scenario())


# Asking


class Asking:
    """Member 1. Of the leader's URLs those in `answers` answer, with what stands there."""

    def __init__(self) -> None:
        self.node = FakeNode(lead=2)
        self.cluster = membership(member(1), member(2, *URLS), member(3))
        self.leader = Leader(self.cluster, self.node, TIMEOUT_SECONDS, lambda url: 0)
        self.answers: dict[str, object] = {}
        self.asked: list[str] = []

    async def question(self, url: Url) -> object:
        self.asked.append(url.text)
        answer = self.answers.get(url.text, CallFailed("connection refused"))
        if isinstance(answer, Exception):
            raise answer
        return answer

    def leads(self, id: int) -> None:
        self.node.lead = id
        self.leader.changed()


def now() -> float:
    return asyncio.get_running_loop().time()


def test_the_leader_is_asked_at_one_url_after_another() -> None:
    async def scenario() -> None:
        asking = Asking()
        asking.answers[URLS[1]] = "yes"
        assert await asking.leader.ask(asking.question) == "yes"
        assert asking.asked == list(URLS)

    play(scenario)


def test_the_leader_is_retried_until_it_answers() -> None:
    async def scenario() -> None:
        asking = Asking()
        asyncio.get_running_loop().call_later(3.0, asking.answers.update, {URLS[0]: "yes"})
        assert await asking.leader.ask(asking.question) == "yes"
        assert 2.9 < now() < 3.1

    play(scenario)


def test_a_request_that_the_leader_refuses_is_not_retried() -> None:
    async def scenario() -> None:
        asking = Asking()
        asking.answers[URLS[0]] = errors.LEASE_NOT_FOUND()
        with pytest.raises(errors.LEASE_NOT_FOUND):
            await asking.leader.ask(asking.question)
        assert asking.asked == [URLS[0]]

    play(scenario)


def test_a_cancelled_request_is_freed_without_the_cycle_collector() -> None:
    async def scenario() -> None:
        asking = Asking()
        task = weakref.ref(asyncio.create_task(asking.leader.ask(asking.question)))
        await asyncio.sleep(1.0)
        task().cancel()
        await asyncio.sleep(1.0)
        assert task() is None

    gc.disable()
    try:
        play(scenario)
    finally:
        gc.enable()


def test_without_a_leader_one_is_waited_for() -> None:
    async def scenario() -> None:
        asking = Asking()
        asking.node.lead = 0
        asking.answers["http://m3:2380"] = "third"
        waiting = [asyncio.create_task(asking.leader.ask(asking.question)) for _ in range(3)]
        await asyncio.sleep(1.0)
        asking.leads(0)
        await asyncio.sleep(1.0)
        assert asking.asked == []
        asking.leads(3)
        assert await asyncio.gather(*waiting) == ["third"] * 3

    play(scenario)


def test_a_leader_that_is_no_member_here_yet_is_waited_for() -> None:
    async def scenario() -> None:
        asking = Asking()
        asking.node.lead = 4
        waiting = asyncio.create_task(asking.leader.ask(asking.question))
        await asyncio.sleep(1.0)
        asking.cluster.members[4] = member(4)
        asking.answers["http://m4:2380"] = "fourth"
        asking.leader.changed()
        assert await waiting == "fourth"

    play(scenario)


def test_an_answer_of_the_next_leader_will_do() -> None:
    async def scenario() -> None:
        asking = Asking()
        asking.answers["http://m3:2380"] = "third"
        asyncio.get_running_loop().call_later(2.0, asking.leads, 3)
        assert await asking.leader.ask(asking.question) == "third"

    play(scenario)


def test_forwarding_reports_that_this_member_has_become_the_leader() -> None:
    async def scenario() -> None:
        asking = Asking()
        asyncio.get_running_loop().call_later(2.0, asking.leads, 1)
        with pytest.raises(WeLead):
            await asking.leader.ask(asking.question)

    play(scenario)


@pytest.mark.parametrize(("lead", "error"), [(0, errors.NO_LEADER), (2, errors.TIMEOUT)])
def test_nobody_waits_longer_than_a_request_may_take(lead: int, error: type[EtcdError]) -> None:
    async def scenario() -> None:
        asking = Asking()
        asking.node.lead = lead
        with pytest.raises(error):
            await asking.leader.ask(asking.question)
        assert now() == pytest.approx(TIMEOUT_SECONDS)

    play(scenario)


def test_a_leader_that_does_not_answer_is_asked_little_at_once_and_all_end_in_time() -> None:
    async def scenario() -> None:
        asking = Asking()
        at_once = most = 0

        async def hang(url: Url) -> None:
            nonlocal at_once, most
            at_once += 1
            most = max(most, at_once)
            try:
                await asyncio.sleep(2.0)
            finally:
                at_once -= 1
            raise CallFailed("timeout")

        asks = [asking.leader.ask(hang) for _ in range(4 * ASKED_AT_ONCE)]
        told = await asyncio.gather(*asks, return_exceptions=True)
        assert {type(each) for each in told} == {errors.TIMEOUT}
        assert most == ASKED_AT_ONCE
        assert at_once == 0
        assert now() == pytest.approx(TIMEOUT_SECONDS)

    play(scenario)


def test_a_leader_that_cannot_be_dialled_counts_as_no_leader() -> None:
    async def scenario() -> None:
        asking = Asking()
        for urls in ((), ("nowhere",)):
            asking.cluster.members[2] = Member(2, urls, False, "m2")
            with pytest.raises(errors.NO_LEADER):
                await asking.leader.ask(asking.question)
        assert now() == 0

    play(scenario)


class FakeCalls:
    def __init__(self, answer: object) -> None:
        self._answer = answer

    async def renew(self, url: Url, lease_id: int, seconds: float) -> object:
        if isinstance(self._answer, Exception):
            raise self._answer
        return self._answer


class FakeLeases:
    def __init__(self) -> None:
        self.lessor = self
        self.is_primary = False

    def when_primary(self, run: Callable[[], object], fail: Callable[[Exception], object]) -> None:
        run()


@pytest.mark.parametrize(
    ("answer", "told"),
    [
        (12, "12"),
        (errors.LEASE_NOT_FOUND(), "LEASE_NOT_FOUND"),
        (WeLead(), "again"),
        (RuntimeError("nobody foresaw it"), "RuntimeError"),
    ],
)
def test_a_forwarded_request_is_answered_exactly_once(answer: object, told: str) -> None:
    async def scenario() -> None:
        asking = Asking()
        heard: list[str] = []
        tasks: list[asyncio.Task[None]] = []
        elsewhere = LeaderLeases(
            FakeLeases(),
            asking.node,
            asking.leader,
            FakeCalls(answer),
            lambda work: tasks.append(asyncio.get_running_loop().create_task(work)),
            2.0,
            2.0,
        )
        elsewhere.renew(
            7,
            lambda: heard.append("again"),
            lambda ttl: heard.append(str(ttl)),
            lambda error: heard.append(type(error).__name__),
            lambda: True,
        )
        await asyncio.gather(*tasks)
        assert heard == [told]

    play(scenario)


class Forwarding:
    """A follower whose leader answers in 1 ms. A lease's TTL is its ID; lease 13 has to wait for a second."""

    def __init__(self, has_batches: bool = True) -> None:
        self.asking = Asking()
        self.has_batches = has_batches
        self.lets_batches_wait = True
        self.failure: Exception | None = None  # of a batch
        self.requests: list[object] = []
        self.heard: list[tuple[int, object, float]] = []
        self._tasks: list[asyncio.Task[None]] = []
        self.leases = LeaderLeases(
            FakeLeases(),
            self.asking.node,
            self.asking.leader,
            self,
            lambda work: self._tasks.append(asyncio.create_task(work)),
            2.0,
            2.0,
        )

    async def renew(self, url: Url, lease_id: int, seconds: float) -> int:
        self.requests.append(lease_id)
        await asyncio.sleep(1.0 if lease_id == 13 else 0.001)
        return lease_id

    async def renew_many(
        self, url: Url, leases: list[int], seconds: float, may_wait: bool
    ) -> list[int] | None:
        self.requests.append(leases)
        if may_wait and self.lets_batches_wait:
            await asyncio.sleep(1.0)
            return leases
        await asyncio.sleep(0.001)
        if self.failure is not None:
            raise self.failure
        return [ASK_AGAIN if each == 13 else each for each in leases] if self.has_batches else None

    async def ask(self, *leases: int) -> list[tuple[int, object]]:
        """Renew these at once, and return who has heard what after two seconds."""
        self.requests, self.heard = [], []
        for each in leases:

            def hear(what: object = "again", lease_id: int = each) -> None:
                self.heard.append((lease_id, type(what) if isinstance(what, Exception) else what, now()))

            self.leases.renew(each, hear, hear, hear, lambda: True)
        await asyncio.sleep(2.0)
        return [(lease_id, what) for lease_id, what, _ in self.heard]


@pytest.fixture
def busy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyetcd.member.leasing.leader_leases._BUSY_RENEWALS_PER_SECOND", 1)


def test_a_few_renewals_leave_at_once_and_many_share_a_request() -> None:
    async def scenario() -> None:
        follower = Forwarding()
        await follower.ask(*range(100, 200))
        assert len(follower.requests) < 20
        await follower.ask(5, 6, 7)
        assert follower.requests == [5, 6, 7]

    play(scenario)


@pytest.mark.usefixtures("busy")
def test_renewals_behind_another_share_a_request_and_none_waits_for_a_slow_one() -> None:
    async def scenario() -> None:
        follower = Forwarding()
        assert await follower.ask(5, 13, 0, 7) == [(5, 5), (0, errors.LEASE_NOT_FOUND), (7, 7), (13, 13)]
        assert follower.requests == [5, [13, 0, 7], 13]
        begun = now()
        assert await follower.ask(13, 5, 7) == [(5, 5), (7, 7), (13, 13)]
        assert follower.heard[0][2] - begun < 0.01
        assert len(await follower.ask(*range(100, 102 + BATCH_MAX))) == 2 + BATCH_MAX
        assert follower.requests == [100, list(range(101, 101 + BATCH_MAX)), 101 + BATCH_MAX]

    play(scenario)


@pytest.mark.parametrize(("lets_batches_wait", "then"), [(True, []), (False, [13, 13])])
@pytest.mark.usefixtures("busy")
def test_renewals_that_have_to_wait_share_a_request_too(lets_batches_wait: bool, then: list[int]) -> None:
    async def scenario() -> None:
        follower = Forwarding()
        follower.lets_batches_wait = lets_batches_wait
        assert await follower.ask(5, 13, 7, 13) == [(5, 5), (7, 7), (13, 13), (13, 13)]
        assert follower.requests == [5, [13, 7, 13], [13, 13], *then]

    play(scenario)


@pytest.mark.parametrize("has_batches", [True, False])
@pytest.mark.usefixtures("busy")
def test_many_renewals_may_be_under_way_once_the_leader_has_answered_a_batch(has_batches: bool) -> None:
    async def scenario() -> None:
        follower = Forwarding(has_batches)
        assert follower.leases.capacity < BATCH_MAX
        await follower.ask(5, 6, 7)
        assert (follower.leases.capacity > BATCH_MAX) == has_batches
        follower.asking.node.term += 1
        assert follower.leases.capacity < BATCH_MAX

    play(scenario)


@pytest.mark.usefixtures("busy")
def test_a_go_leader_is_asked_for_one_batch_in_its_term() -> None:
    async def scenario() -> None:
        follower = Forwarding(has_batches=False)
        for term, requests in ((1, [5, [6, 7], 6, 7]), (1, [5, 6, 7]), (2, [5, [6, 7], 6, 7])):
            follower.asking.node.term = term
            assert sorted(await follower.ask(5, 6, 7)) == [(5, 5), (6, 6), (7, 7)]
            assert follower.requests == requests

    play(scenario)


@pytest.mark.parametrize(("failure", "told"), [(WeLead(), "again"), (RuntimeError(), RuntimeError)])
@pytest.mark.usefixtures("busy")
def test_all_in_a_failed_batch_are_answered_once(failure: Exception, told: object) -> None:
    async def scenario() -> None:
        follower = Forwarding()
        follower.failure = failure
        assert await follower.ask(5, 6, 7) == [(5, 5), (6, told), (7, told)]

    play(scenario)


# Moving


class Moving:
    """Member 1, which leads two voters and a learner."""

    def __init__(self, *members: Member) -> None:
        self.node = FakeNode(lead=1)
        members = members or (member(1), member(2), member(3), member(9, learner=True))
        self.active: dict[int, float] = {2: 20.0, 3: 10.0}
        self.flushed = 0
        self.transfer = Transfer(membership(*members), self, self, TIMEOUT_SECONDS, lambda ids: ids[0])

    def active_since(self, id: int) -> float | None:
        return self.active.get(id)

    def flush(self) -> None:
        self.flushed += 1

    def leads(self, id: int) -> None:
        self.node.lead, self.node.transferee = id, 0
        self.transfer.wake()


def test_a_move_ends_when_the_other_one_leads() -> None:
    async def scenario() -> None:
        moving = Moving()
        loop = asyncio.get_running_loop()
        loop.call_later(0.1, moving.leads, 0)
        loop.call_later(0.2, moving.leads, 2)
        await moving.transfer.move(2)
        assert now() == pytest.approx(0.2)
        assert moving.node.asked_for == [2]
        assert moving.flushed == 1

    play(scenario)


def test_only_the_leader_moves_leadership_and_only_to_a_voter() -> None:
    async def scenario() -> None:
        moving = Moving()
        for target in (9, 77, 0):
            with pytest.raises(errors.BAD_LEADER_TRANSFEREE):
                await moving.transfer.move(target)
        moving.node.lead = 3
        with pytest.raises(errors.NOT_LEADER):
            await moving.transfer.move(2)
        assert moving.node.asked_for == []

    play(scenario)


def test_a_move_to_the_leader_itself_is_done_already() -> None:
    async def scenario() -> None:
        await Moving().transfer.move(1)
        assert now() == 0

    play(scenario)


def test_a_transfer_that_ends_with_another_leader_or_none_times_out() -> None:
    async def scenario() -> None:
        for lead in (0, 3):
            moving, began = Moving(), now()
            asyncio.get_running_loop().call_later(0.1, moving.leads, lead)
            with pytest.raises(EtcdError, match=TOOK_TOO_LONG):
                await moving.transfer.move(2)
            assert now() - began == pytest.approx(TIMEOUT_SECONDS)

    play(scenario)


def test_a_stopping_leader_transfers_to_the_longest_connected_peer() -> None:
    async def scenario() -> None:
        moving = Moving()
        asyncio.get_running_loop().call_later(0.1, moving.leads, 3)
        await moving.transfer.before_stop()
        assert moving.node.asked_for == [3]

    play(scenario)


def test_a_stop_waits_for_nobody_who_cannot_lead() -> None:
    """Without a leader, as a follower, alone, and when all others are gone."""

    async def scenario() -> None:
        none, follower, alone, last = Moving(), Moving(), Moving(member(1), member(9, learner=True)), Moving()
        none.node.lead, follower.node.lead = 0, 2
        last.active.clear()
        for moving in (none, follower, alone, last):
            await moving.transfer.before_stop()
            assert moving.node.asked_for == []
        assert now() == 0

    play(scenario)


def test_a_successor_that_goes_too_is_not_waited_for() -> None:
    async def scenario() -> None:
        moving = Moving()
        loop = asyncio.get_running_loop()
        loop.call_later(0.5, moving.active.clear)
        loop.call_later(0.6, moving.transfer.wake)
        await moving.transfer.before_stop()
        assert now() == pytest.approx(0.6)

    play(scenario)
