"""Which membership changes a leader takes, and what a change that waits means for elections."""

from __future__ import annotations

from pyetcd.raft import (
    AnyConfChange,
    ConfChange,
    ConfChangeSingle,
    ConfChangeType,
    ConfChangeV2,
    ConfState,
    Entry,
    EntryType,
    Role,
    Transition,
)
from pyetcd.raft import MessageType as M
from pyetcd.raft.codec import conf_change_of, encode_conf_change
from tests.support.raft_server import VOTERS, Server

ADD_LEARNER = ConfChange(ConfChangeType.ConfChangeAddLearnerNode, 4)
REMOVE_LEARNER = ConfChange(ConfChangeType.ConfChangeRemoveNode, 4)


def changed(server: Server, change: AnyConfChange | None) -> ConfState | None:
    """Have a single voter propose and apply a change. Return None if it has blanked the entry."""
    server.node.propose_conf_change(change)
    server.settle()
    entry = server.applied[-1]
    return server.node.apply_conf_change(conf_change_of(entry)) if entry.type else None


def test_a_learner_is_added_and_removed_again() -> None:
    server = Server().lead()
    assert changed(server, ADD_LEARNER) == ConfState(voters=(1,), learners=(4,))
    assert changed(server, REMOVE_LEARNER) == ConfState(voters=(1,))


def test_a_joint_configuration_can_only_be_left_and_no_other_can() -> None:
    server = Server().lead()
    assert changed(server, None) is None
    single = ConfChangeSingle(ConfChangeType.ConfChangeAddLearnerNode, 4)
    assert changed(server, ConfChangeV2(Transition.ConfChangeTransitionJointExplicit, (single,)))
    assert changed(server, REMOVE_LEARNER) is None
    assert changed(server, None) == ConfState(voters=(1,), learners=(4,))


def test_a_member_does_not_campaign_before_it_has_applied_the_last_committed_change() -> None:
    server = Server(voters=VOTERS)
    entries = [Entry(1, 2, EntryType.EntryNormal, b""), Entry(1, 3, *encode_conf_change(ADD_LEARNER))]
    server.hear(M.MsgApp, 2, index=1, log_term=1, entries=entries, commit=3)
    server.node.campaign()
    assert server.node.role is Role.StateFollower
    server.settle()
    server.node.campaign()
    assert server.node.role is Role.StateCandidate
