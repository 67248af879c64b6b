"""A mirror shows the store's state at its revision, and its changes add up to that state.

`MIRROR_SEED` and `MIRROR_STEPS` choose another random run.
"""

import asyncio
import os
import pickle
import queue
import random
import threading
import weakref
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

import pyetcd
from pyetcd.client.blocking.mirror_state import MirrorState
from pyetcd.client.mirrored import difference
from pyetcd.client.txn import delete, put, when
from tests.client.client_harness import PATIENCE, backed_up, only_pyetcd
from tests.support.waiting import until

SEED = int(os.environ.get("MIRROR_SEED", "1"))
STEPS = int(os.environ.get("MIRROR_STEPS", "300"))


def stored(client, prefix="a/"):
    return {item.key: item for item in client.list(prefix)}


def summary(change):
    return [(event.type, event.key_text, event.text) for event in change.events]


def replay(change, state):
    for event in change.events:
        assert event.previous == state.get(event.key)
        if event.type == "put":
            state[event.key] = event.kv
        else:
            del state[event.key]


@only_pyetcd
def test_a_mirror_is_an_ordered_read_only_mapping(other):
    for key in ("a/2", b"a/\xff", "b"):
        other.put(key, "")
    with other.mirror("a/", page_size=1) as mirror:
        before, values = mirror.snapshot(), mirror.values()
        assert mirror.wait_revision(other.put("a/1", "é").revision, PATIENCE)
        assert (len(before), len(values), len(mirror)) == (2, 2, 3)
    assert not mirror.connected
    assert list(mirror) == [b"a/1", b"a/2", b"a/\xff"]
    assert mirror == stored(other) == pickle.loads(pickle.dumps(mirror.snapshot()))
    assert [key in mirror for key in ("a/1", b"a/2", "b", 1)] == [True, True, False, False]
    assert (mirror["a/1"].text, mirror.get_text("a/2", "none"), mirror.get_text("b", "none")) == (
        "é",
        "",
        "none",
    )
    with pytest.raises(KeyError):
        mirror["b"]
    with pytest.raises(TypeError):
        mirror["a/1"] = "v"
    with pytest.raises(TypeError, match="only with asyncio"):
        other.mirror(on_change=asyncio.sleep)


def test_a_mirror_equals_the_store_under_random_writes_cuts_and_compactions(connect, relay, other):
    draw = random.Random(SEED)
    keys = [f"{prefix}/{number}" for prefix in "aab" for number in range(12)]
    mirror = connect(relay.url).mirror("a/", page_size=3)
    changes, revision, compacted = mirror.changes(), mirror.revision, mirror.revision
    history = {revision: {}}  # as the store has answered, since a compaction removes its own
    for step in range(STEPS):
        (action,) = draw.choices(["write", "cut", "outage", "compact", "catch up"], [75, 3, 8, 10, 4])
        if action == "write":
            chosen = sorted(set(draw.sample(keys, draw.randint(1, 5))))
            writes = [put(key, str(step)) if draw.random() < 0.7 else delete(key) for key in chosen]
            revision = other.txn(when().then(*writes)).revision
            history[revision] = stored(other)
        elif action in ("cut", "outage"):
            relay.cut(down=action == "outage")
        elif action == "compact" and compacted < revision:
            compacted = draw.choice([revision, draw.randint(compacted + 1, revision)])
            other.compact(compacted)
        elif action == "catch up":
            relay.down = False
            assert mirror.wait_revision(revision, PATIENCE)
        snapshot = mirror.snapshot()
        assert snapshot == history[snapshot.revision], f"step {step}"
    relay.down = False
    assert mirror.wait_revision(revision, PATIENCE)

    state, reached = {}, min(history)
    while change := changes.next(0):
        if not change.merged:
            assert all(history[skipped] == state for skipped in range(reached, change.revision))
        replay(change, state)
        reached = change.revision
        assert state == history[reached]
    assert state == mirror.snapshot() == stored(other)


@only_pyetcd
@pytest.mark.parametrize(
    "read", [len, lambda mirror: len(mirror.snapshot()), lambda mirror: mirror["b"].version + 1]
)
def test_a_reader_waits_for_the_second_half_of_a_transaction(read, other, monkeypatch):
    apply, readings = MirrorState.apply, queue.SimpleQueue()

    def with_a_read_halfway(events):
        for event in events:
            yield event
            if event.key == b"a":
                reading = pool.submit(read, mirror)
                wait([reading], 0.1)
                readings.put(reading)

    monkeypatch.setattr(
        MirrorState, "apply", lambda self, at, events: apply(self, at, with_a_read_halfway(events))
    )
    with ThreadPoolExecutor() as pool, other.mirror() as mirror:
        other.txn(when().then(put("a", "v"), put("b", "v")))
        assert readings.get(timeout=PATIENCE).result() == 2


