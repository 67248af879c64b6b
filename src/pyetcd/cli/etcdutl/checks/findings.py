"""The report of a check: problems by severity, and facts about the data."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import Final

DAMAGE: Final = "damage"  # a member would fail to start, or serve wrong data
WARNING: Final = "warning"  # a member would start, but an operator should know
NOTE: Final = "note"
ALIKE_MAX: Final = 10  # the most findings of one kind that are listed individually


@dataclass(frozen=True, slots=True)
class Finding:
    """One problem or note. `where` is a file, a bucket or a directory."""

    level: str
    where: str
    problem: str
    advice: str = ""


@dataclass(slots=True)
class Report:
    """All findings and facts. `facts` are grouped by part, in the order they were found."""

    facts: dict[str, dict[str, object]] = field(default_factory=dict)
    findings: list[Finding] = field(default_factory=list)
    _alike: Counter[tuple[str, str, str]] = field(default_factory=Counter)

    @property
    def is_sound(self) -> bool:
        return not any(finding.level == DAMAGE for finding in self.findings)

    def fact(self, part: str, name: str, value: object) -> None:
        self.facts.setdefault(part, {})[name] = value

    def damage(self, where: str, problem: str, advice: str, kind: str = "") -> None:
        self._add(Finding(DAMAGE, where, problem, advice), kind)

    def warn(self, where: str, problem: str, advice: str = "", kind: str = "") -> None:
        self._add(Finding(WARNING, where, problem, advice), kind)

    def note(self, where: str, problem: str, advice: str = "", kind: str = "") -> None:
        self._add(Finding(NOTE, where, problem, advice), kind)

    def _add(self, finding: Finding, kind: str) -> None:
        """List the first ALIKE_MAX findings of a `kind`, and only count the rest."""
        if kind:
            self._alike[finding.level, finding.where, kind] += 1
            if self._alike[finding.level, finding.where, kind] > ALIKE_MAX:
                return
        self.findings.append(finding)

    def close(self) -> None:
        """Add a summary line for each kind with unlisted findings."""
        for (level, where, kind), count in self._alike.items():
            if count > ALIKE_MAX:
                self.findings.append(Finding(level, where, f"{count - ALIKE_MAX} more of these: {kind}"))
        self._alike.clear()
