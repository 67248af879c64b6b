"""The repository's Markdown pages."""

from __future__ import annotations

from pathlib import Path

ROOT = Path(__file__).parents[2]
FOLDERS = ("src", "native/src", "tests", "scripts", "bench", "docs", "examples", "packaging", ".ci")
PAGES = sorted([*ROOT.glob("*.md"), *(page for folder in FOLDERS for page in (ROOT / folder).rglob("*.md"))])
OPERATIONS = ROOT / "docs/operations"
SETUP, SECOND_DAY = OPERATIONS / "setup.md", OPERATIONS / "second-day.md"
REPLACE, RESTORE = OPERATIONS / "replace.md", OPERATIONS / "restore.md"
UPGRADE, CERTIFICATES = OPERATIONS / "upgrade.md", OPERATIONS / "certificates.md"
REPLICAS = OPERATIONS / "replicas.md"
FUNCTIONS = ROOT / "examples/cluster.bash"
# The commands of these pages need several machines, and so do those from this heading on in any other page.
# tests/packaging/proof_manual.py runs them.
ON_MACHINES = (SETUP, SECOND_DAY)
MACHINES_HEADING = "On the three machines"


def for_one_machine(page: Path) -> str:
    """Return the part of a page whose commands run on one machine."""
    return "" if page in ON_MACHINES else page.read_text().partition(f"\n## {MACHINES_HEADING}\n")[0]
