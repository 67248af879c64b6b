"""Checks that raft counts the same voters and learners as the member list has.

A member whose raft had fewer voters would commit without a true quorum. So a difference ends the member. The
check runs wherever either side changes: at a start, after each applied change, and after a snapshot.
"""

from __future__ import annotations

from collections.abc import Iterable

from pyetcd.raft import ConfState, InvariantBroken
from pyetcd.raft.describe import describe_conf_state
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.membership import Membership


def conf_state_of(members: Iterable[Member]) -> ConfState:
    """Return raft's configuration for these members, with its IDs sorted."""
    ordered = sorted(members, key=lambda member: member.id)
    voters = tuple(member.id for member in ordered if not member.is_learner)
    learners = tuple(member.id for member in ordered if member.is_learner)
    return ConfState(voters=voters, learners=learners)


def check(counted: ConfState, cluster: Membership, index: int) -> None:
    """Raise InvariantBroken unless `counted`, raft's configuration at `index`, fits the member list."""
    listed = conf_state_of(cluster.list())
    if not counted.equivalent(listed):
        raise InvariantBroken(
            f"at entry {index} raft has the configuration {describe_conf_state(counted)}, but the member "
            f"list has {describe_conf_state(listed)}"
        )
