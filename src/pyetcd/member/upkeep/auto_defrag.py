"""`--auto-defrag`: defragments a database with too many free pages, one member at a time and the leader last.

Members agree on the order by asking each other for their `DefragState`. Nothing goes through the log, so Go
members are not affected. A member that does not respond counts as idle, and cannot hold up the others.

A member waits while another one is running, or is due and precedes it. Then it announces that it is running,
and asks again before it starts. If two members announce at once, at least one sees the other and backs off.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping

from pyetcd.base import logs
from pyetcd.member.peer.defrag import DefragState
from pyetcd.member.upkeep.auto_disarm import DEFRAGMENT_SECONDS, Sizes
from pyetcd.proto.errors import EtcdError
from pyetcd.store.storage.backend import BackendFailed
from pyetcd.store.storage.bolt import DatabaseError

CHECK_SECONDS = 2.0
FREE_BYTES_MIN = 1 << 20  # a nearly empty database always has a large share of free pages

AskPeers = Callable[[], Awaitable[Mapping[int, DefragState]]]

_log = logs.get("member")


class AutoDefrag:
    """Decides when this member defragments. It stays idle unless `for_ever` runs."""

    def __init__(
        self,
        backend: Sizes,
        compacted: Callable[[], Awaitable[None]],
        defragment: Callable[[], Awaitable[None]],
    ) -> None:
        """`compacted` waits for running compactions."""
        self.state = DefragState.IDLE
        self._backend = backend
        self._compacted = compacted
        self._defragment = defragment

    async def for_ever(
        self,
        free_percent: int,
        member_id: int,
        leader: Callable[[], int],
        ask_peers: AskPeers,
        on_done: Callable[[], None],
        fits: Callable[[], Awaitable[bool]],
    ) -> None:
        """`fits` tells whether the disk has the space. A member without it is idle, and holds up nobody."""
        while True:
            await asyncio.sleep(CHECK_SECONDS)
            if not self._is_due(free_percent) or not await fits():
                self.state = DefragState.IDLE
            elif self.state is DefragState.IDLE:
                self.state = DefragState.DUE
                await self._compacted()
                await asyncio.sleep(CHECK_SECONDS)  # the same compaction is about to make the others due
            elif _is_next(member_id, leader(), await ask_peers()):
                self.state = DefragState.RUNNING
                if _is_next(member_id, leader(), await ask_peers()) and await fits():
                    await self._run_and_rest(on_done)
                else:
                    self.state = DefragState.DUE

    def _is_due(self, free_percent: int) -> bool:
        size = self._backend.size_bytes
        free = size - self._backend.size_in_use_bytes
        return free >= FREE_BYTES_MIN and free * 100 >= size * free_percent

    async def _run_and_rest(self, on_done: Callable[[], None]) -> None:
        _log.info("starting auto defragmentation", {"current-db-size-bytes": self._backend.size_bytes})
        try:
            await self._defragment()
        except (EtcdError, DatabaseError, BackendFailed, OSError) as error:
            _log.warn("failed auto defragmentation; check the disk's free space", {"error": str(error)})
        else:
            _log.info("completed auto defragmentation", {"current-db-size-bytes": self._backend.size_bytes})
            on_done()
        self.state = DefragState.IDLE
        await asyncio.sleep(DEFRAGMENT_SECONDS)


def _is_next(member_id: int, leader: int, peers: Mapping[int, DefragState]) -> bool:
    if not leader or DefragState.RUNNING in peers.values():
        return False
    due = [member_id, *(id for id, state in peers.items() if state is DefragState.DUE)]
    return member_id == min(due, key=lambda id: (id == leader, id))
