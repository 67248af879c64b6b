"""The thread pool of an embedded member.

The standard pool refuses work once the main thread has returned. That would end the member while the
program's other threads and `atexit` handlers still use it.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from queue import SimpleQueue
from typing import Final


class DaemonPool(ThreadPoolExecutor):
    """Works until the process exits. It inherits only the type, which asyncio demands of a default pool."""

    def __init__(self, threads_max: int | None, name: str) -> None:
        self._threads_max: Final = threads_max or 1
        self._name: Final = name
        self._lock: Final = threading.Lock()
        self._unfinished = 0
        self._is_closed = False
        self._jobs: Final[SimpleQueue[Callable[[], None] | None]] = SimpleQueue()
        self._workers: Final[list[threading.Thread]] = []
        self._add_worker()

    def submit[**P, T](self, work: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        future: Future[T] = Future()
        with self._lock:
            if self._is_closed:
                raise RuntimeError("cannot schedule new futures after shutdown")
            self._unfinished += 1
            if len(self._workers) < min(self._unfinished, self._threads_max):
                with suppress(RuntimeError):  # Python starts no threads while it shuts down
                    self._add_worker()
            self._jobs.put(partial(_run, future, partial(work, *args, **kwargs)))
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        assert not cancel_futures, "a member lets its disk work finish"
        with self._lock:
            self._is_closed = True
        for _ in self._workers:
            self._jobs.put(None)
        if wait:
            for worker in self._workers:
                worker.join()

    def _add_worker(self) -> None:
        worker = threading.Thread(target=self._work, name=self._name, daemon=True)
        worker.start()
        self._workers.append(worker)

    def _work(self) -> None:
        for job in iter(self._jobs.get, None):
            job()
            del job  # an idle thread must not keep its buffers
            with self._lock:
                self._unfinished -= 1


def _run[T](future: Future[T], work: Callable[[], T]) -> None:
    if future.set_running_or_notify_cancel():
        try:
            future.set_result(work())
        except BaseException as error:
            future.set_exception(error)
