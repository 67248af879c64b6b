"""A compaction takes nothing from a watcher whose client keeps up, and does not wait long for the others."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from functools import wraps
from typing import Any

import pytest

from pyetcd.proto.kv_pb2 import Event
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest
from pyetcd.store.mvcc import compaction
from pyetcd.store.mvcc.answer import finish
from pyetcd.store.mvcc.restore import restore
from pyetcd.store.mvcc.store import Store
from pyetcd.store.mvcc.watch import catchup as watch_catchup
from pyetcd.store.mvcc.watch.group import Shape, WatchStream
from pyetcd.store.mvcc.writer import AT_ONCE_KEYS
from pyetcd.store.storage import schema
from tests.store.mvcc.mvcc_fakes import Background, Book, MemoryBackend
from tests.store.mvcc.watch_fakes import FakeWire, hub_of

KEYS = 3 * AT_ONCE_KEYS
BACKLOG_BYTES = 1 << 20


def on_a_loop(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    return wraps(test)(lambda **fixtures: asyncio.run(asyncio.wait_for(test(**fixtures), 60)))


class Watched:
    """A store with `KEYS` keys, and its hub. The clients in `prompt` read whatever they are sent."""

    def __init__(self) -> None:
        self.backend, self.background, self.wire = MemoryBackend(), Background(), FakeWire(BACKLOG_BYTES)
        store = self.store = Store(self.backend, Book(), self.background)
        loop = asyncio.get_running_loop()
        self.hub = hub_of(store, self.wire, loop, backlog_bytes_max=BACKLOG_BYTES)
        store.watch(self.hub.on_change, self.hub.on_bulk, self.hub.restored)
        self.prompt: list[WatchStream] = []
        for number in range(KEYS):
            store.put_simple(b"k%04d" % number, b"old")

    def watch(self, start_revision: int = 0, *, is_prompt: bool = True) -> WatchStream:
        stream = self.hub.open(len(self.wire.lines) + 1)
        self.wire.open(stream.call)
        self.hub.create(stream, 0, Shape(b"k", b"l", prev_kv=True), start_revision)
        self.prompt += [stream] * is_prompt
        return stream

    def delete_all(self) -> None:
        self.store.delete_range(DeleteRangeRequest(key=b"k", range_end=b"l"))

    def put(self, *values: bytes) -> None:
        for value in values:
            self.store.put_simple(b"k", value)

    async def compact(self) -> None:
        """Compact at the current revision, and serve the clients until that has finished."""
        self.store.compact(self.store.revision)
        finished = asyncio.ensure_future(self.store.compacted())
        await self.serve_until(finished.done)

    async def serve_until(self, holds: Callable[[], bool]) -> None:
        while not holds():
            await asyncio.sleep(0)
            self.background.step()
            self.hub.flush()
            for stream in self.prompt:
                if self.wire.client_reads(stream.call):
                    self.hub.writable(stream)

    async def told(self, stream: WatchStream) -> tuple[list[Event], int]:
        """Let a client read all. Return its events, and the compact revision if it was cancelled."""
        self.prompt.append(stream)
        line = self.wire.lines[stream.call]
        await asyncio.sleep(0)
        await self.serve_until(lambda: not self.hub.slow_watchers and not line.unsent)
        return [event for response in line.read for event in response.events], line.read[-1].compact_revision


@on_a_loop
async def test_a_live_watcher_gets_a_large_deletion_that_is_compacted_at_once() -> None:
    watched = Watched()
    stream = watched.watch()
    watched.delete_all()
    watched.put(b"1", b"2")
    await watched.compact()
    events, compacted = await watched.told(stream)
    assert not compacted
    assert [event.prev_kv.value for event in events] == [b"old"] * KEYS + [b"", b"1"]
    assert len(watched.backend.scan(schema.KEY, b"")) == 1


@on_a_loop
async def test_it_gets_the_previous_values_of_the_compacted_revision_itself() -> None:
    watched = Watched()
    streams = watched.watch(), watched.watch(watched.store.revision + 1)
    watched.delete_all()
    await watched.compact()
    for stream in streams:
        events, _ = await watched.told(stream)
        assert [event.prev_kv.value for event in events] == [b"old"] * KEYS


@on_a_loop
async def test_watchers_that_wait_for_a_round_are_not_cancelled(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch_catchup, "ROUNDS", 1)
    monkeypatch.setattr(watch_catchup, "ROUND_WATCHERS", 1)
    watched = Watched()
    streams = [watched.watch() for _ in range(4)]
    watched.delete_all()
    watched.put(b"1")
    await watched.compact()
    assert [len((await watched.told(stream))[0]) for stream in streams] == [KEYS + 1] * 4


@on_a_loop
async def test_a_watcher_whose_stream_is_full_for_a_moment_is_not_cancelled() -> None:
    watched = Watched()
    stream = watched.watch()
    watched.put(*(bytes([number]) * BACKLOG_BYTES for number in range(6)))
    assert watched.hub.slow_watchers == 1
    await watched.compact()
    events, compacted = await watched.told(stream)
    assert ([event.kv.value[0] for event in events], compacted) == (list(range(6)), 0)


@on_a_loop
async def test_a_client_that_reads_nothing_does_not_stop_a_compaction(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(compaction, "GRACE_LOOKS", 3)
    watched = Watched()
    stream = watched.watch(is_prompt=False)
    watched.put(*[bytes(BACKLOG_BYTES)] * 6)
    await watched.compact()
    assert len(watched.backend.scan(schema.KEY, b"")) == KEYS + 1
    events, compacted = await watched.told(stream)
    assert len(events) < 6
    assert compacted == watched.store.revision


@on_a_loop
async def test_a_watcher_that_a_compaction_has_overtaken_delays_no_later_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(compaction, "GRACE_LOOKS", 3)
    watched = Watched()
    watched.watch(is_prompt=False)
    watched.put(*[bytes(BACKLOG_BYTES)] * 6)
    assert watched.hub.are_waiting(watched.store.revision)
    await watched.compact()
    watched.put(b"more")
    assert not watched.hub.are_waiting(watched.store.revision)


@on_a_loop
async def test_new_watchers_neither_get_nor_hold_history_that_a_compaction_has_yet_to_remove() -> None:
    watched = Watched()
    watched.delete_all()
    revision = watched.store.revision
    watched.store.compact(revision)
    too_old, _ = watched.watch(revision - 1), watched.watch(revision)
    assert watched.store.kept_revision < revision
    assert watched.hub.slow_watchers == 1
    assert not watched.hub.are_waiting(revision)
    assert await watched.told(too_old) == ([], revision)
    await watched.store.compacted()


@on_a_loop
async def test_a_snapshot_with_an_unfinished_compaction_cancels_the_watchers_before_it() -> None:
    watched, leader = Watched(), Watched()
    stream = watched.watch()
    leader.put(b"1", b"2", b"3")
    leader.store.compact(leader.store.revision)
    await leader.store.close()
    removed = leader.backend.scan(schema.KEY, b"")[-3][0]
    leader.backend.delete(schema.KEY, removed)
    vars(watched.backend).update(vars(leader.backend))
    watched.store.replace(finish(restore(watched.backend)))
    watched.store.resume_compaction()
    assert await watched.told(stream) == ([], leader.store.revision)
    await watched.store.compacted()
