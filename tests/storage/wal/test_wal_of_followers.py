"""After any crash, a follower's log still holds everything that the follower acknowledged.

A leader sends entries and its commit index. When the power fails, some writes are synced, some only written,
and some only queued. A hard state may therefore commit entries that never reached this disk.
"""

from __future__ import annotations

import random

from hypothesis import given, settings
from hypothesis import strategies as st

from pyetcd.storage.wal import HardState, LogEntry, Wal
from tests.storage.wal_disk import SECTOR, HeldAppender, MemoryFiles

CONF_STATE = b"\x08\x01"
Plain = tuple[int, int, bytes]  # term, index and data of an entry


class Follower:
    """A member's log, and all that it has been: an acknowledgement is for one of these moments or a later
    one."""

    def __init__(self, chance: random.Random) -> None:
        self.chance = chance
        self.files = MemoryFiles()
        self.appender = HeldAppender(self.files)
        self.segment_bytes = chance.choice((4 << 10, 64 << 10))
        self.wal = Wal.create(self.files, "/wal", b"meta", self.appender, segment_bytes=self.segment_bytes)
        self.term = self.vote = self.commit = 0
        self.agreed = 0  # what the cluster has committed, whatever this member knows of it
        self.log: list[Plain] = []
        self.start = 0  # index of the snapshot before the first entry
        self.promised: list[tuple[int, int, int]] = []  # sequence number, moment, term
        self.moments: list[tuple[int, list[Plain]]] = [(0, [])]

    @property
    def last(self) -> int:
        return self.start + len(self.log)

    def hear(self) -> None:
        """A message of the leader's, or a vote for another one."""
        chance = self.chance
        what = chance.random()
        if what < 0.05 or not self.term:
            self.term, self.vote = self.term + 1, chance.randint(1, 3)
            self._save([], True)
        elif what < 0.08:
            self._install(self.last + chance.randint(1, 50))
        elif what < 0.2:
            self.wal.write_held()
        else:
            self._append()

    def _append(self) -> None:
        """Entries, behind the last or in the place of some that are not committed."""
        chance = self.chance
        first = self.last + 1
        if chance.random() < 0.1 and self.agreed < self.last:
            first = chance.randint(self.agreed + 1, first)
        entries = []
        del self.log[first - 1 - self.start :]
        for index in range(first, first + chance.randint(0, 4)):
            size = chance.choice((0, 30, 300, 300, 2000, 9000))
            data = chance.choice((bytes(size), chance.randbytes(size), b"\1" * size))
            entries.append(LogEntry(self.term, index, 0, data))
            self.log.append((self.term, index, data))
            self.moments.append((self.start, list(self.log)))
        self.commit = chance.randint(self.commit, self.last)  # a quorum's, not ours
        self.agreed = max(self.agreed, self.commit)
        self._save(entries, bool(entries))

    def _install(self, index: int) -> None:
        """A snapshot of the leader's: marker first, then the hard state that makes it count."""
        self.wal.save_snapshot(index, self.term, CONF_STATE)
        self.log, self.start, self.commit = [], index, index
        self.agreed = max(self.agreed, index)
        self.moments.append((index, []))
        self._save([], True)

    def _save(self, entries: list[LogEntry], sync: bool) -> None:
        sequence = self.wal.save(HardState(self.term, self.vote, self.commit), entries, sync)
        self.promised.append((sequence, len(self.moments) - 1, self.term))

    def crash(self, block: int) -> None:
        """Kill it, or cut its power, and start it again on what is left."""
        done = self.wal.completed()
        moment, term = max(((m, t) for s, m, t in self.promised if s <= done), default=(0, 0))
        if self.chance.random() < 0.7:
            self.appender.finish(self.chance.randint(0, 9), sync=False)  # written, not synced
        if self.chance.random() < 0.3:
            self.files.kill()
        else:
            self.files = self.files.crash(self.chance, block)
        self.appender = HeldAppender(self.files)
        self.wal, replay = Wal.open(
            self.files, "/wal", self.appender, entry=LogEntry, segment_bytes=self.segment_bytes
        )
        start, found = replay.marker.index, [(e.term, e.index, e.data) for e in replay.entries]
        assert any(
            # A marker whose hard state was lost counts later on, when the log has got there by itself.
            base <= start <= base + len(log) and log[start - base :] == found
            for base, log in self.moments[moment:]
        ), "what was acknowledged is there, and nothing is made up"
        state = replay.hard_state or HardState()
        assert state.term >= term
        assert state.commit <= replay.last_index
        self.term, self.vote, self.commit = state
        self.start, self.log = start, found
        self.moments = [(self.start, list(self.log))]
        self.promised = [(0, 0, self.term)]  # the leader is told of all that is there


@settings(max_examples=300, deadline=None)
@given(seed=st.integers(0, 2**32), block=st.sampled_from([SECTOR, 4096]))
def test_a_follower_starts_again_whenever_it_crashes(seed: int, block: int) -> None:
    chance = random.Random(seed)
    follower = Follower(chance)
    for _ in range(4):
        for _ in range(chance.randint(1, 30)):
            follower.hear()
            if chance.random() < 0.4:
                follower.appender.finish(chance.randint(0, 5))
                follower.wal.completed()
        follower.crash(block)
