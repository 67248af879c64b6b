"""Runs the programs that `watch` and `lock` start, and reports their failures in Go's wording."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pyetcd.cli import gotext
from pyetcd.cli.exits import ERROR

SIGNALED = 255  # Go reports -1 for a program killed by a signal, which is 255 as an exit code


class Failed(Exception):
    """The program failed or could not be started. `code` is its exit code, if it had one."""

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(reason)
        self.code = code


def run(program: Sequence[str], environment: Mapping[str, str]) -> None:
    """Run the program with empty input and wait for it. Raises Failed."""
    import subprocess

    try:
        status = subprocess.run(program, stdin=subprocess.DEVNULL, env=environment).returncode
    except OSError as error:
        if isinstance(error, FileNotFoundError) and "/" not in program[0]:
            reason = f"exec: {gotext.quote(program[0])}: executable file not found in $PATH"
        else:
            reason = f"fork/exec {program[0]}: {(error.strerror or '').lower()}"
        raise Failed(ERROR, reason) from None
    if status > 0:
        raise Failed(status, f"exit status {status}")
    if status < 0:
        from signal import strsignal

        raise Failed(SIGNALED, f"signal: {(strsignal(-status) or str(-status)).lower()}")
