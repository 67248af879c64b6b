"""A stream may move only if Go's client would resume each of its watchers exactly."""

from __future__ import annotations

import pytest

from pyetcd.store.mvcc.watch.group import Shape, WatchStream
from pyetcd.store.mvcc.watch.resuming import CHANGES_MAX
from tests.store.mvcc.watch_fakes import World

KEY = Shape(b"k", None)


def watch(world: World, shape: Shape = KEY, **options: int) -> WatchStream:
    world.wire.open(1)
    stream = world.hub.open(1)
    world.hub.create(stream, 0, shape, **options)
    world.loop.settle()
    return stream


def notices(world: World) -> list[tuple[int, int]]:
    world.wire.client_reads(1)
    responses = world.wire.lines[1].read
    return [(each.watch_id, each.header.revision) for each in responses if not (each.events or each.created)]


@pytest.mark.parametrize(
    ("shape", "moves"),
    [
        (KEY, False),
        (Shape(b"a", b"z"), False),
        (Shape(b"k", b""), False),
        (Shape(b"k", None, no_delete=True), False),
        (Shape(b"k", None, no_put=True), True),
        (Shape(b"a", None), True),
        (Shape(b"a", b"k"), True),
        (Shape(b"l", b""), True),
    ],
)
def test_a_watcher_without_events_stays_if_it_would_get_an_earlier_one(shape: Shape, moves: bool) -> None:
    world = World()
    world.put(b"k")
    stream = watch(world, shape)
    world.put(b"0")
    assert world.hub.confirm_progress(stream) == moves
    assert world.hub.confirm_progress(stream, skips_repeats=True)
    assert notices(world) == []


def test_a_watcher_stays_if_the_revision_of_its_creation_is_too_large_to_search() -> None:
    world = World()
    world.write(*((b"%d" % number, b"") for number in range(CHANGES_MAX)), (b"k", b""))
    assert not world.hub.confirm_progress(watch(world))


@pytest.mark.parametrize(
    ("start_revision", "second_key", "resumes_at"), [(0, b"a", 2), (3, b"a", 3), (0, b"k", 4)]
)
def test_a_watcher_stays_once_it_would_resume_at_a_compacted_revision(
    start_revision: int, second_key: bytes, resumes_at: int
) -> None:
    world = World()
    world.put(b"a")
    stream = watch(world, start_revision=start_revision)
    for key in (second_key, b"a", b"a"):
        world.put(key)
    world.history.compact(resumes_at)
    assert world.hub.confirm_progress(stream)
    world.history.compact(resumes_at + 1)
    assert not world.hub.confirm_progress(stream, skips_repeats=True)


def test_a_notice_is_sent_only_when_the_whole_stream_can_move() -> None:
    world = World()
    stream = watch(world)
    world.hub.create(stream, 5, Shape(b"quiet", None), progress_notify=True)
    world.history.compact(world.put(b"a"))
    assert not world.hub.confirm_progress(stream)
    revision = world.put(b"k")
    assert world.hub.confirm_progress(stream)
    assert notices(world) == [(5, revision)]


def test_a_watcher_resumes_at_the_progress_that_its_client_has_requested() -> None:
    world = World()
    stream = watch(world)
    world.history.compact(world.put(b"a"))
    world.hub.request_progress(stream)
    assert world.hub.confirm_progress(stream)
    world.put(b"k")
    world.hub.request_progress(stream)
    assert not world.hub.confirm_progress(stream), "a client of 3.5.0 would get that event again"
