"""`make docs` in a fresh clone has no crate and few packages, and must give the same pages."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from importlib.metadata import packages_distributions
from typing import NamedTuple

import pytest
from reference import pages

from tests.support.pages import ROOT

GENERATE = """
import json, sys
sys.path.insert(0, "scripts")
import build_site
pages = build_site.pages()
files = {name: str(getattr(module, "__file__", "")) for name, module in list(sys.modules.items())}
json.dump([pages, files], sys.stdout)
"""


class Generated(NamedTuple):
    pages: dict[str, str]
    files: dict[str, str]  # of the modules that were imported


@pytest.fixture(scope="module")
def generated(tmp_path_factory: pytest.TempPathFactory) -> Generated:
    clone = tmp_path_factory.mktemp("clone")
    for folder in "docs", "scripts", "src":
        shutil.copytree(ROOT / folder, clone / folder, ignore=shutil.ignore_patterns("*.so", "__pycache__"))
    return Generated(*json.loads(subprocess.check_output([sys.executable, "-c", GENERATE], cwd=clone)))


def test_the_reference_is_the_same_without_the_crate(generated: Generated) -> None:
    assert not generated.files["pyetcd._native"].endswith(".so")
    assert generated.pages == pages()


def test_the_setup_for_the_site_installs_each_package_that_the_reference_imports(
    generated: Generated,
) -> None:
    listed = " ".join(re.findall(r"^docs\+?='(.*)'", (ROOT / "scripts/setup").read_text(), re.MULTILINE))
    providers = packages_distributions()
    imported = {name.partition(".")[0] for name, file in generated.files.items() if "site-packages" in file}
    lacking = {
        name
        for name in imported & providers.keys()
        if not {each.lower().replace("_", "-") for each in providers[name]} & set(listed.split())
    }
    assert "grpc_tools" in imported
    assert lacking == set()
