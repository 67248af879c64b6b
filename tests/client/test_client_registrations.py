"""A registration keeps its key, and never touches one that another process has taken."""

import asyncio
import queue
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing
from pathlib import Path
from tempfile import mkdtemp

import pytest

import pyetcd
from pyetcd.client.aio import leases as aio_leases
from pyetcd.client.blocking import leases as blocking_leases
from pyetcd.client.blocking.runtime import _WORKERS_MAX
from pyetcd.client.blocking.workers import IDLE_MAX, Job
from tests.client.client_harness import PATIENCE, backed_up, only_pyetcd, sibling_of
from tests.support.real_time import again_if_late, within
from tests.support.waiting import until, until_async

LONG = 600


def lose_only_in_the_client(lease):
    """Do what a server does that reports a lease as expired before it has revoked it."""
    aio_leases.report_expiry([lease])
    blocking_leases.report_expiry([lease])


def test_the_key_comes_back_with_its_latest_value_until_the_block_ends(client, other):
    with client.register("k", "first", ttl=LONG) as registration:
        assert registration.registered
        assert other.get_text("k") == "first"
        assert registration.update("second")
        other.leases.revoke(other.get("k").lease)
        assert until(lambda: other.get_text("k")) == "second"
        other.delete("k")
        assert until(lambda: other.get_text("k")) == "second"
    assert not registration.registered
    assert not other.exists("k")
    with pytest.raises(RuntimeError, match="is closed"):
        registration.update("late")
    with pytest.raises(RuntimeError, match="is closed"), registration:
        pass
    client.register("k", "v", ttl=LONG)
    client.close()
    assert not other.exists("k")


def test_a_taken_key_is_left_alone_until_it_is_free(client, other, caplog):
    with client.register("k", "ours", ttl=LONG) as registration:
        other.put("k", "theirs", ttl=LONG)
        until(lambda: not registration.registered)
        assert not registration.update("newer")
        assert "belongs to someone else" in caplog.text
        assert other.delete("k", previous=True).previous[0].text == "theirs"
        assert until(lambda: other.get_text("k")) == "newer"
        other.put("k", "theirs again")
    assert other.get_text("k") == "theirs again"


@only_pyetcd
def test_a_write_that_arrives_late_does_not_replace_a_rival(other, monkeypatch):
    def after_a_rival(*arguments, **options):
        monkeypatch.undo()
        other.put("k", "theirs")
        return other.txn(*arguments, **options)

    with other.register("k", "ours", ttl=LONG) as registration:
        monkeypatch.setattr(other, "txn", after_a_rival)
        assert not registration.update("late")
    assert other.get_text("k") == "theirs"


@only_pyetcd
def test_the_key_moves_without_a_gap_from_a_lease_that_the_server_still_has(client, other, monkeypatch):
    for kind in ("aio", "blocking"):
        monkeypatch.setattr(f"pyetcd.client.{kind}.registration.CHECK_SECONDS", 0.05)
    with client.register("k", "v", ttl=LONG), other.watch("k") as watch:
        lease = other.get("k").lease
        lose_only_in_the_client(lease)
        event = watch.next(PATIENCE)
        assert event.type == "put"
        assert event.kv.lease not in (0, lease)
    assert not other.exists("k")


@only_pyetcd
def test_a_first_write_without_an_answer_is_recognized(connect, relay, other):
    relay.mute_after = b"unconfirmed"
    with ThreadPoolExecutor() as pool:
        starting = pool.submit(connect(relay.url).register, "k", "unconfirmed", ttl=LONG, timeout=PATIENCE)
        until(lambda: other.exists("k"))
        relay.cut()
        starting.result().close()
    assert not other.exists("k")


@only_pyetcd
def test_an_update_outlasts_an_outage_but_not_a_refusal(connect, relay, other):
    with connect(relay.url).register("k", "first", ttl=LONG) as registration:
        relay.cut(down=True)
        assert not registration.update("second", timeout=0.05)
        relay.down = False
        until(lambda: other.get_text("k") == "second")
        with pytest.raises(pyetcd.InvalidRequest, match="too large"):
            registration.update(bytes(1600_000))
        other.delete("k")
        assert until(lambda: other.get_text("k")) == "second"


@pytest.mark.parametrize("size", [1600_000, 3000_000], ids=["for etcd", "for gRPC"])
def test_a_postponed_value_that_is_too_large_does_not_keep_the_key_away(size, client, other, caplog):
    with client.register("k", "first", ttl=LONG) as registration:
        assert registration.update("second")
        other.put("k", "theirs")
        assert not registration.update(bytes(size))
        other.delete("k")
        assert until(lambda: other.get_text("k")) == "second"
        assert "keeps its former value" in caplog.text


@only_pyetcd
def test_an_update_that_a_restore_has_undone_is_repeated(connect, relay, other, server, tmp_path):
    with connect(relay.url).register("k", "first", ttl=LONG) as registration:
        restore = backed_up(server, tmp_path)
        until(lambda: registration.update("second"))
        relay.cut(down=True)
        restore()
        for _ in range(5):
            server.put(b"other", b"v")
        assert other.get_text("k") == "first"
        relay.down = False
        until(lambda: other.get_text("k") == "second")


