"""`doctor`: prints the findings of `pyetcd.doctor`. Its exit codes are those of a monitoring plug-in."""

from __future__ import annotations

from dataclasses import asdict

from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions import exploring
from pyetcd.cli.etcdctl.formats.json import JsonPrinter
from pyetcd.cli.etcdctl.formats.output import emit
from pyetcd.cli.exits import BAD_ARGS, ERROR, Exit
from pyetcd.doctor import Effort, Finding, Report, examine

CODES = {"healthy": 0, "warning": 1, "critical": 2}
UNKNOWN = 3


def doctor(call: Invocation) -> None:
    if call.args:
        raise Exit(BAD_ARGS, "doctor command accepts no arguments")
    try:
        with exploring.connected(call) as (client, printer):
            report = examine(client, Effort.FULL if call.on("full") else Effort.BOUNDED)
    except Exit as failed:
        raise Exit(UNKNOWN if failed.code == ERROR else failed.code, failed.message) from None
    state = report.findings[0].severity if report.findings else "healthy"
    if isinstance(printer, JsonPrinter):
        printer.show({"state": state, **asdict(report)})
    else:
        emit(_text(report))
    if CODES[state]:
        raise Exit(CODES[state])


def _text(report: Report) -> str:
    parts = [_paragraph(finding) for finding in (*report.findings, *report.notes)]
    if report.unchecked:
        parts.append("".join(f"NOT CHECKED {sentence}\n" for sentence in report.unchecked))
    count = len(report.findings)
    total = {0: "No problem", 1: "1 problem"}.get(count, f"{count} problems")
    return "\n".join([*parts, f"{total} found.\n"])


def _paragraph(finding: Finding) -> str:
    lines = [f"{finding.severity.upper()} {finding.check}: {finding.summary}"]
    lines += [f"  - {line}" for line in finding.evidence]
    lines += [f"    {line}" for line in finding.cure]
    return "\n".join(lines) + "\n"
