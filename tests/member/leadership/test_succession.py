"""Who leads next. `tests/simulator/schedules/leader_priority.py` has the same rules in whole clusters."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from pyetcd.member.leadership.succession import SETBACK_SECONDS, Candidate, Succession, choose_successor
from pyetcd.raft import NONE

ARBITER, PREFERRED = 2, 3


@pytest.mark.parametrize(
    ("candidates", "successor"),
    [
        pytest.param([], NONE, id="nobody"),
        pytest.param([Candidate(2, is_healthy=False), Candidate(3)], 2, id="without priorities the order"),
        pytest.param([Candidate(2), Candidate(3, 1)], 3, id="priority before the order"),
        pytest.param([Candidate(3, 1), Candidate(2, 1), Candidate(4, 1)], 3, id="among equals the order"),
        pytest.param([Candidate(2, 9, is_healthy=False), Candidate(3)], 3, id="health before priority"),
        pytest.param([Candidate(2, 9, is_healthy=False)], 2, id="an unhealthy one before nobody"),
    ],
)
def test_the_successor_is_chosen(candidates: list[Candidate], successor: int) -> None:
    assert choose_successor(candidates) == successor


class Leader:
    """Stands in for the node of member 1, which leads two voters and ticks once a second."""

    id = lead = term = 1
    last_index = committed_index = 5
    election_ticks = 10

    def __init__(self) -> None:
        self.now = 0.0
        self.connected = {ARBITER: 0.0, PREFERRED: 0.0}
        self.voters = {id: SimpleNamespace(is_learner=False, recent_active=True, match=5) for id in (1, 2, 3)}
        self.succession = Succession(self, lambda id: int(id == PREFERRED), self.connected.get, self.clock)

    def clock(self) -> float:
        return self.now

    def progress(self) -> dict[int, SimpleNamespace]:
        return self.voters

    def seconds_until_handover(self, at_most: int = 3000) -> int | None:
        for seconds in range(at_most):
            self.succession.tick()
            if self.succession.preferred_voter() == PREFERRED:
                return seconds
            self.now += 1
        return None


def test_setbacks_lengthen_the_probation_until_they_are_forgotten() -> None:
    leader, probations = Leader(), []
    for _ in range(8):
        probations.append(leader.seconds_until_handover())
        leader.succession.note_setback(PREFERRED)
    assert probations == [30, 30, 120, 480, 1920, 1920, 1920, 1920]
    leader.now += SETBACK_SECONDS
    assert leader.seconds_until_handover() == 30


def test_a_member_with_repeated_setbacks_is_the_last_choice_of_a_leader_that_must_go() -> None:
    leader = Leader()
    for successor in (PREFERRED, ARBITER):
        leader.succession.note_setback(PREFERRED)
        leader.succession.tick()
        assert leader.succession.choose([PREFERRED, ARBITER]) == successor


@pytest.mark.parametrize("trouble", [{"is_learner": True}, {"recent_active": False}, {"match": 4}])
def test_a_learner_or_a_voter_that_is_silent_or_behind_is_not_preferred(trouble: dict[str, int]) -> None:
    leader = Leader()
    leader.seconds_until_handover(at_most=20)
    vars(leader.voters[PREFERRED]).update(trouble)
    assert leader.seconds_until_handover() is None


def test_a_new_connection_or_term_restarts_the_probation() -> None:
    leader = Leader()
    leader.seconds_until_handover()
    leader.connected[PREFERRED] = leader.now
    assert leader.seconds_until_handover() == 30
    leader.term += 1
    assert leader.seconds_until_handover() == 30
