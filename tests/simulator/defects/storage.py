"""Defects in the log and the database on disk."""

from tests.simulator.defects.defect import defect

ONCE_THERE = (
    defect(
        "a write to a new segment counts before the segment has its name",
        ("store/storage/wal/log.py", "return min(done, cut.head_sequence - 1)", "return done"),
        schedule="the_first_write_to_a_segment_survives_a_power_cut",
    ),
    defect(
        "what a power cut leaves of the log is taken for damage",
        (
            "store/storage/wal/tail.py",
            "return None if found < 0 else found",
            'return found if found >= 0 else 1 if data[4096:].strip(b"\\0") else None',
        ),
        schedule="power_cuts_of_a_follower",
    ),
    defect(
        "the loop waits for pages that are not in memory",
        ("store/storage/paging.py", "self._backend.paging = self\n", "pass\n"),
        schedule="database_that_is_not_in_memory",
    ),
    defect(
        "a defragmentation is expected to gain only the free pages",
        ("store/storage/backend.py", "self._database.packed_bytes", "self._database.size_in_use_bytes"),
        schedule="half_empty_pages_cost_no_write",
    ),
)

IMAGINED = (
    defect(
        "the database's new root is written before its pages are on disk",
        (
            "store/storage/bolt/database.py",
            "free and unwritten\n            if self.sync:",
            "free and unwritten\n            if False:",
        ),
        schedule="power_cuts_in_a_write",
    ),
    defect(
        "a defragmentation leaves out what is written meanwhile",
        ("store/storage/defrag.py", "self._changed.note(buffer)", "pass"),
        schedule="writes_during_a_defragmentation",
    ),
)

DEFECTS = ONCE_THERE + IMAGINED
