"""After any crash, a start reads exactly a log that the follower has had since its last sync.

The model is a plain list, which changing leaders append to, overwrite and replace by snapshots. When the
power fails, some writes are synced, some only written, and some only queued. The same list judges what is
read again by its place.
"""

from __future__ import annotations

import random
from unittest import mock

from hypothesis import given, settings
from hypothesis import strategies as st

from pyetcd.store.storage.wal import HardState, LogEntry, Wal, places
from tests.store.storage.wal_disk import SECTOR, HeldAppender, MemoryFiles
from tests.support.direct_storage import open_wal

CONF_STATE = b"\x08\x01"


class Follower:
    """A member's log, and all that it has been. Each log begins at index 1, whatever its markers are."""

    def __init__(self, chance: random.Random) -> None:
        self.chance = chance
        self.files = MemoryFiles()
        self.appender = HeldAppender(self.files)
        self.segment_bytes = chance.choice((4 << 10, 64 << 10))
        self.wal = Wal.create(self.files, "/wal", b"meta", self.appender, segment_bytes=self.segment_bytes)
        self.term = self.commit = self.marked = 0
        self.log: list[LogEntry] = []
        self.leaders_log: list[LogEntry] = []
        self.leaders_term = 1
        self.agreed = 0  # what the cluster has committed, whatever this member knows of it
        self.moments = [self.log]
        self.promised = [(0, 0, 0)]  # sequence number, moment, term

    def live(self) -> None:
        """Let the cluster or this member take one step."""
        if self.term < self.leaders_term:
            self.term = self.leaders_term
            self._save([], True)
        steps = self._elect, self._propose, self._agree, self._append, self._install, self._mark, self._idle
        self.chance.choices(steps, (2, 4, 2, 6, 1, 2, 1))[0]()

    def _elect(self) -> None:
        self.leaders_term += 1
        kept = self.chance.choice((self.agreed, self.chance.randint(self.agreed, len(self.leaders_log))))
        del self.leaders_log[kept:]

    def _propose(self) -> None:
        chance = self.chance
        for _ in range(chance.choice((1, 2, 4, 20))):
            size = chance.choice((0, 30, 30, 300, 300, 2000, 9000))
            data = chance.choice((bytes(size), chance.randbytes(size), b"\1" * size))
            self.leaders_log.append(LogEntry(self.leaders_term, len(self.leaders_log) + 1, 0, data))

    def _agree(self) -> None:
        self.agreed = self.chance.randint(self.agreed, len(self.leaders_log))

    def _matching(self) -> int:
        return sum(ours == theirs for ours, theirs in zip(self.log, self.leaders_log, strict=False))

    def _append(self) -> None:
        """Take entries, behind the last or in the place of some that are not committed."""
        matching = self._matching()
        entries = self.leaders_log[matching : matching + self.chance.choice((1, 3, 30))]
        for entry in entries:
            self._become(entry.index)
        self.commit = max(self.commit, min(self.agreed, matching + len(entries)))
        self._save(entries, bool(entries))

    def _install(self) -> None:
        """Take a snapshot of the leader's. Go etcd may write the next entries before the commit index."""
        if self.agreed > self._matching():
            self.commit = self.chance.randint(self._matching() + 1, self.agreed)
            self._become(self.commit)
            self._write_marker(self.commit)
            if self.chance.random() < 0.5:
                self._save([], True)
            else:
                self._append()
                self._save([], True)

    def _mark(self) -> None:
        """Take a snapshot of its own."""
        if self.commit > self.marked:
            self._write_marker(
                self.chance.choice((self.commit, self.chance.randint(self.marked + 1, self.commit)))
            )

    def _idle(self) -> None:
        self.wal.write_held()

    def _write_marker(self, index: int) -> None:
        self.marked = index
        self.wal.save_snapshot(index, self.log[index - 1].term, CONF_STATE)

    def _become(self, last_index: int) -> None:
        self.log = self.leaders_log[:last_index]
        self.moments.append(self.log)

    def _save(self, entries: list[LogEntry], sync: bool) -> None:
        sequence = self.wal.save(HardState(self.term, 0, self.commit), entries, sync)
        if sync:
            self.promised.append((sequence, len(self.moments) - 1, self.term))

    def check_places(self) -> None:
        """Each entry that has a place is read as the log has it now, and so are all after the marker."""
        self.appender.finish(1 << 20)
        self.wal.completed()
        index = len(self.log)
        while (piece := self.wal.places.find(index)) is not None:
            last_index = self.chance.choice((index, self.chance.randint(piece.index, index)))
            read = places.read_piece(self.files, piece, last_index, LogEntry)
            assert read == self.log[piece.index - 1 : last_index]
            index = piece.index - 1
        assert index <= self.marked
        assert self.wal.places.find(len(self.log) + 1) is None

    def crash(self, block: int) -> None:
        """Kill it, or cut its power, and start it again on what is left."""
        done = self.wal.completed()
        moment, term = max((m, t) for s, m, t in self.promised if s <= done)
        if self.chance.random() < 0.7:
            self.appender.finish(self.chance.randint(0, 9), sync=False)  # written, not synced
        if self.chance.random() < 0.3:
            self.files.kill()
        else:
            self.files = self.files.crash(self.chance, block)
        self.appender = HeldAppender(self.files)
        self.wal, replay = open_wal(
            self.files, "/wal", self.appender, entry=LogEntry, segment_bytes=self.segment_bytes
        )
        self.marked = replay.marker.index
        found = self.leaders_log[: self.marked] + replay.entries
        assert found in self.moments[moment:], "what was acknowledged is there, and nothing else"
        assert not replay.returned_from
        state = replay.hard_state or HardState()
        assert state.term >= term
        assert max(state.commit, self.marked) <= self.agreed
        self.term, self.commit, self.log = state.term, max(state.commit, self.marked), found
        self.moments, self.promised = [found], [(0, 0, self.term)]  # the leader is told of all that is there


@settings(max_examples=300, deadline=None, derandomize=True)
@given(seed=st.integers(0, 2**32), block=st.sampled_from([SECTOR, 4096]))
def test_a_start_reads_a_log_that_the_follower_had(seed: int, block: int) -> None:
    chance = random.Random(seed)
    follower = Follower(chance)
    for _ in range(4):
        for _ in range(chance.randint(1, 30)):
            follower.live()
            if chance.random() < 0.4:
                follower.appender.finish(chance.randint(0, 5))
                follower.wal.completed()
        follower.crash(block)


@settings(max_examples=100, deadline=None, derandomize=True)
@given(seed=st.integers(0, 2**32), piece_bytes=st.sampled_from([1, 1000, 1 << 20]))
def test_an_entry_that_is_read_by_its_place_is_in_the_log_now(seed: int, piece_bytes: int) -> None:
    chance = random.Random(seed)
    follower = Follower(chance)
    with mock.patch.object(places, "PIECE_BYTES", piece_bytes):
        for _ in range(3):
            for _ in range(chance.randint(1, 40)):
                follower.live()
                if chance.random() < 0.3:
                    follower.check_places()
            follower.crash(SECTOR)
            follower.check_places()
