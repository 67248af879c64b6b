"""Limits the unacknowledged appends to one follower, by count and by bytes.

A leader replicates without waiting for responses, and `Inflights` is its sliding window. Each append is
recorded with the index of its last entry, and a response frees all appends up to its index. While the window
is full, the leader sends only an occasional empty probe.
"""

from __future__ import annotations

from collections import deque

from pyetcd.raft.errors import InvariantBroken


class Inflights:
    """A window of `max_messages` and `max_bytes` (0: no byte limit). The last message may overshoot."""

    __slots__ = ("_window", "bytes", "max_bytes", "max_messages")

    def __init__(self, max_messages: int, max_bytes: int) -> None:
        self.max_messages = max_messages
        self.max_bytes = max_bytes
        self.bytes = 0
        self._window: deque[tuple[int, int]] = deque()  # (index of the last entry, bytes), ascending

    def __len__(self) -> int:
        return len(self._window)

    def full(self) -> bool:
        return len(self._window) >= self.max_messages or (
            self.max_bytes != 0 and self.bytes >= self.max_bytes
        )

    def add(self, index: int, size: int) -> None:
        """Record a message of `size` bytes whose last entry is `index`. The window must not be full."""
        if self.full():
            raise InvariantBroken("cannot add into a Full inflights")
        self._window.append((index, size))
        self.bytes += size

    def free_to(self, index: int) -> None:
        """Free the messages that the follower has acknowledged up to `index`."""
        window = self._window
        while window and window[0][0] <= index:
            self.bytes -= window.popleft()[1]

    def reset(self) -> None:
        self._window.clear()
        self.bytes = 0

    def copy(self) -> Inflights:
        twin = Inflights(self.max_messages, self.max_bytes)
        twin._window = self._window.copy()
        twin.bytes = self.bytes
        return twin
