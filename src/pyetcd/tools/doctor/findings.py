"""What the doctor reports."""

from __future__ import annotations

from dataclasses import asdict, dataclass
from typing import Any, Literal

Severity = Literal["critical", "warning", "note"]


@dataclass(frozen=True, slots=True)
class Finding:
    """One problem or remark, with its evidence and its remedy.

    `check` is a fixed word for scripts, and `summary` a sentence. Each line of `cure` is a shell command, or
    a comment that begins with `#`. All texts may quote the cluster's names and keys.
    """

    check: str
    severity: Severity
    summary: str
    evidence: tuple[str, ...]
    cure: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Report:
    """The result of an examination.

    A healthy cluster has no `findings`; the critical ones come first. `notes` need no action, such as a
    trial's verdict. `unchecked` says in sentences what could not be examined, and after a colon why.
    """

    findings: tuple[Finding, ...]
    notes: tuple[Finding, ...]
    unchecked: tuple[str, ...]

    @property
    def state(self) -> str:
        """The severity of the worst finding, or `healthy`."""
        if self.findings:
            return self.findings[0].severity
        return "healthy"

    @property
    def verdict(self) -> str:
        """One line with the number of problems, and with what was not checked."""
        count = len(self.findings)
        total = {0: "No problem", 1: "1 problem"}.get(count, f"{count} problems")
        sentences = [f"{total} found."]
        for gap in self.unchecked:
            what, _, _ = gap.partition(": ")
            sentences.append(f"{what}.")
        return " ".join(sentences)

    def as_dict(self) -> dict[str, Any]:
        return {"state": self.state, "verdict": self.verdict, **asdict(self)}
