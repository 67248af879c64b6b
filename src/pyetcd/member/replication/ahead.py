"""Lets a member apply committed entries that its own log has not synced yet, within a bound.

docs/internals/safety.md says why that is safe. It rests on the database waiting for the log, which
`Backend.watch_log` does. Beyond the bound, or while `StallGuard` has halted it, the member waits for its disk
again, and sends no more receipts.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.raft import Node
from pyetcd.store.storage.backend import Backend

WRITE_BYTES = 1024  # what each unfinished write takes besides its data


class Ahead:
    """`takes_receipts` tells whether a leader has announced support."""

    def __init__(
        self, node: Node, backend: Backend, unsynced_bytes_max: int, takes_receipts: Callable[[int], bool]
    ) -> None:
        self.is_allowed = False  # until the member has published itself
        self._is_halted = False
        self.is_at_bound = False  # of the unsynced log, or of the database's buffer
        self._node = node
        self._backend = backend
        self._unsynced_bytes_max = unsynced_bytes_max
        self._takes_receipts = takes_receipts
        self._receipt_term = 0  # in which the leader takes receipts

    def follow_leader(self) -> None:
        """Look up what the leader has announced. Call it when the leader changes, and at each tick."""
        node = self._node
        self._receipt_term = node.term if self._takes_receipts(node.lead) else 0

    def halt(self, is_halted: bool) -> None:
        """Stop running ahead from the next turn on, or allow it again."""
        self._is_halted = is_halted

    def decide(self, unsynced_bytes: int, unfinished_writes: int) -> None:
        """Tell raft whether it may be ahead of the disk. Every turn calls this."""
        has_room = unsynced_bytes + WRITE_BYTES * unfinished_writes < self._unsynced_bytes_max
        self.is_at_bound = not has_room or self._backend.full
        is_ahead = self.is_allowed and not self.is_at_bound and not self._is_halted
        self._node.run_ahead(is_ahead, self._receipt_term if is_ahead else 0)
