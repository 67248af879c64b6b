"""A semaphore has at most its size in holders, in the order of their arrival."""

import asyncio
import queue
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import pyetcd
from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.watch_stream import WatchStream
from pyetcd.client.txn import put, when
from tests.client.client_harness import PATIENCE, backed_up, only_pyetcd
from tests.support.waiting import until, until_async

LONG = 600


def test_waiters_follow_in_order_whichever_holder_leaves(client, other):
    def take(name):
        semaphore = client.semaphore("pool", 2, holder=name, ttl=LONG)
        semaphore.acquire(PATIENCE)
        return semaphore.acquisition

    slots = {name: take(name) for name in "ab"}
    with pytest.raises(pyetcd.LockTimeout, match="semaphore 'pool' was not acquired"):
        client.semaphore("pool", 2, ttl=LONG).acquire(0.01)
    with ThreadPoolExecutor() as pool:
        waits = []
        for name in "cde":
            waits.append(pool.submit(take, name))
            until(lambda: other.count("pool/") == 2 + len(waits))
        for leaving, names in (("b", "ac"), ("a", "cd"), ("d", "ce")):
            slots[leaving].release()
            slots[names[1]] = waits.pop(0).result()
            assert "".join(item.text for item in slots["a"].holders()) == names
            assert "".join(name for name, slot in slots.items() if slot.held) == names


def test_another_size_is_refused_until_the_last_user_has_left(client, other):
    with other.semaphore("pool", 3, ttl=LONG):
        for size in (2, 30, 4):
            with pytest.raises(pyetcd.Conflict, match=f"'pool' is in use with size 3, not {size}"):
                client.semaphore("pool", size).acquire()
        assert other.count() == 1
        assert not client.lock("pool").try_acquire()
    with other.lock("pool", ttl=LONG), pytest.raises(pyetcd.Conflict, match="a lock or other data"):
        client.semaphore("pool", 2).acquire()
    assert client.semaphore("pool", 2).try_acquire()
    with pytest.raises(ValueError, match="size"):
        client.semaphore("pool", 0)


@only_pyetcd
def test_a_holder_learns_that_its_lease_is_lost(client, other):
    losses = queue.Queue()
    semaphore = client.semaphore("pool", 2, ttl=LONG, on_lost=losses.put)
    semaphore.acquire()
    other.leases.revoke(semaphore.holder().lease)
    assert "semaphore 'pool' is lost" in str(losses.get(timeout=PATIENCE))
    assert not client.txn(when(semaphore.guard).then(put("k", "v")))


@only_pyetcd
def test_a_place_whose_answer_was_lost_is_recognized(connect, relay, other):
    relay.mute_after = b"unconfirmed"
    with ThreadPoolExecutor() as pool:
        acquiring = pool.submit(connect(relay.url).semaphore("pool", 1, holder="unconfirmed").acquire)
        (item,) = until(other.list)
        relay.cut()
        assert acquiring.result(PATIENCE) == item.create_revision


@only_pyetcd
def test_a_waiter_notices_a_release_that_a_restore_has_hidden(connect, relay, other, server, tmp_path):
    for holder in "01":
        other.put(f"pool/semaphore-2/{holder}", "", ttl=LONG)
    with ThreadPoolExecutor() as pool:
        waiter = connect(relay.url).semaphore("pool", 2, ttl=LONG)
        waiting = pool.submit(waiter.acquire, PATIENCE)
        until(lambda: other.count() == 3)
        claim = waiter._queue()[0].claim
        until(lambda: claim._watch)
        restore = backed_up(server, tmp_path)
        other.get("k")
        other.put("pool/semaphore-2/2", "")
        revision = other.delete("pool/semaphore-2/2").revision
        until(lambda: claim._watch.revision >= revision)
        relay.cut(down=True)
        restore()
        other.get("k")
        other.delete("pool/semaphore-2/1")
        for _ in range(5):
            server.put(b"new", b"")
        relay.down = False
        assert waiting.result(PATIENCE / 2)


