"""Keeps a member from hiding a dead disk, and from filling its memory behind one.

Clients do not notice a short stall, because the member runs ahead of its disks. Once the stall reaches its
limit, or a hang has used up the memory for that, the member is *halted*. Its linearizable reads then wait,
as those of a Go member with that disk do. Tools make such a read before they stop another member.
"""

from __future__ import annotations

import asyncio

from pyetcd.base import logs
from pyetcd.member.client_requests.reads import ImmediateReads
from pyetcd.member.health.stalls import IDLE, Stalls
from pyetcd.member.replication.ahead import Ahead
from pyetcd.member.replication.snapshot_in import Incoming, Installer
from pyetcd.proto import errors
from pyetcd.raft import MemoryStorage, Node
from pyetcd.store.storage.backend import Backend

POLL_SECONDS = 0.05  # of a health check that waits

_log = logs.get("member")


class StallGuard:
    """`backlog_bytes_max` bounds the entries that gather while a snapshot is being installed."""

    def __init__(
        self,
        stalls: Stalls,
        node: Node,
        log_cache: MemoryStorage,
        backend: Backend,
        incoming: Incoming,
        installer: Installer,
        ahead: Ahead,
        reads: ImmediateReads,
        backlog_bytes_max: int,
    ) -> None:
        self.is_halted = False
        self.synced_index = node.stable_index  # as of the last tick
        self._stalls = stalls
        self._node = node
        self._log_cache = log_cache
        self._backend = backend
        self._incoming = incoming
        self._installer = installer
        self._ahead = ahead
        self._reads = reads
        self._backlog_bytes_max = backlog_bytes_max

    def tick(self) -> None:
        """Count the stalls of the database and of the commits. Halt or resume the member."""
        node, stalls = self._node, self._stalls
        snapshot_step = self._installer.file_steps or self._incoming.awaited_step
        stalls.database.tick(self._backend.awaited_step or snapshot_step)
        stalls.commits.tick(node.committed_index + 1 if node.last_index > node.committed_index else IDLE)
        if not node.restoring_index:  # raft's index includes a snapshot that is still being saved
            self.synced_index = node.stable_index
        node.pause_appends(self._lacks_room_for_entries())
        is_halted = stalls.disk.is_over_limit or (stalls.disk.hangs and self._ahead.is_at_bound)
        if is_halted != self.is_halted:
            self._set_halted(is_halted)

    @property
    def reported_index(self) -> int:
        """The commit index for Status. Operators choose a survivor by it, so it stays with a stalled log."""
        node = self._node
        if self._stalls.log.limits_status or node.restoring_index:
            return min(node.committed_index, self.synced_index)
        return node.committed_index

    async def until_healthy(self, deadline: float) -> None:
        """Wait while a stall is unhealthy. Raise TIMEOUT at `deadline`, which is loop time."""
        while self._stalls.are_unhealthy:
            if asyncio.get_running_loop().time() >= deadline:
                raise errors.TIMEOUT
            await asyncio.sleep(POLL_SECONDS)

    def _lacks_room_for_entries(self) -> bool:
        """Return whether further entries would pile up before the database. A working log acknowledges
        them all, so the leader's window does not bound them."""
        if self._installer.in_progress and self._log_cache.size_bytes > self._backlog_bytes_max:
            return True
        return self._stalls.database.hangs and self._backend.is_overfull

    def _set_halted(self, is_halted: bool) -> None:
        self.is_halted = is_halted
        self._ahead.halt(is_halted)
        self._reads.hold(is_halted)
        fields = {"local-member-id": f"{self._node.id:x}"}
        if is_halted:
            stall = logs.duration(self._stalls.disk.seconds)
            _log.warn("linearizable reads now wait for the disk", {**fields, "stall": stall})
        else:
            _log.info("linearizable reads no longer wait for the disk", fields)
