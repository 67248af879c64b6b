"""Serves profiles of this process under `/debug/pprof/`, where Go programs have theirs.

The paths, `?seconds=` and the errors follow Go. The profiles are text, because Go's format is tied to its
runtime. As in etcd, `--enable-pprof` or the debug log level enables them. Only one profile of each kind runs
at a time.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable, Mapping
from typing import Final
from urllib.parse import parse_qs

from pyetcd.config.flags import without_secrets
from pyetcd.server.port import profiles
from pyetcd.server.port.http_reply import NOT_FOUND, TEXT, Reply

PREFIX: Final = "/debug/pprof/"
PROFILE_SECONDS: Final = 30
HEAP_SECONDS: Final = 5
SECONDS_MAX: Final = 600

_INDEX: Final = {
    "cmdline": "the command line, with NUL between arguments",
    "profile": "where time goes: stacks and how often each was seen, for flame graphs; ?seconds=30",
    "heap": "the memory of each part, and the allocations of an interval that are not freed; ?seconds=5",
    "goroutine": "the stacks of all tasks and threads",
}


class Profiles:
    """Serves the paths under PREFIX. `memory` returns the bytes of each part of a member."""

    prefix: Final = PREFIX

    def __init__(self, memory: Callable[[], Mapping[str, int]] = dict) -> None:
        self._memory = memory
        self._answers: dict[str, Callable[[str], Awaitable[Reply]]] = {
            "": self._index,
            "cmdline": self._command_line,
            "profile": self._profile,
            "heap": self._heap,
            "goroutine": self._stacks,
        }
        self._profiling = False

    async def answer(self, path: str, query: str) -> Reply:
        answer = self._answers.get(path.removeprefix(PREFIX))
        return NOT_FOUND if answer is None else await answer(query)

    async def _index(self, query: str) -> Reply:
        rows = "".join(f'<p><a href="{name}">{name}</a>: {text}</p>\n' for name, text in _INDEX.items())
        body = f"<html>\n<head><title>{PREFIX}</title></head>\n<body>\n{rows}</body>\n</html>\n"
        headers = (("Content-Type", "text/html; charset=utf-8"), ("X-Content-Type-Options", "nosniff"))
        return Reply(200, headers, body.encode())

    async def _command_line(self, query: str) -> Reply:
        return Reply(200, TEXT, "\0".join(without_secrets(sys.orig_argv)).encode())

    async def _profile(self, query: str) -> Reply:
        if self._profiling:
            return Reply.error(500, "Could not enable CPU profiling: cpu profiling already in use")
        self._profiling = True
        sampler = profiles.Sampler()
        sampler.begin()
        try:
            await asyncio.sleep(_seconds(query, PROFILE_SECONDS))
        finally:
            text = sampler.end()
            self._profiling = False
        return Reply(200, TEXT, text)

    async def _heap(self, query: str) -> Reply:
        before = self._memory()
        if not profiles.begin_allocations():
            return Reply.error(500, "Could not trace allocations: they are being traced already")
        try:
            await asyncio.sleep(_seconds(query, HEAP_SECONDS))
        finally:
            snapshot = profiles.end_allocations()
        parts = profiles.parts(before, self._memory())
        loop = asyncio.get_running_loop()
        return Reply(200, TEXT, await loop.run_in_executor(None, profiles.allocations, snapshot, parts))

    async def _stacks(self, query: str) -> Reply:
        return Reply(200, TEXT, profiles.stacks(asyncio.all_tasks()))


def _seconds(query: str, default: int) -> int:
    """Parse `?seconds=`, up to SECONDS_MAX. As in Go, anything but a positive number gives the default."""
    try:
        given = int(parse_qs(query).get("seconds", ["0"])[0])
    except ValueError:
        return default
    return min(given, SECONDS_MAX) if given > 0 else default
