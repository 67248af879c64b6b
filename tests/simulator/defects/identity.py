"""Defects in how a member founds or joins a cluster, and notices that it has lost data."""

from tests.simulator.defects.defect import defect

ONCE_THERE = (
    defect(
        "a heartbeat commits the stale entries of a rolled-back log",
        ("member/bootstrap/amnesia.py", "self.is_untried = stored_term > 0", "self.is_untried = False"),
        schedule="rollback_to_entries_that_were_overwritten",
    ),
    defect(
        "a leader's snapshot brings no founding hash",
        ("member/replication/incarnation_guard.py", "if sender is not None and", "if False and"),
        schedule="a_snapshot_of_the_old_cluster_brings_its_founding_hash",
    ),
    defect(
        "a founder that has taken the old cluster's founding hash does not tell the others",
        (
            "member/replication/incarnation_guard.py",
            "self._reconnect_all(Incarnation(self.incarnation.origin))",
            "pass",
        ),
        schedule="a_founder_takes_no_entries_of_the_last_copy_through_another",
    ),
    defect(
        "a member goes on following a leader whose founding hash it has disproved",
        (
            "member/replication/incarnation_guard.py",
            "self._conflicts.disproved_hashes.add(peer.incarnation.founding_hash)",
            "pass",
        ),
        schedule="a_repeated_restore_goes_on_after_electing_a_member_that_missed_it",
    ),
    defect(
        "a late founder commits only some of the founding entries",
        ("member/bootstrap/opening.py", "founding_term=BOOTSTRAP_TERM", "founding_term=0"),
        schedule="a_late_founder_with_one_entry_does_not_lead",
    ),
    defect(
        "before its founding entry, a member leads one of another incarnation",
        (
            "member/replication/incarnation/founding_hash.py",
            "return entry is not None and own",
            "return True or own",
        ),
        schedule="a_new_cluster_takes_no_write_from_a_last_copy_that_dials_it",
    ),
    defect(
        "a stream's response names no founding hash",
        ("member/peer/served.py", "(*self._accepted_stream, *self._wire.headers)", "self._accepted_stream"),
        schedule="a_new_cluster_takes_no_write_from_a_last_copy_that_it_dials",
    ),
    defect(
        "before its founding entry, a member appends another incarnation's entries to its own",
        (
            "member/replication/incarnation/founding_hash.py",
            "return entry is None or own",
            "return True or own",
        ),
        schedule="a_founder_takes_no_entries_of_the_last_copy_after_its_own",
    ),
    defect(
        "a start drops the entries that it does not know to be committed",
        (
            "member/bootstrap/opening.py",
            "self.storage.append(replay.entries)",
            "self.storage.append([entry for entry in replay.entries if entry.index <= hard.commit])",
        ),
        schedule="a_start_keeps_entries_beyond_its_commit_index",
    ),
    defect(
        "a member that has lost its disk votes",
        ("member/peer/answers.py", "if any(member.id == id and member.has_served for", "if any(False for"),
        schedule="member_without_its_disk",
    ),
    defect(
        "a restart ends a member's doubt about its log",
        (
            "member/bootstrap/amnesia.py",
            "recorded = side_files.read_doubt(files, data_dir)",
            "recorded = None",
        ),
        schedule="a_restart_gives_no_vote_back",
    ),
    defect(
        "a replaced leader ends a member's doubt about its log",
        ("member/bootstrap/amnesia.py", "is_outdated or ", ""),
        schedule="a_replaced_leader_ends_no_doubt",
    ),
    defect(
        "a snapshot hides that a member has lost entries",
        ("member/bootstrap/amnesia.py", " or message.type in _FILL_THE_LOG", ""),
        ("member/replication/peers.py", "is_in_doubt:\n            raise", "is_unknown:\n            raise"),
        schedule="without_the_autopilot_such_a_member_stays_out",
    ),
    defect(
        "a new member gives up at the first peer that does not list it",
        ("member/bootstrap/joining.py", "refusals.append(refusal)", "raise refusal"),
        schedule="join_past_a_peer_that_lags",
    ),
)

IMAGINED = (
    defect(
        "an uncommitted entry counts as the founding entry",
        ("member/replication/incarnation/founding_hash.py", " if entry.index <= last_kept", ""),
        schedule="a_founder_whose_first_entries_were_lost_follows_the_next_leader",
    ),
    defect(
        "before its founding entry, a member leads nobody who knows that founding hash",
        (
            "member/replication/incarnation/founding_hash.py",
            "return entry is not None and own",
            "return False and own",
        ),
        schedule="a_founder_that_has_not_applied_the_founding_entry_can_lead",
    ),
    defect(
        "a forced start overlooks the changes of members that it has not applied",
        (
            "member/bootstrap/forcing.py",
            "if applied.entry < entry.index <= commit:",
            "if commit < entry.index <= commit:",
        ),
        schedule="a_forced_start_removes_a_member_that_only_its_log_knows",
    ),
    defect(
        "a member that a restore has raised takes its former cluster for a stranger",
        (
            "member/replication/incarnation_guard.py",
            "not (is_related and own.conflicts_with(theirs))",
            "True",
        ),
        schedule="a_rolling_restore_that_raises_the_cluster_id_lasts",
    ),
)

DEFECTS = ONCE_THERE + IMAGINED
