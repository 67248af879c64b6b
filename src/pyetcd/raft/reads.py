"""Queues linearizable reads until a quorum confirms that we still lead (Raft thesis, section 6.4).

Each round of heartbeats carries the number of reads queued in this term. That number only grows, so it
identifies the round regardless of the readers' own contexts. A follower echoes it, which confirms every read
queued before the heartbeat was sent. The round that a quorum has confirmed is computed like a commit index.

etcd-raft sends heartbeats for every read. With `Config.gather_reads` only one round is in flight, and reads
that arrive meanwhile share the next. If a round is lost, the next periodic heartbeat replaces it.

New reads are dropped while `MAX_WAITING` are queued. Their callers retry, as they do after a lost message.
"""

from __future__ import annotations

from collections import deque

from pyetcd.raft.quorum import Joint
from pyetcd.raft.types import Message

MAX_WAITING = 65_536


class ReadQueue:
    """The reads of one term. `_confirmed` counts the finished ones, and `_asked` is the last round sent."""

    __slots__ = ("_acknowledged", "_asked", "_confirmed", "_waiting")

    def __init__(self) -> None:
        self._acknowledged: dict[int, int] = {}
        self._waiting: deque[tuple[Message, int]] = deque()
        self._confirmed = 0
        self._asked = 0

    def add(self, request: Message, commit: int) -> bool:
        """Queue a read that may see everything up to `commit`. False if there is no room."""
        if len(self._waiting) >= MAX_WAITING:
            return False
        self._waiting.append((request, commit))
        return True

    def round(self) -> int:
        """Return the round number that confirms all reads queued so far."""
        return self._confirmed + len(self._waiting)

    def context(self) -> bytes:
        """Start a round and return its heartbeat context, which is empty if no read is waiting."""
        if not self._waiting:
            return b""
        self._asked = self.round()
        return self._asked.to_bytes(8, "little")

    def wants_round(self) -> bool:
        """Whether reads are waiting and no round is in flight."""
        return bool(self._waiting) and self._asked <= self._confirmed

    def acknowledge(self, id: int, round: int) -> None:
        self._acknowledged[id] = max(self._acknowledged.get(id, 0), round)

    def confirmed(self, voters: Joint) -> list[tuple[Message, int]]:
        """Remove and return the reads that a quorum has confirmed, each with its index."""
        reached = voters.committed(self._acknowledged)
        ready = [self._waiting.popleft() for _ in range(min(reached - self._confirmed, len(self._waiting)))]
        self._confirmed += len(ready)
        return ready


def round_of(context: bytes) -> int:
    """Decode the round in a heartbeat response. Raise ValueError for a malformed context."""
    if len(context) != 8:
        raise ValueError(f"a read context has 8 bytes, not {len(context)}")
    return int.from_bytes(context, "little")
