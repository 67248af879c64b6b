"""The manual's table of timers has every threshold of stalls, with the value that the code uses."""

from __future__ import annotations

import re

import pytest

from pyetcd.config.server_config import ServerConfig
from pyetcd.explore.observing import facts
from pyetcd.member.health import stalls
from tests.support.pages import ROOT

PAGE = (ROOT / "docs/reference/failures.md").read_text()
ROWS = [
    line.strip("| ").split(" | ")
    for line in PAGE.partition("\n## Timers\n")[2].partition("\n## ")[0].splitlines()
]
ELECTION_SECONDS = ServerConfig().effective_election_timeout_seconds
LIMIT_SECONDS = ServerConfig().disk_stall_limit_seconds
UNITS = {"SECONDS": 1, "TIMEOUTS": ELECTION_SECONDS, "SHARE": LIMIT_SECONDS}

# For each threshold of a member, some words of each row that it governs.
WORDS = {
    "UNFIT_SECONDS": ["declines the leadership"],
    "UNFIT_SYNC_SECONDS": ["declines to lead"],
    "UNSYNCED_STATUS_SECONDS": ["`endpoint status`"],
    "HANG_TIMEOUTS": ["logs that it is waiting for its disk"],
    "STRANDED_TIMEOUTS": ["A member is [stranded]"],
    "PATIENCE_TIMEOUTS": ["with a stalled log hands over", "with a stalled log or database hands over"],
    "SETTLING_TIMEOUTS": ["own log has stalled"],
    "DISTRUST_TIMEOUTS": ["trusts a follower again"],
    "UNHEALTHY_SHARE": ["begin to wait for the disk", "also begin to wait"],
    "AS_BAD_SHARE": ["no better than its own"],
}


def default_of(words: str) -> float:
    """Return the last number of seconds in the one row that has these words."""
    [default] = [row[2] for row in ROWS if len(row) == 3 and words in row[0]]
    return float(default.removesuffix(" s").split()[-1])


def test_every_threshold_of_a_member_has_a_row() -> None:
    assert {name for name in vars(stalls) if name.isupper()} - {"IDLE"} == set(WORDS)


@pytest.mark.parametrize("name", WORDS)
def test_its_row_has_the_default(name: str) -> None:
    seconds = getattr(stalls, name) * UNITS[name.rpartition("_")[2]]
    assert {default_of(words) for words in WORDS[name]} == {seconds}


def test_the_rows_of_the_limit_have_its_default() -> None:
    assert default_of("stops answering ahead") == default_of("A leader steps down") == LIMIT_SECONDS


def test_the_rows_of_the_tools_have_their_thresholds() -> None:
    files = ROOT / "packaging/helm/pyetcd/files"
    steward = re.findall(r"^STALL_SECONDS = (\S+)", (files / "steward/members.py").read_text(), re.MULTILINE)
    alerts = re.findall(r"_stall_seconds\{\} > (\S+)", (files / "alerts.yaml").read_text())
    assert default_of("report a disk") == facts.HANG_SECONDS
    assert default_of("check `commits`") == facts.PROMPT_SECONDS
    assert set(map(float, steward)) == {default_of("steward")}
    assert set(map(float, alerts)) == {default_of("alerts on stalls")}
