"""The paths, the version and the tools that all steps of a release share."""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import tomllib
from collections.abc import Iterable
from pathlib import Path

ROOT = Path(__file__).parents[2]
PACKAGING = ROOT / "packaging"
DIST = ROOT / "dist"
BUILD = ROOT / "build" / "release"
TOOLCHAIN = BUILD / "toolchain"

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
VERSION: str = PROJECT["version"]
PROGRAMS = ("etcd", "etcdctl", "etcdutl")
MACHINE = os.uname().machine
ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}.get(MACHINE, MACHINE)  # as Debian and etcd name it
OLDEST_GLIBC = 28
EPOCH = int(os.environ.get("SOURCE_DATE_EPOCH", 1_767_225_600))
"""The time of every packed file. It is fixed, so that the same sources give the same bytes."""


def tool(name: str) -> str:
    """Return the path of the toolchain's `gcc`, `strip` or the like."""
    return str(TOOLCHAIN / "bin" / f"{MACHINE}-conda-linux-gnu-{name}")


def run(*command: str | Path, **variables: str) -> str:
    """Run a command in the project's root with additional environment variables, and return its output."""
    environment = os.environ | {"PYTHONPATH": ""} | variables
    return subprocess.check_output(command, cwd=ROOT, env=environment, text=True)


def files_in(directory: Path) -> list[Path]:
    return sorted(path for path in directory.rglob("*") if path.is_file())


def digest(paths: Iterable[Path], base: Path) -> str:
    """Hash the contents of files, and their names relative to `base`."""
    total = hashlib.sha256()
    for path in paths:
        total.update(bytes(path.relative_to(base)) + hashlib.sha256(path.read_bytes()).digest())
    return total.hexdigest()


def remove(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def emptied(directory: Path) -> Path:
    remove(directory)
    directory.mkdir(parents=True)
    return directory


def copy(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(source, target)
