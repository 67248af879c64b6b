"""A leader's clock, its limits, and what it concludes from its followers' answers."""

from __future__ import annotations

import pytest

from pyetcd.raft import ConfChange, ConfChangeType, Progress, ProposalDropped
from pyetcd.raft import MessageType as M
from pyetcd.raft.inflights import Inflights
from pyetcd.raft.types import encoded_size
from tests.support.raft_server import VOTERS, Lines, Server


def established(voters: tuple[int, ...] = VOTERS, **settings: object) -> Server:
    """A leader whose followers all have its log."""
    server = Server(voters=voters, **settings)
    elect(server, voters)
    for follower in voters[1:]:
        server.hear(M.MsgAppResp, follower, index=server.node.last_index)
    server.settle()
    server.sent.clear()
    return server


def elect(server: Server, voters: tuple[int, ...] = VOTERS) -> None:
    server.node.campaign()
    server.settle()
    for voter in voters[1:]:
        server.hear(M.MsgVoteResp, voter)
    server.settle()
    assert server.node.is_leader


def test_heartbeats_go_out_once_in_their_number_of_ticks() -> None:
    server, beats = established(heartbeat_ticks=3), []
    for tick in range(1, 10):
        server.node.tick()
        server.settle()
        if server.sent_of(M.MsgHeartbeat):
            beats.append(tick)
    assert beats == [3, 6, 9]


def test_a_leader_stays_while_appends_are_acknowledged_and_for_one_timeout_of_silence() -> None:
    server = established(check_quorum=True)
    for _ in range(2 * server.node.election_ticks):
        server.hear(M.MsgAppResp, 2, index=server.node.last_index)
        server.node.tick()
    for _ in range(server.node.election_ticks):
        assert server.node.is_leader
        server.node.tick()
    assert not server.node.is_leader


def test_a_follower_that_lost_the_last_append_is_probed_when_it_answers_a_heartbeat() -> None:
    server = established()
    server.node.propose([b"lost"])
    server.settle()
    server.hear(M.MsgAppResp, 3, index=server.node.last_index)
    server.settle()
    server.sent.clear()
    for follower in (2, 3):
        server.hear(M.MsgHeartbeatResp, follower)
    server.settle()
    assert [message.to for message in server.sent_of(M.MsgApp)] == [2]


def test_the_first_read_of_a_term_needs_a_quorum_like_any_other() -> None:
    server = established((1, 2, 3, 4, 5))
    server.node.read_index(b"first")
    server.settle()
    context = server.sent_of(M.MsgHeartbeat)[0].context
    for follower in (2, 3):
        assert not server.reads
        server.hear(M.MsgHeartbeatResp, follower, context=context)
        server.settle()
    assert server.reads == {b"first": server.node.committed_index}


def test_the_proposals_of_a_lost_term_do_not_count_against_the_next() -> None:
    server = established(max_uncommitted_bytes=100)
    server.node.propose([b"x" * 100])
    with pytest.raises(ProposalDropped, match="raft proposal dropped"):
        server.node.propose([b"x"])
    server.node.step_down()
    elect(server)
    server.node.propose([b"x"])


def test_an_append_of_stored_and_new_entries_keeps_to_the_size_of_a_message() -> None:
    server = Server(voters=VOTERS, max_message_bytes=100).lead()
    server.node.propose([b"s" * 40])
    server.settle()
    server.sent.clear()
    server.node.propose([b"n" * 40, b"m" * 40])
    server.hear(M.MsgHeartbeatResp, 2)
    server.take()
    [append] = server.sent_of(M.MsgApp)
    assert [entry.data[:1] for entry in append.entries] == [b"", b"s", b"n"]
    assert encoded_size(append.entries) <= 100


@pytest.mark.parametrize(("outcome", "retry"), [("failed", M.MsgSnap), ("succeeded", M.MsgApp)])
def test_a_snapshot_is_sent_again_only_if_it_failed(outcome: str, retry: M) -> None:
    log = Lines()
    server = Server(voters=VOTERS, logger=log).lead()
    server.hear(M.MsgAppResp, 2, index=1, reject=True)  # its log is empty
    server.settle()
    assert [message.to for message in server.sent_of(M.MsgSnap)] == [2]
    server.node.report_snapshot(2, outcome == "succeeded")
    server.hear(M.MsgHeartbeatResp, 2)
    server.settle()
    assert [message.type for message in server.sent] == [retry]
    assert any(line.startswith(f"1 snapshot {outcome}, resumed sending") for line in log.lines)


def test_an_unreachable_follower_is_probed_from_the_first_entry_that_it_has_not_acknowledged() -> None:
    server = established()
    server.node.propose([b"held"])
    server.settle()
    server.hear(M.MsgAppResp, 2, index=server.node.last_index)
    server.node.propose([b"lost"])
    server.settle()
    server.sent.clear()
    server.node.report_unreachable(2)
    server.hear(M.MsgHeartbeatResp, 2)
    server.settle()
    [probe] = server.sent_of(M.MsgApp)
    assert [entry.data for entry in probe.entries] == [b"lost"]


def test_a_repeated_acknowledgement_does_not_resume_a_follower_whose_window_is_full() -> None:
    progress = Progress(1, 2, Inflights(1, 0))
    progress.become_replicate()
    progress.sent_entries(1, 10)
    assert not progress.acknowledged(1)
    assert progress.is_paused()
    assert progress.acknowledged(2)
    assert not progress.is_paused()


def test_a_late_acknowledgement_spares_the_follower_what_it_has() -> None:
    progress = Progress(1, 2, Inflights(10, 0))
    progress.become_replicate()
    assert progress.acknowledged(5)
    assert progress.next == 6


def test_a_commit_index_that_was_lost_with_its_appends_is_sent_again() -> None:
    progress = Progress(1, 2, Inflights(10, 0))
    progress.become_replicate()
    progress.sent_entries(1, 10)
    progress.sent_commit = 2
    assert not progress.can_raise_commit(2)
    progress.become_probe()
    progress.acknowledged(2)
    assert progress.can_raise_commit(2)


def test_a_waiting_read_is_answered_when_the_leader_becomes_the_sole_voter() -> None:
    server = Server(voters=(1, 2)).lead()
    server.hear(M.MsgAppResp, 2, index=server.node.last_index)
    server.node.read_index(b"context")
    server.settle()
    assert server.reads == {}
    server.node.apply_conf_change(ConfChange(ConfChangeType.ConfChangeRemoveNode, 2))
    server.settle()
    assert server.reads == {b"context": server.node.last_index}


def test_a_postponed_read_is_answered_when_a_removal_commits_the_first_entry_of_the_term() -> None:
    server = Server(voters=(1, 2)).lead()
    server.node.read_index(b"context")
    server.node.apply_conf_change(ConfChange(ConfChangeType.ConfChangeRemoveNode, 2))
    server.settle()
    assert server.reads == {b"context": server.node.last_index}
