"""Keeps running actions between the page's requests.

A browser opens at most six connections to a server, for all its tabs together. So no response may last: the
page reads an action in slices, and the action waits here in between. One that nobody asks for again is ended.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Generator
from concurrent.futures import Executor
from http import HTTPStatus
from typing import Final

from pyetcd.net.dialing import Deadline
from pyetcd.tools.ui.guard import NotServed

Lines = Generator[bytes]

FORGOTTEN_SECONDS: Final = 150.0  # a browser wakes a hidden tab only once a minute


class Run:
    """An action whose steps run in worker threads, one at a time."""

    def __init__(self, lines: Lines, workers: Executor) -> None:
        self._lines = lines
        self._workers = workers
        self._step: asyncio.Future[bytes] | None = None

    async def next_line(self, deadline: Deadline) -> bytes | None:
        """Return the next line, or an empty one at the end. Return None once the deadline has passed."""
        if deadline.passed():
            return None
        loop = asyncio.get_running_loop()
        step = self._step = self._step or loop.run_in_executor(self._workers, next, self._lines, b"")
        await asyncio.wait([step], timeout=deadline.left())
        if not step.done():
            return None
        self._step = None
        return step.result()

    def close(self) -> None:
        """End the action, after the step that it is in."""
        if self._step is None:
            self._workers.submit(self._lines.close)
        else:
            self._step.add_done_callback(lambda _: self._workers.submit(self._lines.close))


class Waiting:
    """The runs between two slices, by ticket."""

    def __init__(self) -> None:
        self._runs: dict[str, tuple[Run, asyncio.TimerHandle]] = {}

    def add(self, run: Run) -> str:
        ticket = secrets.token_hex(8)
        end = asyncio.get_running_loop().call_later(FORGOTTEN_SECONDS, lambda: self.take(ticket).close())
        self._runs[ticket] = run, end
        return ticket

    def take(self, ticket: str) -> Run:
        if ticket not in self._runs:
            raise NotServed(HTTPStatus.GONE, "This tab was asleep for too long, so its request has ended.")
        run, end = self._runs.pop(ticket)
        end.cancel()
        return run
