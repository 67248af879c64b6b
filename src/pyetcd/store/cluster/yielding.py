"""Decides who yields when members with one cluster ID hold different data.

`who_yields` is the table "Which side stops" of docs/reference/recovery.md, row by row.
"""

from __future__ import annotations

from enum import Enum, auto


class Stake(Enum):
    """What a member has to lose."""

    UNANSWERED = auto()  # it is founding a cluster, and no peer has answered yet
    EMPTY = auto()  # its cluster began empty, and has taken no client's write
    DATA = auto()  # written or restored
    FORCED = auto()  # `--force-new-cluster` has left the other member out


class Verdict(Enum):
    STAY = auto()
    REMOVE_OTHER = auto()
    GIVE_WAY = auto()  # stop serving; the directory may be discarded
    EXIT = auto()  # stop serving; the directory is kept


def who_yields(own: Stake, *, other_has_data: bool, is_outvoted: bool) -> Verdict:
    """Return what a member does about another one. It `is_outvoted` if such members leave it no quorum."""
    match own, other_has_data, is_outvoted:
        case Stake.FORCED, _, _:
            return Verdict.REMOVE_OTHER
        case Stake.UNANSWERED, _, _:
            return Verdict.GIVE_WAY
        case Stake.EMPTY, True, _:
            return Verdict.GIVE_WAY
        case Stake.DATA, False, _:
            return Verdict.STAY
        case _, _, True:
            return Verdict.EXIT
        case _:
            return Verdict.STAY
