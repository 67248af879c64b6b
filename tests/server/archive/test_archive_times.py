"""Times as people type them."""

import pytest

from pyetcd.server.archive import times
from pyetcd.server.archive.errors import ArchiveError
from pyetcd.server.archive.times import is_fixed, parse_time, shown

NOW = 1772460000.0  # 2026-03-02T14:00:00Z


@pytest.mark.parametrize(
    "text",
    [
        "2026-03-01T14:05:00.000Z",
        " 2026-03-01  15:05 +01:00\r\n",
        "2026-03-01 9:05:00 am -0500",
        "2026-03-01 15:05:00.000000001+01",
        "Yesterday 3:05pm Europe/Berlin",
        "yesterday 9:05 America/New_York",
        "yesterday 12:05 AM -14:00",
        "23h55m ago",
        "23h55m",
        "0.5d715m ago",
        "@1772373900",
    ],
)
def test_every_spelling_of_a_time_gives_the_same_moment(text: str) -> None:
    unix_ms, assumed = parse_time(text, NOW)
    assert (shown(unix_ms), assumed) == ("2026-03-01T14:05:00.000Z", "")


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("2026-03-01", "the start or the end of that day"),
        ("14h05", "write it like"),
        ("03/01/2026 14:05", "write it like"),
        ("2026-02-30 14:05", "day"),
        ("Monday 14:05", "write it like"),
        ("13:00 pm", "1..12"),
        ("14:05 Mars/Olympus", "unknown"),
        ("2026-10-25 02:30 Europe/Berlin", "daylight saving"),
        ("2026-03-29 02:30 Europe/Berlin", "daylight saving"),
        ("9" * 50 + "d ago", "invalid duration"),
        ("@" + "9" * 50, "range"),
        ("", "write it like"),
        ("UTC", "write it like"),
        ("14:05 CST", "ambiguous"),
        ("14:05 +01:75", "unknown"),
        ("Sun, 01 Mar 2026 15:05:00 +0100", "write it like"),
        ("1s" * 60, "too long"),
    ],
)
def test_an_unclear_time_is_refused(text: str, cause: str) -> None:
    with pytest.raises(ArchiveError, match=cause):
        parse_time(text, NOW)


def test_a_time_is_fixed_only_with_a_date_and_a_zone() -> None:
    fixed = ["2026-03-01T14:05:30.250Z", "@1772373900", "2026-03-01 2:05 pm Europe/Berlin"]
    moving = ["10m ago", "1h", "14:05 UTC", "yesterday 14:05 Europe/Berlin", "2026-03-01 14:05"]
    assert list(filter(is_fixed, fixed + moving)) == fixed


@pytest.mark.parametrize("day", ["2026-03-01", "yesterday"])
@pytest.mark.parametrize("zone", ["", " UTC", " +01:00"])
def test_a_period_since_a_date_begins_at_its_midnight(day: str, zone: str) -> None:
    assert parse_time(day + zone, NOW, begins_period=True) == parse_time(f"{day} 00:00{zone}", NOW)


def test_a_zone_whose_file_cannot_be_read_is_not_called_unknown(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(name: str) -> None:
        raise PermissionError("Permission denied")

    monkeypatch.setattr(times, "ZoneInfo", refuse)
    with pytest.raises(ArchiveError, match="Permission denied"):
        parse_time("14:05 Europe/Berlin", NOW)
