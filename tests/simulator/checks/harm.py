"""Checks that nobody is harmed while a member returns. `schedules/returns.py` plays such scenes.

* No member knows of an alarm while the live data and the retained history fit into the quota. Their size
  comes from the client's requests.
* No member holds more in its log cache or its write buffers than docs/limits.md states. The bytes are counted
  here, and the bounds are the manual's, divided by `SCALE`.
* Each sound member serves a linearizable read again, while the load goes on.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from pyetcd.member.member import Member
from tests.clusters.history import Violation
from tests.simulator.world import limits
from tests.simulator.world.client import CallFailed
from tests.simulator.world.cluster import Cluster
from tests.simulator.world.machine import Machine

SCALE = 256
LOG_CACHE_BYTES = (64 << 20) // SCALE
WRITE_BUFFER_BYTES = (64 << 20) // SCALE  # each of two
WINDOW_BYTES = (32 << 20) // SCALE
RECORD_BYTES = 64  # of a revision, besides its key and value
FITTING_SHARE = 0.9  # of the quota; the rest is for the tree's pages and what a commit rewrites
POLL_SECONDS = 0.02
_SCALED = (
    "member.replication.retention.CACHE_BYTES_MAX",
    "member.replication.retention.CACHE_BYTES_KEPT",
    "member.bootstrap.opening.CACHE_BYTES_MAX",
    "member.bootstrap.opening.MAX_INFLIGHT_BYTES",
    "member.bootstrap.opening.MAX_MESSAGE_BYTES",
    "member.flow.memory_shares.WINDOW_BYTES_MAX",
    "member.replication.consensus.UNAPPLIED_BYTES_MAX",
    "store.storage.backend.COMMIT_BYTES",
    "store.storage.backend.FULL_BYTES",
    "store.storage.wal.places.PIECE_BYTES",
)


def scaled_limits() -> limits.Limits:
    """Return the limits of memory that ship, divided by `SCALE`."""
    return {name: limits.real()[name] // SCALE for name in _SCALED}


class Harm:
    """Watches a cluster whose only client reports its writes here."""

    def __init__(self, cluster: Cluster, quota_bytes: int) -> None:
        self._cluster = cluster
        self._quota_bytes = quota_bytes
        self._live: dict[bytes, int] = {}
        self._history_bytes = 0
        self._largest_bytes = 0
        self._has_fitted = True
        self._has_seen_snapshot: set[Machine] = set()

    def putting(self, key: bytes, value: bytes) -> None:
        """Note a put before it is sent, because it may be applied even if it fails."""
        size = len(key) + len(value) + RECORD_BYTES
        self._history_bytes += self._live.get(key, 0)
        self._live[key] = size
        self._largest_bytes = max(self._largest_bytes, size)
        stored_bytes = sum(self._live.values()) + self._history_bytes
        self._has_fitted &= stored_bytes <= FITTING_SHARE * self._quota_bytes

    def compacted(self) -> None:
        """Note that a compaction of all puts so far is complete."""
        self._history_bytes = 0

    async def watch(self) -> None:
        while True:
            self.check()
            await asyncio.sleep(POLL_SECONDS)

    def check(self) -> None:
        for machine in self._cluster.machines:
            if machine.member is not None:
                self._check_alarms(machine, machine.member)
                self._check_memory(machine, machine.member)

    def _check_alarms(self, machine: Machine, member: Member) -> None:
        if self._has_fitted and (alarms := member.alarms.active()):
            sizes = {
                each.name: each.member.backend.size_bytes for each in self._cluster.machines if each.member
            }
            raise Violation(f"{machine.name} has an alarm although the data fit: {alarms}, {sizes}")

    def _check_memory(self, machine: Machine, member: Member) -> None:
        """One write may overshoot each bound. Around a snapshot, both ends may keep a database more."""
        if member.installer.in_progress or member._outgoing.in_flight:
            self._has_seen_snapshot.add(machine)
        log_bytes_max = LOG_CACHE_BYTES + WINDOW_BYTES + 2 * self._largest_bytes
        log_bytes_max += self._quota_bytes * (machine in self._has_seen_snapshot)
        log_bytes = sum(len(entry.data) for entry in member.log_cache._entries)
        if log_bytes > log_bytes_max:
            raise Violation(f"{machine.name} keeps {log_bytes} bytes of the log in memory")
        for buffer in filter(None, (member.backend._active, member.backend._frozen)):
            buffered_bytes = sum(map(len, buffer.tail.values()))
            if buffered_bytes > WRITE_BUFFER_BYTES + self._largest_bytes:
                raise Violation(f"{machine.name} keeps {buffered_bytes} bytes in a write buffer")

    async def check_all_serve(self, read: Callable[[Machine], Awaitable[object]], seconds: float) -> None:
        """Wait until a `read` succeeds at each member."""
        world = self._cluster.world
        end = world.now + seconds
        for machine in self._cluster.machines:
            while True:
                try:
                    await read(machine)
                    break
                except CallFailed as error:
                    if world.now >= end:
                        raise Violation(
                            f"{machine.name} does not serve after {seconds:.0f} s: {error}"
                        ) from None
                    await asyncio.sleep(0.1)
