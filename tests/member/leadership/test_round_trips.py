"""Which round trips make a leader hand over. The simulator's `sick_leaders` has whole clusters."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from pyetcd.member.leadership.round_trips import LOST_SECONDS, better_leaders, is_often_late
from pyetcd.member.peer.answers import LinkReport

LEADER = 1
NEAR = 60 * [0.001]
FAR = 5 * [0.18, 0.22]
STARVED = 6 * [0.4, 0.001]
LOSSY = [0.001, 0.21, 0.001, 0.001, 0.62, 0.21, 0.001, LOST_SECONDS]
SILENT = 3 * [LOST_SECONDS]


def of_three(to_leader: Sequence[float], between: Sequence[float]) -> dict[int, LinkReport]:
    return {
        2: LinkReport("", {LEADER: to_leader, 3: between}),
        3: LinkReport("", {LEADER: to_leader, 2: between}),
    }


def better(surveys: dict[int, LinkReport]) -> list[int]:
    return better_leaders(LEADER, surveys, connected=[2, 3], quorum=2)


@pytest.mark.parametrize("times", [STARVED, LOSSY, SILENT])
def test_a_leader_that_is_often_late_has_successors(times: list[float]) -> None:
    assert better(of_three(times, NEAR)) == [2, 3]


@pytest.mark.parametrize("times", [[], NEAR, FAR, [*NEAR, LOST_SECONDS, 0.9], [*NEAR, 0.1, 0.1, 0.1]])
def test_distance_one_pause_and_small_delays_do_not_count(times: list[float]) -> None:
    assert not is_often_late(times)


@pytest.mark.parametrize("between", [[], FAR, SILENT, 20 * [0.001, 0.08]])
def test_followers_that_reach_each_other_badly_are_no_better(between: list[float]) -> None:
    assert better(of_three(STARVED, between)) == []


def test_one_bad_link_or_one_survey_does_not_blame_the_leader() -> None:
    assert better({2: of_three(LOSSY, NEAR)[2], 3: of_three(NEAR, NEAR)[3]}) == []
    assert better({2: of_three(LOSSY, NEAR)[2]}) == []


def test_an_unfit_follower_is_a_witness_but_no_successor() -> None:
    surveys = of_three(STARVED, NEAR)
    surveys[2] = surveys[2]._replace(why_unfit="it has the alarm CORRUPT")
    assert better(surveys) == [3]


def test_a_follower_that_reports_a_hanging_log_in_the_words_of_0_5_0_makes_no_quorum() -> None:
    surveys = of_three(STARVED, NEAR)
    surveys[2] = surveys[2]._replace(why_unfit="any words", log_hangs=True)
    assert better(surveys) == []


def test_a_successor_must_reach_each_voter_that_the_leader_reaches() -> None:
    surveys = {
        2: LinkReport("", {LEADER: STARVED, 3: NEAR, 4: NEAR, 5: SILENT}),
        3: LinkReport("", {LEADER: STARVED, 2: NEAR, 4: 30 * [0.02], 5: FAR}),
        4: LinkReport("", {LEADER: STARVED, 2: NEAR, 3: 30 * [0.02], 5: NEAR}),
    }
    assert better_leaders(LEADER, surveys, connected=[2, 3, 4, 5], quorum=3) == [4, 3]
    assert better_leaders(LEADER, surveys, connected=[2, 3, 4], quorum=3) == [2, 4, 3]
