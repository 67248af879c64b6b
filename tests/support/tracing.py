"""Records the steps from line to line in some folders, as coverage.py's arcs.

coverage.py's own tracers keep a stack of calls. Python 3.11 reports no call when a coroutine resumes because
the one that it awaits has handled an exception, so they lose the lines that follow: just those that deal with
failures. This tracer keeps its state in each frame instead.
"""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable, Iterable
from opcode import opmap
from pathlib import Path
from types import FrameType
from typing import Any

Arc = tuple[int, int]
"""A step from one line to another. A negative line is the way into or out of a function."""
Arcs = dict[str, set[Arc]]
"""By module, as in `raft/log.py`."""

SUSPENDING = (opmap["YIELD_VALUE"], opmap["RESUME"])  # where a frame stands at a yield, by Python's version


class Tracer:
    """Traces these packages below `source`, in this thread and new ones, until `stop`."""

    def __init__(self, source: Path, packages: Iterable[str]) -> None:
        files = (file for package in packages for file in (source / package).rglob("*.py"))
        self._source = source
        self._arcs: dict[str, set[Arc]] = {str(file): set() for file in files}
        arcs_of = self._arcs.get

        def entered(frame: FrameType, event: str, argument: object) -> Any:
            arcs = arcs_of(frame.f_code.co_filename)
            if arcs is None:
                return None
            return frame.f_trace or _follower(arcs.add, -frame.f_code.co_firstlineno)

        threading.settrace(entered)
        sys.settrace(entered)

    def take(self) -> Arcs:
        """Return the arcs since the last call."""
        taken = {}
        for file, arcs in self._arcs.items():
            if arcs:
                taken[str(Path(file).relative_to(self._source))] = arcs.copy()
                arcs.clear()
        return taken

    def stop(self) -> Arcs:
        sys.settrace(None)
        threading.settrace(None)
        return self.take()


def _follower(add: Callable[[Arc], None], outside: int) -> Any:
    """Return the trace function of one frame. It returns None, which keeps it, so that it forms no cycle."""
    last = outside

    def follow(frame: FrameType, event: str, argument: object) -> None:
        nonlocal last
        if event == "line":
            add((last, last := frame.f_lineno))
        elif event == "return" and frame.f_code.co_code[frame.f_lasti] not in SUSPENDING:
            add((last, outside))

    return follow
