"""Runs the programs that `watch` and `lock` start, and reports their failures in Go's wording."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from pyetcd.base import gotext
from pyetcd.cli.exits import ERROR

if TYPE_CHECKING:
    from subprocess import Popen

SIGNALED = 255  # Go reports -1 for a program killed by a signal, which is 255 as an exit code
_POLL_SECONDS = 0.05


class Failed(Exception):
    """The program failed or could not be started. `code` is its exit code, if it had one."""

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(reason)
        self.code = code


def run(
    program: Sequence[str], environment: Mapping[str, str], must_end: Callable[[], bool] | None = None
) -> None:
    """Run the program with empty input and wait for it. End it once `must_end` says so. Raises Failed."""
    import subprocess

    path = _find(program[0])
    try:
        # The program inherits what our caller has left open, as for `3>log` or `<(command)`.
        process = subprocess.Popen(
            program, executable=path, stdin=subprocess.DEVNULL, env=environment, close_fds=False
        )
    except OSError as error:
        raise Failed(ERROR, f"fork/exec {path}: {(error.strerror or '').lower()}") from None
    try:
        status = process.wait() if must_end is None else _wait_or_end(process, must_end)
    finally:
        process.kill()  # after Ctrl-C
    if status > 0:
        raise Failed(status, f"exit status {status}")
    if status < 0:
        from signal import strsignal

        raise Failed(SIGNALED, f"signal: {(strsignal(-status) or str(-status)).lower()}")


def _wait_or_end(process: Popen[bytes], must_end: Callable[[], bool]) -> int:
    from subprocess import TimeoutExpired

    from pyetcd.cli.etcdctl import process_tree

    while not must_end():
        with suppress(TimeoutExpired):
            return process.wait(_POLL_SECONDS)
    process_tree.end(process.pid)
    return process.wait()


def _find(name: str) -> str:
    """Return the path of a program. Raises Failed if it has no slash, and is not in $PATH."""
    import shutil

    path = name if "/" in name else shutil.which(name)
    if path is None:
        raise Failed(ERROR, f"exec: {gotext.quote(name)}: executable file not found in $PATH")
    return path
