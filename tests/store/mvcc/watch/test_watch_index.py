"""Who is told of a key, and in how many responses."""

from __future__ import annotations

import random

import pytest

from pyetcd.store.mvcc.watch.group import BATCH_BYTES, JOIN_PARTS, Audience, Group, Shape
from pyetcd.store.mvcc.watch.index import FROM_KEY, WatchIndex
from tests.store.mvcc.watch_fakes import World

KEYS = [bytes([letter]) for letter in b"abcdefgh"]


def covers(start: bytes, end: bytes | None, key: bytes) -> bool:
    return key == start if end is None else start <= key and (end == FROM_KEY or key < end)


@pytest.mark.parametrize("seed", range(3))
def test_the_index_holds_and_matches_what_was_added_and_not_removed(seed: int) -> None:
    chance = random.Random(seed)
    index: WatchIndex[int] = WatchIndex()
    watched: dict[int, tuple[bytes, bytes | None]] = {}
    for item in range(300):
        if watched and chance.random() < 0.4:
            gone = chance.choice(list(watched))
            index.remove(*watched.pop(gone), gone)
        else:
            start, end = sorted(chance.sample(KEYS, 2))
            watched[item] = start, chance.choice((end, end, None, FROM_KEY))
            index.add(*watched[item], item)
        assert (len(index), sorted(index)) == (len(watched), list(watched))
        for key in KEYS:
            assert sorted(index.match(key)) == [each for each, span in watched.items() if covers(*span, key)]


def test_the_events_of_one_turn_share_a_response_until_it_is_full() -> None:
    world = World(backlog_bytes_max=10 * BATCH_BYTES)
    world.wire.open(1)
    world.hub.create(world.hub.open(1), 7, Shape(b"a", None))
    for _ in range(3):
        world.put(b"a", bytes(BATCH_BYTES // 2))
    world.loop.settle()
    world.wire.client_reads(1)
    assert [len(response.events) for response in world.wire.lines[1].read if response.events] == [2, 1]


def test_the_events_of_a_batch_are_joined_once_each() -> None:
    group = Group(Audience(lambda change: None), Shape(b"a", None), 0)
    for _ in range(2 * JOIN_PARTS + 1):
        group.add(2, b"e")
    assert [len(part) for part in group.batches[0].parts] == [JOIN_PARTS, JOIN_PARTS, 1]


def test_a_notice_of_progress_follows_only_an_interval_without_events() -> None:
    world = World()
    world.wire.open(1)
    world.hub.create(world.hub.open(1), 7, Shape(b"a", None), progress_notify=True)
    world.put(b"a")
    for events_of_responses in ([0, 1], [0, 1, 0]):
        world.loop.advance(world.progress_seconds)
        world.wire.client_reads(1)
        assert [len(response.events) for response in world.wire.lines[1].read] == events_of_responses
