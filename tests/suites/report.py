"""The end of a run: the reasons for skips and known failures, the other failures, and one table."""

from __future__ import annotations

import shutil
import textwrap
from collections.abc import Iterator, Mapping
from pathlib import Path

from tests.suites.catalog import Case
from tests.suites.known import KNOWN
from tests.suites.verdicts import Outcome, Verdict


def report(verdicts: Mapping[Case, Verdict]) -> str:
    return "\n\n".join([*_reasons(verdicts), *_complaints(verdicts), _table(verdicts)])


def keep_failures(failed: Mapping[Case, Verdict], logs: Path, folder: Path) -> None:
    """Put the failures' names and logs into `folder`, as `tests.support.failures` does for pytest."""
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "tests.txt").open("a") as names:
        for case, verdict in failed.items():
            print(*verdict.complaints, sep="\n", file=names)
            for log in logs.glob(f"{case}.*.log"):
                shutil.copyfile(log, folder / "-".join(log.relative_to(logs).parts))


def _reasons(verdicts: Mapping[Case, Verdict]) -> Iterator[str]:
    for entry in KNOWN:
        if cases := sorted(f"    {case}" for case, verdict in verdicts.items() if entry in verdict.excuses):
            heading = "Skipped, wholly or in part" if entry.status == "SKIP" else "Known failure"
            yield "\n".join([*textwrap.wrap(f"{heading}: {entry.reason}", 110), *cases])


def _complaints(verdicts: Mapping[Case, Verdict]) -> Iterator[str]:
    if lines := sorted(f"    {each}" for verdict in verdicts.values() for each in verdict.complaints):
        yield "\n".join(["FAILED, and not listed in tests/suites/known.py:", *lines])


def _table(verdicts: Mapping[Case, Verdict]) -> str:
    headings = ["tests", *(outcome.value for outcome in Outcome), "repeated runs"]
    packages = sorted({case.package for case in verdicts})
    width = max(map(len, packages))
    lines = ["   ".join([" " * width, *headings])]
    for package in packages:
        its = [verdict for case, verdict in verdicts.items() if case.package == package]
        outcomes = [verdict.outcome for verdict in its]
        counts = [len(its), *map(outcomes.count, Outcome), sum(verdict.repeated_runs for verdict in its)]
        cells = [str(count).rjust(len(heading)) for count, heading in zip(counts, headings, strict=True)]
        lines.append("   ".join([package.ljust(width), *cells]))
    return "\n".join(lines)
