"""Defects that show only when a part of a disk stalls or fails."""

from tests.simulator.defects.defect import defect

ONCE_THERE = (
    defect(
        "bad disks: a start reads the log from the page cache",
        (
            "store/storage/wal/last_segment.py",
            "match_disk(files, last.fd, last.path)",
            "files.fdatasync(last.fd)",
        ),
        schedule="writes_after_a_failed_sync_survive_a_power_cut",
    ),
    defect(
        "bad disks: a start reads the meta pages from the page cache",
        (
            "store/storage/bolt/database.py",
            "match_disk(files, fd, path, 2 * PAGE_SIZE)",
            "files.fdatasync(fd)",
        ),
        schedule="the_commit_after_a_failed_one_survives_a_power_cut",
    ),
    defect(
        "bad disks: the loop creates the file for a snapshot",
        (
            "member/replication/snapshot_in.py",
            "ReceivedDatabase | None = None",
            "ReceivedDatabase = create()",
        ),
        schedule="a_frozen_member_keeps_one_copy_of_a_snapshot",
    ),
    defect(
        "bad disks: a member whose log hangs gets one snapshot after another",
        ("member/replication/consensus.py", "self.node.restoring_index > 0 or ", ""),
        schedule="a_member_whose_log_hangs_gets_one_snapshot",
    ),
)

IMAGINED = (
    defect(
        "bad disks: the database waits only for appends that are wholly applied",
        ("member/replication/consensus.py", "entries[0].index <= self.app", "entries[-1].index <= self.app"),
        schedule="the_database_waits_for_erratic_logs",
    ),
    defect(
        "bad disks: the database waits only for the log's next sync",
        ("member/replication/consensus.py", "in reversed(self._appending):", "in self._appending:"),
        schedule="the_database_waits_for_erratic_logs",
    ),
    defect(
        "bad disks: the database waits for the log for a minute at most",
        ("store/storage/backend.py", "math.inf", "60.0"),
        schedule="the_database_waits_for_a_log_that_hangs_for_minutes",
    ),
)

DEFECTS = ONCE_THERE + IMAGINED
