"""Mutants that change no behaviour, by name, each with the reason. An edit of its line renames a mutant."""

from __future__ import annotations

EQUIVALENT: dict[str, str] = {}
