"""Shares the memory for responses among the clients' connections.

A connection holds what its jobs keep for their responses, and what the wire has not sent yet. It has room
while that is at most what is still free. So some room is left for others (Choudhury and Hahne's dynamic
threshold, 1998). A light connection always has room. Work without room goes on alone, one job at a time.

The budget also bounds the reading that one turn does for new requests. Beyond it they become jobs.
"""

from __future__ import annotations

import asyncio
import math
from typing import Protocol

from pyetcd._native import Meta
from pyetcd.base.containers.fair_queue import LIGHT_BYTES, SMALL_BYTES
from pyetcd.member.flow.memory_shares import MemoryShares

STALLED_SECONDS = 5.0  # the wire's last resort may end a stream that has not moved for this long
TURN_BYTES = 2 << 20  # about 3 ms


class Wire(Protocol):
    """The part of `_native.Server` that counts unsent responses."""

    def held_bytes(self) -> tuple[int, int]: ...
    def unsent_bytes(self, meta: Meta, only_small: bool = False) -> int: ...


class ResponseBudget:
    """`wire` is the client port's. `kept_bytes` is the sum of what all jobs keep."""

    def __init__(self, loop: asyncio.AbstractEventLoop, memory_budget_bytes: int) -> None:
        self.wire: Wire | None = None
        shares = MemoryShares(memory_budget_bytes)
        self.size_bytes = shares.responses
        self.read_ahead_bytes = shares.read_ahead
        self.kept_bytes = 0
        self.spent_bytes = 0  # by all reads that ran at once, and the answers of jobs
        self._loop = loop
        self._kept: dict[int, int] = {}  # by connection
        self._held: dict[int, int] = {}  # the part of that which only its client can free
        self._held_bytes = 0
        self._overdrawn: tuple[Meta, int] | None = None  # by whom last, and what it had unsent before
        self._spent_before = 0  # this turn

    def keep(self, meta: Meta, change: int) -> None:
        """Count bytes that a job of this connection has set aside, or has freed if they are negative."""
        self.kept_bytes += change
        kept = self._kept.pop(meta.connection, 0) + change
        if kept:
            self._kept[meta.connection] = kept

    def hold(self, meta: Meta, change: int) -> None:
        """Like `keep`, for the memory of a response that has begun and waits for its client."""
        self.keep(meta, change)
        self._held_bytes += change
        held = self._held.pop(meta.connection, 0) + change
        if held:
            self._held[meta.connection] = held

    @property
    def holds_much(self) -> bool:
        return self._held_bytes > self.size_bytes // 4

    def kept_by(self, meta: Meta) -> int:
        return self._kept.get(meta.connection, 0) if self._kept else 0

    def keeps_much(self, meta: Meta) -> bool:
        """Whether the connection's jobs together keep so much that even a light one needs room."""
        return self.kept_by(meta) > max(self.size_bytes // 4, LIGHT_BYTES)

    def has_room(self, meta: Meta, more: int = 0, only_small: bool = False) -> bool:
        """Whether the connection may go on, if it held `more` bytes. Its small replies count apart."""
        held = more if only_small else more + self.kept_by(meta)
        if self.wire is not None:
            held += self.wire.unsent_bytes(meta, True) if only_small else self.wire.unsent_bytes(meta)
        return held <= LIGHT_BYTES or held <= self.read_ahead_bytes - self._unsent() - self.kept_bytes

    def has_plenty(self, meta: Meta) -> bool:
        """Whether it has room for more than a light connection may hold."""
        return self.has_room(meta, LIGHT_BYTES + 1)

    def pause_seconds(self, meta: Meta) -> float:
        """How long a job of this connection waits after the last that went alone, once the share is exceeded.

        A connection that holds much waits until the last resort has had its time. Others wait in proportion
        to what is still unsent of the last response beyond the share, so clients that read follow at once.
        While responses `hold` much, their connections wait until they have read them.
        """
        if self.holds_much and meta.connection in self._held:
            return math.inf
        wire, much = self.wire, self.size_bytes // 4
        if wire is None or self._unsent() <= self.size_bytes:
            return 0.0
        if wire.unsent_bytes(meta) > much:
            return 2 * STALLED_SECONDS
        left = 0 if self._overdrawn is None else wire.unsent_bytes(self._overdrawn[0]) - self._overdrawn[1]
        return 2 * STALLED_SECONDS * min(max(left / much, 0.0), 1.0)

    def note_alone(self, meta: Meta) -> None:
        if self.wire is None or self._unsent() <= self.size_bytes:
            self._overdrawn = None
        elif (unsent := self.wire.unsent_bytes(meta)) <= self.size_bytes // 4:
            self._overdrawn = (meta, unsent)

    def _unsent(self) -> int:
        return 0 if self.wire is None else self.wire.held_bytes()[1]

    # Reads in the turn of their request

    def admits(self, meta: Meta) -> bool:
        """Whether a new read may run at once."""
        return self.spent_bytes - self._spent_before < TURN_BYTES

    def spend(self, cost_bytes: int) -> None:
        """Count the work of a read that ran at once, or the answer of a job."""
        before = self.spent_bytes - self._spent_before
        self.spent_bytes += cost_bytes
        if before < TURN_BYTES <= before + cost_bytes:
            self._loop.call_soon(self.begin_turn)

    def begin_turn(self) -> None:
        self._spent_before = self.spent_bytes


class RoomOf:
    """The room of one connection (`store.mvcc.left_out.Room`)."""

    def __init__(self, budget: ResponseBudget, meta: Meta) -> None:
        self._budget = budget
        self._meta = meta

    def has(self, more_bytes: int) -> bool:
        return self._budget.has_room(self._meta, more_bytes)

    def takes_now(self, size_bytes: int) -> bool:
        """The wire counts replies only after the turn, so large ones are bounded like the turn's reads."""
        is_small = size_bytes <= SMALL_BYTES
        return (is_small or self._budget.admits(self._meta)) and self._budget.has_room(
            self._meta, 0, is_small
        )
