"""Membership changes are proposed, refused and awaited by etcd's rules, with etcd's error texts."""

from __future__ import annotations

import asyncio
import gc
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.raft import ConfChangeType
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.versions import SERVER
from tests.member import virtual_time
from tests.member.small_cluster import member
from tests.support.member.reconfiguration import LEARNER, World

URL = "http://new:2380"


def play[T](scenario: Callable[[], Coroutine[Any, Any, T]]) -> T:
    return virtual_time.run(scenario())


def outcome(work: Callable[[], Coroutine[Any, Any, object]]) -> str:
    """Empty, or the error's text."""
    try:
        play(work)
    except EtcdError as error:
        return error.message
    return ""


def trio(**flags: bool) -> World:
    return World(member(1), member(2), member(3), **flags)


# Additions

UNHEALTHY = errors.UNHEALTHY.message
NOT_STARTED = errors.MEMBER_NOT_ENOUGH_STARTED.message


def add(world: World, *, learner: bool = False) -> str:
    return outcome(lambda: world.changing.add([URL], learner, 1_700_000_000))


def test_a_voter_is_added_to_a_healthy_cluster() -> None:
    world = trio()
    assert add(world) == ""
    assert [change.type for change in world.proposed] == [ConfChangeType.ConfChangeAddNode]
    assert add(world, learner=True) == ""
    assert world.proposed[1].type == ConfChangeType.ConfChangeAddLearnerNode


def test_an_addition_waits_for_the_cluster_version() -> None:
    world = World(member(1))
    world.cluster.version = None

    async def scenario() -> None:
        adding = asyncio.create_task(world.changing.add([URL], False, 1_700_000_000))
        await asyncio.sleep(1)
        assert world.proposed == []
        world.cluster.version = SERVER.of_cluster
        await adding

    play(scenario)
    assert len(world.proposed) == 1


def test_a_url_that_is_added_again_within_a_second_gets_a_new_id() -> None:
    world = trio()
    for _ in range(3):
        assert add(world) == ""
        world.cluster.removed.add(world.proposed[-1].node_id)
    assert len({change.node_id for change in world.proposed}) == 3


def test_a_cluster_of_one_grows_and_not_again_before_the_second_has_started() -> None:
    assert add(World(member(1))) == ""
    two = World(member(1), member(2, started=False))
    two.lost.add(2)
    assert add(two) == NOT_STARTED
    assert two.proposed == []


def test_an_addition_needs_a_quorum_of_the_larger_cluster_that_is_connected_for_a_while() -> None:
    for lost, fresh in ((2, 3), (3, 2)):
        world = trio()
        world.lost.add(lost)
        assert add(world) == UNHEALTHY  # two of three, of four three are wanted
        world.lost.clear()
        world.fresh.add(fresh)
        assert add(world) == UNHEALTHY
        world.fresh.clear()
        assert add(world) == ""


def test_a_learner_too_is_not_added_without_that_quorum_but_who_has_started_does_not_matter() -> None:
    world = World(member(1), member(2, started=False))
    assert add(world, learner=True) == ""
    world.lost.add(2)
    assert add(world, learner=True) == UNHEALTHY


def test_learners_are_no_part_of_a_quorum() -> None:
    world = World(member(1), LEARNER)
    world.lost.add(LEARNER.id)
    assert add(world) == ""


def test_an_addition_without_a_url_to_dial_is_refused() -> None:
    for urls in ([], ["nowhere"], [URL, "http://"], ["http://a:1/path"]):
        world = trio(strict=False)
        assert outcome(lambda w=world, u=urls: w.changing.add(u, False, 1)) == errors.MEMBER_BAD_URLS.message
        assert world.proposed == []


def test_without_strict_checks_anything_may_be_added() -> None:
    world = World(member(1), member(2, started=False), strict=False)
    world.lost.add(2)
    assert add(world) == ""


# Removals


def remove(world: World, id: int) -> str:
    return outcome(lambda: world.changing.remove(id))


