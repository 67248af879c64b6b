"""The entry point of etcdctl."""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.cli import program
from pyetcd.cli.etcdctl.tree import help_of, root


def main(arguments: Sequence[str] | None = None) -> int:
    """Run etcdctl and return the exit code. The first argument is the program's name."""
    return program.main(root(), arguments, help_of)
