"""`check`: checks a stopped member's data directory and gives advice. It never writes.

Like `snapshot status`, it takes a shared lock on the database. A running member holds the exclusive lock, so
the command refuses to check it. Nothing else is locked, and nothing is repaired, even if a start would repair
it. The exit code is 1 if anything is damaged or unreadable.
"""

from __future__ import annotations

import json
import sys
from dataclasses import replace
from typing import Final

from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdutl import log_setup
from pyetcd.cli.etcdutl.checks.buckets import DatabaseContents, check_buckets
from pyetcd.cli.etcdutl.checks.findings import DAMAGE, Finding, Report
from pyetcd.cli.etcdutl.checks.history import check_history
from pyetcd.cli.etcdutl.checks.log import LogState, check_log, check_snap_files
from pyetcd.cli.etcdutl.checks.pages import RESTORE, check_pages, open_pages
from pyetcd.cli.etcdutl.checks.together import check_invariants, check_together
from pyetcd.cli.etcdutl.output import chosen_format
from pyetcd.cli.etcdutl.paths import check_is_there, join, patiently, reason, said, verified
from pyetcd.cli.exits import BAD_FEATURE, ERROR, Exit
from pyetcd.member.bootstrap.invariants import Applied
from pyetcd.member.bootstrap.v2_keys import has_v2_store
from pyetcd.store.cluster.datadir import DataDir
from pyetcd.store.cluster.side_files import bar_mark, doubt_mark
from pyetcd.store.cluster.standing.table import TABLE
from pyetcd.store.storage.bolt import DatabaseError, DatabaseLocked
from pyetcd.store.storage.files import Files, OsFiles
from pyetcd.store.storage.replacing import way_back
from pyetcd.store.storage.wal import exists

FORMATS: Final = ("json", "simple")
IN_USE: Final = "the database is in use: a member runs on it. Stop it, or check a snapshot of it"


def check(call: Invocation) -> None:
    output = chosen_format(call)
    if output not in FORMATS:
        raise Exit(BAD_FEATURE, f"{output} not supported as output format")
    files: Files = OsFiles()
    data_dir = DataDir(join(call.text("data-dir")), call.text("wal-dir"))
    missing = check_is_there(files, data_dir.snap)
    if missing is not None:
        raise Exit(ERROR, missing)
    log_setup.to_nowhere()
    try:
        report = look_at(files, data_dir, call.number("timeout"))
    except DatabaseLocked:
        raise Exit(ERROR, IN_USE) from None
    except OSError as error:
        raise Exit(ERROR, said("open", error.filename or data_dir.path, error)) from None
    sys.stdout.write(as_json(report, data_dir) if output == "json" else as_text(report))
    if not report.is_sound:
        raise Exit(ERROR, f"{data_dir.path} is damaged" if output == "simple" else None)


def look_at(files: Files, data_dir: DataDir, timeout_ns: int) -> Report:
    """Run all checks. Raise DatabaseLocked if a member is running, or OSError."""
    report = Report()
    contents: DatabaseContents | None = None
    has_database = files.exists(data_dir.database) and files.file_size(data_dir.database) > 0
    has_log = exists(files, data_dir.wal)
    if not has_database and not has_log:
        report.damage(
            data_dir.path, "there is neither a database nor a log in it", "Is it the right directory?"
        )
        return report
    log: LogState | None = None
    if has_database:
        contents = _database(report, files, data_dir, timeout_ns)
    else:
        problem = "there is no database, or an empty one"
        report.warn(
            data_dir.database, problem, "A start rebuilds it if the log still begins at the first entry."
        )
    if has_log:
        log = check_log(report, files, data_dir.wal)
    else:
        advice = (
            "Put the log back (--wal-dir?), or restore a snapshot elsewhere. "
            "etcdutl snapshot restore --skip-hash-check also takes the database itself."
        )
        report.damage(data_dir.wal, "there is no log, and a member cannot start without it", advice)
    check_snap_files(report, files, data_dir.snap)
    _leftovers(report, files, data_dir)
    cluster = None if contents is None else contents.cluster
    is_only_voter = cluster is not None and log is not None and cluster.is_only_voter(log.member_id)
    mark = bar_mark(files, data_dir) or doubt_mark(files, data_dir, is_only_voter=is_only_voter)
    if mark is not None and not TABLE[mark.standing].votes:
        report.damage(mark.path, mark.why, f"{mark.remedy}.")
    if contents is not None and log is not None:
        check_together(report, files, data_dir, contents, log)
    elif log is not None and not has_database:
        marker = log.replay.marker
        check_invariants(report, data_dir, log, Applied(marker.index, marker.term))
        if marker.index:
            problem = f"the log begins after index {marker.index}, and the database is gone"
            report.damage(data_dir.path, problem, way_back(files, data_dir.database) or RESTORE)
    report.close()
    return report


