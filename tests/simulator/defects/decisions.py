"""Each rule of `server/autopilot/decisions.py`, weakened alone. The runs with drills find these."""

from tests.simulator.defects.defect import Defect, defect


def _weakened(schedule: str, *rules: tuple[str, str, str]) -> list[Defect]:
    """Return the defects that one schedule shows. Each rule has its name, its text and a weaker text."""
    return [
        defect(f"a weakened autopilot {name}", ("server/autopilot/decisions.py", old, new), schedule=schedule)
        for name, old, new in rules
    ]


DEFECTS = (
    *_weakened(
        "a_prefix_that_has_stopped_growing_is_not_blamed",
        (
            "blames a prefix that has stopped growing",
            "NEWEST_SHARE * used_bytes, GROWER_SHARE)",
            "NEWER_SHARE * used_bytes, GROWER_SHARE)",
        ),
        ("blames a prefix with a small share", "used_bytes, FILLER_SHARE)", "used_bytes, GROWER_SHARE)"),
        ("refuses Kubernetes' leases with a filler", " and prefix.startswith(vital)", ""),
    ),
    *_weakened(
        "history_is_throttled_and_blamed_on_no_prefix",
        (
            "blames a prefix for the history",
            "if total >= newest_bytes:",
            "if total >= min(newest_bytes, sum(each.size_bytes for each in samples)):",
        ),
        ("throttles early", "level >= THROTTLING_LEVEL and ", ""),
        ("throttles quiet keys", "written_bytes >= THROTTLED_BYTES", "written_bytes > 0"),
        ("never throttles", "written_bytes >= THROTTLED_BYTES", "False"),
    ),
    *_weakened(
        "only_the_growth_of_a_filler_is_refused",
        ("blames the shortest prefix", "longest = max(", "longest = min("),
        ("refuses writes early", "CROWDED_LEVEL = 0.8", "CROWDED_LEVEL = 0.6"),
        ("refuses small updates", " or (is_small and not write.is_new)", ""),
        ("admits large updates", "(is_small and not write.is_new)", "not write.is_new"),
        ("lets a filler grow", "for prefix in fillers:", "for prefix in ():"),
        ("refuses small keys beside a filler", "(write.is_leased or fillers)", "write.is_leased"),
        (
            "spares large keys when full",
            "(is_small and (write.is_leased or fillers))",
            "write.is_leased or fillers",
        ),
        ("refuses all growth early", "if level < FULL_LEVEL or is_spared:", "if is_spared:"),
        ("admits all growth when full", "if level < FULL_LEVEL or is_spared:", "if True:"),
    ),
    *_weakened(
        "even_growth_is_refused_last_and_spares_locks",
        ("refuses Kubernetes' leases when full", "is_spared = vital or ", "is_spared = "),
        ("refuses locks when full", "(write.is_leased or fillers)", "fillers"),
    ),
    *_weakened(
        "machines_that_are_wiped_in_turn_found_again_once_all_are_empty",
        (
            "takes founders for a running cluster",
            "[info for info in lists if info.has_history]",
            "list(lists)",
        ),
    ),
    *_weakened(
        "a_member_asks_no_other_cluster",
        ("ignores the cluster ID in the data", "if info.id == applicant.cluster_id]", "]"),
        ("takes peers with any token for its own", "or info.has_token(applicant.token)]", "or True]"),
        ("does not doubt foreign peers", "if not own_lists(applicant, lists):", "if False:"),
        ("accepts a request for another cluster", "if applicant.cluster_id != cluster_id:", "if False:"),
    ),
    *_weakened(
        "an_empty_founder_knows_its_cluster_by_the_id_alone",
        ("overlooks the cluster that its flags would found", "info.id == founded or ", ""),
    ),
    *_weakened(
        "a_majority_without_data_founds_nothing_until_its_marks_are_deleted",
        (
            "does not notice that nobody has data",
            "if not any(info.has_history for info in lists):",
            "if False:",
        ),
        ("joins under an ID that has served", "own.id in served or ", ""),
        ("founds beside a running cluster", "        if not running:\n", "        if True:\n"),
    ),
    *_weakened(
        "a_member_that_an_operator_has_added_joins_unless_it_is_in_doubt",
        ("does not doubt peers in two clusters", "and len(ids) > 1:", "and False:"),
        ("founds although a new ID awaits it", " and founding.member(own.id)", ""),
        ("joins in spite of a doubt", " and not doubt(applicant, lists)", ""),
        (
            "overlooks an ID that an operator has added",
            "is None and is_expected and",
            "is None and False and",
        ),
    ),
    *_weakened(
        "a_damaged_forced_directory_is_not_given_up_for_the_old_cluster",
        (
            "gives up a forced directory",
            "if all(any(map(info.member, data.forced_out)) for info in lists):",
            "if False:",
        ),
    ),
    *_weakened(
        "a_damaged_restore_is_kept_beside_members_of_unknown_incarnation",
        ("gives up a restored directory", "own.is_restored or ", ""),
    ),
    *_weakened(
        "a_damaged_volume_from_before_a_restore_is_kept",
        ("gives up another incarnation", "own.conflicts_with(theirs) or ", ""),
    ),
    *_weakened(
        "a_damaged_last_copy_of_an_earlier_version_is_kept",
        ("gives up data for a cluster in which it never served", " or is_new_there", ""),
    ),
    *_weakened(
        "healing_passes_over_a_voter_whose_address_another_cluster_has",
        ("counts voters of another cluster", "info.id == cluster_id and ", ""),
    ),
    *_weakened(
        "a_damaged_member_that_has_missed_a_restore_asks_only_its_own",
        ("counts voters of another incarnation", "return compatible or same", "return same"),
    ),
    *_weakened(
        "a_wrong_name_changes_no_member",
        ("adds a second member with one name", "if old is None and any(", "if False and any("),
        ("replaces a member with another name", "and unmarked(old.name) != name:", "and False:"),
    ),
    *_weakened(
        "data_is_not_given_up_for_a_voter_that_an_operator_has_added",
        ("takes an operator's new member for its own", " and descends(old.id, applicant.lost_id)", ""),
        ("undoes a removal", "if applicant.has_data and (old is None or applicant.lost_id):", "if False:"),
        ("gives up data for an unused voter", "own.is_learner and witnesses", "witnesses"),
    ),
    *_weakened(
        "a_successor_needs_witnesses_and_stays_removed",
        ("takes back a learner at once", " and silent_seconds >= ABANDONED_SECONDS", ""),
        ("undoes the removal of a successor", "removed) <= taken_back:", "removed) <= removed:"),
        ("gives up data on one voter's word", "witnesses >= _quorum(info.members)", "witnesses"),
        ("replaces a learner that has yet to join", "if old and old.is_learner and", "if False and"),
        (
            "takes half of the voters for a quorum",
            "quorum_of(sum(not member.is_learner for member in members))",
            "(sum(not member.is_learner for member in members) + 1) // 2",
        ),
    ),
    *_weakened(
        "the_successor_of_a_lost_disk_stays_removed",
        ("undoes the removal of an empty member's successor", "if not applicant.has_data:", "if False:"),
    ),
    *_weakened(
        "a_member_whose_successor_was_taken_back_is_healed",
        ("takes its own removal for an operator's", "removed) <= taken_back:", "removed) <= set():"),
    ),
    *_weakened(
        "a_learner_never_returns_to_an_id_that_it_has_given_up",
        ("joins under the ID that it has lost", " or own.id in (applicant.lost_id, applicant.given_up)", ""),
        (
            "leaves a member that has lost its ID to etcd's checks",
            "is_expected and not applicant.lost_id:",
            "is_expected:",
        ),
    ),
    *_weakened(
        "the_leader_checks_the_token_too",
        ("accepts a request with another token", "or applicant.token == token", "or token"),
    ),
    *_weakened(
        "half_of_the_voters_heal_nobody",
        ("heals without a healthy quorum", "if count < _quorum(members):", "if False:"),
    ),
    *_weakened(
        "a_learner_holds_up_healing_and_makes_no_quorum",
        ("counts learners as healthy voters", "in healthy and not member.is_learner", "in healthy"),
        ("heals beside another learner", "if not learner.stays_learner:", "if False:"),
    ),
    *_weakened(
        "no_member_is_removed_while_a_shadow_has_its_successors_place",
        ("heals without room for a learner", "if len(learners) >= learners_max:", "if False:"),
    ),
    *_weakened(
        "only_the_autopilots_unstarted_learners_are_taken_back",
        ("takes back a learner that has started", "return is_unstarted and ", "return "),
        ("takes back an operator's learner", " and is_replacement(member.id)", ""),
    ),
    *_weakened(
        "a_learner_that_never_starts_is_taken_back",
        ("never takes back a learner", "silent_seconds >= ABANDONED_SECONDS", "False"),
    ),
    *_weakened(
        "a_leader_leaves_only_a_disk_that_stays_much_slower",
        ("judges a disk by too few probes", "if len(probes) < PROBES:", "if not probes:"),
        ("leaves a disk that was slow once", "wins[id] >= SLOW_PROBES", "wins[id]"),
        ("hands over to a voter that is no longer quick", "sorted(winners[-1])", "sorted(wins)"),
        (
            "leaves a disk that is quick enough",
            "max(SLOW_SECONDS, SLOWER_FACTOR * seconds)",
            "SLOWER_FACTOR * seconds",
        ),
        ("leaves a disk for one that is hardly quicker", "SLOWER_FACTOR * seconds", "seconds"),
        ("never leaves a slow disk", "wins[id] >= SLOW_PROBES", "False"),
    ),
)
