"""Reads the log lines that this process has written."""

from __future__ import annotations

import json

import pytest

Fields = dict[str, object]


def lines(captured: pytest.CaptureFixture[str]) -> list[tuple[str, str, Fields]]:
    """Return the level, the message and the fields of each line since the last call."""
    found = []
    for fields in map(json.loads, captured.readouterr().err.splitlines()):
        for name in ("ts", "caller", "logger", "stacktrace"):
            fields.pop(name, None)
        found.append((fields.pop("level"), fields.pop("msg"), fields))
    return found


def warnings(captured: pytest.CaptureFixture[str], message: str) -> list[Fields]:
    """Return the fields of each warning with this message."""
    return [fields for level, text, fields in lines(captured) if (level, text) == ("warn", message)]
