"""Defects in what a member makes of a stalled log or database."""

from tests.simulator.defects.defect import defect

ONCE_THERE = (
    defect(
        "stalls: a new leader counts the time in which nobody has led",
        ("member/assembly/reacting.py", "self.stalls.commits.begin_anew()", "pass"),
        schedule="a_leader_that_is_elected_again_blames_no_disk",
    ),
    defect(
        "stalls: a new leader gives way to a voter that has only earlier entries",
        ("member/health/peer_disks.py", " if each.term == node.term)", ")"),
        schedule="a_leader_that_is_elected_again_blames_no_disk",
    ),
    defect(
        "stalls: health checks ignore the member's disks",
        ("member/health/stalls.py", "self.log.is_unhealthy or self.database.is_unhealthy or ", ""),
        schedule="a_stall_fails_the_health_checks_and_then_the_reads",
    ),
    defect(
        "stalls: health checks pass while nothing commits",
        ("member/health/stalls.py", " or self.commits.is_unhealthy", ""),
        schedule="a_sound_member_is_unhealthy_while_nothing_commits",
    ),
    defect(
        "stalls: health checks pass after each sync, however slow",
        ("member/health/stalls.py", "max(self.seconds, self._former_seconds)", "self.seconds"),
        schedule="a_disk_whose_every_sync_is_too_slow_passes_no_check",
    ),
    defect(
        "stalls: nobody watches the database",
        ("member/health/stall_guard.py", "self._backend.awaited_step", "IDLE"),
        schedule="a_stall_fails_the_health_checks_and_then_the_reads",
    ),
    defect(
        "stalls: nobody watches the file of a snapshot that is being received",
        ("member/health/stall_guard.py", " or self._incoming.awaited_step", ""),
        schedule="a_received_snapshot_that_cannot_be_synced_is_a_stall",
    ),
    defect(
        "stalls: only memory bounds the running ahead",
        ("member/replication/ahead.py", " and not self._is_halted", ""),
        schedule="a_member_stops_running_ahead_at_the_limit_of_its_flag",
    ),
    defect(
        "stalls: a sole member with a dead disk serves reads",
        ("member/client_requests/reads.py", " and not self._reads.are_held", ""),
        schedule="a_sole_member_with_a_dead_disk_times_out",
    ),
    defect(
        "stalls: Status shows entries that the log lacks",
        ("server/api/services/maintenance.py", "member.reported_index", "member.committed_index"),
        schedule="the_status_of_a_stalled_log_shows_what_it_has_synced",
    ),
    defect(
        "stalls: a leader that cannot commit stays",
        ("member/leadership/stalled_leader.py", "commits.hangs,", "False,"),
        schedule="a_leader_that_reaches_too_few_disks_gives_way",
    ),
    defect(
        "stalls: a leader hands over to a disk that hangs too",
        ("member/leadership/stalled_leader.py", "rivals.could_lead,", "_anybody,"),
        schedule="a_leader_whose_database_hangs_hands_over_to_a_sound_one",
    ),
    defect(
        "stalls: a leader hands over to disks that are just as slow",
        ("member/leadership/stalled_leader.py", "log.calls_for_handover and ", ""),
        schedule="disks_that_overtake_each_other_cause_no_election",
    ),
    defect(
        "stalls: a leader with a dead disk stays among slow ones",
        ("member/leadership/stalled_leader.py", "log.calls_for_handover and", "False and"),
        schedule="a_leader_with_a_dead_disk_gives_way_to_slow_ones",
    ),
    defect(
        "stalls: a leader hands over among equal disks if it cannot apply",
        (
            "member/health/stalls.py",
            "self.commits = stall()",
            "self.applying, self.commits = stall(), stall()",
        ),
        (
            "member/health/stall_guard.py",
            "        if not node.restoring_index:",
            "        lags = node.committed_index > node.applied_index\n"
            "        stalls.applying.tick(node.applied_index + 1 if lags else IDLE)\n"
            "        if not node.restoring_index:",
        ),
        (
            "member/leadership/stalled_leader.py",
            "log.calls_for_handover and",
            "(log.calls_for_handover or self._stalls.applying.makes_unfit) and",
        ),
        schedule="changes_of_members_on_equally_slow_disks_cause_no_handover",
    ),
    defect(
        "stalls: a leader takes frequent commits for quicker disks",
        (
            "member/leadership/stalled_leader.py",
            "self._sound_ticks = 0  #",
            "self._sound_ticks = self._longest = 0  #",
        ),
        (
            "member/leadership/stalled_leader.py",
            "        self._stalls.proposals.tick(",
            "        longest = self._longest if self._stalls.log.ticks else 0\n"
            "        self._longest = max(longest, self._stalls.commits.ticks)\n"
            "        self._stalls.proposals.tick(",
        ),
        (
            "member/leadership/stalled_leader.py",
            "log.calls_for_handover and",
            "(log.calls_for_handover or log.ticks >= 5 * self._longest) and",
        ),
        schedule="five_equally_slow_disks_cause_no_handover",
    ),
    defect(
        "stalls: a buffer that keeps filling up counts as a hang",
        (
            "member/leadership/stalled_leader.py",
            "disk.calls_for_handover,",
            "disk.calls_for_handover or self._stalls.proposals.calls_for_handover,",
        ),
        schedule="a_buffer_that_keeps_filling_up_causes_no_handover",
    ),
    defect(
        "stalls: a removal counts on a hung disk",
        ("member/membership/reconfigure.py", "voter.id not in hung", "True"),
        schedule="a_removal_does_not_count_on_a_hung_disk",
    ),
    defect(
        "stalls: entries pile up before a hung database",
        (
            "member/health/stall_guard.py",
            "self._stalls.database.hangs and self._backend.is_overfull",
            "False",
        ),
        schedule="a_hung_database_with_a_full_buffer_takes_no_more_entries",
    ),
    defect(
        "stalls: only the leader bounds the bytes before a hung log",
        ("raft/node.py", " or self._has_full_log", ""),
        schedule="a_hung_log_takes_only_so_much_from_a_leader_without_a_bound",
    ),
    defect(
        "stalls: entries pile up behind a snapshot",
        ("member/health/stall_guard.py", "if self._installer.in_progress and", "if False and"),
        schedule="entries_do_not_pile_up_behind_a_snapshot_that_cannot_be_installed",
    ),
    defect(
        "stalls: hearing the same leader again delays stranding",
        ("member/health/stranding.py", "if node.term != self._led_term:", "if True:"),
        schedule="a_leader_that_is_heard_now_and_then_does_not_delay_stranding",
    ),
)

IMAGINED = (
    defect(
        "stalls: a member that drops entries behind a snapshot is sent a second one",
        ("member/replication/consensus.py", " or (self._busy and self.node.are_appends_paused)", ""),
        schedule="entries_do_not_pile_up_behind_a_snapshot_that_cannot_be_installed",
    ),
    defect(
        "stalls: clients are sent to members that stall too",
        ("member/health/stranding.py", " if not self._peer_disks.stalls_too(id)]", "]"),
        schedule="members_whose_disks_all_stay_hung_keep_their_clients_and_leader",
    ),
    defect(
        "stalls: a whole commit counts as one step",
        ("store/storage/backend.py", "self._disk_step += 1", "self._disk_step = self._generation"),
        schedule="a_slow_disk_that_keeps_up_passes_all_checks",
    ),
    defect(
        "stalls: a leader hands over because the disks are slow",
        ("member/health/peer_disks.py", "lagging & {node.id, *self._reports}", "set()"),
        schedule="slow_disks_cause_no_election",
    ),
)

DEFECTS = (*ONCE_THERE, *IMAGINED)
