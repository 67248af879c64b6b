"""Makes a text that a caller has sent fit for a log line, a page, a metric or a span."""

from __future__ import annotations

import json
import re
from typing import Final

CHARACTERS_MAX: Final = 8192  # enough for a traceback, or a transaction of Kubernetes

_UNUSUAL: Final = re.compile("[^ -~]")


def abridged(text: str) -> str:
    """Return a text, or if it exceeds CHARACTERS_MAX, its two ends with the length of the rest."""
    if len(text) <= CHARACTERS_MAX:
        return text
    half = CHARACTERS_MAX // 2
    return f"{text[:half]}…({len(text) - CHARACTERS_MAX} more characters)…{text[-half:]}"


def printable(text: str) -> str:
    """Spell out, as in JSON, the characters that could steer a terminal or reorder a line."""
    return text if text.isprintable() else _UNUSUAL.sub(_spelled, text)


def _spelled(found: re.Match[str]) -> str:
    character = found.group()
    if character.isprintable():
        return character
    return json.dumps(character.encode(errors="replace").decode())[1:-1]  # a lone surrogate becomes `?`
