"""Simulates a process's worker threads and its log thread.

Work runs instantly when it is due, and its result is delivered after the disk time that it used. A dead
process's work is dropped. A suspended process's work waits until it resumes. Each step of `in_order`
begins only after the disk time of the one before it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from pyetcd.store.storage.threads import in_order
from tests.simulator.world.disk import PowerCut
from tests.simulator.world.loop import DirectExecutor
from tests.simulator.world.thread_future import Submitted

if TYPE_CHECKING:
    from tests.simulator.world.surroundings import Surroundings
    from tests.simulator.world.wire import Wake

START_SECONDS: Final = 50e-6

type AnyFuture = Future[Any] | asyncio.Future[Any]


class Threads(DirectExecutor):
    """An executor of one process."""

    def __init__(self, around: Surroundings) -> None:
        self._around = around

    def submit(self, work: Callable[..., Any], /, *args: Any) -> Future[Any]:
        if work is in_order:
            steps = tuple([Submitted(step).perform for step in args])  # so that a waiter repeats none
            future = Submitted(partial(work, *steps))
            self._around.later(START_SECONDS, self._work, future, work, steps)
        else:
            future = Submitted(partial(work, *args))
            self._around.later(START_SECONDS, self._work, future, future.perform, ())
        return future

    def start(self, future: asyncio.Future[Any], work: Callable[..., Any], args: tuple[Any, ...]) -> None:
        self._around.later(START_SECONDS, self._work, future, work, args)

    def _work(self, future: AnyFuture, work: Callable[..., Any], args: tuple[Any, ...]) -> None:
        if future.cancelled():
            return
        if isinstance(future, Future) and not future.running():
            future.set_running_or_notify_cancel()
        around = self._around
        around.world.set_running_loop(None)
        paid, changes = around.files.spent, around.files.changes
        around.files.spent = 0.0
        result, failure = None, None
        later_steps: tuple[Any, ...] = ()
        if work is in_order:
            args, later_steps = args[:1], args[1:]
        try:
            result = work(*args)
        except PowerCut:
            return
        except BaseException as error:
            failure = error
        took, around.files.spent = around.files.spent, paid
        if around.machine.disk.is_slow:
            around.slow_syncs_end = max(around.slow_syncs_end, around.world.now + took)
        if around.machine.disk.is_frozen and around.files.changes > changes:
            took += START_SECONDS
        after = around.later if around.machine.disk.spares_database else around.once_synced
        if later_steps and failure is None:
            after(took, self._work, future, work, later_steps)
        else:
            after(took, self._worked, future, result, failure)

    def _worked(self, future: AnyFuture, result: object, failure: BaseException | None) -> None:
        if isinstance(future, Future):
            _complete(future, result, failure)
        else:
            self._around.loop.call_soon(_complete, future, result, failure)

    def __enter__(self) -> Threads:
        return self

    def __exit__(self, *_: object) -> None:
        """Do nothing: there are no real threads to join."""


def _complete(future: AnyFuture, result: object, failure: BaseException | None) -> None:
    if future.cancelled():
        return
    if failure is None:
        future.set_result(result)
    else:
        future.set_exception(failure)


class Appender:
    """Replaces `_native.Appender`. Appends to one file that queue during a sync share the next."""

    def __init__(self, around: Surroundings, wake: Wake) -> None:
        self._around = around
        self._wake = wake
        self._queue: list[tuple[int, int, bytes, bool]] = []
        self._appended = 0
        self._completed = 0
        self._failure: OSError | None = None
        self._is_busy = False
        self._syncing: list[int] = []

    def append(self, fd: int, offset: int, data: bytes | Sequence[bytes], sync: bool = True) -> int:
        self._queue.append((fd, offset, data if isinstance(data, bytes) else b"".join(data), sync))
        self._appended += 1
        if not self._is_busy:
            self._is_busy = True
            self._around.later(START_SECONDS, self._write)
        return self._appended

    def _write(self) -> None:
        disk = self._around.machine.disk
        if disk.is_frozen:
            self._around.once_synced(START_SECONDS, self._write)
            return
        others = [at for at, append in enumerate(self._queue) if append[0] != self._queue[0][0]]
        count = others[0] if others else len(self._queue)
        queue, self._queue = self._queue[:count], self._queue[count:]
        files = self._around.files
        try:
            for fd, offset, data, _ in queue:
                files.pwrite(fd, data, offset)
        except PowerCut:
            return
        except OSError as error:
            self._fail(error)
            return
        synced = {fd: None for fd, _, _, sync in queue if sync}
        seconds = disk.log_sync_seconds() if synced else 0.0
        self._syncing = list(synced)
        if disk.spares_log:
            self._around.later(seconds, self._sync, len(queue))
        else:
            self._around.once_synced(seconds, self._sync, len(queue))

    def _sync(self, count: int) -> None:
        synced, self._syncing = self._syncing, []
        files = self._around.files
        paid = files.spent
        try:
            for fd in synced:
                files.fdatasync(fd)
        except PowerCut:
            return
        except OSError as error:
            self._fail(error)
            return
        finally:
            files.spent = paid
        self._completed = min(self._completed + count, self._appended)  # `close` may have counted them
        self._is_busy = bool(self._queue)
        if self._queue:
            self._around.later(0.0, self._write)
        self._wake.ring()

    def _fail(self, error: OSError) -> None:
        self._failure = error
        self._wake.ring()

    def completed(self) -> int:
        if self._failure is not None:
            raise self._failure
        return self._completed

    def sync_seconds(self) -> list[float]:
        return []

    def write_seconds(self) -> list[float]:
        return []

    def close(self) -> None:
        """Finish what is queued or being synced, because the files are closed next."""
        synced, self._syncing = self._syncing, []
        files = self._around.files
        if self._failure is None and not files.dead:
            queue, self._queue = self._queue, []
            try:
                for fd, offset, data, _ in queue:
                    files.pwrite(fd, data, offset)
                for fd in dict.fromkeys([*synced, *[fd for fd, _, _, sync in queue if sync]]):
                    files.fdatasync(fd)
                self._completed = self._appended
            except OSError as error:
                self._failure = error