@only_pyetcd
def test_threads_that_share_an_object_get_all_its_places_and_no_more(other):
    def work(_):
        with semaphore:
            key = semaphore.key
            together.wait(PATIENCE)
            assert (semaphore.key, other.count()) == (key, 4)
            assert not semaphore.acquire(blocking=False)
            together.wait(PATIENCE)
            return key

    semaphore, together = other.semaphore("pool", 4, ttl=LONG), threading.Barrier(4)
    with ThreadPoolExecutor(8) as pool:
        assert len(set(pool.map(work, range(8)))) == 8
    assert other.count() == 0


@only_pyetcd
def test_one_may_acquire_places_that_others_release(client, other):
    semaphore = client.semaphore("pool", 8, ttl=LONG)
    slots = [semaphore.acquisition for _ in range(9) if semaphore.try_acquire()]
    assert len({slot.key for slot in slots}) == len(slots) == 8
    with ThreadPoolExecutor(8) as pool:
        with pytest.raises(RuntimeError, match="`acquisition`"):
            pool.submit(semaphore.release).result()
        list(pool.map(lambda slot: slot.release(), slots))
    assert other.count() == 0
    with pytest.raises(RuntimeError, match="not acquired"):
        semaphore.release()


@only_pyetcd
def test_each_block_releases_its_own_place(other):
    def hold():
        with semaphore:
            yield semaphore.key

    semaphore = other.semaphore("pool", 2, ttl=LONG)
    first, second = hold(), hold()
    _, key = next(first), next(second)
    first.close()
    assert [item.key for item in other.list()] == [key]
    second.close()


@only_pyetcd
def test_only_the_task_whose_place_is_lost_is_told(server, other):
    async def main():
        async def work(loses):
            async with semaphore:
                await together.wait()
                if loses:
                    await client.delete(semaphore.key)
                    await semaphore.wait_lost(PATIENCE)
                await together.wait()
                return semaphore.held

        async with pyetcd.connect_async(server.client_url, timeout=PATIENCE) as client:
            semaphore, together = client.semaphore("pool", 2, ttl=LONG), asyncio.Barrier(3)
            both = asyncio.gather(work(True), work(False), return_exceptions=True)
            await together.wait()
            with pytest.raises(RuntimeError, match="not acquired by this thread or task"):
                semaphore.check()
            await together.wait()
            lost, kept = await both
            assert (type(lost), kept) == (pyetcd.LockLost, True)

    asyncio.run(main())


@only_pyetcd
def test_the_next_waiter_watches_when_the_oldest_gives_up(client, other):
    waiters = [client.semaphore("pool", 1, ttl=LONG) for _ in range(3)]
    with ThreadPoolExecutor() as pool, other.semaphore("pool", 1, ttl=LONG):
        waits = []
        for each in waiters:
            waits.append(pool.submit(each.acquire))
            until(lambda: other.count() == 1 + len(waits))
        for place in (1, 0):
            waiters[place].cancel()
            assert isinstance(waits[place].exception(PATIENCE), pyetcd.Cancelled)
    assert waits[2].result()


@only_pyetcd
@pytest.mark.parametrize("waiters", [10, 300])
def test_a_release_takes_a_few_messages_however_many_wait(server, other, monkeypatch, waiters):
    def count(owner, name):
        method = getattr(owner, name)
        monkeypatch.setattr(owner, name, lambda *arguments: messages.append(name) or method(*arguments))

    async def main():
        async def work():
            async with client.semaphore("pool", 3, ttl=LONG):
                await all_wait.wait()

        async with pyetcd.connect_async(server.client_url, timeout=PATIENCE) as client:
            all_wait = asyncio.Event()
            everyone = asyncio.gather(*[work() for _ in range(waiters)])
            await until_async(lambda: other.count() == waiters)
            count(Connection, "call")
            count(WatchStream, "_sort")
            all_wait.set()
            await everyone

    messages = []
    asyncio.run(main())
    assert 2 <= len(messages) / waiters < 15
