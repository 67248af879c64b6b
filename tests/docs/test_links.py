"""Checks that every link in a Markdown file works in the repository, without the site's generated pages."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support.pages import PAGES, ROOT

CODE_BLOCK = re.compile(r"^ *```.*?^ *```", re.DOTALL | re.MULTILINE)
HEADING = re.compile(r"^#+ (.*)", re.MULTILINE)
INLINE_LINK = re.compile(r"\]\(([^)\s]+)")
LINK_DEFINITION = re.compile(r"^\[[^]\n]+\]: (\S+)", re.MULTILINE)


def prose(page: Path) -> str:
    return CODE_BLOCK.sub("", page.read_text())


def anchors(page: Path) -> set[str]:
    """Return the anchors that GitHub gives to a page's headings."""
    headings = HEADING.findall(prose(page))
    return {re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}


def is_dead(link: str, page: Path) -> bool:
    path, _, anchor = link.partition("#")
    target = page.parent / (path or page.name)
    if not target.exists():
        return True
    return anchor != "" and anchor not in anchors(target)


def dead_links(page: Path) -> list[str]:
    text = prose(page)
    links = INLINE_LINK.findall(text) + LINK_DEFINITION.findall(text)
    return [link for link in links if "://" not in link and is_dead(link, page)]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_every_link_leads_to_a_file_and_a_heading(page: Path) -> None:
    assert dead_links(page) == []


def test_a_dead_link_is_found_in_every_form(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(
        "# A member's disk\n"
        "```\n# comment\n```\n"
        "[a](page.md) [b](#a-members-disk) [c](https://example.com)\n"
        "[d](gone.md) ![e](gone.svg) [f](page.md#gone) [g](#comment)\n"
        "[h]: defined.md\n"
    )
    assert dead_links(page) == ["gone.md", "gone.svg", "page.md#gone", "#comment", "defined.md"]
