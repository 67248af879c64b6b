"""Starts a member again within its process, for as long as the autopilot heals it."""

from __future__ import annotations

import asyncio
import gc
import socket
from collections.abc import Awaitable, Callable

from pyetcd.member.member import Member
from pyetcd.member.peer.wire import PeerWire
from pyetcd.server.autopilot.rejoining import Rejoining
from pyetcd.server.host import Controller, End, Host


class HealingHost:
    """A `Host` in front of the real one, which learns of no failure that will be healed."""

    def __init__(self, host: Host, rejoining: Rejoining) -> None:
        self._host = host
        self._rejoining = rejoining
        self._passed: list[socket.socket] | None = None
        self._has_loaded = False

    async def run(self, start: Callable[[], Awaitable[int]]) -> int:
        """Call `start` until the member ends for good, and return the exit code."""
        rejoining = self._rejoining
        while True:
            code = await start()
            if not rejoining.starts_again():
                return code or rejoining.stop_code or 0
            if self._has_loaded:
                self._has_loaded = False
                gc.unfreeze()  # or the former member's index would stay in memory

    def close(self) -> None:
        for each in self._passed or ():
            each.close()

    def descriptors(self) -> int:
        return self._host.descriptors()

    def passed_sockets(self) -> list[socket.socket]:
        if self._passed is None:
            self._passed = self._host.passed_sockets()
        return [each.dup() for each in self._passed]

    def started(self, loop: asyncio.AbstractEventLoop, end: End) -> None:
        rejoining = self._rejoining

        def stop(code: int) -> None:
            rejoining.stop_code = code
            end(code)

        self._host.started(loop, stop)
        if rejoining.stop_code is not None:  # it came while this start was under way
            end(rejoining.stop_code)

    def opened(self, member: Member, wire: PeerWire) -> None:
        if isinstance(self._host, Controller):
            self._host.opened(member, wire)

    def loaded(self) -> None:
        self._has_loaded = True
        self._host.loaded()

    def ready(self) -> None:
        self._host.ready()

    def failed(self, error: BaseException) -> None:
        if not self._rejoining.takes(error):
            self._host.failed(error)
