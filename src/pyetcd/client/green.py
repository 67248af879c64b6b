"""What the blocking client must know about gevent and eventlet. It imports neither unless the program has.

gevent's pollers and queues belong to the hub of one thread, and using them from another can crash the
interpreter. So the client keeps only unpatched objects. A thread that has a hub makes what it needs of
gevent's for a single wait. That works whichever modules are patched, and whenever.
"""

from __future__ import annotations

import sys
from importlib import import_module
from typing import Any


def _monkey() -> Any:
    """Return `gevent.monkey` if it has patched anything."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey if getattr(monkey, "saved", None) else None


def gevent(module: str) -> Any:
    """Return a module of gevent. If another thread is importing it, wait until it is complete."""
    return import_module(f"gevent.{module}")


def unpatched(module: str, name: str) -> Any:
    """Return a function of the standard library as it was before gevent."""
    monkey = _monkey()
    return monkey.get_original(module, name) if monkey else getattr(import_module(module), name)


def hub() -> Any:
    """Return this thread's hub if a wait must let other greenlets run, and otherwise None."""
    return _monkey() and gevent("_hub_local").get_hub_if_exists()


def spawned_greenlet() -> object:
    """Return the current greenlet, or None if it is just its thread."""
    current = _monkey() and gevent("hub").getcurrent()
    return current if current is not None and current.parent is not None else None


def threads_are_greenlets() -> bool:
    monkey = _monkey()
    return bool(monkey and monkey.is_module_patched("threading"))


def is_main_thread() -> bool:
    """Return whether this is the system's thread in which gevent's main hub runs."""
    return bool(unpatched("_thread", "get_ident")() == gevent("hub").MAIN_THREAD_IDENT)


def refuse_eventlet() -> None:
    patcher = sys.modules.get("eventlet.patcher")
    if patcher and (patcher.is_monkey_patched("select") or patcher.is_monkey_patched("thread")):
        raise RuntimeError(
            "pyetcd does not work after eventlet.monkey_patch(): use gevent, threads or asyncio instead"
        )
