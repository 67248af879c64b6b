"""Connections that catch up take turns, and a stream whose connection has no room waits."""

from __future__ import annotations

import asyncio

import pytest

from pyetcd.store.mvcc.store import Store
from pyetcd.store.mvcc.watch import catchup
from pyetcd.store.mvcc.watch.catchup import ADMIT_PER_TURN, ROUNDS
from pyetcd.store.mvcc.watch.group import Shape
from pyetcd.store.mvcc.watch.states import QUEUED
from tests.store.mvcc.mvcc_fakes import Background, Book, MemoryBackend
from tests.store.mvcc.watch_fakes import FakeWire, ListHistory, hub_of

VALUE, COUNT, BACKLOG_BYTES = bytes(100_000), 300, 1 << 30
GREEDY, LIGHT = 1, 2


class History:
    def __init__(self):
        self.store, self.wire = Store(MemoryBackend(), Book(), Background()), FakeWire(BACKLOG_BYTES)
        for _ in range(COUNT):
            self.store.put_simple(b"k", VALUE)
        loop = asyncio.get_running_loop()
        self.must_wait = lambda call: False
        self.hub = hub_of(self.store, self.wire, loop, BACKLOG_BYTES, lambda call: self.must_wait(call))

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
        history.must_wait = lambda call: not asked.append(call)
        stream = history.watch(GREEDY, b"k", 1)
        for _ in range(COUNT):
            await asyncio.sleep(0)
        assert asked == [stream.call]
        assert history.events(stream) == 0
        history.must_wait = lambda call: False
        history.hub.writable(stream)
        while history.hub.slow_watchers:
            await asyncio.sleep(0)
        assert history.events(stream) == COUNT

    asyncio.run(scenario())


def test_equal_watchers_of_a_stream_need_only_one_turn_for_a_message():
    async def scenario():
        history, answers = History(), []
        history.must_wait = lambda call: answers.pop() if answers else True
        stream = history.watch(GREEDY, b"k", history.store.revision)
        history.hub.create(stream, 3, Shape(b"k", None), history.store.revision)
        while len(stream.stalled) < 2:
            await asyncio.sleep(0)
        answers.append(False)  # as the service does once after each wait
        history.hub.writable(stream)
        for _ in range(10):
            await asyncio.sleep(0)
        assert history.events(stream) == 2

    asyncio.run(scenario())


def test_the_watcher_that_stalled_first_goes_on_first_and_then_the_one_furthest_behind(monkeypatch):
    monkeypatch.setattr(catchup, "ADMIT_PER_TURN", 1)

    async def scenario():
        history = History()
        history.must_wait = lambda call: True
        stream = history.watch(GREEDY, b"k", history.store.revision)
        history.hub.create(stream, 3, Shape(b"k", None), history.store.revision)
        history.hub.create(stream, 7, Shape(b"k", None), 1)
        while len(stream.stalled) < 3:
            await asyncio.sleep(0)
        assert [watcher.id for watcher in stream.stalled] == [0, 3, 7]
        history.hub.writable(stream)
        for waiting in ([3, 7], [3]):
            await asyncio.sleep(0)
            assert [id for id, each in stream.watchers.items() if each.state == QUEUED] == waiting

    asyncio.run(scenario())


class SharedStream:
    """One stream with a live watcher, and with replays that each fill it about a hundred times."""

    LIVE_ID = 99

    def __init__(self, monkeypatch, replays):
        monkeypatch.setattr(catchup, "SLICE_CHANGES", 4)
        monkeypatch.setattr(catchup, "ROUND_BYTES", 4000)
        self.history, self.wire = ListHistory(), FakeWire(4000)
        loop = asyncio.get_running_loop()
        self.hub = hub_of(self.history, self.wire, loop, backlog_bytes_max=4000)
        for _ in range(400):
            self.put(b"old", bytes(1000))
        self.wire.open(1)
        self.stream = self.hub.open(1)
        self.hub.create(self.stream, self.LIVE_ID, Shape(b"live", None))
        for id in range(1, replays + 1):
            self.hub.create(self.stream, id, Shape(b"old", None), start_revision=20 * id)

    def put(self, key, value):
        changes = self.history.write([(key, value)])
        self.hub.on_change(self.history.revision, changes)
        self.hub.flush()

    async def write_and_read(self, turns, value):
        """Let the stream fill, write one live event and some unwatched ones, and read as the client."""
        for _ in range(turns):
            await asyncio.sleep(0)
        self.put(b"live", value)
        for _ in range(min(turns - 1, 6)):
            self.put(b"unwatched", b"")
        if self.wire.client_reads(1):
            self.hub.writable(self.stream)

    def events(self, id):
        return sum(len(each.events) for each in self.wire.lines[1].read if each.watch_id == id)


@pytest.mark.parametrize("replays", [1, 3])
@pytest.mark.parametrize("turns", [1, 5, 200], ids=["quick client", "slower client", "slow client"])
def test_a_live_watcher_takes_turns_with_the_replays_on_its_stream(monkeypatch, replays, turns):
    async def scenario():
        shared = SharedStream(monkeypatch, replays)
        for written in range(1, 61):
            await shared.write_and_read(turns, b"small")
            assert written - shared.events(shared.LIVE_ID) <= 3 * (replays + 1)
        assert all(20 < shared.events(id) < 300 for id in range(1, replays + 1))

    asyncio.run(scenario())


def test_a_replay_takes_turns_with_a_live_watcher_that_fills_the_stream(monkeypatch):
    async def scenario():
        shared = SharedStream(monkeypatch, replays=1)
        for _ in range(60):
            await shared.write_and_read(20, bytes(5000))
        assert shared.events(shared.LIVE_ID) >= 20
        assert shared.events(1) >= 80

    asyncio.run(scenario())


def test_a_live_watcher_gets_its_turn_while_replays_take_all_rounds(monkeypatch):
    async def scenario():
        shared = SharedStream(monkeypatch, replays=ROUNDS + 1)
        for written in range(1, 101):
            await shared.write_and_read(10, b"small")
            assert written - shared.events(shared.LIVE_ID) <= 30

    asyncio.run(scenario())
