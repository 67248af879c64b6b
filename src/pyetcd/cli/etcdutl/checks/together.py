"""Checks that the database and the log belong together, by the rules that a start applies."""

from __future__ import annotations

from pyetcd.cli.etcdutl.checks.buckets import DatabaseContents
from pyetcd.cli.etcdutl.checks.findings import Report
from pyetcd.cli.etcdutl.checks.log import LogState, check_entries
from pyetcd.cli.etcdutl.checks.members import FOREIGN, WHERE, check_members
from pyetcd.cli.etcdutl.checks.pages import RESTORE
from pyetcd.member.bootstrap import invariants, v2_keys
from pyetcd.member.bootstrap.invariants import Applied
from pyetcd.store.cluster.datadir import DataDir
from pyetcd.store.storage.files import Files
from pyetcd.store.storage.replacing import way_back


def check_together(
    report: Report, files: Files, data_dir: DataDir, contents: DatabaseContents, log: LogState
) -> None:
    applied = Applied(contents.consistent_index, contents.term)
    may_be_ahead = invariants.may_be_ahead(
        is_alone=len(contents.members) < 2, is_written_by_pyetcd=contents.is_written_by_pyetcd
    )
    first = log.replay.marker.index
    if first > applied.entry:
        received = data_dir.received_database(first)
        if files.exists(received):
            report.note(received, f"a database received at index {first} is about to take the place of db")
        else:
            problem = f"the log begins after index {first}, but the database has applied only {applied.entry}"
            report.damage(WHERE, problem, way_back(files, data_dir.database) or RESTORE)
        applied = Applied(first, log.replay.marker.term)
    check_invariants(report, data_dir, log, applied, may_be_ahead=may_be_ahead)
    if log.replay.hard_state is None and applied.entry:
        problem = f"the log has no hard state, the database has applied entry {applied.entry}"
        report.damage(WHERE, problem, FOREIGN)
    if contents.has_v2_store and (keys := v2_keys.v2_keys(files, data_dir, log.replay)):
        report.warn(
            data_dir.path,
            f"a start is refused, because it would drop {len(keys)} v2 keys",
            f"{v2_keys.REMEDY}.",
        )
    check_members(report, files, data_dir, contents, log)


def check_invariants(
    report: Report, data_dir: DataDir, log: LogState, applied: Applied, *, may_be_ahead: bool = False
) -> None:
    """Check the log from `applied` on, which is not before its marker."""
    check_entries(report, data_dir.wal, log, applied.entry)
    if damage := invariants.damage(log.replay, applied, may_be_ahead=may_be_ahead):
        report.damage(WHERE, damage, RESTORE)
    elif shortfall := invariants.shortfall(log.replay, applied):
        report.note(WHERE, shortfall, "Normal after a crash of Go etcd; the member will catch up.")
