"""Defects in how a member handles reads and proposals."""

from tests.simulator.defects.defect import defect

ONCE_THERE = (
    defect(
        "overlapping rounds all take the first read index that arrives",
        ("member/client_requests/reads.py", "return position + 1", "return len(self._unconfirmed)"),
        schedule="read_indexes_lost_and_reordered",
    ),
    defect(
        "overlapping rounds take the late read index of a round that has ended",
        ("member/client_requests/reads.py", "return 0\n", "return len(self._unconfirmed)\n"),
        schedule="read_indexes_lost_and_reordered",
    ),
    defect(
        "overlapping rounds count as confirmed when the leader changes",
        (
            "member/client_requests/reads.py",
            "later = [read for round in self._unconfirmed for read in round.reads]",
            "later = []; self._confirmed.extend(self._unconfirmed); self.applied()",
        ),
        schedule="read_rounds_across_a_change_of_leader",
    ),
    defect(
        "overlapping rounds flood a follower with probes",
        ("member/replication/thinning.py", "_REPEAT_SECONDS: Final = 0.05", "_REPEAT_SECONDS: Final = 0.0"),
        schedule="reads_beside_a_follower_that_catches_up",
    ),
    defect(
        "reads behind overlapping rounds wait for a tick",
        ("member/turn.py", "if self._reads.is_round_due():", "if False:"),
        schedule="more_reads_than_rounds",
    ),
    defect(
        "what followers forwarded to a cut-off leader is done later",
        (
            "member/replication/proposals.py",
            "if self._awaits_successor():\n            return []",
            "if node.lead == NONE:\n            return []",
        ),
        (
            "member/replication/proposals.py",
            "if successor != NONE and node.lead == successor:",
            "if True:",
        ),
        schedule="old_leader_with_unbound_proposals",
    ),
    defect(
        "a write that its client has given up is done later",
        ("member/replication/proposals.py", "self._withdrawn.update(proposals)", "pass"),
        schedule="write_that_was_given_up",
    ),
    defect(
        "a sole voter answers reads at once while it promotes a learner",
        (
            "member/client_requests/reads.py",
            "is_sole_voter(node) and not node.config.learners",
            "is_sole_voter(node)",
        ),
        ("member/client_requests/reads.py", "needed = node.pending_change_index", "needed = 0"),
        schedule="reads_beside_a_learner",
    ),
    defect(
        "every pause begins the whole delay of proposals anew",
        ("member/replication/pause_guard.py", "self._delay_seconds /= 4", "pass"),
        schedule="a_member_that_runs_in_short_bursts_still_proposes",
    ),
)

IMAGINED = (
    defect(
        "reads are answered by a leader that may have been replaced",
        (
            "member/client_requests/reads.py",
            "is_alone = is_sole_voter(node) and not node.config.learners",
            "is_alone = True",
        ),
        schedule="paused_leader",
    ),
    defect(
        "a quota keeps its former sizes after a snapshot",
        ("member/assembly/reacting.py", "        self.limits.measure_anew()\n", ""),
        schedule="limits_follow_entries_and_snapshots",
    ),
    defect(
        "a quota does not learn of deletions",
        ("store/mvcc/index.py", "self.on_size(key, 0)", "pass"),
        schedule="limits_follow_entries_and_snapshots",
    ),
    defect(
        "a quota keeps its first value",
        ("member/limiting/limits.py", "known.change(limit)", "pass"),
        schedule="limits_follow_entries_and_snapshots",
    ),
)

DEFECTS = ONCE_THERE + IMAGINED
