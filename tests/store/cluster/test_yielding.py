"""`who_yields` answers every combination of its inputs as the manual's table does."""

from itertools import product
from pathlib import Path

import pytest

from pyetcd.store.cluster.yielding import Stake, Verdict, who_yields

MANUAL = Path(__file__).parents[3] / "docs/reference/recovery.md"
STAKES = {
    Stake.FORCED: "has removed the other with `--force-new-cluster`",
    Stake.UNANSWERED: "is bootstrapping a cluster, and no peer has answered yet",
    Stake.EMPTY: "is empty",
    Stake.DATA: "has data",
}
VERDICTS = {
    Verdict.REMOVE_OTHER: "stays, and the other exits as a removed member",
    Verdict.GIVE_WAY: "gives its empty cluster up",
    Verdict.EXIT: "exits, and keeps its directory",
    Verdict.STAY: "stays",
}


def table() -> list[list[str]]:
    section = MANUAL.read_text().partition("## Which side stops\n")[2].partition("\n#")[0]
    return [line.strip("| ").split(" | ") for line in section.splitlines() if line.startswith("|")][2:]


@pytest.mark.parametrize(
    ("own", "has_data", "is_outvoted"), list(product(Stake, [False, True], [False, True]))
)
def test_the_first_fitting_row_of_the_manual_decides(own: Stake, has_data: bool, is_outvoted: bool) -> None:
    case = STAKES[own], "has data" if has_data else "is empty", "yes" if is_outvoted else "no"
    fitting = [
        action
        for *cells, action in table()
        if all(cell in (fact, "any") for cell, fact in zip(cells, case, strict=True))
    ]
    assert VERDICTS[who_yields(own, other_has_data=has_data, is_outvoted=is_outvoted)] == fitting[0]
