"""Checks that the source paths and log messages in the Markdown files exist."""

from __future__ import annotations

import fnmatch
import re
from functools import cache
from pathlib import Path

import pytest

from tests.support.pages import FOLDERS, PAGES, ROOT

PACKAGE = ROOT / "src" / "pyetcd"
SUFFIXES = (".py", ".pyi", ".rs", ".go", ".proto", ".md", ".toml", ".yml", ".sh", "/")
# A relative path in backticks. A line number or a name may follow after a colon.
QUOTED = re.compile(r"`((?:\w|\.ci/)[\w./*{},-]*)(?::[^`/\s]*)?`")
BUILT = ("build/", "dist/", "native/target")


@cache
def known_paths() -> list[str]:
    found = [*ROOT.iterdir(), *(ROOT / "native").iterdir()]
    found += [path for folder in FOLDERS for path in (ROOT / folder).rglob("*")]
    return [f"/{path.relative_to(ROOT)}" for path in found if "__pycache__" not in path.parts]


def expanded(name: str) -> list[str]:
    """Expand braces as a shell does."""
    braces = re.fullmatch(r"(.*?)\{(.*?)\}(.*)", name)
    if braces is None:
        return [name]
    return [path for choice in braces[2].split(",") for path in expanded(braces[1] + choice + braces[3])]


def missing_paths(text: str) -> list[str]:
    """Return the named paths that do not exist. A name may omit leading folders, as `api/rpcs.py` does."""
    return [
        name
        for quoted in QUOTED.findall(text)
        for name in expanded(quoted)
        if name.endswith(SUFFIXES) or name.startswith(tuple(f"{folder}/" for folder in FOLDERS))
        if not name.startswith(BUILT) and not fnmatch.filter(known_paths(), f"*/{name.rstrip('/')}")
    ]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_every_source_path_that_a_page_names_exists(page: Path) -> None:
    assert missing_paths(page.read_text()) == []


def test_a_wrong_path_is_found_in_every_form() -> None:
    right = "`api/rpcs.py` `lib.rs` `raft/` `tests/docs` `ui/*.py` `member/snap/db` `/debug/pprof/` `.proto`"
    wrong = "`raft/kv.py:12` `api/{rpcs,gone}.py` `tests/gone` `gone/` `gone.rs`"
    assert missing_paths(right) == []
    assert missing_paths(wrong) == ["raft/kv.py", "api/gone.py", "tests/gone", "gone/", "gone.rs"]


def test_log_messages_of_the_troubleshooting_page_are_in_the_code() -> None:
    page = (ROOT / "docs" / "troubleshooting.md").read_text()
    tables = "".join(re.findall(r"^\| log message .*\n(?:\|.*\n)+", page, re.MULTILINE))
    first_cells = re.findall(r"^\| (`.*?) \|", tables, re.MULTILINE)
    in_sentences = re.findall(r"log lines? ((?:`[^`]+`(?:, | and )?)+)", " ".join(page.split()))
    messages = re.findall(r"`([^`]+)`", " ".join(first_cells + in_sentences))
    code = "".join(path.read_text() for path in PACKAGE.rglob("*.py"))
    assert first_cells
    assert in_sentences
    assert [message for message in messages if message not in code] == []
