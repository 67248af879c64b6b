"""Defects in what hides a failed leader or a slow disk from clients."""

from tests.simulator.defects.defect import defect

DEFECTS = (
    defect(
        "failover: a leader takes a proposal that is bound to an earlier term",
        ("member/replication/proposals.py", " and self._node.term == term:", ":"),
        schedule="a_late_proposal_meets_the_same_leader_in_a_later_term",
    ),
    defect(
        "failover: a leader passes bound proposals on to its successor",
        ("member/replication/proposals.py", "self._binding.add(follower(member_id))", "pass"),
        schedule="a_write_that_arrives_during_a_transfer_is_done_once",
    ),
    defect(
        "failover: writes are repeated before an entry of the new term is applied",
        (
            "member/assembly/reacting.py",
            "take(self.consensus.applied_term)",
            "take(self.consensus.node.term)",
        ),
        schedule="a_follower_that_lags_repeats_no_committed_write",
    ),
    defect(
        "failover: a write is repeated although its leader has announced no support",
        ("member/client_requests/lost_writes.py", "        if is_bound:\n", "        if batch:\n"),
        ("member/client_requests/lost_writes.py", " if is_bound else UNBOUND", ""),
        schedule="a_leader_without_support_is_waited_for",
    ),
    defect(
        "failover: a bound proposal goes to a leader that has been rolled back",
        ("member/peer/peer.py", " and not self._reader.takes_bound_proposals:", " and False:"),
        schedule="a_late_proposal_never_reaches_a_leader_that_was_rolled_back",
    ),
    defect(
        "failover: a member that was cut off repeats a write",
        ("member/assembly/reacting.py", "self.lost_writes.stop_repeating()", "pass"),
        schedule="a_cancellation_that_is_cut_off_too_overwrites_nothing",
    ),
    defect(
        "failover: candidates of an early election grant each other pre-votes",
        ("member/leadership/early_election.py", "            return False\n", "            return True\n"),
        schedule="slow_disks_split_no_vote",
    ),
    defect(
        "failover: a stranded member turns away writes that it has proposed",
        ("member/client_requests/writes.py", "with_term(QUEUED)", "_by_header.values()"),
        schedule="a_member_that_is_cut_off_turns_calls_away",
    ),
    defect(
        "failover: a write that is turned away stays in the queue",
        ("member/client_requests/writes.py", "]\n        self._consensus.withdraw(entries)\n", "]\n"),
        schedule="a_queued_write_that_is_turned_away_is_withdrawn",
    ),
    defect(
        "failover: a member that was cut off proposes the writes that it has held",
        ("member/assembly/reacting.py", "self.writes.note_cut_off()", "pass"),
        schedule="a_held_write_whose_cancellation_is_cut_off_overwrites_nothing",
    ),
    defect(
        "failover: a watch is moved although it would get an event again",
        (
            "store/mvcc/watch/resuming.py",
            "skips_repeats or _has_no_event(history, watcher.shape, told)",
            "True",
        ),
        schedule="a_moved_watch_misses_and_repeats_no_event",
    ),
    defect(
        "failover: a moved watcher gets a notice for which it has not asked",
        (
            "store/mvcc/watch/progress.py",
            "revision\n        for watcher in stream.progress:",
            "revision\n        for watcher in watchers:",
        ),
        schedule="only_a_watcher_that_has_asked_gets_a_notice",
    ),
    defect(
        "failover: a watch that requires a leader is moved from a member that has none",
        ("server/api/stranded/table.py", "(EVERYONE, WATCHES, True, LEADERLESS, Action.REFUSE),", ""),
        schedule="a_watch_that_requires_a_leader_moves_only_if_the_others_go_on",
    ),
    defect(
        "failover: a watch is moved because a leader without a quorum was still heard",
        ("member/health/stranding.py", "election_ticks and not self._contact.is_lost", "election_ticks"),
        schedule="a_leader_in_a_minority_is_no_sign_that_the_others_go_on",
    ),
    defect(
        "failover: a waiter's connection moves without its wait",
        ("server/api/stranded/open_calls.py", " and meta.connection not in self._tied", ""),
        schedule="renewals_stay_with_a_compacted_wait_for_a_lock",
    ),
    defect(
        "failover: a watch with a token is moved although the quorum may be lost",
        ("server/api/stranded/table.py", "False, Quorum.LIVES, Action.MOVE", "False, ALWAYS, Action.MOVE"),
        schedule="a_watch_with_a_token_moves_only_if_a_quorum_lives",
    ),
    defect(
        "failover: clients are sent on although the quorum is known to be lost",
        ("member/health/stranding.py", "cause is Cause.NO_LEADER and self._are_too_many_down()", "False"),
        schedule="nothing_moves_if_a_second_member_falls_silent",
    ),
    defect(
        "disks: the database does not wait for the log",
        ("store/storage/backend.py", "await log_synced()", "pass"),
        schedule="a_member_that_was_ahead_of_its_disk_starts_after_a_power_cut",
    ),
    defect(
        "disks: a receipt counts as an acknowledgement",
        (
            "raft/leader.py",
            "progress.note_receipt(message.index)",
            "handle_append_response(raft, message, progress)",
        ),
        schedule="a_write_needs_the_disks_of_a_quorum",
    ),
    defect(
        "disks: a heartbeat commits what a follower has only received",
        (
            "raft/replication.py",
            "min(progress.match, committed)",
            "min(max(progress.match, progress.received), committed)",
        ),
        schedule="a_member_that_was_ahead_of_its_disk_starts_after_a_power_cut",
    ),
    defect(
        "disks: a change of members is applied ahead of the disk",
        ("member/replication/consensus.py", "return not self._waits_for_commit", "return True"),
        schedule="a_change_of_members_waits_for_the_own_disk",
    ),
    defect(
        "failover: a member is stranded while it receives a snapshot",
        ("member/health/stranding.py", "is_applying or has_snapshot", "is_applying"),
        schedule="a_member_that_catches_up_is_not_stranded",
    ),
)
