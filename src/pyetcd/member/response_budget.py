"""Shares the memory for responses among the clients' connections.

A connection holds what its jobs keep for their responses, and what the wire has not sent yet. It has room
while that is at most what is still free. So one that never reads stops at half of the budget, two stop at a
third each, and some room is always left (Choudhury and Hahne's dynamic threshold, 1998). A connection that
holds less than `LIGHT_BYTES` always has room.

The budget also bounds the reading that one turn does for new requests. Beyond it they become jobs.
"""

from __future__ import annotations

import asyncio
from typing import Protocol

from pyetcd._native import Meta

SHARE = 0.5  # of the memory budget; the rest is for requests
LIGHT_BYTES = 256 << 10
TURN_BYTES = 2 << 20  # about 3 ms


class Wire(Protocol):
    """The part of `_native.Server` that counts unsent responses."""

    def held_bytes(self) -> tuple[int, int]: ...
    def unsent_bytes(self, meta: Meta) -> int: ...


class ResponseBudget:
    """The client port sets `wire`. `kept_bytes` is the sum of what all jobs keep."""

    def __init__(self, loop: asyncio.AbstractEventLoop, memory_budget_bytes: int) -> None:
        self.wire: Wire | None = None
        self.size_bytes = int(memory_budget_bytes * SHARE)
        self.kept_bytes = 0
        self.spent_bytes = 0  # by all reads that ran at once
        self._loop = loop
        self._kept: dict[int, int] = {}  # by connection
        self._spent_before = 0  # this turn

    def keep(self, meta: Meta, change: int) -> None:
        """Count bytes that a job of this connection has set aside, or has freed if they are negative."""
        self.kept_bytes += change
        kept = self._kept.pop(meta.connection, 0) + change
        if kept:
            self._kept[meta.connection] = kept

    def kept_by(self, meta: Meta) -> int:
        return self._kept.get(meta.connection, 0) if self._kept else 0

    def has_room(self, meta: Meta, more: int = 0) -> bool:
        """Whether the connection may go on, if it held `more` bytes than it does."""
        held = self._unsent(meta) + self.kept_by(meta) + more
        return held <= LIGHT_BYTES or held <= self._free_of_unsent() - self.kept_bytes

    def is_short_only_of_kept(self, meta: Meta) -> bool:
        """Whether it would have room if no job kept anything. Then no client frees it by reading."""
        return self._unsent(meta) < self._free_of_unsent()

    def _unsent(self, meta: Meta) -> int:
        return 0 if self.wire is None else self.wire.unsent_bytes(meta)

    def _free_of_unsent(self) -> int:
        return self.size_bytes - (0 if self.wire is None else self.wire.held_bytes()[1])

    # Reads in the turn of their request

    def admits(self, meta: Meta) -> bool:
        """Whether a new read may run at once."""
        return self.spent_bytes - self._spent_before < TURN_BYTES and self.has_room(meta)

    def spend(self, cost_bytes: int) -> None:
        """Count the work of a read that ran at once."""
        before = self.spent_bytes - self._spent_before
        self.spent_bytes += cost_bytes
        if before < TURN_BYTES <= before + cost_bytes:
            self._loop.call_soon(self._begin_anew)

    def _begin_anew(self) -> None:
        self._spent_before = self.spent_bytes
