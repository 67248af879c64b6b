"""A defect replaces exact pieces of source files by others."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Change:
    """`file`: below `src/pyetcd`. `old` stands there once."""

    file: str
    old: str
    new: str

    def applied_to(self, text: str) -> str:
        """Return the file's text with the defect in it. Raise ValueError unless `old` occurs exactly once."""
        if text.count(self.old) != 1:
            raise ValueError(f"{self.file} has this {text.count(self.old)} times: {self.old}")
        return text.replace(self.old, self.new)


@dataclass(frozen=True, slots=True)
class Defect:
    """One fault, and what it takes to make it. `schedule` names the one that shows it."""

    name: str
    changes: Sequence[Change]
    schedule: str


def defect(name: str, *changes: tuple[str, str, str], schedule: str) -> Defect:
    """Return a defect. Each change has a file, its old text and its new text."""
    return Defect(name, [Change(*change) for change in changes], schedule)
