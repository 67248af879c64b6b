"""Tracks whether a peer is reachable, and since when, from the outcome of its traffic."""

from __future__ import annotations

import asyncio

from pyetcd.base import logs
from pyetcd.member.peer.announcement import NOTHING
from pyetcd.member.peer.counters import Counters
from pyetcd.member.peer.headers import hex_id

_log = logs.get("peer")


class PeerStatus:
    def __init__(self, id: int, counters: Counters, loop: asyncio.AbstractEventLoop) -> None:
        self._id = id
        self._counters = counters
        self._loop = loop
        self.since: float | None = None  # loop time; None while inactive
        self.announcement = NOTHING  # of the process with which a stream was last opened

    @property
    def active(self) -> bool:
        return self.since is not None

    def activate(self) -> None:
        """Record a successful exchange."""
        if self.since is not None:
            return
        _log.info("peer became active", {"peer-id": hex_id(self._id)})
        self.since = self._loop.time()
        self._counters.active = 1
        self._counters.activations += 1

    def deactivate(self, source: str, action: str, reason: str) -> None:
        """Record that `action` on `source` has failed for `reason`."""
        fields = {
            "peer-id": hex_id(self._id),
            "error": f"failed to {action} {hex_id(self._id)} on {source} ({reason})",
        }
        if self.since is None:
            _log.debug("peer deactivated again", fields)
            return
        _log.warn("peer became inactive (message send to peer failed)", fields)
        self.since = None
        self._counters.active = 0
        self._counters.disconnected += 1

    def forget(self) -> None:
        """Mark a stopped peer inactive without counting a disconnect."""
        self.since = None
        self._counters.active = 0
        self._counters.lookup_failing = 0
