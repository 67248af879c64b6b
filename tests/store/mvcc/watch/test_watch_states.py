"""A watcher moves only as the table allows, and the debug log shows each move."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from pyetcd.base import logs
from pyetcd.base.logs.sinks import DescriptorSink
from pyetcd.store.mvcc.watch.group import Shape, Watcher, WatchStream
from pyetcd.store.mvcc.watch.states import STALLED
from tests.store.mvcc.watch_fakes import World

KEY = Shape(b"a", None)


class Lines(list[dict[str, object]]):
    """A log sink that keeps the decoded lines."""

    def write(self, level: int, line: bytes) -> bool:
        self.append(json.loads(line))
        return True

    def takes(self, line: bytes) -> bool:
        return True

    def close(self) -> None: ...


@pytest.fixture
def lines() -> Iterator[Lines]:
    sink = Lines()
    logs.setup("info", "json", [sink])
    yield sink
    logs.setup("info", "json", [DescriptorSink(2)])


def serve_a_slow_client() -> None:
    world = World(backlog_bytes_max=500)
    world.wire.open(3)
    stream = world.hub.open(3)
    world.hub.create(stream, 7, KEY)
    for _ in range(2):
        world.put(b"a", b"v" * 1000)
        world.loop.settle()
    world.wire.client_reads(3)
    world.hub.writable(stream)
    world.loop.settle()
    world.hub.cancel(stream, 7)


def test_each_move_is_one_line_at_debug_level_and_none_above(lines: Lines) -> None:
    serve_a_slow_client()
    logs.set_level("debug")
    serve_a_slow_client()
    moves = [line for line in lines if line["msg"] == "watcher moved"]
    assert [(move["from"], move["to"], move.get("next-revision")) for move in moves] == [
        ("new", "live", 2),
        ("live", "stalled", 3),
        ("stalled", "queued", 3),
        ("queued", "catching-up", 3),
        ("catching-up", "live", 4),
        ("live", "gone", None),
    ]
    assert {(move["stream"], move["watch-id"], move["key"]) for move in moves} == {(3, 7, "a")}
    assert moves[1]["reason"] == "its stream is full"


def test_a_move_that_is_not_in_the_table_is_refused() -> None:
    with pytest.raises(AssertionError, match="from new to stalled"):
        Watcher(WatchStream(1, 0.0), 1, KEY, 0).move(STALLED)


def test_a_watcher_is_not_placed_while_earlier_events_wait() -> None:
    world = World()
    stream = world.hub.open(1)
    world.hub.create(stream, 1, KEY)
    revision = world.put(b"a")
    with pytest.raises(AssertionError, match="flush first"):
        world.hub._place(Watcher(stream, 2, KEY, revision + 1))


def test_the_answers_to_a_turns_requests_reach_the_wire_together() -> None:
    world = World()
    world.wire.open(3)
    stream = world.hub.open(3)
    for watch_id in (1, 2, 3):
        world.hub.create(stream, watch_id, KEY)
    world.hub.cancel(stream, 1)
    assert not world.wire.lines[3].unsent
    world.put(b"a")
    world.hub.create(stream, 4, KEY)
    world.loop.settle()
    world.wire.client_reads(3)
    told = [(each.watch_id, len(each.events)) for each in world.wire.lines[3].read]
    assert told == [(1, 0), (2, 0), (3, 0), (1, 0), (2, 1), (3, 1), (4, 0)]


def test_the_watchers_of_a_closed_stream_leave_nothing_behind() -> None:
    world = World()
    stream = world.hub.open(1)
    world.hub.create(stream, 1, KEY)
    world.hub.create(stream, 2, KEY, start_revision=1000)
    world.put(b"a")
    assert world.hub.pending_events == 1
    world.hub.close(stream)
    assert (world.hub.pending_events, world.hub.pending_bytes, len(world.hub._live.index)) == (0, 0, 0)
    assert not world.hub._future
