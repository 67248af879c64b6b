"""Spin finds no stale read in any state of `reads.pml`, and finds one for each planted defect."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.model.spin import is_exhaustive, is_violated, search

MODEL = Path(__file__).with_name("reads.pml")


@pytest.mark.parametrize("voters", [0b11, 0b111, 0b1111], ids=["two voters", "three", "four"])
def test_no_read_is_stale(voters: int, tmp_path: Path) -> None:
    report = search(MODEL, tmp_path, f"VOTERS={voters}")
    assert "errors: 0\n" in report
    assert is_exhaustive(report)


@pytest.mark.parametrize(
    "defect", ["ANY_TWO_VOTERS", "LEARNER_COUNTS", "CONFIRMS_OTHERS", "BEFORE_FIRST_COMMIT", "ANY_TERM"]
)
def test_a_defect_makes_a_read_stale(defect: str, tmp_path: Path) -> None:
    assert is_violated(search(MODEL, tmp_path, defect, "TERMS=2"))


def test_the_search_reaches_an_answer_after_an_election_and_a_change_of_members(tmp_path: Path) -> None:
    assert is_violated(search(MODEL, tmp_path, "NEVER_AFTER_CHANGES", "TERMS=2"))
