"""A release refuses a binary that a supported system could not load."""

from __future__ import annotations

import platform
import subprocess
from pathlib import Path

import pytest
from release import elf

from tests.support.missing import missing


def headers(folder: Path, source: str, page_bytes: int) -> str:
    library = folder / "library.so"
    command = ["cc", "-shared", "-fPIC", f"-Wl,-z,max-page-size={page_bytes}", "-xc", "-", "-o", library]
    subprocess.run(command, input=source, text=True, check=True)
    return subprocess.check_output(["objdump", "--private-headers", library], text=True)


def test_segments_must_be_aligned_for_the_largest_page(tmp_path: Path) -> None:
    small, large = (headers(tmp_path, "int number = 1;", size) for size in (16 << 10, 64 << 10))
    assert elf.obstacle(small, 64 << 10) == "has a segment that is not aligned for pages of 64 KiB"
    assert elf.obstacle(small, 16 << 10) is None
    assert elf.obstacle(large, 64 << 10) is None


def test_a_function_of_a_newer_glibc_is_refused(tmp_path: Path) -> None:
    if int(platform.libc_ver()[1].split(".")[1]) < 30:
        missing("glibc", "gettid needs glibc 2.30")
    newer = headers(tmp_path, "int gettid(void); int thread(void) { return gettid(); }", 64 << 10)
    assert elf.obstacle(newer, 4 << 10) == "needs glibc 2.30, but a release promises 2.28"


def test_an_old_patchelf_is_refused_only_for_wheels(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(elf, "PATH", str(tmp_path))
    with pytest.raises(SystemExit, match="needs patchelf"):
        elf.check_patchelf(for_wheels=False)
    program = tmp_path / "patchelf"
    program.touch(0o755)
    program.write_text("#!/bin/sh\necho patchelf 0.14.3")
    elf.check_patchelf(for_wheels=False)
    with pytest.raises(SystemExit, match=r"0\.14\.5, but this is patchelf 0\.14\.3"):
        elf.check_patchelf(for_wheels=True)
    program.write_text("#!/bin/sh\necho patchelf 0.14.5")
    elf.check_patchelf(for_wheels=True)
