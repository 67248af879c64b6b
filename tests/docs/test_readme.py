"""Runs the README's Python against a real member."""

from __future__ import annotations

import runpy
from pathlib import Path

from tests.support.pages import ROOT


def test_the_python_of_the_readme_runs(tmp_path: Path) -> None:
    examples = runpy.run_path(str(ROOT / "scripts" / "client_examples.py"))
    examples["run"](ROOT / "README.md", tmp_path)
