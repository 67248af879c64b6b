"""Reads times as people type them, and prints them in a form that can be typed again."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from typing import Final
from zoneinfo import ZoneInfo

from pyetcd.archive.errors import ArchiveError

TEXT_MAX: Final = 100
_EXAMPLES: Final = '"2026-03-01 14:05:30 +01:00", "yesterday 14:05 Europe/Berlin", "14:05 UTC" or "10m ago"'
_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)
_AMOUNT: Final = r"(\d+(?:\.\d+)?) ?(s|secs?|seconds?|m|mins?|minutes?|h|hrs?|hours?|d|days?)(?![a-z]) ?"
_UNIT_SECONDS: Final = {"s": 1, "m": 60, "h": 3600, "d": 86400}
_UNIX: Final = re.compile(r"(@\d+|\d{10})(\.\d+)?")
_ABSOLUTE: Final = re.compile(
    r"(?:(?P<day>\d{4}[-/]\d\d[-/]\d\d|today|yesterday)(?:,? (?:at )?|T))?"
    r"(?P<hour>\d\d?)(?P<rest>:\d\d(?::\d\d(?:[.,]\d+)?)?|(?= ?[ap]m\b)) ?"
    r"(?:(?P<half>[ap]m)\b)? ?(?P<zone>.*)",
    re.IGNORECASE,
)
_WEEKDAY: Final = r"(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? )?"
_NAMED_MONTHS: Final = (
    r"(?P<day>\d\d?) (?P<month>[a-z]+) (?P<year>\d{4}),? (?P<time>.+)",  # mail and HTTP
    r"(?P<month>[a-z]+) (?P<day>\d\d?),? (?P<year>\d{4}),? (?P<time>.+)",
    r"(?P<month>[a-z]+) (?P<day>\d\d?) (?P<time>.+) (?P<year>\d{4})",  # date(1)
)
_OFFSET: Final = re.compile(r"(?:UTC|GMT)?([+-])(\d\d?)(?::?([0-5]\d))?(?: [A-Z]+)?")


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
            return _unix_ms(datetime.fromtimestamp(float(text.lstrip("@")), UTC)), ""
        if re.fullmatch(f"(?:{_AMOUNT})+(?:ago)?", text.lower()):
            amounts = re.findall(_AMOUNT, text.lower())
            seconds = sum(float(number) * _UNIT_SECONDS[unit[0]] for number, unit in amounts)
            return _unix_ms(datetime.fromtimestamp(now - seconds, UTC)), ""
        match = _ABSOLUTE.fullmatch(_with_numeric_date(text))
        if match:
            return _absolute(match, now)
        midnight = _at_midnight(text)
        if midnight and begins_period:
            return _absolute(midnight, now)
        if midnight:
            raise ValueError("it may mean the start or the end of that day, so add 00:00 or 23:59:59")
    except (ValueError, OverflowError, OSError) as error:
        reason = f": {error}"
    raise ArchiveError(f'cannot read the time "{text[:TEXT_MAX]}"{reason}; write it like {_EXAMPLES}')


def is_fixed(text: str) -> bool:
    """Return whether a time that `parse_time` accepts means the same on every machine and every day."""
    text = " ".join(text.split())
    match = _ABSOLUTE.fullmatch(_with_numeric_date(text))
    if match:
        return (match["day"] or "")[:1].isdigit() and bool(match["zone"])
    return bool(_UNIX.fullmatch(text))


def _at_midnight(text: str) -> re.Match[str] | None:
    """Match a date, which may have a zone, as if it had the time 00:00."""
    day, _, zone = text.rpartition(" ")
    for completed in f"{text} 00:00", f"{day} 00:00 {zone}":
        match = _ABSOLUTE.fullmatch(_with_numeric_date(completed))
        if match:
            return match
    return None


def _with_numeric_date(text: str) -> str:
    """Rewrite a date with a month's name as YYYY-MM-DD, and drop a leading weekday."""
    for form in _NAMED_MONTHS:
        match = re.fullmatch(_WEEKDAY + form, text, re.IGNORECASE)
        if match:
            day = datetime.strptime(f"{match['day']} {match['month'][:3]} {match['year']}", "%d %b %Y")
            return f"{day.date()} {match['time']}"
    return re.sub(f"^{_WEEKDAY}(?=\\d{{4}})", "", text, flags=re.IGNORECASE)  # systemd


def _unix_ms(moment: datetime) -> int:
    return (moment.astimezone(UTC) - _EPOCH) // _MILLISECOND


def _absolute(match: re.Match[str], now: float) -> tuple[int, str]:
    """Convert a match of `_ABSOLUTE` to the result of `parse_time`."""
    zone = _zone(match["zone"], now)
    today = datetime.fromtimestamp(now, zone).date()
    word = (match["day"] or "today").lower().replace("/", "-")
    if word == "today":
        day = today
    elif word == "yesterday":
        day = today - timedelta(days=1)
    else:
        day = date.fromisoformat(word)
    hour = int(match["hour"])
    if match["half"]:
        if not 1 <= hour <= 12:
            raise ValueError("with am or pm, the hour must be in 1..12")
        hour %= 12
        if match["half"].lower() == "pm":
            hour += 12
    moment = datetime.combine(day, time.fromisoformat(f"{hour:02d}{match['rest']}"), zone)
    if moment.timestamp() != moment.replace(fold=1).timestamp():
        raise ValueError("daylight saving time skips or repeats it, so it needs an offset")
    if zone is None:
        return _unix_ms(moment), moment.astimezone().strftime("%Z (%z)")
    return _unix_ms(moment), ""


def _zone(name: str, now: float) -> tzinfo | None:
    """Return the zone with a name or an offset, or None for the empty name. Raises ValueError.

    Abbreviations are ambiguous, so only the local one is accepted.
    """
    if not name:
        return None
    if name.upper() in ("Z", "UTC", "GMT"):
        return UTC
    match = _OFFSET.fullmatch(name.upper())
    if match:
        sign, hours, minutes = match.groups(default="0")
        offset = timedelta(hours=int(hours), minutes=int(minutes))
        if sign == "-":
            offset = -offset
        return timezone(offset)
    local = datetime.fromtimestamp(now).astimezone()
    if name.upper() == local.tzname():
        return local.tzinfo
    if "/" in name:
        with suppress(KeyError, ValueError, IsADirectoryError):
            return ZoneInfo(name)
    raise ValueError(f'the zone "{name}" is unknown or ambiguous')