def test_an_outage_merges_changes_only_if_they_are_compacted(connect, relay, other):
    other.put("a/old", "v")
    mirror = connect(relay.url).mirror("a/")
    changes = mirror.changes()
    assert mirror.connected
    assert summary(next(changes)) == [("put", "a/old", "v")]
    relay.cut(down=True)
    until(lambda: not mirror.connected)
    revisions = [other.put("a/k", text).revision for text in "12"]
    assert not mirror.wait_revision(revisions[0], 0.01)
    relay.down = False
    for revision in revisions:
        change = changes.next(PATIENCE)
        assert (change.revision, change.merged) == (revision, False)
    assert mirror.connected

    relay.cut(down=True)
    other.delete("a/old")
    other.compact([other.put("a/k", text).revision for text in "34"][-1])
    relay.down = False
    change = changes.next(PATIENCE)
    assert (change.merged, summary(change)) == (True, [("put", "a/k", "4"), ("delete", "a/old", "")])


@only_pyetcd
def test_each_change_of_the_connection_is_reported_but_not_the_close(connect, relay, other, caplog):
    def report(is_connected):
        states.put(is_connected)
        raise ValueError("a bug")

    states = queue.SimpleQueue()
    with connect(relay.url).mirror(on_connected=report):
        assert states.get(timeout=PATIENCE) is True
        relay.cut(down=True)
        assert states.get(timeout=PATIENCE) is False
        relay.down = False
        assert states.get(timeout=PATIENCE) is True
    until(lambda: caplog.text.count("on_connected of the mirror of b'' has failed") == 3)
    assert states.empty()


@only_pyetcd
def test_a_watch_that_a_member_never_creates_is_asked_for_again(connect, relay, other, monkeypatch):
    mirror, ignored = connect(relay.url, timeout=0.5, dial_timeout=0.5).mirror(timeout=PATIENCE), []
    for kind in ("aio", "blocking"):
        monkeypatch.setattr(f"pyetcd.client.{kind}.watch_stream.WatchStream._sort", ignored.append)
    relay.cut()
    until(lambda: ignored)
    assert not mirror.connected
    monkeypatch.undo()
    assert mirror.wait_revision(other.put("k", "v").revision, PATIENCE)


@only_pyetcd
def test_a_load_starts_again_after_a_compaction_between_its_pages(other, monkeypatch):
    def range_and_compact(*arguments, **options):
        monkeypatch.undo()
        page = other.range(*arguments, **options)
        other.compact(other.put("a/1", "new").revision)
        return page

    other.txn(when().then(put("a/1", "v"), put("a/2", "v")))
    monkeypatch.setattr(other, "range", range_and_compact)
    assert [item.text for item in other.mirror("a/", page_size=1).values()] == ["new", "v"]


@only_pyetcd
def test_a_load_ends_although_a_compaction_follows_each_page(other, monkeypatch):
    read, pages = other.range, []

    def range_and_compact(*arguments, **options):
        pages.append(read(*arguments, **options))
        assert len(pages) < 10
        other.compact(other.put("b", "v").revision)
        return pages[-1]

    other.txn(when().then(*[put(f"a/{number}", "v") for number in range(20)]))
    monkeypatch.setattr(other, "range", range_and_compact)
    assert len(other.mirror("a/", page_size=1)) == 20


@pytest.mark.parametrize("later_writes", [0, 5], ids=["still behind", "ahead again"])
def test_a_mirror_follows_a_restore_that_keeps_the_cluster_id(
    later_writes, connect, relay, other, server, tmp_path
):
    other.put("a/k", "backed up")
    restore = backed_up(server, tmp_path)
    server.put(b"a/k", b"lost")
    server.put(b"a/lost", b"lost")
    mirror = connect(relay.url).mirror("a/")
    changes, state = mirror.changes(), {}
    relay.cut(down=True)
    restore()
    for _ in range(later_writes):
        server.put(b"a/new", b"v")
    assert not mirror.wait_revision(mirror.revision - 1, 0.01)  # that may be a write that it does not show
    relay.down = False
    for _ in range(2):
        replay(changes.next(PATIENCE), state)
    assert state == mirror.snapshot() == stored(other)
    assert mirror.get_text("a/k") == "backed up"
    assert server.put(b"a/k", b"next") == changes.next(PATIENCE).revision


def test_a_revision_of_other_keys_is_reached_but_no_future_one(client, other, monkeypatch):
    for kind in ("aio", "blocking"):
        monkeypatch.setattr(f"pyetcd.client.{kind}.watch_stream.PROGRESS_SECONDS", 10 * PATIENCE)
    mirror = client.mirror("a/")
    revision = other.put("b", "v").revision
    assert mirror.wait_revision(revision, PATIENCE)
    assert not mirror.wait_revision(revision + 1, 0.05)


