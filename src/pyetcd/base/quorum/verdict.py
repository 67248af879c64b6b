"""Tells from the members' hashes who differs. Only a quorum of all the voters can prove a member wrong."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Mapping, Set
from enum import Enum, auto
from typing import NamedTuple

from pyetcd.base.quorum import quorum_of


class Outcome(Enum):
    AGREE = auto()  # all hashes are equal, however few they are
    MINORITY = auto()  # a quorum has one hash, and some members have another
    SPLIT = auto()  # the hashes differ, and no quorum is known to agree
    UNKNOWN = auto()  # there is no hash


class Verdict(NamedTuple):
    outcome: Outcome
    hashes: Mapping[int, Hashable]  # by member ID
    minority: list[int]  # the members that a quorum contradicts
    missing: Set[int]  # the voters without a hash


def judge(hashes: Mapping[int, Hashable], voters: Set[int]) -> Verdict:
    """Judge comparable hashes, given by member ID. A learner may be in the minority, but has no vote."""
    missing = voters - hashes.keys()
    if not differ(hashes):
        return Verdict(Outcome.AGREE if hashes else Outcome.UNKNOWN, hashes, [], missing)
    for right, votes in Counter(hashes[id] for id in voters - missing).items():
        if votes >= quorum_of(len(voters)):
            return Verdict(Outcome.MINORITY, hashes, [id for id in hashes if hashes[id] != right], missing)
    return Verdict(Outcome.SPLIT, hashes, [], missing)


def differ(hashes: Mapping[int, Hashable]) -> bool:
    return len(set(hashes.values())) > 1


def agreeing_with(id: int, hashes: Mapping[int, Hashable]) -> set[int]:
    """Return the members that have this member's hash, including itself, whether or not they are a quorum."""
    return {each for each in hashes if hashes[each] == hashes[id]}
