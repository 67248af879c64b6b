"""Programs that need a process of their own: `client_programs.py NAME HOST:PORT`."""

import asyncio
import ctypes
import logging.handlers
import multiprocessing
import os
import random
import signal
import sys
import threading
import time
import traceback
from contextlib import suppress
from dataclasses import make_dataclass
from functools import partial

import pyetcd
from pyetcd._native import Channel, RpcError
from pyetcd.client.txn import put, when

STATUS = "/etcdserverpb.Maintenance/Status"
LONG = 600


def in_child(work, fork=os.fork):
    """Run `work` in a forked child, which then unwinds its stack and runs its exit handlers."""
    if child := fork():
        assert os.waitpid(child, 0)[1] == 0
        return
    signal.alarm(60)
    work()
    sys.exit(0)


def a_channel_reconnects_after_a_fork(endpoint):
    channel = Channel(endpoint)
    stream = channel.stream("/etcdserverpb.Lease/LeaseKeepAlive")
    channel.unary(STATUS, b"")

    def child():
        assert channel.unary(STATUS, b"")
        in_child(lambda: channel.unary(STATUS, b""))
        with suppress(RpcError):
            stream.recv()
            raise AssertionError("an inherited stream works")
        stream.cancel()
        channel.close()

    in_child(child)
    stream.send(b"")
    assert stream.recv()


def a_child_uses_the_client_but_not_its_parents_lock(endpoint):
    client = pyetcd.connect(endpoint, timeout=60)
    watch, done = client.watch("k"), threading.Event()

    def keep_busy():
        while not done.is_set():
            client.get("k")

    def child():
        assert not lock.held
        assert not lock.try_acquire()
        with client.lock("own", ttl=LONG):
            assert client.put("k", "v").revision == next(watch).revision

    busy = threading.Thread(target=keep_busy, daemon=True)
    busy.start()
    with (lock := client.lock("job", ttl=LONG)):
        for version in range(1, 6):
            in_child(child)
            assert next(watch).kv.version == version
    done.set()
    busy.join()
    client.delete("k")


def a_child_has_a_current_mirror_but_not_its_parents_registration(endpoint):
    client, parent = pyetcd.connect(endpoint, timeout=60), os.getpid()
    mirror = client.mirror(on_change=lambda _: os.getpid() == parent or os._exit(1))  # empty at the fork
    log = logging.handlers.BufferingHandler(10)
    logging.getLogger("pyetcd.client").addHandler(log)

    def child():
        client.put("k", "v")
        assert mirror.get_text("k") == "v"
        assert mirror.wait_revision(client.delete("k").revision)
        assert "k" not in mirror

    in_child(child)
    with client.register("me", "v", ttl=LONG) as registration:
        item = client.get("me")
        in_child(lambda: registration.registered and os._exit(1))
        assert client.get("me") == item
    client.register("until the exit", "v", ttl=LONG)
    (warning,) = log.buffer
    assert "do not run in forked processes" in warning.getMessage()


def a_child_follows_its_parents_settings(endpoint):
    client = pyetcd.connect(endpoint, timeout=60)
    logging.getLogger("pyetcd.client").setLevel(logging.ERROR)
    settings = client.settings("", make_dataclass("Flags", [("limit", int, 0)]))
    assert settings.wait_revision(client.put("limit", "1").revision)

    def child():
        for value, limit in (("bad", 1), ("2", 2)):
            assert settings.wait_revision(client.put("limit", value).revision)
            assert settings.current.limit == limit

    in_child(child)
    client.delete("limit")


def a_child_finishes_the_change_that_its_parent_was_applying(endpoint):
    client = pyetcd.connect(endpoint, timeout=60)
    mirror, halfway, resume = client.mirror(), threading.Event(), threading.Event()

    class Stalling(dict):
        def __setitem__(self, key, item):
            if key == b"b" and threading.current_thread().name == "pyetcd-mirror":
                halfway.set()
                resume.wait()
            super().__setitem__(key, item)

    def child():
        client.close()  # so that it loads nothing
        assert (list(mirror), mirror.revision) == ([b"a", b"b"], revision)

    mirror._updater.state.items = Stalling()
    revision = client.txn(when().then(put("a", "v"), put("b", "v"))).revision
    halfway.wait()
    in_child(child)
    resume.set()
    client.delete("", prefix=True)


