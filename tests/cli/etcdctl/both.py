"""Runs real etcdctl 3.7.5 and ours with the same command line."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Mapping
from pathlib import Path

from tests.cli.etcdctl.ctl_runner import NOTE, Etcdctl, Ran

TOOK = re.compile(rb'(took = |"took":"|"Took" : )[^"\s]+')  # durations differ between runs


class Both:
    """Runs either program, or both in order to compare them. Log lines are ignored."""

    def __init__(self, real: Path) -> None:
        self.program = str(real)
        self._ours = Etcdctl("")

    def real(self, *args: str) -> Ran:
        done = subprocess.run(
            [self.program, *args],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            env=self._ours.variables(),
            timeout=60,
        )
        return Ran(done.returncode, done.stdout, NOTE.sub(b"", done.stderr))

    def ours(self, *args: str) -> Ran:
        return self._ours(*args)

    def same(self, *args: str) -> Ran:
        """Assert that both programs give the same exit code, output and errors. Return that result."""
        real, ours = without_times(self.real(*args)), without_times(self.ours(*args))
        assert ours == real, args
        return real


def without_times(ran: Ran) -> Ran:
    return Ran(ran.code, TOOK.sub(rb"\1T", ran.out), TOOK.sub(rb"\1T", ran.err))


def masked(ran: Ran, names: Mapping[int, str]) -> Ran:
    """Replace member IDs with names. The IDs differ when each program has added its own member."""

    def name(data: bytes) -> bytes:
        for id, shown in names.items():
            for written in (f"{id:16x}", f"{id:x}", str(id)):
                data = data.replace(written.encode(), shown.encode())
        return data

    return Ran(ran.code, name(ran.out), name(ran.err))
