"""What the doctor reports."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

Severity = Literal["critical", "warning", "note"]


@dataclass(frozen=True, slots=True)
class Finding:
    """`check` is a fixed word for scripts, and `summary` a sentence. Each line of `cure` is a shell command,
    or a comment that begins with `#`. All texts may quote the cluster's names and keys."""

    check: str
    severity: Severity
    summary: str
    evidence: tuple[str, ...]
    cure: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Report:
    """A healthy cluster has no `findings`; the critical ones come first. `notes` need no action, such as a
    trial's verdict. `unchecked` says in sentences what could not be examined, and why."""

    findings: tuple[Finding, ...]
    notes: tuple[Finding, ...]
    unchecked: tuple[str, ...]
