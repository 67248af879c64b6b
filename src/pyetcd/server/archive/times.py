"""Reads times as people type them, and prints them in a form that can be typed again.

dateutil reads neither `yesterday` nor `10m ago`, and guesses at a date such as 03/01.
"""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from typing import Final
from zoneinfo import ZoneInfo

from pyetcd.base.gotext import parse_duration_ns
from pyetcd.server.archive.errors import ArchiveError

TEXT_MAX: Final = 100
_EXAMPLES: Final = '"2026-03-01 14:05:30 +01:00", "yesterday 14:05 Europe/Berlin", "14:05 UTC" or "10m ago"'
_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)
_UNIX: Final = re.compile(r"@\d+(\.\d+)?")
_AGO: Final = re.compile(r"((?:[\d.]+[smhd])+)(?: ago)?")
_ABSOLUTE: Final = re.compile(
    r"(?:(?P<day>\d{4}-\d\d-\d\d|today|yesterday)(?:[ T]|$))?"
    r"(?:(?P<hour>\d\d?)(?P<rest>:\d\d(?::\d\d(?:[.,]\d+)?)?) ?(?:(?P<half>[ap]m)\b ?)?)?"
    r"(?P<zone>[a-z+-]\S*)?",
    re.IGNORECASE,
)


def shown(unix_ms: int) -> str:
    """Format a time as in RFC 3339, in UTC and with milliseconds."""
    return (_EPOCH + unix_ms * _MILLISECOND).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def parse_time(text: str, now: float, *, begins_period: bool = False) -> tuple[int, str]:
    """Return the milliseconds since 1970, and the zone that was assumed if the text names none.

    A bare duration lies in the past. A bare date means the day's start if the time `begins_period`, and is
    ambiguous otherwise.
    """
    text = " ".join(text.split())
    reason = ""
    try:
        if len(text) > TEXT_MAX:
            raise ValueError("it is too long")
        if _UNIX.fullmatch(text):
            return _unix_ms(datetime.fromtimestamp(float(text[1:]), UTC)), ""
        if ago := _AGO.fullmatch(text):
            seconds = parse_duration_ns(ago[1], with_days=True) / 1e9
            return _unix_ms(datetime.fromtimestamp(now - seconds, UTC)), ""
        match = _ABSOLUTE.fullmatch(text)
        if match and (match["hour"] or (match["day"] and begins_period)):
            return _absolute(match, now)
        if match and match["day"]:
            raise ValueError("it may mean the start or the end of that day, so add 00:00 or 23:59:59")
    except (ValueError, OverflowError, OSError) as error:
        reason = f": {error}"
    raise ArchiveError(f'cannot read the time "{text[:TEXT_MAX]}"{reason}; write it like {_EXAMPLES}')


def is_fixed(text: str) -> bool:
    """Return whether a time that `parse_time` accepts means the same on every machine and every day."""
    text = " ".join(text.split())
    if match := _ABSOLUTE.fullmatch(text):
        return (match["day"] or "")[:1].isdigit() and bool(match["zone"])
    return bool(_UNIX.fullmatch(text))


def _unix_ms(moment: datetime) -> int:
    return (moment.astimezone(UTC) - _EPOCH) // _MILLISECOND


def _absolute(match: re.Match[str], now: float) -> tuple[int, str]:
    """Convert a match of `_ABSOLUTE` to the result of `parse_time`."""
    zone = _zone(match["zone"]) if match["zone"] else None
    today = datetime.fromtimestamp(now, zone).date()
    word = (match["day"] or "today").lower()
    if word == "today":
        day = today
    elif word == "yesterday":
        day = today - timedelta(days=1)
    else:
        day = date.fromisoformat(word)
    hour = int(match["hour"] or 0)
    if match["half"]:
        if not 1 <= hour <= 12:
            raise ValueError("with am or pm, the hour must be in 1..12")
        hour %= 12
        if match["half"].lower() == "pm":
            hour += 12
    moment = datetime.combine(day, time.fromisoformat(f"{hour:02d}{match['rest'] or ''}"), zone)
    if moment.timestamp() != moment.replace(fold=1).timestamp():
        raise ValueError("daylight saving time skips or repeats it, so it needs an offset")
    if zone is None:
        return _unix_ms(moment), moment.astimezone().strftime("%Z (%z)")
    return _unix_ms(moment), ""


def _zone(name: str) -> tzinfo | None:
    """Return the zone with a name or an offset. Raise ValueError for others, such as an abbreviation."""
    if name.upper() in ("Z", "UTC", "GMT"):
        return UTC
    if re.fullmatch(r"[+-]\d\d(:?[0-5]\d)?", name):
        return time.fromisoformat(f"00:00{name}").tzinfo
    if "/" in name:
        with suppress(KeyError, ValueError, IsADirectoryError):
            return ZoneInfo(name)
    raise ValueError(f'the zone "{name}" is unknown or ambiguous')
