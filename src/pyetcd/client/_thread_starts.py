"""Keeps background threads from starting others just as the program exits.

Before 3.11.6, Python crashes if it shuts down between the creation of a thread and that thread's first step
(CPython's issue 108987). Debian 12 has 3.11.2. A start is delayed and never refused, because an exit handler
that runs later may still need the client.
"""

from __future__ import annotations

import atexit
import sys
from threading import Thread

from pyetcd.client import forks
from pyetcd.net.dialing import Deadline

PAUSE_SECONDS = 1.0
_POLL_SECONDS = 0.001

_starting: set[Thread] = set()  # no lock, because a finalizer in the new thread may start a further one
_pause = Deadline(0)


def start(thread: Thread) -> None:
    """Start `thread`, after the pause if there is one."""
    while True:
        _starting.add(thread)  # before the check, so that `_begin_pause` misses no start
        try:
            if _pause.passed():
                return thread.start()
        finally:
            _starting.discard(thread)
        _pause.sleep(PAUSE_SECONDS)


def _begin_pause() -> None:
    """Delay further starts, and wait for those that are under way."""
    global _pause
    _pause = Deadline(PAUSE_SECONDS)
    while _starting and not _pause.passed():
        _pause.sleep(_POLL_SECONDS)


forks.in_child(_starting.clear)
if sys.version_info < (3, 11, 6):
    atexit.register(_begin_pause)  # before the handler that closes the clients, so that it runs after it
