"""Carries out a test's requests inside the member's process. The `etcd` executable has no such interface."""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Sequence
from contextlib import suppress
from multiprocessing.connection import Connection

from pyetcd.base import logs
from pyetcd.member.member import Member
from pyetcd.member.peer.wire import PeerWire
from pyetcd.proto.errors import EtcdError
from pyetcd.server.host import OwnProcess
from pyetcd.testing.channel import OPENED, POLL_SECONDS, READY

_log = logs.get("testing")


class Control(OwnProcess):
    """The host of a member under test. Its public coroutines are the requests; they arrive after `opened`."""

    def __init__(self, connection: Connection, cut_off: Sequence[str]) -> None:
        self._connection = connection
        self._cut_off_at_start = cut_off
        threading.Thread(target=self._receive, name="etcd-control", daemon=True).start()

    def opened(self, member: Member, wire: PeerWire) -> None:
        self._member = member
        self._wire = wire
        self._loop = asyncio.get_running_loop()
        wire.cut_off(self._cut_off_at_start)
        self._connection.send((OPENED, None))

    def ready(self) -> None:
        logs.flush()
        self._connection.send((READY, None))

    def _receive(self) -> None:
        with suppress(EOFError, OSError):
            while True:
                request = self._connection.recv()
                asyncio.run_coroutine_threadsafe(self._answer(*request), self._loop)
        os._exit(1)  # the test's process is gone

    async def _answer(self, tag: int, method: str, arguments: Sequence[object]) -> None:
        try:
            self._connection.send((tag, await getattr(self, method)(*arguments)))
        except Exception as error:
            _log.error("a test's request failed", {"request": method}, exc=error)

    async def cut_off(self, urls: Sequence[str]) -> None:
        self._wire.cut_off(urls)

    async def until_voting(self) -> int:
        """Wait until the member can take part in an election, and return the last index of its log."""
        member = self._member
        amnesia = member._opened.amnesia  # noqa: SLF001
        while member.applied_index < member.committed_index or amnesia.is_unknown:
            await asyncio.sleep(POLL_SECONDS)
        return member.consensus.node.last_index

    async def campaign(self) -> None:
        """Start an election now, unless there is a leader."""
        node = self._member.consensus.node
        if not node.lead:
            self._member.turn.run(node.campaign)

    async def leads(self) -> bool:
        """Return whether a quorum confirms this member as leader."""
        lessor = self._member.leases.lessor
        if lessor.is_primary:
            try:
                await self._member.read_barrier()
            except EtcdError:
                return False
        return lessor.is_primary

    async def advance(self, seconds: float) -> list[int] | None:
        """Age the leases, and return the expired ones once they are revoked, or None unless we still lead."""
        leases = self._member.leases
        expired = leases.lessor.age(seconds) if leases.lessor.is_primary else []
        for lease_id in expired:
            ended = asyncio.Event()
            leases.when_ended(lease_id, ended.set)
            await ended.wait()
        return expired if leases.lessor.is_primary else None
