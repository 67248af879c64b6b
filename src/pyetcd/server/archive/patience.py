"""Waits for a store's trouble to pass, so that long work does not have to begin again.

A tool repeats each call in its thread. A member repeats a base's part or an expiry on its loop, where a stop
cancels the wait. Its segments need no patience, because the next round is their next attempt.
"""

from __future__ import annotations

import asyncio
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import wait
from typing import Final, Protocol

from pyetcd.server.archive.calls import start_thread
from pyetcd.server.archive.errors import ArchiveError, Protected, Taken, Unavailable, Unusable
from pyetcd.server.archive.stores import ObjectStore

PATIENCE_SECONDS: Final = 300.0
FIRST_PAUSE_SECONDS: Final = 0.25
PAUSE_SECONDS_MAX: Final = 8.0
SILENCE_SECONDS: Final = 5.0  # after this, a tool says that a call is still unanswered
NOTICE_SECONDS: Final = 10.0  # between a tool's notices


class Patience:
    """The growing pauses between the attempts at one piece of work."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._deadline: float | None = None
        self._pause_seconds = FIRST_PAUSE_SECONDS / 2

    def pause_after(self, error: Unavailable) -> float:
        """Return the seconds until the next attempt. Raise ArchiveError once the trouble is too old."""
        if self._deadline is None:
            self._deadline = self._clock() + PATIENCE_SECONDS
        if self._clock() >= self._deadline:
            raise ArchiveError(f"gave up after {PATIENCE_SECONDS:.0f} seconds: {error}") from None
        self._pause_seconds = min(2 * self._pause_seconds, PAUSE_SECONDS_MAX)
        return self._pause_seconds


class Status(Protocol):
    """Where a member reports its activities."""

    def failed(self, activity: str, error: Exception) -> None: ...

    def succeeded(self, activity: str) -> None: ...


async def outlast(attempt: Callable[[], Awaitable[object]], status: Status, activity: str) -> None:
    """Repeat a member's work while its trouble may pass. Meanwhile `status` shows the activity as failing."""
    patience = Patience(asyncio.get_running_loop().time)
    has_failed = False
    while True:
        try:
            await attempt()
            break
        except Unavailable as error:
            pause_seconds = patience.pause_after(error)
            has_failed = True
            status.failed(activity, error)
        await asyncio.sleep(pause_seconds)
    if has_failed:
        status.succeeded(activity)


class Notices:
    """Says on standard error what a tool is waiting for, at most once in NOTICE_SECONDS."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._next = time.monotonic()

    def waiting(self, cause: str) -> None:
        with self._lock:
            if time.monotonic() >= self._next:
                self._next = time.monotonic() + NOTICE_SECONDS
                print(f"Waiting for the archive: {cause}", file=sys.stderr, flush=True)


class PatientStore:
    """A tool's store, which repeats a call while its trouble may pass. Many threads may use it.

    Once a call has failed for good, the others stop waiting, because their threads would delay the exit.
    """

    def __init__(self, store: ObjectStore) -> None:
        self._store = store
        self._notices = Notices()
        self._failure = ""

    def create(self, name: str, parts: Sequence[bytes]) -> None:
        self._outlast(f"write {name}", lambda: self._store.create(name, parts))

    def read(self, name: str, limit: int | None = None) -> tuple[bytes, int]:
        return self._outlast(f"read {name}", lambda: self._store.read(name, limit))

    def folders(self) -> list[str]:
        return self._outlast("list the timelines", self._store.folders)

    def sizes(self, folder: str) -> dict[str, int]:
        return self._outlast(f"list {folder}", lambda: self._store.sizes(folder))

    def delete(self, name: str) -> None:
        self._outlast(f"remove {name}", lambda: self._store.delete(name))

    def _outlast[Result](self, what: str, call: Callable[[], Result]) -> Result:
        try:
            return self._repeat(what, call)
        except ArchiveError as error:
            if not isinstance(error, Unusable | Taken | Protected):
                self._failure = str(error)
            raise

    def _repeat[Result](self, what: str, call: Callable[[], Result]) -> Result:
        patience = Patience(time.monotonic)
        while True:
            attempt = start_thread(call)
            while not wait([attempt], SILENCE_SECONDS).done:
                self._keep_waiting(f"the store has not finished the request to {what}")
            try:
                return attempt.result()
            except Unavailable as error:
                pause_seconds = patience.pause_after(error)
                self._keep_waiting(str(error))
            time.sleep(pause_seconds)

    def _keep_waiting(self, cause: str) -> None:
        if self._failure:
            raise ArchiveError(self._failure)
        self._notices.waiting(cause)
