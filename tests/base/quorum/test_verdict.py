"""What the members' hashes prove about who differs."""

import pytest

from pyetcd.base.quorum import quorum_of
from pyetcd.base.quorum.verdict import Outcome, agreeing_with, judge

AGREE, MINORITY, SPLIT, UNKNOWN = Outcome.AGREE, Outcome.MINORITY, Outcome.SPLIT, Outcome.UNKNOWN


def by_id(letters: str) -> dict[int, str]:
    """Return each letter as the hash of the next member, from 1 on. A member with a dot has no hash."""
    return {id: letter for id, letter in enumerate(letters, 1) if letter != "."}


def test_a_quorum_is_more_than_half() -> None:
    assert [quorum_of(voters) for voters in range(1, 8)] == [1, 2, 2, 3, 3, 4, 4]


@pytest.mark.parametrize(
    ("voters", "learners", "outcome", "minority", "missing"),
    [
        ("...", "", UNKNOWN, [], {1, 2, 3}),
        ("a", "", AGREE, [], set()),
        ("aaa", "a", AGREE, [], set()),
        ("aa.", ".", AGREE, [], {3}),
        ("a..", "", AGREE, [], {2, 3}),
        ("aab", "", MINORITY, [3], set()),
        ("baa", "", MINORITY, [1], set()),
        ("aaab", "", MINORITY, [4], set()),
        ("bacaa", "", MINORITY, [1, 3], set()),
        ("aaab.", "", MINORITY, [4], {5}),
        ("ab", "", SPLIT, [], set()),
        ("abc", "", SPLIT, [], set()),
        ("aabb", "", SPLIT, [], set()),
        ("aabcd", "", SPLIT, [], set()),
        # A voter without a hash counts for the size of the quorum.
        ("ab.", "", SPLIT, [], {3}),
        ("aab..", "", SPLIT, [], {4, 5}),
        # A learner can be wrong, but makes nobody right.
        ("a", "bb", MINORITY, [2, 3], set()),
        ("aab", "bb", MINORITY, [3, 4, 5], set()),
        ("ab.", "a", SPLIT, [], {3}),
        ("a..", "b", SPLIT, [], {2, 3}),
    ],
)
def test_only_a_quorum_with_one_hash_proves_a_member_wrong(
    voters: str, learners: str, outcome: Outcome, minority: list[int], missing: set[int]
) -> None:
    verdict = judge(by_id(voters + learners), set(range(1, len(voters) + 1)))
    assert (verdict.outcome, verdict.minority, verdict.missing) == (outcome, minority, missing)


@pytest.mark.parametrize(("hashes", "ids"), [("aba.", {1, 3}), ("abb", {1}), ("...", set())])
def test_agreeing_with_a_member_needs_no_quorum(hashes: str, ids: set[int]) -> None:
    assert agreeing_with(1, by_id(hashes)) == ids