def test_any_member_of_a_healthy_cluster_may_be_removed_itself_too() -> None:
    for id in (1, 2, 3):
        assert remove(trio(), id) == ""


def test_a_removal_leaves_a_quorum_that_has_started() -> None:
    world = World(member(1), member(2, started=False), member(3))
    assert remove(world, 3) == NOT_STARTED
    assert remove(world, 2) == ""


def test_a_member_that_is_down_may_be_removed_and_one_that_is_needed_may_not() -> None:
    world = trio()
    world.lost.add(3)
    assert remove(world, 2) == UNHEALTHY
    assert remove(world, 1) == UNHEALTHY
    assert remove(world, 3) == ""


def test_a_member_that_has_just_come_back_does_not_count_yet() -> None:
    world = trio()
    world.fresh.add(3)
    assert remove(world, 2) == UNHEALTHY


def test_a_learner_may_always_be_removed() -> None:
    world = World(member(1), member(2, started=False), LEARNER)
    assert remove(world, LEARNER.id) == ""


def test_an_unknown_member_is_detected_when_the_change_is_applied() -> None:
    world = trio()
    world.refusal = errors.MEMBER_NOT_FOUND()
    assert remove(world, 77) == errors.MEMBER_NOT_FOUND.message
    assert len(world.proposed) == 1


def test_without_strict_checks_anybody_may_be_removed() -> None:
    world = World(member(1), member(2, started=False), member(3, started=False), strict=False)
    world.lost |= {2, 3}
    assert remove(world, 1) == ""


def test_a_member_that_lags_judges_by_the_current_list() -> None:
    for change in (add, lambda world: remove(world, 1)):
        world = World(member(1), member(2))
        world.unapplied, world.lost = [member(3, started=False)], {3}
        assert (change(world), world.proposed) == (NOT_STARTED, [])


def test_a_learner_that_has_been_promoted_meanwhile_is_judged_as_a_voter() -> None:
    world = World(member(1), member(2), LEARNER)
    world.unapplied, world.lost = [LEARNER._replace(is_learner=False)], {2}
    assert remove(world, LEARNER.id) == UNHEALTHY


# Updates


def test_an_update_to_urls_that_cannot_be_dialled_is_refused() -> None:
    """Real etcd logs it, and ends wherever it is applied."""
    for strict in (True, False):
        for urls in ([], ["nowhere"], ["http://a:1", "garbage"]):
            world = trio(strict=strict)
            told = outcome(lambda w=world, u=urls: w.changing.update(2, u))
            assert told == errors.MEMBER_BAD_URLS.message
            told = outcome(lambda w=world, u=urls: w.changing.update(9, u))
            assert told == errors.MEMBER_NOT_FOUND.message
            assert world.proposed == []


def test_an_update_is_not_checked_otherwise() -> None:
    world = trio()
    world.lost |= {2, 3}
    assert outcome(lambda: world.changing.update(2, [URL])) == ""


# Promotions


def promote(world: World, id: int = LEARNER.id) -> str:
    return outcome(lambda: world.changing.promote_here(id))


def led(*members: Member, strict: bool = True) -> World:
    world = World(*members, strict=strict)
    world.node.matches = dict.fromkeys(world.cluster.members, 1000)
    return world


def test_a_learner_in_step_is_promoted() -> None:
    world = led(member(1), LEARNER)
    world.node.matches[LEARNER.id] = 900
    assert promote(world) == ""
    assert world.changing.promotions == 1


@pytest.mark.parametrize("strict", [True, False])
def test_a_lagging_learner_is_not_promoted(strict: bool) -> None:
    world = led(member(1), LEARNER, strict=strict)
    world.node.matches[LEARNER.id] = 899
    assert promote(world) == errors.LEARNER_NOT_READY.message
    world.node.matches[LEARNER.id] = 0
    assert promote(world) == errors.LEARNER_NOT_READY.message
    assert world.proposed == []
    assert world.changing.failed_promotions == {errors.LEARNER_NOT_READY.message: 2}