@only_pyetcd
def test_a_mirror_waits_for_the_cluster_as_long_as_it_is_told(connect, relay, other):
    other.put("k", "v")
    relay.down = True
    with pytest.raises(pyetcd.Unavailable):
        connect(relay.url, timeout=100 * PATIENCE).mirror(timeout=0.05)
    with ThreadPoolExecutor() as pool:
        starting = pool.submit(connect(relay.url, timeout=0.05).mirror, timeout=PATIENCE)
        assert not wait([starting], 0.3).done
        relay.down = False
        assert starting.result().get_text("k") == "v"


@only_pyetcd
@pytest.mark.parametrize(
    ("connect", "error"),
    [
        ("blocking", ValueError),
        ("blocking", SystemExit),
        ("asyncio", ValueError),
        ("asyncio", asyncio.CancelledError),
    ],
    indirect=["connect"],
)
def test_a_callback_that_raises_is_logged_and_gets_the_next_change(error, client, caplog):
    seen = []

    def fail(change):
        seen.append(summary(change))
        raise error("a bug")

    client.mirror(on_change=fail)
    revision = client.put("k", "v").revision
    until(lambda: f"has failed at revision {revision}" in caplog.text)
    assert seen == [[], [("put", "k", "v")]]
    assert f"{error.__name__}: a bug" in caplog.text


@only_pyetcd
def test_the_end_of_the_event_loop_cancels_a_callback(server, caplog):
    async def main():
        async def stall(change):
            tasks.put_nowait(asyncio.current_task())
            await asyncio.Event().wait()

        tasks = asyncio.Queue()
        async with pyetcd.connect_async(server.client_url, timeout=PATIENCE) as client:
            await client.mirror(on_change=stall)
            return await tasks.get()

    assert asyncio.run(main()).cancelled()
    assert "has failed" not in caplog.text


@only_pyetcd
def test_a_new_reader_does_not_hold_the_mirror_up_and_a_closed_one_keeps_nothing(other, monkeypatch):
    def after_a_change(*arguments):
        monkeypatch.undo()
        assert mirror.wait_revision(other.put("k", "v").revision, PATIENCE)
        return difference(*arguments)

    mirror = other.mirror()
    monkeypatch.setattr("pyetcd.client.blocking.mirror_state.difference", after_a_change)
    changes = mirror.changes()
    assert [summary(changes.next(PATIENCE)) for _ in range(2)] == [[], [("put", "k", "v")]]
    backlog = weakref.ref(changes._backlog)
    changes.close()
    until(lambda: backlog() is None)


@only_pyetcd
def test_a_slow_callback_delays_nothing_and_is_told_what_was_merged(other, monkeypatch):
    monkeypatch.setattr("pyetcd.client.mirrored.BACKLOG_BYTES_MAX", 1)
    resume, seen, state = threading.Event(), [], {}
    other.put("a/old", "v")
    mirror = other.mirror("a/", on_change=lambda change: resume.wait(PATIENCE) and seen.append(change))
    for key in ("a/k", "a/k", "a/old", "a/brief", "a/k"):
        other.put(key, "v")
    assert mirror.wait_revision(other.txn(when().then(delete("a/old"), delete("a/brief"))).revision, PATIENCE)
    assert seen == []
    resume.set()
    until(lambda: len(seen) == 3)
    other.put("a/k", "caught up")
    until(lambda: len(seen) == 4)
    assert [change.merged for change in seen] == [True, False, True, False]
    for change in seen:
        replay(change, state)
    assert state == stored(other)


@only_pyetcd
def test_closing_the_changes_the_mirror_or_the_client_ends_the_waits(client):
    with ThreadPoolExecutor() as pool:
        for closed in range(3):
            mirror = client.mirror()
            changes = mirror.changes()
            next(changes)
            reading, waiting = pool.submit(list, changes), pool.submit(mirror.wait_revision, 1 << 60)
            (changes, mirror, client)[closed].close()
            assert reading.result(PATIENCE) == []
        assert waiting.result(PATIENCE) is False


@only_pyetcd
def test_an_asyncio_mirror_must_be_awaited_and_awaits_its_callback(server, other):
    async def main():
        async with pyetcd.connect_async(server.client_url, timeout=PATIENCE) as client:
            seen = asyncio.Queue()
            mirror = client.mirror(on_change=seen.put)
            with pytest.raises(RuntimeError, match="must be awaited"):
                mirror.get("k")
            await asyncio.gather(mirror, client.mirror("other/"))
            await client.put("k", "v")
            assert [summary(await seen.get()) for _ in range(2)] == [[], [("put", "k", "v")]]

    asyncio.run(asyncio.wait_for(main(), PATIENCE))
