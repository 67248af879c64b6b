"""Writes lines in the format of the member's log."""

import json
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime

REPEAT_SECONDS = 60.0

_said: dict[str, float] = {}


def say(sentence: str, level: str = "warn") -> None:
    """Log the sentence, at most once a minute."""
    now = time.monotonic()
    for old in [each for each, at in _said.items() if now - at > REPEAT_SECONDS]:
        del _said[old]
    if sentence not in _said:
        _said[sentence] = now
        line = {"level": level, "ts": datetime.now(UTC).isoformat(), "logger": "steward", "msg": sentence}
        with suppress(OSError):
            sys.stderr.write(json.dumps(line, separators=(",", ":")) + "\n")


@contextmanager
def logging_failure(task: str) -> Iterator[None]:
    """No failure of the steward may end the member."""
    try:
        yield
    except Exception as error:
        say(f"cannot {task}: {type(error).__name__}: {error}")
