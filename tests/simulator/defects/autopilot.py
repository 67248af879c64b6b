"""Defects of the autopilot, beyond the single rules in `decisions`."""

from tests.simulator.defects.defect import defect

IMAGINED = (
    defect(
        "the autopilot replaces a founder that starts late",
        ("server/autopilot/decisions.py", "if member.has_served}", "if member.is_started}"),
        schedule="a_founder_that_starts_late_keeps_its_id",
    ),
    defect(
        "the autopilot moves data aside before the removal",
        (
            "server/autopilot/rejoining.py",
            "if refusal or decisions.successor(applicant, lists, has_data=True) is None:",
            "if False:",
        ),
        schedule="healing_waits_for_a_quorum",
    ),
    defect(
        "the autopilot forgets that its member has begun to join",
        (
            "server/autopilot/rejoining.py",
            "if may_found and has_claim:",
            "if may_found and has_claim and not applicant.lost_id:",
        ),
        schedule="a_member_that_has_begun_to_join_founds_nothing",
    ),
    defect(
        "the autopilot founds a cluster beside the one that it has seen",
        (
            "server/autopilot/rejoining.py",
            "not running and await id_requests.are_empty(self._wire, silent)",
            "not running",
        ),
        schedule="a_majority_without_data_founds_nothing_until_its_marks_are_deleted",
    ),
    defect(
        "the autopilot clears the alarm CORRUPT while members differ",
        ("server/autopilot/alarms.py", "why = await _disagreement(member)", 'why = ""'),
        schedule="the_alarm_corrupt_stays_while_no_majority_agrees",
    ),
    defect(
        "the autopilot heals without disk space",
        ("server/autopilot/rejoining.py", "            if missing:", "            if False:"),
        schedule="healing_waits_for_disk_space",
    ),
    defect(
        "the autopilot defragments without disk space",
        ("server/autopilot/space.py", "return not missing", "return True"),
        schedule="defragmentation_waits_for_disk_space",
    ),
    defect(
        "the autopilot heals beside a voter that differs",
        ("server/autopilot/replacing.py", "agreeing = agreeing_with(own, await", "agreeing = set(await"),
        schedule="half_of_the_voters_heal_nobody",
    ),
    defect(
        "the autopilot promotes a shadow",
        ("member/membership/reconfigure.py", " and not member.stays_learner", ""),
        schedule="a_learner_is_promoted_unless_it_is_a_shadow",
    ),
    defect(
        "the table lets no wiped member be healed",
        (
            "store/cluster/standing/table.py",
            'directory",\n        healing=Healing.WITH_QUORUM,',
            'directory",',
        ),
        schedule="a_member_that_waits_behind_a_learner_founds_nothing",
    ),
)

_LEADER_TAKES_ANY_TOKEN = ("server/autopilot/decisions.py", "or applicant.token == token", "or token")
_ONE_INCARNATION = (
    "store/cluster/incarnation.py",
    "return any(ours and theirs",
    "return False and any(ours and theirs",
)

OF_HEALING = (  # harm that the autopilot has done; the runs with a careless operator find it
    defect(
        "healing joins a member to another cluster",
        ("server/autopilot/decisions.py", "or info.has_token(applicant.token)]", "or not founded]"),
        ("server/autopilot/decisions.py", "and len(ids) > 1:", "and len(ids) > 9:"),
        _LEADER_TAKES_ANY_TOKEN,
        schedule="a_member_whose_peers_are_in_two_clusters_waits",
    ),
    defect(
        "healing ignores the token",
        ("server/autopilot/decisions.py", "or info.has_token(applicant.token)]", "or applicant.token]"),
        _LEADER_TAKES_ANY_TOKEN,
        schedule="machines_that_are_wiped_in_turn_found_a_cluster_with_their_new_token",
    ),
    defect(
        "healing removes a member that cannot write",
        ("server/autopilot/rejoining.py", "        datadir.check_reachable(files, data_dir)\n", ""),
        ("server/autopilot/rejoining.py", "            await self._commit(self._pending_claim)\n", ""),
        schedule="a_link_to_nowhere_costs_no_member",
    ),
    defect(
        "healing undoes a restore",
        _ONE_INCARNATION,
        ("member/bootstrap/opening.py", "if identity.incarnation.origin == RESTORED and", "if False and"),
        ("server/autopilot/decisions.py", "if theirs == own or not", "if theirs or not"),
        schedule="a_rolling_restore_lasts",
    ),
    defect(
        "an empty member founds beside restored ones",
        _ONE_INCARNATION,
        ("member/bootstrap/joining.py", "        if running:\n", "        if not running and running:\n"),
        schedule="empty_members_join_one_restored_copy",
    ),
    defect(
        "healing brings back a removed member",
        (
            "server/autopilot/decisions.py",
            "if applicant.has_data and (old is None or applicant.lost_id):",
            "if False:",
        ),
        schedule="a_removed_member_stays_out_with_a_damaged_directory",
    ),
    defect(
        "healing locks a sound majority out",
        ("server/assembly.py", "except Undecided as error:", "except () as error:"),
        schedule="a_sound_majority_starts_after_the_member_that_differs",
    ),
)

OF_PROMOTIONS = (
    defect(
        "a healed learner stays one although the cluster is full anyway",
        ("member/membership/auto_promote.py", "if not (is_packed and alarms.no_space):", "if True:"),
        schedule="a_full_cluster_gets_its_voter_back",
    ),
    defect(
        "a healed learner is promoted before it has applied its log",
        ("server/autopilot/replacing.py", "return not why", "return True"),
        schedule="a_healed_learner_applies_its_log_before_it_votes",
    ),
    defect(
        "a healed learner promotes itself beyond its quota",
        ("member/member.py", "self.cluster, self.check_fit_to_vote,", "self.cluster, self.read_barrier,"),
        schedule="a_healed_learner_beyond_its_quota_does_not_vote",
    ),
    defect(
        "a healed learner waits for an alarm that it may not raise",
        ("member/upkeep/auto_disarm.py", "elif (delays_vote or ", "elif ("),
        schedule="a_healed_learner_defragments_before_it_votes",
    ),
)

OF_TOMBSTONES = (
    defect(
        "the tombstones of a large deletion keep the database full",
        ("member/upkeep/auto_disarm.py", "if are_kept:", "if False:"),
        schedule="the_autopilot_frees_the_tombstones_of_small_keys",
    ),
    defect(
        "freeing tombstones discards later history",
        ("member/upkeep/tombstones.py", "self._compact(revision)", "self._compact(self._store.revision)"),
        schedule="freeing_tombstones_keeps_later_history",
    ),
    defect(
        "a file that was defragmented during the compaction of its tombstones stays large",
        ("member/upkeep/tombstones.py", "return self._store.is_compacting", "return False"),
        schedule="a_slow_compaction_of_tombstones_ends_with_small_files",
    ),
    defect(
        "a member that crashes while it frees tombstones leaves its key behind",
        (
            "member/upkeep/tombstones.py",
            "        await write(InternalRaftRequest.DEL",
            "            await write(InternalRaftRequest.DEL",
        ),
        schedule="a_crash_while_tombstones_are_freed_leaves_no_key",
    ),
)

DEFECTS = IMAGINED + OF_HEALING + OF_PROMOTIONS + OF_TOMBSTONES
