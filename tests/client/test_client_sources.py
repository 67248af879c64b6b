"""The examples run and type-check, and the generated and documented names match the source."""

import re
import runpy
import subprocess
import sys
from operator import attrgetter
from pathlib import Path

import pytest

import pyetcd

ROOT = Path(__file__).parents[2]
EXAMPLES = runpy.run_path(str(ROOT / "scripts" / "client_examples.py"))


def python(*arguments, cwd=ROOT):
    ran = subprocess.run([sys.executable, *arguments], cwd=cwd, capture_output=True, text=True)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


@pytest.mark.parametrize("page", EXAMPLES["PAGES"], ids=attrgetter("name"))
def test_the_examples_of_a_page_run_and_its_methods_exist(page, tmp_path):
    EXAMPLES["run"](page, tmp_path)
    with pyetcd.connect("never-dialed.test:1") as client:
        for name in re.findall(r"`client\.([\w.]+)", page.read_text()):
            attrgetter(name)(client)


@pytest.mark.parametrize("checker", [("mypy", "--strict"), ("pyright", "--pythonpath", sys.executable)])
def test_user_code_passes_a_type_checker(checker, tmp_path, monkeypatch):
    monkeypatch.setenv("PYRIGHT_PYTHON_IGNORE_WARNINGS", "1")  # or it looks online for a newer version
    for page in EXAMPLES["PAGES"]:
        EXAMPLES["extract"](page, tmp_path)
    (tmp_path / "usage.py").write_text(Path(__file__).with_name("client_typing.py").read_text())
    (tmp_path / "pyrightconfig.json").write_text('{"typeCheckingMode": "strict"}')
    python("-m", *checker, ".", cwd=tmp_path)


def test_the_blocking_client_is_up_to_date():
    python("scripts/unasync.py", "--check")


def test_type_checkers_and_programs_see_the_same_exports():
    assert python("scripts/export_stub.py") == Path(pyetcd.__file__).with_suffix(".pyi").read_text()
    assert all(getattr(pyetcd, name).__name__ == name for names in pyetcd._EXPORTS.values() for name in names)
