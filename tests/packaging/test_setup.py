"""`scripts/setup` leaves our programs in `.venv/bin`, although a package of the tests has the same names."""

import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
STAND_INS = {
    "scripts/find-tools": "echo python3",
    ".venv/bin/python": """case "$*" in
        *sysconfig*) echo .venv ;;
        *"-r requirements.lock"*) echo Go >.venv/bin/etcd ;;
    esac""",
    ".venv/bin/maturin": "echo ours >.venv/bin/etcd; echo >>builds",
}


@pytest.mark.parametrize(
    ("runs", "builds"),
    [(["--tests", "--tests", "--quick"], 1), (["--quick", "--quick-tests", "--tests", "--tests"], 2)],
)
def test_our_programs_are_installed_last(runs, builds, tmp_path):
    for name, text in STAND_INS.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    for name in ("scripts/setup", "scripts/with-sccache", "requirements.lock"):
        shutil.copy2(ROOT / name, tmp_path / name)
    for option in runs:
        subprocess.run([tmp_path / "scripts/setup", option], check=True, capture_output=True)
        assert (tmp_path / ".venv/bin/etcd").read_text() == "ours\n", option
    assert len((tmp_path / "builds").read_text()) == builds
