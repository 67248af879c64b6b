"""Ends a program with all that it has started. Ending only a shell would leave its commands at work.

A process group would be simpler, but would take the program away from the terminal, and from whoever kills
etcdctl's own group.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

from pyetcd.net.dialing import Deadline

GRACE_SECONDS = 2.0  # short, because the next holder of a lock may be at work already
_POLL_SECONDS = 0.02


def end(pid: int) -> None:
    """Send SIGTERM to a process and its descendants, and SIGKILL to those that outlast the grace period."""
    tree, grace = _living([pid]), Deadline(GRACE_SECONDS)
    _send(tree, signal.SIGTERM)
    while (tree := _living(tree)) and not grace.passed():
        time.sleep(_POLL_SECONDS)
    _send(tree, signal.SIGKILL)


def _send(pids: list[int], number: int) -> None:
    for pid in pids:
        with suppress(ProcessLookupError, PermissionError):
            os.kill(pid, number)


def _living(pids: list[int]) -> list[int]:
    """Return those that still run, and their descendants. Parents come first, so that they start no more."""
    parents = {int(pid): int(parent) for pid, state, parent in _processes() if not state.startswith(b"Z")}
    tree = [pid for pid in pids if pid in parents]
    for pid in tree:
        tree += [child for child, parent in parents.items() if parent == pid and child not in tree]
    return tree


def _processes() -> list[list[bytes]]:
    """Return the ID, the state and the parent's ID of each process."""
    if sys.platform != "linux":
        listed = subprocess.check_output(["/bin/ps", "-A", "-o", "pid=", "-o", "state=", "-o", "ppid="])
        return [line.split() for line in listed.splitlines()]
    rows = []
    for path in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has just ended
            stat = (path / "stat").read_bytes()
            rows.append([stat.split()[0], *stat.rpartition(b") ")[2].split()[:2]])
    return rows
