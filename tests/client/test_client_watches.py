"""Watches deliver every event once, or say why they cannot."""

from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing

import pytest

import pyetcd
from pyetcd.client.blocking.balancer import Balancer
from pyetcd.client.blocking.watch_stream import reports_progress_in_order
from pyetcd.client.config import Config
from pyetcd.client.txn import put, when
from tests.client.client_harness import PATIENCE, only_pyetcd, prefer
from tests.interop.servers import Etcd
from tests.support.waiting import until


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
        monkeypatch.setattr(f"pyetcd.client.{kind}.watch_stream.PROGRESS_SECONDS", 0.02)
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
def test_the_verdict_on_a_silent_member_wakes_its_watches(connect, relays, other, monkeypatch):
    for kind in ("aio", "blocking"):
        monkeypatch.setattr(f"pyetcd.client.{kind}.watch.WAIT_SECONDS", 10 * PATIENCE)
    client = connect([relay.url for relay in relays], failover_timeout=30 * PATIENCE)
    prefer(client, relays[0].url)
    watch, balancer = client.watch("k"), client._connection.balancer
    relays[0].silent = True
    revision = other.put("k", "v").revision
    with ThreadPoolExecutor() as pool, closing(watch):
        reading = pool.submit(watch.next, 10 * PATIENCE)
        assert not wait([reading], 0.1).done
        balancer.step_seconds = 0.05  # for the next call; the watch has gone to sleep with the long step
        client.get("k")
        assert reading.result(PATIENCE).revision == revision


def test_idle_watches_share_one_probe_per_step_unless_other_replies_show_a_leader(monkeypatch):
    now, checks = [100.0], []
    monkeypatch.setattr("pyetcd.client.blocking.balancer.monotonic", lambda: now[0])
    monkeypatch.setattr("pyetcd.client.blocking.runtime.spawn", lambda work, name: work())
    monkeypatch.setattr(Balancer, "_find_better", lambda *_: checks.append(now[0]))
    balancer = Balancer(Config("127.0.0.1:1,127.0.0.1:2", {}))
    for _ in range(16):
        now[0] += 0.125
        if 101 < now[0] <= 101.5:
            balancer.current.had_leader_at = now[0]
        waits = {balancer.watch_over(balancer.current, heard_at=100.0) for _ in range(10)}
        assert waits <= {0.125, 0.25}
    assert checks == [100.25, 100.5, 100.75, 101.0, 101.75, 102.0]


@only_pyetcd
def test_a_watch_notices_a_cluster_that_went_back(connect, relay, other, tmp_path):
    other.put("k", "v")
    watch = connect(relay.url).watch("k")
    with closing(Etcd(tmp_path, unsafe_no_fsync="true")) as empty:
        relay.port = empty.port
        relay.cut()
        with pytest.raises(pyetcd.FutureRevision, match="restored"):
            next(watch)


@only_pyetcd
def test_a_watch_refuses_another_cluster_that_is_further_ahead(connect, relay, other, tmp_path):
    client = connect(relay.url)
    watch, late = client.watch("k"), client.watch("k")
    with closing(Etcd(tmp_path, unsafe_no_fsync="true")) as stranger:
        while (revision := stranger.put(b"k", b"foreign")) < watch.revision + 3:
            pass
        relay.port = stranger.port
        relay.cut()
        with pytest.raises(pyetcd.ClusterChanged, match="now serves cluster"):
            next(watch)
        client.compact(revision)  # as after a restore with --mark-compacted
        with pytest.raises(pyetcd.Compacted):
            next(late)
