"""What a member's log would hold after a power cut, judged by what the simulated log thread has synced.

`DurableLog` stands between the write-ahead log and its appender, and gives the records that pass to the model
in `log_model`. It asks neither raft nor the log what is there or durable. Rules that hold here:

* A write is durable once a sync that follows it has completed, and its segment has got its name.
* With `--unsafe-no-fsync` a completed write counts, because such a machine never loses power.
* What the files hold at a start is durable, because a start syncs them.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence

from pyetcd.proto.raft_pb2 import Entry, HardState
from tests.simulator.checks.log_model import Log, Record, records
from tests.simulator.rare_states import State, enter
from tests.simulator.world.disk import SimulatedFiles
from tests.simulator.world.threads import Appender

LONG_TAIL = 10


class DurableLog:
    """The log of one start of a member. `synced` is brought up to date by `catch_up`.

    `on_state(term, vote)` is called when another term or vote becomes durable, and `on_entry(index, term)`
    when an entry does. `before_write` is called whenever a write may follow.
    """

    def __init__(self, appender: Appender, files: SimulatedFiles, found: Log, syncs: bool) -> None:
        self.on_state: Callable[[int, int], None] = lambda term, vote: None
        self.on_entry: Callable[[int, int], None] = lambda index, term: None
        self.before_write: Callable[[], None] = lambda: None
        self.synced = found
        self._appender = appender
        self._files = files
        self._syncs = syncs
        self._written: deque[tuple[int, list[Record]]] = deque()  # by sequence number
        self._syncing: deque[tuple[int, int]] = deque()  # sequence numbers and descriptors

    def append(self, fd: int, offset: int, data: bytes | Sequence[bytes], sync: bool = True) -> int:
        self.before_write()
        frames = data if isinstance(data, bytes) else b"".join(data)
        sequence = self._appender.append(fd, offset, frames, sync)
        self._written.append((sequence, [record for _, record in records(frames)]))
        if sync or not self._syncs:
            self._syncing.append((sequence, fd))
        return sequence

    def completed(self) -> int:
        """A log that closes asks this, and then writes its last commit index without the appender."""
        self.before_write()
        self.catch_up()
        return self._appender.completed()

    def catch_up(self) -> None:
        syncing, written = self._syncing, self._written
        while syncing and syncing[0][0] <= self._appender._completed:
            sequence, fd = syncing[0]
            if self._files._fds.get(fd, "").endswith(".tmp"):
                return
            syncing.popleft()
            while written and written[0][0] <= sequence:
                for record in written.popleft()[1]:
                    self._take(record)

    @property
    def awaited_write(self) -> int:
        """The sequence number of the oldest write of entries that is not durable, or 0."""
        writes = (
            sequence for sequence, append in self._written if any(isinstance(each, Entry) for each in append)
        )
        return next(writes, 0)

    def _take(self, record: Record) -> None:
        log = self.synced
        if isinstance(record, Entry):
            enter(State.LONG_TAIL_REPLACED, log.last_index - record.Index >= LONG_TAIL - 1)
            self.on_entry(record.Index, record.Term)
        elif isinstance(record, HardState) and (record.term, record.vote) != (log.term, log.vote):
            self.on_state(record.term, record.vote)
        log.take(record)

    def may_have_left(self, found: Log) -> bool:
        """Return whether the next start has found a log that this one has had since its last sync."""
        log = self.synced.copy()
        has_had = log.equals(found)
        for _, append in self._written:
            for count, record in enumerate(append, 1):
                log.take(record)
                if not has_had and log.equals(found):
                    has_had = True
                    is_torn = any(_is_lacking(found, each) for each in append[count:])
                    enter(State.WRITE_TORN, is_torn)
                    enter(State.CHANGES_UNCOMMITTED, len(log.changes_after(log.commit)) > 1 and is_torn)
        enter(State.ENTRIES_LOST, log.last_index > found.last_index)
        enter(State.VOTE_LOST, log.ballot != found.ballot)
        return has_had


def _is_lacking(found: Log, record: Record) -> bool:
    return isinstance(record, Entry) or (isinstance(record, HardState) and record.commit > found.commit)
