"""Connections that catch up take turns, and a stream whose connection has no room waits."""

from __future__ import annotations

import asyncio

from pyetcd.mvcc.store import Store
from pyetcd.mvcc.watch import catchup
from pyetcd.mvcc.watch.catchup import ADMIT_PER_TURN, ROUNDS
from pyetcd.mvcc.watch.group import Shape
from pyetcd.mvcc.watch.hub import WatchHub
from pyetcd.mvcc.watch.places import QUEUED
from tests.mvcc.mvcc_fakes import Background, Book, MemoryBackend
from tests.mvcc.watch_fakes import FakeWire, NoChance, header

VALUE, COUNT, BACKLOG_BYTES = bytes(100_000), 300, 1 << 30
GREEDY, LIGHT = 1, 2


class History:
    def __init__(self):
        self.store, self.wire = Store(MemoryBackend(), Book(), Background()), FakeWire(BACKLOG_BYTES)
        for _ in range(COUNT):
            self.store.put_simple(b"k", VALUE)
        loop = asyncio.get_running_loop()
        self.hub = WatchHub(self.store, self.wire, header, loop, NoChance(), backlog_bytes_max=BACKLOG_BYTES)

    def watch(self, connection, key, start_revision):
        stream = self.hub.open(len(self.wire.lines) + 1, connection)
        self.wire.open(stream.call)
        self.hub.create(stream, 0, Shape(key, None), start_revision)
        return stream

    def events(self, stream):
        self.wire.client_reads(stream.call)
        return sum(len(response.events) for response in self.wire.lines[stream.call].read)


def test_a_short_history_does_not_wait_for_another_connections_long_ones():
    async def scenario():
        history = History()
        for _ in range(ROUNDS):  # each begins behind the running ones
            history.watch(GREEDY, b"other", 1)
            await asyncio.sleep(0)
        for _ in range(ADMIT_PER_TURN):
            history.watch(GREEDY, b"other", 1)
        light = history.watch(LIGHT, b"k", history.store.revision - 9)
        for _ in range(12):
            await asyncio.sleep(0)
        assert history.events(light) == 10
        assert history.hub.slow_watchers == ROUNDS + ADMIT_PER_TURN

    asyncio.run(scenario())


def test_a_stream_that_must_wait_gets_its_events_later():
    async def scenario():
        history, asked = History(), []
        history.hub.set_must_wait(lambda call: not asked.append(call))
        stream = history.watch(GREEDY, b"k", 1)
        for _ in range(COUNT):
            await asyncio.sleep(0)
        assert asked == [stream.call]
        assert history.events(stream) == 0
        history.hub.set_must_wait(lambda call: False)
        history.hub.writable(stream)
        while history.hub.slow_watchers:
            await asyncio.sleep(0)
        assert history.events(stream) == COUNT

    asyncio.run(scenario())


def test_of_a_streams_stalled_watchers_the_one_furthest_behind_goes_on_first(monkeypatch):
    monkeypatch.setattr(catchup, "ADMIT_PER_TURN", 1)

    async def scenario():
        history = History()
        history.hub.set_must_wait(lambda call: True)
        stream = history.watch(GREEDY, b"k", history.store.revision)
        history.hub.create(stream, 7, Shape(b"k", None), 1)
        while len(stream.stalled) < 2:
            await asyncio.sleep(0)
        assert [watcher.id for watcher in stream.stalled] == [0, 7]
        history.hub.writable(stream)
        await asyncio.sleep(0)
        assert stream.watchers[0].place == QUEUED
        assert stream.watchers[7].place != QUEUED

    asyncio.run(scenario())
