"""The entry point of etcdctl."""

from __future__ import annotations

from pyetcd.cli import program
from pyetcd.cli.etcdctl.tree import help_of, root

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence


def main(arguments: Sequence[str] | None = None) -> int:
    """Run etcdctl and return the exit code. The first argument is the program's name."""
    return program.main(root(), arguments, help_of)
