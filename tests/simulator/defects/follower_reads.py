"""Faults in answering a follower's request for a read index at once."""

from tests.simulator.defects.defect import defect

IS_QUORUM = "raft.tracker.config.voters.vote({raft.id: True, request.from_: True}) is Vote.WON"
CONFIRM_ALL = """
        raft.read_queue.acknowledge(message.from_, raft.read_queue.round())
        for request, index in raft.read_queue.confirmed(voters):
            answer_read(raft, request, index)
"""

DEFECTS = (
    defect(
        "follower reads: any follower confirms a time to live",
        ("raft/leader.py", " and _is_its_own_proof(raft, request) else 0", " else 0"),
        schedule="two_of_five_voters_confirm_no_time_to_live",
    ),
    defect(
        "follower reads: a time to live is told before the commits are applied",
        ("member/peer_service.py", "0 < index <= member.state.applied_index", "0 < index"),
        schedule="a_leader_applies_its_commits_before_it_tells_a_time_to_live",
    ),
    defect(
        "follower reads: two of five voters are taken for a quorum",
        ("raft/leader.py", IS_QUORUM, "request.from_ in raft.tracker.config.voters"),
        schedule="two_of_five_voters_confirm_no_read",
    ),
    defect(
        "follower reads: a learner's request counts",
        ("raft/leader.py", IS_QUORUM, "len(raft.tracker.config.voters.ids()) <= 3"),
        schedule="a_learner_confirms_no_read",
    ),
    defect(
        "follower reads: a request confirms the reads of others",
        ("raft/leader.py", "\n    elif raft.read_queue.add(", CONFIRM_ALL + "    elif raft.read_queue.add("),
        schedule="a_request_confirms_only_its_own_reads",
    ),
    defect(
        "follower reads: a request is answered before the first commit",
        (
            "raft/leader.py",
            "in_term():\n        # Our",
            "in_term() and not _is_its_own_proof(raft, message):\n        # Our",
        ),
        schedule="no_request_is_answered_before_the_first_commit",
    ),
    defect(
        "follower reads: the term goes to a member that has not announced support",
        ("member/peer/peer.py", " and self._reader.takes_bound_reads", ""),
        schedule="a_term_goes_only_between_members_that_both_have_the_gate",
    ),
)
