"""Checks that raft counts the same voters and learners as the member list has.

A member whose raft had fewer voters would commit without a true quorum. So a difference ends the member. The
check runs wherever either side changes: at a start, after each applied change, and after a snapshot.
"""

from __future__ import annotations

from pyetcd.cluster.membership import Membership
from pyetcd.member.bootstrap.roster import conf_state_of
from pyetcd.raft import ConfState, InvariantBroken
from pyetcd.raft.describe import describe_conf_state


def check(counted: ConfState, cluster: Membership, index: int) -> None:
    """Raise InvariantBroken unless `counted`, raft's configuration at `index`, fits the member list."""
    listed = conf_state_of(cluster.list())
    if not counted.equivalent(listed):
        raise InvariantBroken(
            f"at entry {index} raft has the configuration {describe_conf_state(counted)}, but the member "
            f"list has {describe_conf_state(listed)}"
        )