def a_fork_from_c_is_noticed_by_whatever_is_used_first(endpoint):
    client, looped = pyetcd.connect(endpoint, timeout=60), pyetcd.connect_async(endpoint, timeout=60)
    asyncio.run(looped.get("k"))
    lease, lock, watch = client.lease(LONG), client.lock("job", ttl=LONG), client.watch("k")
    lock.acquire()
    revision = client.put("k", "v", lease=lease).revision
    for is_right in (
        lambda: True,
        lambda: client.get("k").text == "v",
        lambda: asyncio.run(looped.get("k")).text == "v",
        lambda: not pyetcd.connect(endpoint).lease(LONG).lost,
        lambda: next(watch).revision == revision,
        lambda: lease.wait_lost(),
        lambda: lease.revoke() is None,
        lambda: lock.release() is None,
        lambda: not lock.try_acquire(),
        lambda: watch.close() is None,
    ):
        wait_for_idle_threads()
        in_child(lambda is_right=is_right: is_right() or os._exit(1), ctypes.PyDLL(None).fork)
        assert client.count() == 2
    assert next(watch).revision == revision


def wait_for_idle_threads():
    """A fork from C does not repair the GIL, so no other thread may be waiting for it."""
    sys.setswitchinterval(60)
    time.sleep(0.02)


def an_async_client_moves_between_loops_and_processes(endpoint):
    client = pyetcd.connect_async(endpoint, timeout=60)
    asyncio.run(client.put("k", "v"))
    in_child(lambda: asyncio.run(client.delete("k")))
    assert asyncio.run(client.get("k")) is None


def exiting_revokes_leases_and_locks(endpoint):
    client = pyetcd.connect(endpoint, timeout=60)
    client.put("k", "v", lease=client.lease(LONG, on_lost=lambda _: os._exit(1)))
    client.lock("job", ttl=LONG, on_lost=lambda _: os._exit(1)).acquire()
    threading.Thread(target=list, args=(client.watch("k"),), daemon=True).start()


def ctrl_c_takes_a_waiter_out_of_the_queue(endpoint):
    client = pyetcd.connect(endpoint, timeout=60)
    with client.lock("job", ttl=LONG), client.watch("job/", prefix=True) as queue:

        def interrupt():
            next(queue)
            main = threading.main_thread().ident
            while (
                sys._current_frames()[main].f_code.co_qualname != "_Inbox.get"
            ):  # a finalizer would swallow it
                time.sleep(0.01)
            signal.pthread_kill(main, signal.SIGINT)

        signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job starts with it ignored
        threading.Thread(target=interrupt).start()
        with suppress(KeyboardInterrupt):
            client.lock("job", ttl=LONG).acquire()
        assert queue.next(60).type == "delete"


def a_signal_handler_ends_each_wait(endpoint):
    client = pyetcd.connect(endpoint, timeout=60)

    def interrupt():
        main = threading.main_thread().ident
        while sys._current_frames()[main].f_code.co_qualname != "_Inbox.get":
            time.sleep(0.01)
        signal.pthread_kill(main, signal.SIGTERM)

    def end_with(end, wait):
        signal.signal(signal.SIGTERM, lambda *_: end())
        threading.Thread(target=interrupt).start()
        try:
            return wait()
        except pyetcd.EtcdError as error:
            return type(error)

    leader, rival = client.election("job", ttl=LONG), client.election("job", ttl=LONG)
    leader.campaign()
    leaders, watch, lease = rival.observe(), client.watch("k"), client.lease(LONG)
    next(leaders)
    assert end_with(rival.resign, rival.campaign) is pyetcd.Cancelled
    assert end_with(leaders.close, lambda: list(leaders)) == []
    assert end_with(watch.close, watch.next) is None
    assert end_with(lease.revoke, lease.wait_lost) is False
    assert end_with(leader.resign, leader.wait_lost) is False
    leader.campaign()
    assert end_with(client.close, rival.campaign) is pyetcd.ClientClosed


