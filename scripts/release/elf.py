"""Prepares shared objects and executables for other machines."""

from __future__ import annotations

import os
import re
import shutil
import sys
from pathlib import Path

from release.project import ARCHITECTURE, OLDEST_GLIBC, TOOLCHAIN, run, tool

LARGEST_PAGE_BYTES = 64 << 10 if ARCHITECTURE == "arm64" else 4 << 10
PATH = f"{TOOLCHAIN / 'bin'}:{os.environ['PATH']}"
"""Finds the toolchain's patchelf, or else the system's."""
WHEELS_PATCHELF = (0, 14, 5)  # the oldest that auditwheel takes


def check_patchelf(*, for_wheels: bool) -> None:
    """Exit now if patchelf would fail after the long build."""
    advice = "please put a recent one on the PATH, as with 'pipx install patchelf'."
    if not shutil.which("patchelf", path=PATH):
        sys.exit(f"A release needs patchelf: {advice}")
    found = run("patchelf", "--version", PATH=PATH).strip()
    if for_wheels and tuple(map(int, re.findall(r"\d+", found))) < WHEELS_PATCHELF:
        sys.exit(f"Wheels need patchelf {'.'.join(map(str, WHEELS_PATCHELF))}, but this is {found}: {advice}")


def libraries_of(path: Path) -> list[str]:
    return re.findall(r"NEEDED +(\S+)", _headers(path))


def finish(path: Path, search: str | None = None) -> None:
    """Strip a file and make it look for libraries in `search`. Exit if a supported system cannot load it."""
    run(tool("strip"), "--strip-unneeded", path)
    change = ("--force-rpath", "--set-rpath", search) if search else ("--remove-rpath",)
    run("patchelf", *change, path, PATH=PATH)
    if reason := obstacle(_headers(path), LARGEST_PAGE_BYTES):
        sys.exit(f"{path} {reason}")


def obstacle(headers: str, page_bytes: int) -> str | None:
    """Tell from objdump's output why a file would not load with the oldest glibc, or with such pages."""
    glibc = max(map(int, re.findall(r"GLIBC_2\.(\d+)", headers)), default=0)
    if glibc > OLDEST_GLIBC:
        return f"needs glibc 2.{glibc}, but a release promises 2.{OLDEST_GLIBC}"
    for offset, address, power in re.findall(r"LOAD off +(\w+) vaddr (\w+) .* align 2\*\*(\d+)", headers):
        if 2 ** int(power) < page_bytes or (int(address, 16) - int(offset, 16)) % page_bytes:
            return f"has a segment that is not aligned for pages of {page_bytes >> 10} KiB"
    return None


def _headers(path: Path) -> str:
    return run(tool("objdump"), "--private-headers", path, LC_ALL="C")
