"""Checks the database's pages: both meta pages, the tree under the newer one, checksums and the freelist."""

from __future__ import annotations

from typing import Final

from pyetcd.base import gotext
from pyetcd.cli.etcdutl.checks.findings import Report
from pyetcd.cli.etcdutl.progress import reading
from pyetcd.server.remedies import REPLACE
from pyetcd.store.storage.bolt.meta import Meta
from pyetcd.store.storage.files import Files
from pyetcd.store.storage.inspection import BadPage, Inspection, Visit, Walked

RESTORE: Final = f"Do not start a member on it. {REPLACE}"


def check_pages(report: Report, inspected: Inspection) -> bool:
    """Return whether all pages are intact, so that their contents can be checked."""
    path, meta = inspected.path, inspected.meta
    _check_metas(report, inspected)
    needed = meta.high_water * meta.page_size
    whole = inspected.file_size >= needed
    if not whole:
        ends = f"it ends at byte {inspected.file_size}, the database has {needed} bytes"
        report.damage(path, f"the file is truncated: {ends}", RESTORE)
    problems: list[BadPage] = []
    done = 0

    def on_problem(problem: BadPage) -> None:
        problems.append(problem)
        where = f"page {problem.page} at offset {problem.page * meta.page_size}"
        report.damage(path, f"{where}: {problem.reason}", RESTORE, "pages that are damaged")

    def on_page(visit: Visit) -> None:
        nonlocal done
        advance(done := done + len(visit.view.data), needed)

    with reading("checking the pages") as advance:
        walked = inspected.walk(on_problem, on_page)
    if walked.has_freelist:
        _check_freelist(report, path, walked, bool(problems))
    used = walked.used_count
    size, in_use = meta.high_water * meta.page_size, used * meta.page_size
    proof = "checksums" if inspected.sums is not None else "structure only: no checksums for this state"
    report.fact("database", "path", path)
    report.fact("database", "size bytes", size)
    report.fact("database", "in use bytes", in_use)
    report.fact("database", "pages", meta.high_water)
    report.fact("database", "pages in use", used)
    report.fact("database", "page size", meta.page_size)
    report.fact("database", "transaction", meta.txid)
    report.fact("database", "proved by", proof)
    if size - in_use > size // 2 and size > 64 << 20:
        free = gotext.decimal_size(size - in_use)
        report.note(path, f"{free} of it are free pages", "Give them back: etcdutl defrag or etcdctl defrag.")
    return whole and not problems


def _check_metas(report: Report, inspected: Inspection) -> None:
    for number, each in enumerate(inspected.metas):
        if isinstance(each, Meta):
            continue
        report.warn(
            inspected.path,
            f"meta page {number} is not valid ({each}); the other one is used",
            "This is normal after a crash, and the next commit repairs it. If there was no crash, "
            "check the disk.",
        )


def _check_freelist(report: Report, path: str, walked: Walked, has_problems: bool) -> None:
    """Check a stored freelist; etcd's databases have none.

    Lost pages are not reported if the tree is damaged, because the pages below the damage were not visited.
    """
    for number in sorted(walked.free):
        if not 2 <= number < len(walked.kinds):
            problem = f"page {number} is on the freelist, but out of range"
            report.damage(path, problem, RESTORE, "free pages out of range")
        elif walked.kinds[number]:
            problem = f"page {number} is in use, but on the freelist"
            report.damage(path, problem, RESTORE, "used pages on the freelist")
    if has_problems:
        return
    lost = [number for number, kind in enumerate(walked.kinds) if not kind and number not in walked.free]
    if lost:
        report.warn(
            path,
            f"{len(lost)} pages are neither in use nor on the freelist, from page {lost[0]} on",
            "They are lost space: etcdutl defrag gives it back.",
        )


def open_pages(report: Report, files: Files, path: str) -> Inspection:
    """Open the file for inspection. Raise the errors of `Inspection.open`."""
    inspected = Inspection.open(files, path)
    sums = path + ".sum"
    if inspected.sums is None and files.exists(sums):
        report.note(
            sums,
            "is out of date, as it is after Go etcd has written the database",
            "The next start of pyetcd recomputes the checksums.",
        )
    return inspected
