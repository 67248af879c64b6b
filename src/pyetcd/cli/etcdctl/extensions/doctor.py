"""`doctor`: prints the findings of `tools.doctor`. Its exit codes are those of a monitoring plug-in."""

from __future__ import annotations

import os
import shlex

from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions import exploring
from pyetcd.cli.etcdctl.formats.json import JsonPrinter
from pyetcd.cli.etcdctl.formats.output import emit
from pyetcd.cli.exits import ERROR, Exit
from pyetcd.tools.doctor import Effort, Finding, Report, judge, observe

CODES = {"healthy": 0, "warning": 1, "critical": 2}
UNKNOWN = 3
SECRETS = {"password": "PASSWORD", "auth-jwt-token": "TOKEN"}  # the shell variable that stands for each flag
CONNECTING = ("cacert", "cert", "key", "insecure-transport", "insecure-skip-tls-verify", "user", *SECRETS)


def doctor(call: Invocation) -> None:
    try:
        with exploring.connected(call) as (client, printer):
            observed = observe(client, Effort.FULL if call.on("full") else Effort.BOUNDED)
    except Exit as failed:
        raise Exit(UNKNOWN if failed.code == ERROR else failed.code, failed.message) from None
    report = judge(observed, connection_variables(call))
    if isinstance(printer, JsonPrinter):
        printer.show(report.as_dict())
    else:
        emit(_text(report))
    if CODES[report.state]:
        raise Exit(CODES[report.state])


def connection_variables(call: Invocation) -> dict[str, str]:
    """Return the variables with which a pasted command logs in as this one does. They hold no secret."""
    words = {
        name: shlex.quote(str(call.flags[name].value)) for name in CONNECTING if call.flags[name].changed
    }
    if "user" in words and "ETCDCTL_USER" not in os.environ:
        words |= {"user": shlex.quote(call.text("user").partition(":")[0]), "password": ""}
    words |= {name: f'"${{{secret}:?set it first}}"' for name, secret in SECRETS.items() if name in words}
    variables = {f"ETCDCTL_{name.upper().replace('-', '_')}": word for name, word in words.items()}
    return {name: word for name, word in variables.items() if name not in os.environ}


def _text(report: Report) -> str:
    parts = [_paragraph(finding) for finding in (*report.findings, *report.notes)]
    if report.unchecked:
        parts.append("".join(f"NOT CHECKED {sentence}\n" for sentence in report.unchecked))
    return "\n".join([*parts, f"{report.verdict}\n"])


def _paragraph(finding: Finding) -> str:
    lines = [f"{finding.severity.upper()} {finding.check}: {finding.summary}"]
    lines += [f"  - {line}" for line in finding.evidence]
    lines += [f"    {line}" for line in finding.cure]
    return "\n".join(lines) + "\n"
