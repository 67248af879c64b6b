"""Derives every share of `--memory-budget-bytes`. docs/limits.md has the formula for a container's limit."""

from __future__ import annotations

REQUEST_COPIES = 4  # of a write in progress: as received, as parsed, as a log entry and in the log's buffer
RESPONSE_SHARE = 0.5  # the rest is for requests
CACHE_BYTES_MAX = 64 << 20  # of the entries that raft keeps in memory, whatever the budget
ENTRY_OBJECT_BYTES = 120  # of each of them besides its encoding: 100 if it is compiled, and 140 if not
WINDOW_BYTES_MAX = 32 << 20  # well below the backlog at which a peer's stream is cut


class MemoryShares:
    """Sizes in bytes. Those of requests count each once, as it is on the wire."""

    def __init__(self, budget_bytes: int) -> None:
        # Beyond it, heavy senders wait. With its copies, it takes a quarter of the budget. A second quarter
        # is left for the bytes that are already on their way when the senders are stopped.
        self.requests = budget_bytes // 4 // REQUEST_COPIES
        # How far raft's window may grow. It is as much of those requests as one sender may hold.
        self.window = min(self.requests // 2, WINDOW_BYTES_MAX)
        # Beyond it, the wire ends streams that are not read.
        self.responses = int(budget_bytes * RESPONSE_SHARE)
        # The part of that in which responses are made ahead of their clients. The rest is for small pieces.
        self.read_ahead = self.responses * 3 // 4
        # Refusals begin only far above what a client can reach that follows flow control.
        self.pending_writes = max(budget_bytes // 2, 32 << 20)
        self.all_connections = max(4 * budget_bytes, 1 << 30)
        # Of the log, beyond which a member waits for its disk. With its copies, it takes a quarter too.
        # It stays well below the log thread's queue of 256 MiB, which blocks the loop when it is full.
        self.unsynced_log = min(budget_bytes // 4 // REQUEST_COPIES, 64 << 20)
        # While commits are paused, and while a follower receives a snapshot.
        self.paused_writes = budget_bytes
        self.log_for_snapshot = 2 * budget_bytes
