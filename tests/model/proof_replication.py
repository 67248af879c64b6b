"""Spin finds no violation in any state of `replication.pml`, and finds one for each planted defect."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.model.spin import is_exhaustive, is_violated, search

MODEL = Path(__file__).with_name("replication.pml")


@pytest.mark.parametrize("origin", [0, 1], ids=["at the leader", "at a follower"])
def test_all_properties_hold_in_every_state(origin: int, tmp_path: Path) -> None:
    report = search(MODEL, tmp_path, f"ORIGIN={origin}")
    assert "errors: 0\n" in report
    assert is_exhaustive(report)


@pytest.mark.parametrize(
    ("defect", "broken"),
    [
        ("DATABASE_DOES_NOT_WAIT", "WITHIN_THE_LOG"),
        ("DATABASE_WAITS_FOR_THE_INDEX_ONLY", "WITHIN_THE_LOG"),
        ("RECEIPT_ACKNOWLEDGES", "ON_A_QUORUM"),
        ("RECEIPT_ACKNOWLEDGES", "SURVIVES"),
        ("RECEIPT_ACKNOWLEDGES", "SAME_ENTRIES"),
        ("HEARTBEAT_TRUSTS_RECEIPTS", "HEARTBEAT_FITS"),
        ("PROPOSAL_IS_UNBOUND", "APPLIED_ONCE"),
    ],
)
def test_a_defect_breaks_its_property(defect: str, broken: str, tmp_path: Path) -> None:
    assert is_violated(search(MODEL, tmp_path, defect, f"ONLY={broken}"))


def test_the_search_reaches_a_follower_that_answers_a_repeated_write_ahead_of_its_disk(
    tmp_path: Path,
) -> None:
    assert is_violated(search(MODEL, tmp_path, "ONLY=NEVER_AHEAD"))


def test_a_search_that_runs_out_of_depth_does_not_count(tmp_path: Path) -> None:
    report = search(MODEL, tmp_path, depth_max=10)
    assert "errors: 0\n" in report
    assert not is_exhaustive(report)
