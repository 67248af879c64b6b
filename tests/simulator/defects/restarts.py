"""Defects in what a start makes of its log, and in what a leader reads from it again."""

from tests.simulator.defects.defect import defect

HISTORY = "store/storage/wal/history.py"
INVARIANTS = "member/bootstrap/invariants.py"
PLACES = "store/storage/wal/places.py"
COVERED_RUN = "            replaced_from, is_built_on = record.last_index + 1, False\n"
# The start would refuse most of these logs. Without that, only the simulator's own checks can notice.
TERMS_MAY_FALL = (INVARIANTS, "if entry.term < term:", "if False:")

ONCE_THERE = (
    defect(
        "overwritten entries return once a marker covers those that replaced them",
        (HISTORY, COVERED_RUN, ""),
        TERMS_MAY_FALL,
        schedule="overwritten_entries_stay_away_after_a_marker_at_the_last_entry",
    ),
    defect(
        "entries that a forced start has discarded return, because it began no new term",
        (
            HISTORY,
            COVERED_RUN,
            "            runs = [one for one in records[: records.index(record)] if isinstance(one, Run)]\n"
            "            if runs and record.index <= runs[-1].last_index and record.term > runs[-1].term:\n"
            f"    {COVERED_RUN}",
        ),
        TERMS_MAY_FALL,
        schedule="puts_that_a_forced_start_has_discarded_stay_away",
    ),
    defect(
        "entries that a received snapshot has replaced return",
        (HISTORY, "if record.index == base and term_at_base != record.term:", "if False:"),
        TERMS_MAY_FALL,
        schedule="entries_that_a_received_snapshot_has_replaced_stay_away",
    ),
    defect(
        "a torn write leaves two changes of members beyond the commit index",
        (INVARIANTS, "applied.entry, *changes[-2:-1])", "applied.entry)"),
        schedule="a_torn_catch_up_leaves_one_change_of_members_uncommitted_at_most",
    ),
    defect(
        "a late founder replays what an earlier process has applied",
        (
            "member/bootstrap/opening.py",
            "self._first_index_of_a_leader(position.index)",
            "min(position.index, 1)",
        ),
        schedule="a_late_founder_replays_nothing_that_an_earlier_process_has_applied",
    ),
)

IMAGINED = (
    defect(
        "a leader sends an overwritten entry from its disk",
        (
            PLACES,
            "                self._drop_from(index)\n",
            "                index = last.last_index + 1\n"
            "                if index > last_index:\n"
            "                    return\n",
        ),
        schedule="a_leader_sends_no_overwritten_entry_from_its_disk",
    ),
    defect(
        "a leader sends entries from its disk that a received snapshot has replaced",
        (PLACES, "and self.term(index) != term:", "and False:"),
        schedule="a_leader_sends_nothing_from_its_disk_that_a_snapshot_has_replaced",
    ),
    defect(
        "a piece of the log on disk keeps its overwritten end",
        (PLACES, "pieces[-1].last_index = index - 1", "pass"),
        schedule="a_leader_sends_no_overwritten_entry_from_its_disk",
    ),
)

DEFECTS = ONCE_THERE + IMAGINED