@only_pyetcd
def test_the_start_waits_for_the_cluster_and_a_predecessor_as_long_as_it_is_told(connect, relay, other):
    other.put("k", "predecessor", ttl=LONG)
    relay.down = True
    with pytest.raises(pyetcd.Unavailable):
        connect(relay.url, timeout=100 * PATIENCE).register("k", "v", timeout=0)
    with ThreadPoolExecutor() as pool:
        starting = pool.submit(connect(relay.url, timeout=0.1).register, "k", "v", ttl=LONG, timeout=PATIENCE)
        assert not wait([starting], 1.2).done  # longer than one attempt
        relay.down = False
        until(
            lambda: isinstance(pool.submit(other.register, "k", "v", timeout=0).exception(), pyetcd.Conflict)
        )
        assert other.delete("k", previous=True).previous[0].text == "predecessor"
        assert starting.result().registered
        assert other.get_text("k") == "v"


@pytest.mark.parametrize("connect", ["blocking"], indirect=True)
@only_pyetcd
def test_the_key_stays_through_a_long_restart_of_a_full_cluster(connect, server, tmp_path):
    @again_if_late
    def attempt():
        states = queue.SimpleQueue()
        with closing(sibling_of(server, Path(mkdtemp(dir=tmp_path)), quota_backend_bytes=1 << 20)) as full:
            client = connect(full.client_url)
            client.register("k", "v", ttl=3, on_registered=states.put)
            item = client.get("k")
            with pytest.raises(pyetcd.NoSpace):
                client.put("large", bytes(1 << 20))
            full.stop()
            assert [states.get(timeout=PATIENCE) for _ in range(2)] == [True, False]
            full.start()
            with within(3):
                until(states.qsize, seconds=10)
                assert (states.get(), client.get("k")) == (True, item)
            client.close()

    attempt()


@only_pyetcd
def test_callbacks_follow_the_connection_and_the_key(connect, relay, other):
    connected, registered = queue.SimpleQueue(), queue.SimpleQueue()
    registration = connect(relay.url).register(
        "k", "v", ttl=LONG, on_connected=connected.put, on_registered=registered.put
    )
    assert registration.connected
    relay.cut(down=True)
    assert [connected.get(timeout=PATIENCE) for _ in range(2)] == [True, False]
    assert registration.registered
    other.delete("k")
    relay.down = False
    assert connected.get(timeout=PATIENCE) is True
    assert [registered.get(timeout=PATIENCE) for _ in range(3)] == [True, False, True]


@only_pyetcd
def test_a_registration_ends_with_its_event_loop(server, other):
    async def main():
        return await client.register("k", "v", ttl=LONG)

    client = pyetcd.connect_async(server.client_url, timeout=PATIENCE)
    registration = asyncio.run(main())
    assert (registration.registered, registration.connected) == (False, False)
    asyncio.run(client.close())
    assert not other.exists("k")


@only_pyetcd
def test_an_update_in_a_later_event_loop_keeps_the_key_again(server, other):
    async def first():
        return await client.register("k", "first", ttl=LONG)

    async def second():
        async with client:
            assert await registration.update("second")
            assert registration.registered
            assert other.get("k").lease != unrenewed
            await client.delete("k")
            await until_async(lambda: other.get_text("k") == "second")

    client = pyetcd.connect_async(server.client_url, timeout=PATIENCE)
    registration = asyncio.run(first())
    unrenewed = other.get("k").lease
    asyncio.run(second())


@only_pyetcd
def test_many_registrations_share_a_few_threads_but_no_lease(relay, other):
    def new_threads():
        return [each.name for each in set(threading.enumerate()) - before if each.name != "pyetcd-streams"]

    before, resume = set(threading.enumerate()), threading.Event()
    with pyetcd.connect(relay.url, timeout=PATIENCE) as client:
        for number in range(200):
            client.register(f"web/{number}", "v", ttl=LONG, on_connected=lambda _: resume.wait(PATIENCE))
        assert len({item.lease for item in other.list()}) == 200
        relay.cut()
        other.delete("web/", prefix=True)
        until(lambda: other.count() == 200)  # although all callbacks are stuck
        assert len(new_threads()) < 16
        resume.set()
    until(lambda: not new_threads(), details=new_threads)


@only_pyetcd
def test_work_is_done_on_time_although_the_idle_workers_wait_for_later_work(other):
    def end_last():
        job.work = repeated.set
        together.wait(PATIENCE)
        until(lambda: len(job._workers._idle) == IDLE_MAX)
        job.run_in(0.2)

    together, repeated = threading.Barrier(2), threading.Event()
    later, brief, job = (Job(other._connection, "test", work) for work in (list, together.wait, end_last))
    later.run_in(LONG)
    brief.run_in(0)
    job.run_in(0)
    try:
        assert repeated.wait(PATIENCE)
    finally:
        later.cancel()


@only_pyetcd
def test_a_registration_works_after_the_program_has_cancelled_all_tasks(server, other):
    async def main():
        async with pyetcd.connect_async(server.client_url, timeout=PATIENCE) as client:
            earlier = await client.register("earlier", "v", ttl=LONG)
            await until_async(lambda: earlier._upkeep._workers._idle)
            tasks = asyncio.all_tasks() - {asyncio.current_task()}
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
            async with client.register("k", "v", ttl=LONG):
                await client.delete("k")
                await until_async(lambda: other.exists("k"))

    asyncio.run(main())


@only_pyetcd
def test_slow_renewals_get_more_threads(other, monkeypatch):
    def renew_from_afar(*arguments):
        ttl = renew(*arguments)
        under_way.append(None)
        time.sleep(0.5)
        under_way.pop()
        return ttl

    renew, under_way = blocking_leases.Leases._renew, []
    monkeypatch.setattr(blocking_leases.Leases, "_renew", renew_from_afar)
    for number in range(20):
        other.register(f"web/{number}", "v", ttl=3)
    until(lambda: len(under_way) > _WORKERS_MAX)
