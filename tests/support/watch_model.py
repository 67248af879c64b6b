"""A model of what each watcher must receive."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from unittest.mock import patch

from pyetcd.proto.kv_pb2 import Event
from pyetcd.proto.rpc_pb2 import WatchResponse
from pyetcd.store.mvcc.change import Change
from pyetcd.store.mvcc.watch import catchup as watch_catchup
from pyetcd.store.mvcc.watch import group as watch_group
from pyetcd.store.mvcc.watch import hub as watch_hub
from pyetcd.store.mvcc.watch import large_messages
from pyetcd.store.mvcc.watch.group import Shape, WatchStream
from tests.store.mvcc.watch_fakes import WithoutMemory, World, spans_of

KEYS = [b"a", b"ab", b"b", b"c", b"d"]


@contextmanager
def small_limits() -> Iterator[None]:
    """All limits so low that short histories meet them."""
    with (
        patch.multiple(
            watch_catchup,
            SLICE_CHANGES=3,
            SLICES_PER_FLUSH=2,
            ROUND_WATCHERS=3,
            ROUNDS=2,
            NEAR_REVISIONS=4,
            ROUND_BYTES=120,
            ADMIT_PER_TURN=3,
            HELD_BYTES=0,
        ),
        patch.multiple(large_messages, PIECE_BYTES=40, PIECE_CHANGES=2),
        patch.multiple(watch_group, BATCH_BYTES=100, BATCH_REVISIONS=4, JOIN_PARTS=2),
        patch.multiple(watch_hub, CLOSE_PER_TURN=2, GATHER_BYTES=200),
    ):
        yield


@dataclass
class Expected:
    """One watcher as the twin sees it."""

    call: int
    id: int
    shape: Shape
    start: int
    canceled: bool = False  # by the client
    compacted: bool = False
    seen: list[Event] = field(default_factory=list)

    def wants(self, change: Change) -> bool:
        shape = self.shape
        if shape.end is None:
            inside = change.key == shape.key
        else:
            inside = change.key >= shape.key and (not shape.end or change.key < shape.end)
        return inside and not (shape.no_delete if change.deleted else shape.no_put)


class Twin:
    """A world and what should come of it."""

    def __init__(self) -> None:
        self.world = World(backlog_bytes_max=150, message_bytes_max=160, progress_seconds=1.0)
        self.streams: dict[int, WatchStream] = {}
        self.watchers: dict[tuple[int, int], Expected] = {}
        self.all: list[Expected] = []
        self.calls = 0

    # What may happen

    def lose_memory(self) -> None:
        self.world.hub.set_clients(WithoutMemory(lambda call, _: self.close(list(self.streams).index(call))))

    def open(self) -> None:
        self.calls += 1
        self.world.wire.open(self.calls)
        self.streams[self.calls] = self.world.hub.open(self.calls)

    def stream(self, pick: int) -> int:
        if not self.streams:
            self.open()
        return list(self.streams)[pick % len(self.streams)]

    def create(self, pick: int, shape: Shape, offset: int | None, chosen: int, progress: bool) -> None:
        call = self.stream(pick)
        revision = self.world.history.revision
        start = 0 if offset is None else max(1, revision + offset)
        before = set(self.streams[call].watchers)
        self.world.hub.create(self.streams[call], chosen, shape, start, progress)
        for watch_id in set(self.streams[call].watchers) - before:
            expected = Expected(call, watch_id, shape, start or revision + 1)
            self.watchers[call, watch_id] = expected
            self.all.append(expected)

    def cancel(self, pick: int, watch_id: int) -> None:
        call = self.stream(pick)
        self.world.hub.cancel(self.streams[call], watch_id)
        gone = self.watchers.pop((call, watch_id), None)
        if gone is not None:
            gone.canceled = True

    def close(self, pick: int) -> None:
        call = self.stream(pick)
        self.world.hub.close(self.streams.pop(call))
        del self.world.wire.lines[call]
        for key in [key for key in self.watchers if key[0] == call]:
            gone = self.watchers.pop(key)
            self.all.remove(gone)
        self.all = [each for each in self.all if each.call != call]

    def write(self, operations: list[tuple[bytes, bytes | None]], bulk: bool) -> None:
        history = self.world.history
        changes = history.write(operations)
        if not changes:
            return
        if bulk:
            history.unsettled.add(history.revision)
            self.world.hub.on_bulk(history.revision, spans_of(changes))
        else:
            self.world.hub.on_change(history.revision, changes)

    def restore(self, writes: int) -> None:
        for at in range(writes):
            self.world.history.write([(KEYS[at % len(KEYS)], b"restored %d" % at)])
        self.world.hub.restored()

    def compact(self, back: int) -> None:
        history = self.world.history
        history.compact(max(history.compact_revision, history.revision - back))

    def read(self, pick: int, messages: int) -> None:
        call = self.stream(pick)
        if self.world.wire.client_reads(call, messages):
            self.world.hub.writable(self.streams[call])

    # What must have come of it

    def finish(self) -> None:
        """Let everybody read and everything settle."""
        self.world.history.unsettled.clear()
        self.world.history.waits = 0
        for _ in range(300):
            self.world.loop.advance(0.006)
            for at in range(len(self.streams)):
                self.read(at, 1 << 30)
            if not self.world.loop.soon and not any(line.unsent for line in self.world.wire.lines.values()):
                break
        assert self.world.hub.slow_watchers == 0, "all have caught up"
        assert self.world.hub.pending_bytes == 0

    def check(self) -> None:
        for call, line in self.world.wire.lines.items():
            mine = [each for each in self.all if each.call == call]
            open_now: dict[int, Expected] = {}
            for response in line.read:
                self.check_response(response, mine, open_now)
        for each in self.all:
            self.check_watcher(each)

    def check_response(
        self, response: WatchResponse, mine: list[Expected], open_now: dict[int, Expected]
    ) -> None:
        watch_id = response.watch_id
        if response.created:
            if not response.canceled:
                open_now[watch_id] = mine.pop(next(at for at, each in enumerate(mine) if each.id == watch_id))
        elif response.canceled:
            gone = open_now.pop(watch_id)
            if response.compact_revision:
                gone.compacted = True
                open_now[watch_id] = gone  # canceling it again is answered, as by etcd
        elif response.events:
            watcher = open_now[watch_id]
            assert not watcher.compacted, "nothing comes behind a cancellation"
            first, last = response.events[0].kv.mod_revision, response.events[-1].kv.mod_revision
            if watcher.seen and not watcher.shape.fragment:
                assert first > watcher.seen[-1].kv.mod_revision, "a revision comes whole"
            assert response.header.revision >= last
            watcher.seen.extend(response.events)
        else:
            told = open_now.values() if watch_id == -1 else [open_now[watch_id]]
            for watcher in told:
                if watcher.compacted:
                    continue
                due = sum(1 for _ in self.due(watcher, response.header.revision))
                assert len(watcher.seen) == due, "a notice never overtakes an event"

    def due(self, watcher: Expected, until: int) -> Iterator[Change]:
        for revision in range(watcher.start, min(until, self.world.history.revision) + 1):
            yield from filter(watcher.wants, self.world.history.log.get(revision, ()))

    def check_watcher(self, watcher: Expected) -> None:
        expected = list(self.due(watcher, self.world.history.revision))
        if watcher.canceled or watcher.compacted:
            if watcher.compacted:
                assert len(watcher.seen) <= len(expected)
                assert watcher.start <= self.world.history.compact_revision
            expected = expected[: len(watcher.seen)]
        assert len(watcher.seen) == len(expected)
        for event, change in zip(watcher.seen, expected, strict=True):
            assert event.kv.SerializeToString() == change.record
            assert (event.type == Event.DELETE) == change.deleted
            before = self.world.history.before(change)
            if event.HasField("prev_kv"):
                assert watcher.shape.prev_kv
                assert event.prev_kv.SerializeToString() == before
            elif watcher.shape.prev_kv and before is not None:
                assert change.revision - 1 < self.world.history.compact_revision
