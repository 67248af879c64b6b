"""Defects in Raft itself."""

from tests.simulator.defects.defect import defect

ONCE_THERE = (
    defect(
        "learners count for the quorum of a commit",
        ("raft/tracker.py", "for id in voters.incoming])", "for id in progress])"),
        schedule="a_learner_completes_no_quorum",
    ),
    defect(
        "half of an even number of voters commit",
        ("raft/quorum.py", "indexes[(len(indexes) - 1) // 2]", "indexes[len(indexes) // 2]"),
        schedule="half_of_the_voters_commit_nothing",
    ),
    defect(
        "half of an even number of voters elect",
        ("raft/quorum.py", "needed = len(voters) // 2 + 1", "needed = (len(voters) + 1) // 2"),
        schedule="half_of_the_voters_elect_nobody",
    ),
    defect(
        "an entry of an earlier term is committed by counting",
        ("raft/log.py", "and term and self.matches(index, term):", "and term:"),
        schedule="an_old_entry_commits_only_with_one_of_the_new_term",
    ),
    defect(
        "a vote is not synced",
        ("raft/node.py", "bool(entries) or new_vote,", "bool(entries),"),
        schedule="a_term_and_a_vote_survive_a_power_cut",
    ),
    defect(
        "a vote is forgotten at a start",
        ("raft/start.py", "raft.vote = state.vote", "pass"),
        schedule="a_term_and_a_vote_survive_a_power_cut",
    ),
    defect(
        "a start falls back by one term",
        ("raft/start.py", "raft.term = state.term", "raft.term = max(state.term - 1, 1)"),
        schedule="a_term_and_a_vote_survive_a_power_cut",
    ),
    defect(
        "a read index is given before the first commit of the term",
        ("raft/leader.py", "if not raft.committed_in_term():\n        # Our", "if False:\n        # Our"),
        schedule="a_new_leader_reads_only_after_its_first_commit",
    ),
    defect(
        "a read index is given without a round of heartbeats",
        (
            "raft/leader.py",
            "if raft.lease_reads or (",
            "if True or (",
        ),
        schedule="a_heartbeat_confirms_only_the_reads_before_it",
    ),
    defect(
        "an old heartbeat confirms a read index",
        (
            "raft/reads.py",
            "append((self.begin_round(), request, commit))",
            "append((max(self.begin_round() - 1, 1), request, commit))",
        ),
        schedule="a_heartbeat_confirms_only_the_reads_before_it",
    ),
    defect(
        "a read index is the leader's applied index",
        ("raft/leader.py", "add(message, raft.log.committed)", "add(message, raft.log.applied)"),
        schedule="a_slow_leader_reads_what_a_follower_has_acknowledged",
    ),
    defect(
        "a removed leader takes the last voter for a quorum that it has",
        ("raft/leader.py", "(voters.is_singleton() and raft.id in voters)", "voters.is_singleton()"),
        schedule="read_at_a_removed_leader",
    ),
)

IMAGINED = (
    defect(
        "a follower promises what is not on its disk yet",
        (
            "raft/core.py",
            "if type in _PROMISES and not (",
            "if type in _PROMISES and (type != MessageType.MsgAppResp or message.to == self.id) and not (",
        ),
        schedule="followers_whose_disks_hang",
    ),
    defect(
        "one acknowledgement is enough",
        ("raft/quorum.py", "return indexes[(len(indexes) - 1) // 2]", "return indexes[-1]"),
        schedule="half_of_the_voters_commit_nothing",
    ),
    defect(
        "a member votes twice in a term",
        ("raft/election.py", "raft.vote == message.from_  # a repetition", "True"),
        schedule="one_leader_in_a_term",
    ),
    defect(
        "a member votes for a candidate that lacks what it has",
        (
            "raft/election.py",
            "granted = may_vote and raft.log.is_up_to_date(message.index, message.log_term)",
            "granted = may_vote",
        ),
        schedule="a_candidate_that_lacks_a_write_gets_no_vote",
    ),
)

DEFECTS = ONCE_THERE + IMAGINED
