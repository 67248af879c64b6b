"""Runs a member's calls to the store outside its loop."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future


def start_thread[Result](work: Callable[[], Result]) -> Future[Result]:
    """Run `work` in a daemon thread. A pool's thread would block the exit while a mount hangs."""
    future: Future[Result] = Future()
    future.set_running_or_notify_cancel()

    def run(future: Future[Result]) -> None:
        try:
            future.set_result(work())
        except Exception as error:
            future.set_exception(error)
        except BaseException as error:  # a panic in a native library must not end the archiver's task
            future.set_exception(RuntimeError(repr(error)))
        del future  # it holds the error, whose traceback holds this frame

    threading.Thread(target=run, args=(future,), name="etcd-archive", daemon=True).start()
    return future


def aside[Result](work: Callable[..., Result], *arguments: object) -> asyncio.Future[Result]:
    """Start a blocking call in a thread of its own.

    There is no timeout, because retries against a hung store would pile up.
    """
    return asyncio.wrap_future(start_thread(lambda: work(*arguments)))
