"""Keeps background threads from starting others just as the program exits.

Before 3.11.6, Python crashes if it shuts down between the creation of a thread and that thread's first step
(CPython's issue 108987). Debian 12 has 3.11.2. An exit handler that runs later may still need the client,
so a start is never refused, and the threads that such a handler starts are not delayed.
"""

from __future__ import annotations

import atexit
import sys
import threading
from threading import Thread

from pyetcd.client import forks
from pyetcd.net.dialing import Deadline

PAUSE_SECONDS = 1.0
_POLL_SECONDS = 0.001

_starting: set[Thread] = set()  # no lock, because a finalizer in the new thread may start a further one
_pause = Deadline(0)
_paused: frozenset[Thread] | None = None  # None stands for all threads


def start(thread: Thread) -> None:
    """Start `thread`, after the pause if there is one."""
    while True:
        _starting.add(thread)  # before the check, so that `_begin_pause` misses no start
        try:
            if _pause.passed() or (_paused is not None and threading.current_thread() not in _paused):
                return thread.start()
        finally:
            _starting.discard(thread)
        _pause.sleep(PAUSE_SECONDS)


def _begin_pause() -> None:
    """Delay further starts by the threads that exist now, and wait for those that are under way."""
    global _pause, _paused
    _pause = Deadline(PAUSE_SECONDS)
    while _starting and not _pause.passed():
        _pause.sleep(_POLL_SECONDS)
    _paused = frozenset(threading.enumerate())


forks.in_child(_starting.clear)
if sys.version_info < (3, 11, 6):
    atexit.register(_begin_pause)  # before the handler that closes the clients, so that it runs after it