def test_only_the_leader_can_judge_whether_a_learner_is_ready() -> None:
    world = World(member(1), LEARNER)
    assert promote(world) == errors.NOT_LEADER.message
    world.node.matches = {LEARNER.id: 1000}  # it leads, and has just been removed
    assert promote(world) == errors.NOT_LEADER.message
    assert world.changing.failed_promotions == {}


def test_a_leader_with_unapplied_entries_cannot_judge_whether_a_learner_is_ready() -> None:
    world = led(member(1), LEARNER)
    world.behind = errors.TIMEOUT_WAIT_APPLIED_INDEX()
    assert promote(world) == errors.TIMEOUT_WAIT_APPLIED_INDEX.message
    assert world.proposed == []


def test_a_learner_unknown_to_the_leader_is_not_promoted() -> None:
    world = led(member(1), LEARNER)
    assert promote(world, 77) == errors.MEMBER_NOT_FOUND.message
    assert world.changing.failed_promotions == {"membership: ID not found": 1}, "the metric's label is etcd's"


def test_a_promotion_too_leaves_a_quorum_that_has_started() -> None:
    members = (member(1), member(2, started=False), member(3, started=False), LEARNER)
    assert promote(led(*members)) == NOT_STARTED
    assert promote(led(*members, strict=False)) == ""


# Through the log


def test_a_change_waits_for_a_leader() -> None:
    world = trio()
    world.dropping = True

    async def scenario() -> float:
        loop = asyncio.get_running_loop()

        def elect() -> None:
            world.dropping = False

        loop.call_later(2.0, elect)
        await world.changing.remove(2)
        return loop.time()

    assert 2.0 <= play(scenario) < 2.5
    assert len(world.proposed) == 1


@pytest.mark.parametrize(
    ("dropping", "error"), [(True, "context deadline exceeded"), (False, errors.TIMEOUT_LEADER_FAIL.message)]
)
def test_an_unapplied_change_times_out_and_its_late_result_is_dropped(dropping: bool, error: str) -> None:
    world = trio()
    world.applies, world.dropping = False, dropping

    async def scenario() -> float:
        with pytest.raises(EtcdError, match=error):
            await world.changing.remove(2)
        for change in world.proposed:
            world.changing.applied(change.id, None)
        return asyncio.get_running_loop().time()

    assert play(scenario) == pytest.approx(world.timeout_seconds)


def test_changes_applied_out_of_order_answer_their_own_callers() -> None:
    world = trio()
    world.applies = False

    async def scenario() -> None:
        first = asyncio.create_task(world.changing.remove(2))
        second = asyncio.create_task(world.changing.update(3, [URL]))
        await asyncio.sleep(0.1)
        world.changing.applied(world.proposed[1].id, errors.PEER_URL_EXISTS())
        world.changing.applied(world.proposed[1].id, None)
        with pytest.raises(errors.PEER_URL_EXISTS):
            await second
        assert not first.done()
        world.changing.applied(world.proposed[0].id, None)
        assert [each.id for each in await first] == [1, 2, 3]

    play(scenario)


@pytest.mark.parametrize("dropping", [True, False])
def test_a_stop_fails_the_waiting_callers(dropping: bool) -> None:
    world = trio()
    world.applies, world.dropping = False, dropping

    async def scenario() -> None:
        waits = asyncio.create_task(world.changing.remove(2))
        await asyncio.sleep(0.1)
        world.changing.stop()
        with pytest.raises(errors.STOPPED):
            await waits
        assert asyncio.get_running_loop().time() < 0.5

    play(scenario)


def test_a_caller_that_leaves_during_a_stop_causes_no_error_line() -> None:
    world = trio()
    world.applies, world.dropping = False, True

    async def scenario() -> None:
        unhandled: list[object] = []
        asyncio.get_running_loop().set_exception_handler(lambda loop, context: unhandled.append(context))
        waits = asyncio.create_task(world.changing.remove(2))
        await asyncio.sleep(0.11)
        world.changing.stop()
        waits.cancel()
        await asyncio.wait([waits])
        del waits
        await asyncio.sleep(0)
        gc.collect()
        assert unhandled == []

    play(scenario)
