"""The main function of etcdutl."""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.base import logs
from pyetcd.cli import program
from pyetcd.cli.etcdutl.tree import root
from pyetcd.cli.usage import usage_text


def main(arguments: Sequence[str] | None = None) -> int:
    """Run etcdutl with these arguments (the program's name first); returns the exit code."""
    try:
        return program.main(root(), arguments, usage_text, twice=True)
    finally:
        logs.flush()  # the reader of the log may be slow
