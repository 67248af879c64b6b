"""Writes pyetcd's bytecode ahead of time. Where Python may not write it, every start compiles the sources."""

import compileall
from pathlib import Path


def write_cache(path: str = "") -> None:
    """Compile the installed package into its `__pycache__` folders. `path` is accepted and ignored."""
    compileall.compile_dir(Path(__file__).parents[1], quiet=1)
