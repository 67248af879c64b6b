"""The page of Go etcd's faults has the cases that `make etcd-faults` plays, and their verdict."""

from __future__ import annotations

from itertools import product

from reference.markdown import read_table

from tests.comparison.cases.catalog import CASES, SECTIONS, name_of
from tests.comparison.cases.verdict import Outcome, Verdict, complaint
from tests.support.pages import ROOT

PAGE = (ROOT / "docs" / "etcd-faults.md").read_text()


def test_the_page_has_a_whole_row_for_each_case_and_no_other() -> None:
    for heading, cases in SECTIONS.items():
        rows = read_table(PAGE, heading)
        assert list(rows) == [name_of(case) for case in cases]
        for cells in rows.values():
            assert list(cells) == ["in Go etcd", "how rare", "report", "in pyetcd"]
            assert all(cells.values())
            assert cells["report"] == "none known" or "](https://" in cells["report"]
    assert PAGE.count("\n|") == len(CASES) + 2 * len(SECTIONS)


def test_each_fault_of_access_has_a_public_report() -> None:
    assert all("](https://" in cells["report"] for cells in read_table(PAGE, "Access").values())


def test_a_case_passes_only_if_go_etcd_is_wrong_and_pyetcd_is_right() -> None:
    pairs = product(Verdict, Verdict)
    passing = [(go, ours) for go, ours in pairs if not complaint(Outcome(go, ""), Outcome(ours, ""))]
    assert passing == [(Verdict.WRONG, Verdict.RIGHT)]
