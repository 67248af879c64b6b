"""Checks that the database and the log belong together, by the rules that a start applies."""

from __future__ import annotations

from pyetcd.cli.etcdutl.checks.buckets import DatabaseContents
from pyetcd.cli.etcdutl.checks.findings import Report
from pyetcd.cli.etcdutl.checks.log import LogState, check_entries
from pyetcd.cli.etcdutl.checks.members import FOREIGN, WHERE, check_members
from pyetcd.cli.etcdutl.checks.pages import RESTORE
from pyetcd.cluster.datadir import DataDir
from pyetcd.member.bootstrap.log_behind import is_damage
from pyetcd.storage._replacing import way_back
from pyetcd.storage.files import Files


def check_together(
    report: Report, files: Files, place: DataDir, contents: DatabaseContents, log: LogState
) -> None:
    applied, marker = contents.consistent_index, log.marker.index
    if marker > applied:
        received = place.received_database(marker)
        if files.exists(received):
            report.note(received, f"a database received at index {marker} is about to take the place of db")
        else:
            problem = f"the log begins after index {marker}, but the database has applied only {applied}"
            report.damage(WHERE, problem, way_back(files, place.database) or RESTORE)
    check_entries(report, place.wal, log, applied)
    if applied > log.last_index:
        problem = f"the database has applied entry {applied}, the log ends with {log.last_index}"
        if is_damage(is_alone=len(contents.members) < 2, is_written_by_pyetcd=contents.is_written_by_pyetcd):
            report.damage(WHERE, problem, RESTORE)
        else:
            report.note(WHERE, problem, "Normal after a crash of Go etcd; the member will catch up.")
    elif log.hard_state is not None and contents.term > log.hard_state.term:
        report.damage(
            WHERE, f"the database is of term {contents.term}, the log of {log.hard_state.term}", FOREIGN
        )
    if log.hard_state is None and applied:
        report.damage(WHERE, f"the log has no hard state, the database has applied entry {applied}", FOREIGN)
    check_members(report, files, place, contents, log)