def _database(report: Report, files: Files, data_dir: DataDir, timeout_ns: int) -> DatabaseContents | None:
    """Check the database and return its contents, or None if its pages are damaged."""
    path = data_dir.database
    try:
        inspected = patiently(lambda: open_pages(report, files, path), timeout_ns)
    except DatabaseLocked:
        raise
    except DatabaseError as error:
        report.damage(path, reason(error), RESTORE)
        return None
    try:
        if not check_pages(report, inspected):
            return None
        try:
            database = verified(files, path, read_only=True)
        except DatabaseError as error:
            report.damage(path, reason(error), RESTORE)
            return None
        pin = database.pin()
        try:
            contents = check_buckets(report, pin)
            check_history(report, pin, contents.leases)
            return replace(
                contents, has_v2_store=has_v2_store(pin), is_written_by_pyetcd=database.checked_sums
            )
        finally:
            pin.close()
            database.close()
    finally:
        inspected.close()


def _leftovers(report: Report, files: Files, data_dir: DataDir) -> None:
    """Note the harmless files that crashes and repairs leave behind."""
    for directory in (data_dir.snap, data_dir.wal):
        if not files.exists(directory):
            continue
        for name in files.listdir(directory):
            path = f"{directory}/{name}"
            if name.endswith(".broken"):
                report.note(path, "a copy kept by a repair", "Remove it when you no longer need it.")
            elif directory == data_dir.snap and name.startswith(("db.tmp", "tmp")):
                report.note(path, "left by an interrupted operation", "The next start removes it.")
            elif name == "db.replaced":
                advice = "Keep it. A start puts it back if db is missing, and removes it if db is usable."
                report.note(path, "the database from before an interrupted replacement", advice)


def as_text(report: Report) -> str:
    """Format the facts, then the findings. The worst come last, where they stay on the screen."""
    lines: list[str] = []
    for part, facts in report.facts.items():
        lines.append(f"{part}:")
        lines += [f"  {name}: {_shown(value)}" for name, value in facts.items()]
    found = sorted(report.findings, key=_badness)
    for at, finding in enumerate(found, 1):
        lines.append(f"{finding.level.upper()} {finding.where}: {finding.problem}")
        if finding.advice and not (at < len(found) and found[at].advice == finding.advice):
            lines.append(f"  -> {finding.advice}")
    lines.append("sound" if report.is_sound else "DAMAGED")
    return "\n".join(lines) + "\n"


def _shown(value: object) -> str:
    return ", ".join(map(str, value)) if isinstance(value, list) else str(value)


def _badness(finding: Finding) -> int:
    return {"note": 0, "warning": 1, DAMAGE: 2}[finding.level]


def as_json(report: Report, data_dir: DataDir) -> str:
    findings = [
        {"level": each.level, "where": each.where, "problem": each.problem, "advice": each.advice}
        for each in report.findings
    ]
    found = {
        "dataDir": data_dir.path,
        "sound": report.is_sound,
        **{
            part: {_camel(name): value for name, value in facts.items()}
            for part, facts in report.facts.items()
        },
        "findings": findings,
    }
    return json.dumps(found, separators=(",", ":")) + "\n"


def _camel(name: str) -> str:
    first, *rest = name.split()
    return first + "".join(word.capitalize() for word in rest)
