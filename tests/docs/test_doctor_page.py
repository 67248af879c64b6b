"""The doctor's page lists exactly the checks that the doctor can report."""

from __future__ import annotations

import ast
import re
from collections import defaultdict

from tests.support.pages import ROOT

SECTION = (ROOT / "docs/operations/doctor.md").read_text().partition("\n## Checks\n")[2].partition("\n#")[0]
QUOTED = re.compile(r"`([\w-]+)`")


def severities_in_the_code() -> dict[str, set[str]]:
    """Return, for each check, the source text of the severities with which it builds a `Finding`."""
    found = defaultdict(set)
    for path in (ROOT / "src/pyetcd/tools/doctor").rglob("*.py"):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Call) and ast.unparse(node.func) == "Finding":
                check, severity, *_ = node.args
                found[ast.literal_eval(check)].add(ast.unparse(severity))
    return found


def test_the_table_has_each_check_once() -> None:
    first_cells = re.findall(r"^\| (`.*?) \|", SECTION, re.MULTILINE)
    assert first_cells
    assert sorted(QUOTED.findall(" ".join(first_cells))) == sorted(severities_in_the_code())


def test_the_page_names_the_checks_that_are_always_critical() -> None:
    sentence = SECTION.partition(" are critical.")[0].rpartition("\n\n")[2]
    critical = {check for check, each in severities_in_the_code().items() if each == {"'critical'"}}
    assert set(QUOTED.findall(sentence)) == critical
