"""Reads and parses the wall-clock times that probes exchange. They are only logged and affect no decision."""

from __future__ import annotations

import re
from datetime import datetime
from typing import Final

from pyetcd.base import logs

_FRACTION: Final = re.compile(r"\.([0-9]{1,6})[0-9]*")


def wall_time() -> datetime:
    return datetime.fromisoformat(logs.ago(0))


def parse_time(text: str) -> datetime | None:
    """Parse a Go timestamp, which may have nanoseconds. Return None if it is invalid."""
    try:
        moment = datetime.fromisoformat(_FRACTION.sub(lambda found: "." + found[1].ljust(6, "0"), text))
    except ValueError:
        return None
    return None if moment.tzinfo is None else moment
