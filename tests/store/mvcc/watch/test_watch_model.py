"""Compares the hub with a naive model: a watcher must get what a walk over the whole history yields."""

from __future__ import annotations

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from pyetcd.store.mvcc.watch.group import Shape
from tests.support.watch_model import KEYS, Twin, small_limits

picks = st.integers(0, 3)
shapes = st.builds(
    Shape,
    st.sampled_from([b"a", *KEYS]),
    st.sampled_from([None, b"", b"b", b"e"]),
    no_put=st.sampled_from([False, False, False, True]),
    no_delete=st.sampled_from([False, False, False, True]),
    prev_kv=st.booleans(),
    fragment=st.booleans(),
)
operations = st.lists(
    st.tuples(st.sampled_from(KEYS), st.sampled_from([None, b"1", b"2", b"x" * 30])),
    min_size=1,
    max_size=6,
    unique_by=lambda operation: operation[0],
)
creates = st.tuples(
    st.just("create"), picks, shapes, st.none() | st.integers(-12, 3), st.integers(0, 4), st.booleans()
)
writes = st.tuples(st.just("write"), operations, st.sampled_from([False] * 9 + [True]))
steps = st.one_of(
    *[creates] * 5,
    *[writes] * 7,
    st.tuples(st.just("read"), picks, st.integers(1, 5)),
    *[st.tuples(st.just("turn"), st.integers(1, 2))] * 2,
    st.tuples(st.just("cancel"), picks, st.integers(-1, 3)),
    st.tuples(st.just("open")),
    st.tuples(st.just("close"), picks),
    *[st.tuples(st.just("compact"), st.integers(0, 6))] * 2,
    st.tuples(st.just("ask"), picks),
    st.tuples(st.just("settle")),
    st.tuples(st.just("disk"), st.integers(1, 4)),
    st.tuples(st.just("advance"), st.sampled_from([0.004, 0.3, 1.1])),
    st.tuples(st.just("restore"), st.integers(0, 5)),
)


def run(twin: Twin, step: tuple[object, ...]) -> None:
    match step:
        case ("create", int(pick), Shape() as shape, offset, int(chosen), bool(progress)):
            assert offset is None or isinstance(offset, int)
            twin.create(pick, shape, offset, chosen, progress)
        case ("write", list(changes), bool(bulk)):
            twin.write(changes, bulk)
        case ("read", int(pick), int(messages)):
            twin.read(pick, messages)
        case ("turn", int(count)):
            for _ in range(count):
                twin.world.loop.turn()
        case ("cancel", int(pick), int(watch_id)):
            twin.cancel(pick, watch_id)
        case ("open",):
            twin.open()
        case ("close", int(pick)):
            twin.close(pick)
        case ("compact", int(back)):
            twin.compact(back)
        case ("ask", int(pick)):
            twin.world.hub.request_progress(twin.streams[twin.stream(pick)])
        case ("settle",):
            twin.world.history.unsettled.clear()
        case ("disk", int(waits)):
            twin.world.history.waits = waits
        case ("advance", float(seconds)):
            twin.world.loop.advance(seconds)
        case ("restore", int(writes)):
            twin.world.history.unsettled.clear()
            twin.restore(writes)
        case other:
            raise AssertionError(other)


@settings(
    max_examples=200, deadline=None, suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large]
)
@given(st.integers(0, 15), st.booleans(), st.lists(steps, min_size=30, max_size=80))
def test_a_watcher_gets_every_event_once_in_order_whatever_happens(
    before: int, has_memory: bool, history: list[tuple[object, ...]]
) -> None:
    with small_limits():
        twin = Twin()
        if not has_memory:
            twin.lose_memory()
        for at in range(before):
            twin.write([(KEYS[at % 2], b"%d" % at)], bulk=False)
        for step in history:
            run(twin, step)
        twin.finish()
        twin.check()
        while twin.streams:
            twin.close(0)
        twin.world.loop.settle()
        assert twin.world.hub.watchers == 0
        assert twin.world.hub.streams == 0