def alarms_leave_nothing(endpoint):
    def use(kind, key):
        if kind in locks:
            with kind:
                return
        resource, has_entered = kind(key), False
        try:
            with resource:
                has_entered = True
                if isinstance(resource, pyetcd.Lease):
                    client.put(key, "", lease=resource)
        except KeyboardInterrupt as error:
            # The manual's gap: it came between the client's calls, before the block had begun.
            if not has_entered and error.__traceback__.tb_next is None:
                resource.__exit__(None, None, None)
            raise

    def lease(_):
        return client.lease(LONG)

    def registration(key):
        return client.register(key, "", ttl=LONG)

    def mirror(key):
        return client.mirror(key, on_change=bool)

    client = pyetcd.connect(endpoint, timeout=60)
    signal.signal(signal.SIGALRM, signal.default_int_handler)
    sys.unraisablehook = lambda _: None  # an alarm may ring in a finalizer
    locks = client.lock("lock", ttl=LONG, timeout=60), client.semaphore("pool", 1, ttl=LONG, timeout=60)
    for kind in (*locks, lease, registration, mirror):
        use(kind, "imports")
        seconds, errors = 0.005, []
        while len(errors) < 200:
            try:
                signal.setitimer(signal.ITIMER_REAL, random.uniform(1e-6, seconds))
                use(kind, os.urandom(8))
                signal.setitimer(signal.ITIMER_REAL, 0)
                seconds *= 0.9  # so that about every fifth use finishes, at any speed
            except KeyboardInterrupt as error:
                errors.append(error)
                seconds *= 1.03
    given_up_at = time.monotonic() + 60
    while left := client.list() or {each.name for each in threading.enumerate()} - {
        "MainThread",
        "pyetcd-streams",
    }:
        assert time.monotonic() < given_up_at, left
        time.sleep(0.05)


def a_signal_in_the_last_statement_gives_up_only_its_block(endpoint):
    class Long:
        """Like an operator of NumPy, its `+` is a function in C after which Python runs no handler."""

        __add__ = staticmethod(partial(ctypes.CDLL(None).kill, os.getpid()))

    client = pyetcd.connect(endpoint, timeout=60)
    signal.signal(signal.SIGALRM, signal.default_int_handler)
    semaphore, long, alarm = client.semaphore("pool", 2, ttl=LONG), Long(), int(signal.SIGALRM)
    with semaphore:
        for new in lambda: semaphore, partial(client.lock, "job"), partial(client.register, "k", "v"):
            try:
                with new():
                    long + alarm
                time.sleep(60)
            except KeyboardInterrupt as error:
                frames = traceback.extract_tb(error.__traceback__)
            assert len(frames) == 2, "the signal has not arrived at the start of `__exit__`"
            given_up_at = time.monotonic() + 60
            while [item.key for item in client.list()] != [semaphore.key]:
                assert time.monotonic() < given_up_at, client.list()


def a_daemon_thread_may_be_leaving_a_block_at_exit(endpoint):
    class Slow(pyetcd.Lease):
        def _leave_block(self, *, has_raised):
            is_leaving.set()
            while True:
                time.sleep(0.001)

    class Late:
        def __del__(self, sleep=time.sleep):
            sleep(0.2)  # Python ends the thread meanwhile

    def work():
        with Slow(client._connection, LONG):
            pass

    client, is_leaving, sys.late = pyetcd.connect(endpoint, timeout=60), threading.Event(), Late()
    threading.Thread(target=work, daemon=True).start()
    is_leaving.wait()


def exit_beside_a_holder(endpoint):
    """Exit while a daemon thread is in its block. A second client's holder has ended, unlike its worker."""
    is_holding = threading.Event()

    def work():
        with pyetcd.connect(endpoint, timeout=60).lock("running", ttl=LONG):
            is_holding.set()
            time.sleep(LONG)

    sys.client = pyetcd.connect(endpoint, timeout=60)
    sys.lock = sys.client.lock("ended", ttl=LONG)
    worker = threading.Thread(target=time.sleep, args=(LONG,), daemon=True)
    ended = threading.Thread(target=lambda: (sys.lock.acquire(), worker.start()))
    ended.start()
    ended.join()
    threading.Thread(target=work, daemon=True).start()
    is_holding.wait()


def count_and_close(client):
    if isinstance(client, pyetcd.AsyncClient):
        return asyncio.run(client.count())
    with client:
        return client.count()


def a_client_is_passed_to_workers_under_every_start_method(endpoint):
    clients = [pyetcd.connect(endpoint, timeout=60), pyetcd.connect_async(endpoint, timeout=60)]
    with clients[0].lock("job", ttl=LONG):
        for method in multiprocessing.get_all_start_methods():
            with multiprocessing.get_context(method).Pool(1) as pool:
                assert pool.map(count_and_close, clients) == [1, 1]


if __name__ == "__main__":
    globals()[sys.argv[1]](sys.argv[2])
