"""The comparison's verdict on given views, and the manual's copy of its list."""

from __future__ import annotations

from dataclasses import replace

import pytest
from reference.markdown import read_table

from tests.comparison.differences import GATES_OFF, ROWS
from tests.comparison.verdict import Row, complaints, differences
from tests.comparison.views import SERVED
from tests.support.pages import ROOT

ROW = Row(
    what="It is late.",
    reason="",
    remains_without_gates=False,
    faults="cut",
    bystanders="put",
    only_go="no leader",
    only_ours="times out",
)


def page(name: str) -> str:
    return (ROOT / "docs" / name).read_text()


def test_the_manual_shows_the_list() -> None:
    assert read_table(page("reference/failures.md"), "Differences from etcd") == {
        row.what: {
            "reason": row.reason,
            "with the gates off": "remains" if row.remains_without_gates else "gone",
        }
        for row in ROWS
    }


def test_the_cautious_first_step_turns_off_each_gate_of_ours_as_the_comparison_does() -> None:
    gates = read_table(page("compatibility.md"), "Feature gates")
    ours = {f"{name}=false" for name, cells in gates.items() if cells["state"] == "beyond etcd"}
    assert set(GATES_OFF.split(",")) == ours
    assert f"--feature-gates={GATES_OFF}\n" in page("migrating.md")


@pytest.mark.parametrize(
    ("go", "ours", "differs"),
    [
        ({"times out"}, {"times out"}, False),
        ({"times out"}, {SERVED}, False),
        ({"times out", SERVED}, {SERVED}, False),
        ({SERVED}, {SERVED, "times out"}, True),
        ({"times out", "no leader"}, {"times out"}, True),
        ({"is silent"}, {SERVED, "got a response without events"}, True),
        ({"503"}, {"200"}, True),
    ],
)
def test_only_a_clients_success_needs_no_row(go: set[str], ours: set[str], differs: bool) -> None:
    assert bool(differences("cut", {"put": go}, {"put": ours})) == differs


def judged(row: Row, default: str, gates_off: str = "no leader") -> list[str]:
    facts = {"go": "no leader", "default": default, "gates-off": gates_off}
    views = {("cut", cluster): {"put": {fact}} for cluster, fact in facts.items()}
    return [": ".join(line.split(": ")[:2]) for line in complaints(views, [row], ["cut", "mute"])]


@pytest.mark.parametrize("field", ["faults", "bystanders", "only_go", "only_ours"])
def test_a_row_explains_only_what_it_names(field: str) -> None:
    assert judged(ROW, "times out") == []
    assert "default: not listed" in judged(replace(ROW, **{field: "other"}), "times out")


def test_a_row_must_show_unless_one_of_its_faults_has_not_run() -> None:
    assert judged(ROW, "no leader") == ["default: listed, but not seen"]
    assert judged(replace(ROW, faults="cut|mute"), "no leader") == []


def test_the_mark_for_the_gates_must_be_true() -> None:
    remaining = replace(ROW, remains_without_gates=True)
    assert judged(remaining, "times out", "times out") == []
    assert judged(remaining, "times out") == ["gates-off: listed, but not seen"]
    assert judged(ROW, "times out", "times out") == ["gates-off: not listed"]
