"""What follows from each state of a member, and that one module keeps the marker files."""

import re
from pathlib import Path

from pyetcd.store.cluster.standing.table import TABLE, Healing, Standing, remedy

ROOT = Path(__file__).parents[3]


def test_only_these_states_start_vote_and_are_healed() -> None:
    rows = {standing.name: TABLE[standing] for standing in Standing}
    assert {name for name, row in rows.items() if row.starts} == {"SOUND", "UNCONFIRMED", "SUSPECT"}
    assert {name for name, row in rows.items() if row.votes} == {"SOUND"}
    assert {name: row.healing for name, row in rows.items() if row.healing is not Healing.NEVER} == {
        **dict.fromkeys(("WIPED", "DAMAGED", "DIFFERENT", "BARRED", "FALSE_FOUNDER"), Healing.WITH_QUORUM),
        "GAVE_WAY": Healing.AT_ONCE,
    }
    assert [standing for standing in Standing if not remedy(standing)] == [Standing.SOUND]


def test_only_one_module_passes_a_markers_path_to_a_function() -> None:
    use = re.compile(r"[(,] ?[\w.]*data_dir\.(unanswered|doubted|forgotten)\b")
    users = [path.name for path in (ROOT / "src/pyetcd").rglob("*.py") if use.search(path.read_text())]
    assert users == ["side_files.py"]
