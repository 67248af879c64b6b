"""Compiles packaging/launcher/launcher.c."""

from __future__ import annotations

from pathlib import Path

from release.project import run

FLAGS = (
    *("-std=c23", "-O2", "-s", "-Wall", "-Wextra"),
    *("-fPIE", "-pie", "-fstack-protector-strong", "-Wl,-z,relro,-z,now"),
)


def build(target: Path, runtime: str | None = None, compiler: str = "cc") -> None:
    """Build the program that `target` is named after, for a bundled runtime or else for a wheel."""
    defined = [f'-DPROGRAM="{target.name}"', *([f'-DRUNTIME="{runtime}"'] if runtime else [])]
    run(compiler, *FLAGS, *defined, "packaging/launcher/launcher.c", "-o", target, "-ldl")
