"""Watches deliver every event once, or say why they cannot."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from client_harness import PATIENCE, only_pyetcd, prefer, until
from servers import Etcd

import pyetcd
from pyetcd.client.blocking.watch import reports_progress_in_order
from pyetcd.client.txn import put, when


def test_a_watch_starts_at_once_and_honors_its_options(client):
    client.put("a/1", "before")
    everything, deletions = client.watch("a/", prefix=True, previous=True), client.watch("a/1", only="delete")
    assert everything.next(0) is None
    revision = client.txn(when().then(put("a/1", "x"), put("a/2", "y"), put("b", "z"))).revision
    event = next(everything)
    assert (event.type, event.key, event.text, event.previous.text) == ("put", b"a/1", "x", "before")
    assert everything.revision == revision - 1
    assert [event.key for event in everything.batch()] == [b"a/2"]
    assert everything.revision == revision
    client.delete("a/1")
    event = next(deletions)
    assert (event.type, event.revision) == ("delete", revision + 1)


def test_state_and_changes_join_up_while_connections_break(connect, relay, other):
    client = connect(relay.url)
    with ThreadPoolExecutor() as pool:
        writing = pool.submit(lambda: [other.put(f"{n:03}", str(n)) for n in range(100)])
        items, watch = client.list_and_watch()
        seen = [int(item.value) for item in items]
        while len(seen) < 100:
            if len(seen) % 20 == 0:
                relay.cut()
            seen.append(int(next(watch).value))
        writing.result()
    relay.cut()
    other.put("last", "100")
    assert [*seen, int(next(watch).value)] == list(range(101))


@pytest.mark.parametrize("server", ["pyetcd", "etcd3.5"], indirect=True)  # 3.7 takes 5 s to stop
def test_a_watch_that_has_seen_no_event_survives_a_restart(client, server):
    watch = client.watch("k")
    server.restart()
    revision = server.put(b"k", b"v")
    assert next(watch).revision == revision


def test_a_compaction_names_the_revision_to_go_on_from(connect, relay, other):
    client = connect(relay.url)
    watch = client.watch("k")
    relay.cut()
    revisions = [other.put("k", text).revision for text in "abc"]
    other.compact(revisions[1])
    for _ in range(2):
        with pytest.raises(pyetcd.Compacted, match=f"go on from {revisions[1]}") as raised:
            next(watch)
    assert next(client.watch("k", start_revision=raised.value.revision)).text == "b"


@pytest.mark.parametrize("server", ["pyetcd", "etcd3.7"], indirect=True)
def test_a_quiet_watch_keeps_up_with_compactions(connect, relay, other, monkeypatch):
    for kind in ("aio", "blocking"):
        monkeypatch.setattr(f"pyetcd.client.{kind}.watch.PROGRESS_SECONDS", 0.02)
    watch = connect(relay.url).watch("quiet")
    revision = [other.put("busy", text).revision for text in "abc"][-1]
    until(lambda: watch.next(0) is None and watch.revision == revision)
    other.compact(revision)
    relay.cut()
    other.put("quiet", "v")
    assert next(watch).text == "v"


def test_progress_is_not_requested_where_it_may_overtake_events():
    assert all(map(reports_progress_in_order, ["3.4.31", "3.5.13", "3.6.0-rc.1", "3.10.0"]))
    assert not any(map(reports_progress_in_order, ["", "3.4.30", "3.5.1", "unknown"]))


def test_closing_wakes_a_reader(client):
    with ThreadPoolExecutor() as pool:
        watches = [client.watch("k"), client.watch("k")]
        readers = [pool.submit(list, watch) for watch in watches]
        watches[0].close()
        assert readers[0].result(PATIENCE) == []
        client.close()
        assert readers[1].result(PATIENCE) == []


@only_pyetcd
def test_a_watch_leaves_a_silent_member_even_if_it_is_only_polled(connect, relays, other):
    client = connect([relay.url for relay in relays], failover_timeout=0.15)
    prefer(client, relays[0].url)
    watch = client.watch("k")
    relays[0].silent = True
    other.put("k", "v")
    until(lambda: watch.next(0))


@only_pyetcd
def test_a_watch_notices_a_cluster_that_went_back(connect, relay, other, tmp_path):
    other.put("k", "v")
    watch = connect(relay.url).watch("k")
    with closing(Etcd(tmp_path, unsafe_no_fsync="true")) as empty:
        relay.port = empty.port
        relay.cut()
        with pytest.raises(pyetcd.FutureRevision, match="restored"):
            next(watch)
