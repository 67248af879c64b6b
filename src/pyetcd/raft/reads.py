"""Queues linearizable reads until a quorum confirms that we still lead (Raft thesis, section 6.4).

Each read gets the next round number of this term, and heartbeats carry the latest one. That number only
grows, so it identifies the round regardless of the readers' own contexts. A follower echoes it, which
confirms every read queued before the heartbeat was sent. The round that a quorum has confirmed is computed
like a commit index. A round may also begin without a read; no read waits for such a round to end.

Every read sends heartbeats, as in etcd-raft. With `Config.gather_reads`, which members do not set, only one
round is in flight, and reads that arrive meanwhile share the next. If a round is lost, the next periodic
heartbeat replaces it.

New reads are dropped while `MAX_WAITING` are queued. Their callers retry, as they do after a lost message.
"""

from __future__ import annotations

from collections import deque

from pyetcd.raft.quorum import Joint
from pyetcd.raft.types import Message

MAX_WAITING = 65_536


class ReadQueue:
    """The reads of one term. `_round` is the last round begun, and `_asked` the last one sent."""

    __slots__ = ("_acknowledged", "_asked", "_confirmed", "_round", "_waiting")

    def __init__(self) -> None:
        self._acknowledged: dict[int, int] = {}
        self._waiting: deque[tuple[int, Message, int]] = deque()  # each with its round and its index
        self._round = 0
        self._asked = 0
        self._confirmed = 0

    def add(self, request: Message, commit: int) -> bool:
        """Queue a read that may see everything up to `commit`. False if there is no room."""
        if len(self._waiting) >= MAX_WAITING:
            return False
        self._waiting.append((self.begin_round(), request, commit))
        return True

    def begin_round(self) -> int:
        self._round += 1
        return self._round

    def round(self) -> int:
        """Return the round number that confirms all reads queued so far."""
        return self._round

    def context(self) -> bytes:
        """Return the context for heartbeats that leave now, which is empty if all rounds are confirmed."""
        if self._confirmed == self._round:
            return b""
        self._asked = self._round
        return self._asked.to_bytes(8, "little")

    def wants_round(self) -> bool:
        """Whether reads are waiting, and no heartbeat is in flight for any of them."""
        return bool(self._waiting) and self._asked < self._waiting[0][0]

    def acknowledge(self, id: int, round: int) -> None:
        self._acknowledged[id] = max(self._acknowledged.get(id, 0), round)

    def answered_round(self, voters: Joint) -> int:
        """Return the last round that a quorum has acknowledged."""
        return min(voters.committed(self._acknowledged), self._round)

    def confirmed(self, voters: Joint) -> list[tuple[Message, int]]:
        """Remove and return the reads that a quorum has confirmed, each with its index."""
        self._confirmed = max(self._confirmed, self.answered_round(voters))
        ready: list[tuple[Message, int]] = []
        while self._waiting and self._waiting[0][0] <= self._confirmed:
            _, request, index = self._waiting.popleft()
            ready.append((request, index))
        return ready


def round_of(context: bytes) -> int:
    """Decode the round in a heartbeat response. Raise ValueError for a malformed context."""
    if len(context) != 8:
        raise ValueError(f"a read context has 8 bytes, not {len(context)}")
    return int.from_bytes(context, "little")
