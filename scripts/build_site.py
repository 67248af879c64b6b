"""Builds the documentation site into a folder: `build_site.py FOLDER`.

Zensical has no hook that could add the generated reference pages, so it builds a copy of `docs/` that has
them. A dead link fails the build, and so does a menu that differs from the pages.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import MagicMock

ROOT = Path(__file__).parents[1]
CONFIG = ROOT / "mkdocs.yml"

sys.path.insert(0, str(ROOT / "src"))
# The modules that the reference describes import the crate, but no page shows anything of it. So a clone need
# not build it for the site.
if find_spec("pyetcd._native") is None:
    sys.modules["pyetcd._native"] = MagicMock()

from reference import pages  # noqa: E402


def check_menu(docs: Path) -> None:
    """Exit unless the menu lists exactly the pages, which Zensical does not check."""
    listed = set(re.findall(r"\S+\.md$", CONFIG.read_text(), re.MULTILINE))
    present = {str(page.relative_to(docs)) for page in docs.rglob("*.md")}
    if listed != present:
        sys.exit(
            f"{CONFIG.name} lacks {sorted(present - listed)}, and names no page in {sorted(listed - present)}"
        )


def build(target: Path) -> None:
    with TemporaryDirectory() as folder:
        project = Path(folder)
        shutil.copy(CONFIG, project)
        docs = shutil.copytree(ROOT / "docs", project / "docs")
        for path, text in pages().items():
            (docs / path).write_text(text, "utf-8")
        check_menu(docs)
        if status := subprocess.call([sys.executable, "-m", "zensical", "build", "--strict"], cwd=project):
            sys.exit(status)
        shutil.copytree(project / "site", target, dirs_exist_ok=True)


if __name__ == "__main__":
    build(Path(sys.argv[1]))
