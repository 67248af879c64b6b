"""Runs every command of the README and the site, and compares its output with the page.

An operations page that opens with an emergency procedure has a file of the same name in `incidents/`. That
file causes the emergency on the example cluster first, so the page itself needs no setup. If the file repeats
a heading of the page, its further commands run at that heading. Any other page gets the example cluster's
variables at the place where it links to them.
"""

from __future__ import annotations

import re
import sys
from pathlib import Path

import pytest

from tests.docs.console import Console, Step, blocks, steps
from tests.go_programs import go_program
from tests.support.missing import need_program
from tests.support.pages import OPERATIONS, for_one_machine

ROOT = Path(__file__).parents[2]
BIN = Path(sys.executable).parent
PAGES = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]
SHOWN = [page for page in PAGES if steps(for_one_machine(page))]
TOUR = {"README.md", "docs/tour.md"}
INCIDENTS = {OPERATIONS / path.name: path for path in Path(__file__).with_name("incidents").glob("*.md")}
EXAMPLE_CLUSTER = steps((OPERATIONS / "index.md").read_text())
LINK_TO_EXAMPLE = "index.md#the-example-cluster"
# A busy test machine must not cause elections in the middle of a procedure.
STEADY_LEADER = Step(0, "export ETCD_ELECTION_TIMEOUT=3000")
# Only `console` blocks are run, so commands in these languages would go untested. On machines, `bash`
# blocks are run too.
NOT_RUN = {"sh", "bash", "shell", "zsh", "shell-session"}


def name_of(page: Path) -> str:
    return str(page.relative_to(ROOT))


def with_incident(text: str, incident: str) -> list[Step]:
    first, _, later = incident.partition("\n## ")
    heading = later.partition("\n")[0]
    at = len(steps(text[: text.index(f"\n## {heading}\n")])) if later else 0
    own = steps(text)
    return [*steps(first), *own[:at], *steps(later), *own[at:]]


def steps_of(page: Path) -> list[Step]:
    text = for_one_machine(page)
    own = steps(text)
    if page in INCIDENTS:
        return [STEADY_LEADER, *EXAMPLE_CLUSTER, *with_incident(text, INCIDENTS[page].read_text())]
    before, link, _ = text.partition(LINK_TO_EXAMPLE)
    at = len(steps(before))
    steady = [STEADY_LEADER] if page.name == "teams.md" else []  # it promises that no call fails
    return [*own[:at], *steady, *EXAMPLE_CLUSTER, *own[at:]] if link else own


@pytest.mark.parametrize("page", SHOWN, ids=name_of)
def test_the_commands_of_a_page_print_what_it_shows(page: Path, tmp_path: Path) -> None:
    text = for_one_machine(page)
    for name in re.findall(r"\b(curl|openssl) ", text):
        need_program(name, name)
    programs = {name: BIN / name for name in ("etcd", "etcdctl", "etcdutl", "python")}
    if re.search(r"\bgo-etcd\b", text):
        programs["go-etcd"] = go_program("etcd")
    if re.search(r"\bgo-etcd-3\.6\b", text):
        programs["go-etcd-3.6"] = go_program("etcd36")
    console = Console(tmp_path, programs)
    try:
        for step in steps_of(page):
            console.run(step)
    finally:
        console.close()


def test_pages_show_commands_only_where_they_are_run() -> None:
    for page in PAGES:
        text = page.read_text()
        for language in NOT_RUN:
            where = for_one_machine(page) if language == "bash" else text
            assert not blocks(where, language), f"{name_of(page)} has a block of {language}; console is run"
        for language in ("", "text"):
            for line, shown in blocks(text, language):
                assert not any(part.startswith("$ ") for part in shown), f"{name_of(page)}:{line}"


def test_the_page_on_teams_applies_the_example_file() -> None:
    _, *lines = (ROOT / "examples/teams.yaml").read_text().splitlines()
    assert any("\n".join(lines) in step.command for step in steps_of(OPERATIONS / "teams.md"))


def test_readme_and_the_tour_show_commands() -> None:
    assert {name_of(page) for page in SHOWN} >= TOUR


def test_every_incident_has_a_page_that_resolves_it() -> None:
    assert INCIDENTS
    assert set(INCIDENTS) <= set(SHOWN)
