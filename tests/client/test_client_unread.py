"""The buffers of a client's watches share one bound fairly."""

import tracemalloc

import pytest

from pyetcd.client import unread
from pyetcd.client.codec import WatchResponse, field_bytes, numbered
from pyetcd.client.unread import Budget, Buffer

BOUND = 100_000


@pytest.fixture
def budget(monkeypatch):
    monkeypatch.setattr(unread, "CLIENT_BYTES_MAX", BOUND)
    return Budget()


def response(revision, value_bytes=9000, events=1):
    record = field_bytes(1, b"k") + numbered(3, revision) + field_bytes(5, bytes(value_bytes))
    return WatchResponse(field_bytes(11, field_bytes(2, record)) * events)


def fill(buffer, **shape):
    revision = 0
    while not buffer.is_cut:
        revision += 10
        buffer.put(response(revision, **shape))


def progress(revision):
    return WatchResponse(field_bytes(1, numbered(3, revision)))


def read(buffer):
    """Return the revisions of the events, and those of progress as text."""
    return [
        each.events[0].revision if each.events else str(each.revision) for each in iter(buffer.take, None)
    ]


def test_a_late_watch_gets_its_share_from_one_that_has_taken_more(budget):
    early = Buffer(budget)
    fill(early)
    late = Buffer(budget)
    fill(late)
    assert budget.size_bytes <= BOUND
    assert read(early) == read(late) == [10, 20, 30, 40, 50, "59"]


def test_progress_never_passes_a_lost_event(budget):
    early = Buffer(budget)
    for revision in range(1, 11):
        early.put(response(revision))
    early.put(progress(100))
    Buffer(budget).put(response(1))
    early.put(progress(200))
    assert read(early) == [1, 2, 3, 4, 5, "5"]


def test_only_a_reader_that_has_asked_gets_a_response_beyond_the_bound(budget):
    asking, idle, other = Buffer(budget), Buffer(budget), Buffer(budget)
    assert asking.take() is None
    for buffer in (asking, idle):
        buffer.put(response(7, 2 * BOUND))
    other.put(response(8))
    assert (read(asking), read(idle), read(other)) == ([7], ["6"], [8])


def test_a_reader_that_subscribes_again_gets_the_events_that_come_with_the_confirmation(budget):
    buffer, created, large = Buffer(budget), WatchResponse(numbered(3, 1)), response(7, 2 * BOUND)
    assert buffer.take() is None
    buffer.put(created)
    buffer.put(large)
    Buffer(budget).put(response(8))
    assert [*iter(buffer.take, None)] == [created, large]


def test_a_closed_buffer_leaves_its_room_to_the_others(budget):
    closed = Buffer(budget)
    fill(closed)
    closed.close()
    closed.close()
    buffer = Buffer(budget)
    fill(buffer)
    assert len(read(buffer)) == 11
    assert budget.size_bytes == 0


@pytest.mark.parametrize("events", [1, 50])
def test_the_bound_covers_pythons_objects_for_small_events(budget, events):
    tracemalloc.start()
    try:
        fill(Buffer(budget), value_bytes=1, events=events)
        held_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert held_bytes <= BOUND
