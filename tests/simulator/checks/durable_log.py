"""What a member's log would hold after a power cut, judged by what the simulated log thread has synced.

`DurableLog` stands between the write-ahead log and its appender, and decodes the records that pass. It asks
neither raft nor the log what is durable. Rules that hold here:

* A write is durable once a sync that follows it has completed, and its segment has got its name.
* With `--unsafe-no-fsync` a completed write counts, because such a machine never loses power.
* What a start has read is durable, because a start syncs it.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Sequence
from functools import lru_cache

from pyetcd.proto.splice import read_varint
from pyetcd.raft import MemoryStorage
from pyetcd.storage.wal.frames import LENGTH_MASK, WORD_BYTES, read_marker, read_word
from tests.simulator.world.disk import SimulatedFiles
from tests.simulator.world.threads import Appender

_NUMBER = rb"[\x80-\xff]*[\0-\x7f]"
# A record's kind, checksum and length, and then an entry's term and index, a term and a vote, or a marker.
_RECORD = re.compile(
    rb"\x08(?:\x02\x10N\x1aN(?:\x08N)?\x10(N)\x18(N)|\x03\x10N\x1aN\x08(N)\x10(N)\x18(N)|\x05\x10N\x1aN())".replace(
        b"N", _NUMBER
    )
)
_ENTRY, _STATE = 2, 5  # the last group of each


@lru_cache(maxsize=1024)
def _number(encoded: bytes) -> int:
    return read_varint(encoded, 0)[0]


class DurableLog:
    """The log of one start of a member. It is brought up to date by `catch_up`.

    `on_state(term, vote)` is called when another term or vote becomes durable, and `on_replaced(index)` when
    the entries from that index on are replaced. `before_write` is called whenever a write may follow.
    """

    def __init__(self, appender: Appender, files: SimulatedFiles, read: MemoryStorage, syncs: bool) -> None:
        self.on_state: Callable[[int, int], None] = lambda term, vote: None
        self.on_replaced: Callable[[int], None] = lambda index: None
        self.before_write: Callable[[], None] = lambda: None
        state, _ = read.initial_state()
        self.term, self.vote = state.term, state.vote
        self._commit = state.commit
        self._covered = self._marked = read.first_index() - 1  # by a snapshot; by the last marker
        self._first = read.first_index()
        self._terms = [read.term(index) for index in range(self._first, read.last_index() + 1)]
        self._appender = appender
        self._files = files
        self._syncs = syncs
        self._written: deque[tuple[int, Sequence[bytes]]] = deque()  # by sequence number
        self._synced: deque[tuple[int, int]] = deque()  # sequence numbers and descriptors

    def append(self, fd: int, offset: int, data: bytes | Sequence[bytes], sync: bool = True) -> int:
        self.before_write()
        sequence = self._appender.append(fd, offset, data, sync)
        self._written.append((sequence, (data,) if isinstance(data, bytes) else data))
        if sync or not self._syncs:
            self._synced.append((sequence, fd))
        return sequence

    def completed(self) -> int:
        """A log that closes asks this, and then writes its last commit index without the appender."""
        self.before_write()
        return self._appender.completed()

    @property
    def last_index(self) -> int:
        return max(self._covered, self._first + len(self._terms) - 1)

    def holds(self, index: int, term: int) -> bool:
        """Whether it has this entry, or a snapshot that covers the index."""
        at = index - self._first
        return index <= self._covered or (0 <= at < len(self._terms) and self._terms[at] == term)

    def catch_up(self) -> None:
        synced, written = self._synced, self._written
        while synced and synced[0][0] <= self._appender._completed:
            sequence, fd = synced[0]
            if self._files._fds.get(fd, "").endswith(".tmp"):
                return
            synced.popleft()
            while written and written[0][0] <= sequence:
                for frames in written.popleft()[1]:
                    self._read(frames)

    def _read(self, frames: bytes) -> None:
        at, size = 0, len(frames)
        while at < size and (length := read_word(frames, at)[0] & LENGTH_MASK):  # zeros may follow
            at += WORD_BYTES
            if record := _RECORD.match(frames, at):
                if record.lastindex == _ENTRY:
                    self._add(_number(record[1]), _number(record[2]))
                elif record.lastindex == _STATE:
                    self._set_state(_number(record[3]), _number(record[4]), _number(record[5]))
                else:
                    self._marked = read_marker(frames[record.end() : at + length]).index
                if self._covered < self._marked <= self._commit:  # a start ignores an uncommitted marker
                    self._covered = self._marked
            at += length + (-length & 7)

    def _add(self, term: int, index: int) -> None:
        at = index - self._first
        if at == len(self._terms):
            self._terms.append(term)
        elif 0 <= at < len(self._terms):
            self.on_replaced(index)
            self._terms[at:] = [term]
        else:  # behind a leader's snapshot
            self._first, self._terms = index, [term]

    def _set_state(self, term: int, vote: int, commit: int) -> None:
        self._commit = commit
        if term != self.term or vote != self.vote:
            self.on_state(term, vote)
            self.term, self.vote = term, vote
