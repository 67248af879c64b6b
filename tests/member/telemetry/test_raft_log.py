"""Elections are logged with the phrases that operators search for."""

from __future__ import annotations

import json

import pytest

from pyetcd.base import logs
from pyetcd.member.telemetry.raft_log import RaftLogger, leader_line


class Kept:
    def __init__(self) -> None:
        self.lines: list[dict[str, object]] = []

    def write(self, level: int, line: bytes) -> bool:
        self.lines.append(json.loads(line))
        return True

    def takes(self, line: bytes) -> bool:
        return True

    def close(self) -> None:
        pass


@pytest.fixture
def kept() -> Kept:
    kept = Kept()
    logs.setup("info", "json", [kept])
    return kept


def test_each_move_of_the_leadership_is_one_line(kept: Kept) -> None:
    for before, now in ((0, 0xA), (0xA, 0xA), (0xA, 0xB), (0xB, 0)):
        leader_line(1, before, now, 7)
    assert [line["msg"] for line in kept.lines] == [
        "raft.node: 1 elected leader a at term 7",
        "raft.node: 1 changed leader from a to b at term 7",
        "raft.node: 1 lost leader b at term 7",
    ]


def test_rafts_own_lines_name_it_as_etcds_do(kept: Kept) -> None:
    log = RaftLogger()
    log.debug("not asked for")
    log.info("entry at index 7 missing from unstable log; ignoring")
    log.info("1 became leader at term 2")
    log.warning("1 stepped down to follower since quorum is not active")
    assert [(line["level"], line["logger"]) for line in kept.lines] == [("info", "raft"), ("warn", "raft")]
