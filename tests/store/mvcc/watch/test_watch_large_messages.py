"""A revision for which there is no memory reaches its watchers in pieces, and is still one message."""

from __future__ import annotations

import pytest

from pyetcd.proto.errors import UNAVAILABLE
from pyetcd.store.mvcc.watch.group import Shape
from pyetcd.store.mvcc.watch.large_messages import PIECE_BYTES
from tests.store.mvcc.watch_fakes import WithoutMemory, World

BACKLOG_BYTES = 100_000
KEYS, VALUE = [b"k%04d" % number for number in range(2000)], bytes(1000)
ALL = Shape(b"k", b"l", prev_kv=True)


class Deleted(World):
    """A world in which one revision deletes all `KEYS`, after `shapes` have been watched on one stream."""

    def __init__(self, *shapes: Shape) -> None:
        super().__init__(backlog_bytes_max=BACKLOG_BYTES)
        self.ends: list[int] = []
        self.hub.set_clients(WithoutMemory(self._end))
        self.write(*[(key, VALUE) for key in KEYS])
        self.wire.open(1)
        self.line, self.stream = self.wire.lines[1], self.hub.open(1)
        for watch_id, shape in enumerate(shapes, 1):
            self.hub.create(self.stream, watch_id, shape)
        self.write(*[(key, None) for key in KEYS])
        self.loop.settle()

    def _end(self, call: int, code: int) -> None:
        self.ends.append(code)
        self.hub.close(self.stream)

    def read_all(self) -> list[tuple[int, int]]:
        """Return the watcher and the number of events of each message."""
        while self.line.unsent:
            if self.wire.client_reads(1) and not self.ends:
                self.hub.writable(self.stream)
            self.loop.settle()
        return [(each.watch_id, len(each.events)) for each in self.line.read]


def test_each_watcher_gets_one_message_no_faster_than_its_client_reads() -> None:
    world = Deleted(ALL, ALL)
    assert world.read_all() == [(1, 0), (2, 0), (1, len(KEYS)), (2, len(KEYS))]
    assert [(each.kv.key, each.prev_kv.value) for each in world.line.read[-1].events] == [
        (key, VALUE) for key in KEYS
    ]
    assert world.line.most_bytes < BACKLOG_BYTES + 2 * PIECE_BYTES
    assert (world.hub.slow_watchers, world.hub.events_sent) == (0, 2 * len(KEYS))


def test_fragments_are_marked_up_to_the_last() -> None:
    world = Deleted(ALL._replace(fragment=True))
    assert sum(count for _, count in world.read_all()) == len(KEYS)
    marks = [each.fragment for each in world.line.read[1:]]
    assert marks == [True] * (len(marks) - 1) + [False]
    assert world.line.most_bytes < BACKLOG_BYTES + 2 * PIECE_BYTES


def test_other_messages_follow_one_that_has_begun_even_if_they_cancel_it() -> None:
    world = Deleted(ALL, Shape(b"a", None))
    world.put(b"a")
    world.hub.cancel(world.stream, 1)
    world.loop.settle()
    assert world.read_all() == [(1, 0), (2, 0), (1, len(KEYS)), (1, 0), (2, 1)]
    assert world.line.read[3].canceled


@pytest.mark.parametrize("is_restored", [False, True])
def test_a_stream_ends_if_the_rest_of_its_message_is_lost(is_restored: bool) -> None:
    world = Deleted(ALL)
    if is_restored:
        world.hub.restored()
    else:
        assert world.hub.are_waiting(world.history.revision)
        world.history.compact(world.history.revision)
    assert (world.read_all(), world.ends) == ([(1, 0)], [UNAVAILABLE])


@pytest.mark.parametrize(("copies", "fanouts"), [(0, 1), (3, 0)])
def test_streams_share_a_whole_message_unless_their_copies_lack_room(copies: int, fanouts: int) -> None:
    world, clients = World(backlog_bytes_max=1 << 30), WithoutMemory(pytest.fail)
    clients.has_room, clients.copies = lambda call, size: size < 10_000_000, lambda call: copies
    world.hub.set_clients(clients)
    for call in range(1, 5):
        world.wire.open(call)
        world.hub.create(world.hub.open(call), 1, ALL)
    world.write(*[(key, VALUE) for key in KEYS])
    world.loop.settle()
    world.wire.client_reads(4)
    assert (world.wire.fanouts, len(world.wire.lines[4].read[1].events)) == (fanouts, len(KEYS))


def test_many_groups_share_the_events_of_a_revision_instead_of_copying_them() -> None:
    world = World()
    for call in range(1, 21):
        world.wire.open(call)
        world.hub.create(world.hub.open(call), 1, Shape(b"k", b"l%d" % call))
    for key in KEYS[:600]:
        world.put(key, VALUE)
    parts = {id(part): len(part) for each in world.hub._live for part in each.batches[0].parts}
    assert sum(parts.values()) < 2 * 600 * len(VALUE)


def test_a_large_live_event_waits_for_memory_and_a_small_one_does_not() -> None:
    world = World(must_wait=True)
    world.wire.open(1)
    world.hub.create(world.hub.open(1), 1, ALL)
    for value in (bytes(50_000), bytes(100_000)):
        world.put(b"k%d" % len(value), value)
        world.loop.settle()
    world.wire.client_reads(1)
    assert [len(each.events) for each in world.wire.lines[1].read] == [0, 1]
    assert world.hub.slow_watchers == 1
