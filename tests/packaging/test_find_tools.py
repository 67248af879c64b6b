"""What `make run` finds or advises on machines with other tools. The PATH holds only stand-ins."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

SCRIPT = Path(__file__).parents[2] / "scripts/find-tools"
GOOD_PYTHON = f'exec "{sys.executable}" "$@"'
OLD_PYTHON = f'exec "{sys.executable}" -c "import ensurepip, sys; sys.version_info = (3, 13)$2"'
INACTIVE_STUB = "echo 'pyenv: command not found' >&2; exit 127"


def add_program(path: Path, script: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


def find_tools(home: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    variables |= {"HOME": str(home), "PATH": f"{home}/bin:{home}/later"}
    return subprocess.run(["/bin/bash", SCRIPT], cwd=home, env=variables, capture_output=True, text=True)


@pytest.fixture
def home(tmp_path: Path) -> Path:
    """The home of a user who has all tools."""
    add_program(tmp_path / "bin/cc", "")
    add_program(tmp_path / "bin/cargo", "echo cargo 1.100.0")
    add_program(tmp_path / "bin/rustc", "echo rustc 1.100.0")
    add_program(tmp_path / "bin/python3", GOOD_PYTHON)
    return tmp_path


@pytest.mark.parametrize(
    "good",
    [
        "bin/python3",
        "bin/python3.15",
        "later/python3",
        ".pyenv/versions/3.14.1/bin/python3",
        ".local/share/uv/python/cpython-3.14/bin/python3",
    ],
)
def test_it_passes_over_inactive_and_old_pythons(home: Path, good: str) -> None:
    add_program(home / "bin/python3.14", INACTIVE_STUB)
    add_program(home / "bin/python3", OLD_PYTHON)
    add_program(home / good, GOOD_PYTHON)
    done = find_tools(home)
    assert (done.returncode, done.stdout, done.stderr) == (0, f"{home / good}\n", "")


def test_it_asks_pyenv_where_its_pythons_are(home: Path) -> None:
    add_program(home / "bin/python3", OLD_PYTHON)
    add_program(home / "bin/pyenv", f"echo {home}/opt")
    add_program(home / "opt/versions/3.14.1/bin/python3", GOOD_PYTHON)
    assert find_tools(home).stdout == f"{home}/opt/versions/3.14.1/bin/python3\n"


def test_an_old_rustc_that_hides_rustups_is_named(home: Path) -> None:
    add_program(home / "bin/rustc", "echo rustc 1.99.0")
    add_program(home / ".cargo/bin/rustc", "echo rustc 1.101.0")
    done = find_tools(home)
    assert done.returncode == 1
    assert "rustc 1.99.0" in done.stderr
    assert f"export PATH={home}/.cargo/bin:$PATH" in done.stderr


def test_a_venv_without_pip_is_refused_with_the_remedy(tmp_path: Path) -> None:
    (tmp_path / "scripts").mkdir()
    setup = shutil.copy(SCRIPT.with_name("setup"), tmp_path / "scripts")
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", tmp_path / ".venv"], check=True)
    done = subprocess.run([setup, "--quick"], capture_output=True, text=True)
    assert done.returncode == 1
    assert "make clean" in done.stderr


def test_a_chosen_python_is_used_or_refused_but_never_replaced(home: Path) -> None:
    assert find_tools(home, PYTHON_FOR_VENV=sys.executable).stdout == f"{sys.executable}\n"
    refused = find_tools(home, PYTHON_FOR_VENV="absent")
    assert refused.returncode == 1
    assert "PYTHON_FOR_VENV=absent" in refused.stderr


@pytest.mark.parametrize(
    ("tool", "advice"), [("python3", "install 3.14"), ("cc", "dnf install gcc"), ("cargo", "rustup.rs")]
)
def test_a_user_is_told_how_to_get_just_what_is_missing(home: Path, tool: str, advice: str) -> None:
    (home / "bin" / tool).unlink()
    done = find_tools(home)
    assert done.returncode == 1
    assert advice in done.stderr
    assert done.stderr.count("pyetcd needs") == 1


def test_an_old_cargo_is_named_with_the_way_to_a_recent_one(home: Path) -> None:
    add_program(home / "bin/cargo", "echo cargo 1.99.0")
    done = find_tools(home)
    assert done.returncode == 1
    assert "needs Rust 1.100 or later, and found cargo 1.99.0" in done.stderr
    assert "rustup update" in done.stderr
