"""Notices that this process is a forked child, also after a fork from C, which runs none of Python's hooks.

uWSGI forks like that. So every way into the client calls `notice` before it uses state that a parent may own.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from importlib import import_module

from pyetcd.client.thread_lock import ThreadLock

_pid = os.getpid()
_handlers: list[Callable[[], None]] = []
_locks: dict[int, ThreadLock] = {}  # by process, because a fork may copy a lock that is held

in_child = _handlers.append
"""Register a function that drops inherited state. It must neither wait nor call `notice`."""


def _register(*, before: Callable[[], None]) -> None:
    """Have the parent call a function before each fork. It may log."""
    import_module("logging")  # its hook takes its lock, and the hook that is registered first runs last
    os.register_at_fork(before=before)


def notice() -> None:
    """Run the handlers if this is the first call since a fork. Other threads wait for them."""
    global _pid
    if (pid := os.getpid()) != _pid:
        with _locks.setdefault(pid, ThreadLock()):
            if pid != _pid:
                for handler in _handlers:
                    handler()
                _locks.pop(_pid, None)
                _pid = pid


os.register_at_fork(after_in_child=notice)  # greenlets survive a fork, and go on without a new call
