"""Faults by which a replica would act as a voter, or fail to act as a follower."""

from tests.simulator.defects.defect import defect

DEFECTS = (
    defect(
        "replicas: one confirms its own read",
        (
            "member/client_requests/reads.py",
            "set_current(may_be and is_applied)",
            "set_current((may_be and is_applied) or node.id in node.config.learners)",
        ),
        schedule="a_replica_that_is_cut_off_answers_no_linearizable_read",
    ),
    defect(
        "replicas: one counts towards a quorum",
        (
            "raft/tracker.py",
            "[progress[id].match for id in voters.incoming]",
            "[each.match for each in progress.values()]",
        ),
        schedule="a_leader_and_its_replicas_are_no_quorum",
    ),
    defect(
        "replicas: one takes a read index from before the leader's first commit",
        ("member/membership/replica.py", "node.has_entry(consensus.applied_index, node.term)", "True"),
        schedule="a_replica_takes_no_read_index_from_before_the_first_commit",
    ),
    defect(
        "replicas: one keeps a silent leader",
        ("member/membership/replica.py", "        node.forget_leader()", "        pass"),
        schedule="a_replica_that_is_cut_off_answers_no_linearizable_read",
    ),
)
