"""The repository's Markdown pages."""

from __future__ import annotations

from pathlib import Path

ROOT = Path(__file__).parents[2]
FOLDERS = ("src", "native/src", "tests", "scripts", "bench", "docs", "examples", "packaging", ".ci")
PAGES = sorted([*ROOT.glob("*.md"), *(page for folder in FOLDERS for page in (ROOT / folder).rglob("*.md"))])
# Their commands need several machines, so tests/packaging/proof_manual.py runs them.
SETUP, HUNG_DISK = ROOT / "docs/operations/setup.md", ROOT / "docs/operations/hung-disk.md"
SECOND_DAY = ROOT / "docs/operations/second-day.md"
ON_MACHINES = (SETUP, SECOND_DAY, HUNG_DISK)
