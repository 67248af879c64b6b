"""Each user of a shared lock or semaphore object uses and releases the right place."""

import asyncio
import gc
import inspect
import threading
import weakref
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, suppress
from unittest import mock

import pytest

import pyetcd
from pyetcd.client.txn import put, when
from tests.client.client_harness import PATIENCE, only_pyetcd
from tests.support.waiting import until

pytestmark = only_pyetcd
LONG = 600
each_kind = pytest.mark.parametrize("kind", [("lock", "job"), ("election", "job"), ("semaphore", "job", 1)])


@pytest.fixture
def elsewhere():
    """Calls functions in one other thread, which outlives the calls."""
    with ThreadPoolExecutor(1) as pool:
        yield lambda *call: pool.submit(*call).result(PATIENCE)


def in_new_thread(*call):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(*call).result(PATIENCE)


def shared(client, kind, **options):
    return getattr(client, kind[0])(*kind[1:], ttl=LONG, **options)


def keys(client):
    return {item.key for item in client.list()}


def lose(client, lock):
    client.delete(lock.key)
    assert lock.wait_lost(PATIENCE)


def run_with_semaphore(server, scenario):
    async def main():
        async with pyetcd.connect_async(server.client_url, timeout=PATIENCE) as client:
            await asyncio.wait_for(scenario(client.semaphore("pool", 2, ttl=LONG)), PATIENCE)

    asyncio.run(main())


@pytest.mark.parametrize("enters_here", [True, False])
@pytest.mark.parametrize("closes_here", [True, False])
def test_a_stack_leaves_the_place_of_a_statement_alone(other, elsewhere, enters_here, closes_here):
    semaphore, stack = other.semaphore("pool", 2, ttl=LONG), ExitStack()
    stack.enter_context(semaphore) if enters_here else elsewhere(stack.enter_context, semaphore)
    with semaphore:
        key = semaphore.key
        stack.close() if closes_here else elsewhere(stack.close)
        assert keys(other) == {key}
    assert not keys(other)


@each_kind
def test_an_acquisition_means_the_same_in_any_thread_and_never_a_later_one(client, other, kind):
    lock = shared(client, kind)
    revision = lock.acquire()
    first = lock.acquisition
    assert in_new_thread(lambda: (first.held, first.revision, first.holder().key)) == (
        True,
        revision,
        lock.key,
    )
    assert in_new_thread(lambda: other.txn(when(first.guard).then(put("k", "v", lease=first.lease))))
    in_new_thread(first.release)
    assert (keys(other), lock.held, first.wait_lost()) == (set(), False, False)
    with lock as second:
        assert (first.held, second.held, bool(other.txn(when(first.guard).then(put("k", "v"))))) == (
            False,
            True,
            False,
        )
        with pytest.raises(RuntimeError, match="was released"):
            first.release()
        with pytest.raises(pyetcd.LockLost, match="was released"):
            first.check()
        assert keys(other) == {second.key}


@each_kind
def test_a_caller_without_an_attempt_sees_only_whether_anybody_holds(client, other, kind):
    lock = shared(client, kind)
    assert not in_new_thread(getattr, lock, "held")
    lock.acquire()
    assert in_new_thread(getattr, lock, "held")
    for call in (lambda: lock.guard, lambda: lock.acquisition, lock.check, lock.wait_lost, lock.release):
        with pytest.raises(RuntimeError, match="`acquisition`"):
            in_new_thread(call)
    lose(other, lock)
    assert not in_new_thread(getattr, lock, "held")


@pytest.mark.parametrize("helper", ["gather", "thread"])
def test_a_child_that_cleans_up_after_its_helper_frees_no_lock_of_its_parent(server, other, helper):
    async def take(lock):
        await lock.acquire(0)

    async def child(lock):
        try:
            await (asyncio.gather(take(lock)) if helper == "gather" else asyncio.to_thread(lock.acquire, 0))
        finally:
            if lock.held:
                await (lock.release() if helper == "gather" else asyncio.to_thread(lock.release))

    async def main():
        async with pyetcd.connect_async(server.client_url, timeout=PATIENCE) as client:
            lock = (client if helper == "gather" else other).lock("job", ttl=LONG)
            await lock.acquire() if helper == "gather" else lock.acquire()
            await asyncio.gather(child(lock), return_exceptions=True)
            assert (lock.held, keys(other)) == (True, {lock.key})

    asyncio.run(main())


def test_a_second_job_on_a_pools_thread_frees_no_lock_of_the_first(other, elsewhere):
    def second_delivery():
        try:
            lock.acquire(0)
        finally:
            if lock.held:
                lock.release()

    lock = other.lock("job", ttl=LONG)
    first = elsewhere(lambda: lock.acquire() and lock.acquisition)
    with pytest.raises(pyetcd.LockTimeout):
        elsewhere(second_delivery)
    assert (first.held, keys(other)) == (True, {first.key})


@each_kind
def test_a_failed_attempt_stands_for_no_acquisition_that_was_handed_out(other, kind):
    lock = shared(other, kind)
    lock.acquire()
    first = lock.acquisition
    assert not lock.try_acquire()
    for call in (lambda: lock.guard, lambda: lock.acquisition, lock.release):
        with pytest.raises(RuntimeError, match="not acquired"):
            call()
    assert (first.held, keys(other)) == (True, {first.key})


def test_a_caller_may_wait_for_an_acquisition_that_it_has_handed_out(other):
    lock = other.lock("job", ttl=LONG)
    with ThreadPoolExecutor() as pool:
        for _ in range(3):
            lock.acquire(PATIENCE)
            pool.submit(lock.acquisition.release)
    assert not keys(other)


def test_a_lock_keeps_nothing_of_its_earlier_acquisitions_and_callers(other):
    lock, earlier = other.lock("job", ttl=LONG), weakref.WeakSet()

    def use():
        with lock as acquisition:
            earlier.update([acquisition._claim, threading.current_thread()])

    with other.lock("long held", ttl=LONG // 2):  # its jobs stay at the front of the workers' queue
        for _ in range(40):
            in_new_thread(use)
        until(lambda: gc.collect() is not None and len(earlier) < 20, pause_seconds=0.1)


@pytest.mark.parametrize("kind", [("lock", "job"), ("semaphore", "pool", 2)])
@pytest.mark.parametrize("is_released", [True, False])
def test_a_late_callback_cannot_release_the_next_holder(other, elsewhere, kind, is_released):
    def on_lost(_):
        has_successor.wait(PATIENCE)
        with suppress(RuntimeError):
            lock.release()
        seen.set_result(None)

    has_successor, seen = threading.Event(), Future()
    lock = getattr(other, kind[0])(*kind[1:], ttl=LONG, on_lost=on_lost)
    lock.acquire()
    lose(other, lock)
    if is_released:
        with pytest.raises(pyetcd.LockLost):
            lock.release()
    elsewhere(lock.acquire)
    has_successor.set()
    assert (seen.result(PATIENCE), other.count()) == (None, 1)


@each_kind
def test_a_thread_whose_attempt_has_failed_means_no_other_holder(other, elsewhere, kind):
    lock = shared(other, kind)
    elsewhere(lock.acquire)
    with pytest.raises(pyetcd.LockTimeout):
        lock.acquire(0)
    assert (lock.held, elsewhere(getattr, lock, "held"), in_new_thread(getattr, lock, "held")) == (
        False,
        True,
        True,
    )
    for call in (lambda: lock.guard, lock.release, getattr(lock, "resign", lock.check)):
        with pytest.raises(RuntimeError, match="not acquired"):
            call()
    with pytest.raises(RuntimeError, match="`acquisition`"):  # it may be cleaning up after the failure
        in_new_thread(lock.release)
    elsewhere(lock.release)
    assert not keys(other)


@each_kind
def test_a_thread_that_has_released_means_no_later_holder(other, kind):
    lock = shared(other, kind)
    lock.acquire()
    lock.release()
    revision = in_new_thread(lock.acquire)
    assert (lock.held, lock.holder().create_revision) == (False, revision)
    with pytest.raises(RuntimeError, match="not acquired"):
        lock.release()


def test_a_job_that_has_failed_in_a_pool_releases_no_later_job(other, elsewhere):
    lock = other.lock("job", ttl=LONG)
    with other.lock("job", ttl=LONG):
        assert not elsewhere(lock.try_acquire)
    elsewhere(lock.acquire)
    with pytest.raises(RuntimeError, match="`acquisition`"):
        lock.release()


def test_a_nested_attempt_that_fails_is_not_held_and_takes_nothing_away(other):
    semaphore = other.semaphore("pool", 1, ttl=LONG)
    revision = semaphore.acquire()
    assert (semaphore.try_acquire(), semaphore.held, semaphore.revision) == (False, False, revision)
    semaphore.release()
    assert not keys(other)


@each_kind
def test_nothing_passes_to_a_former_holder_or_to_those_who_may_work_for_it(other, kind):
    lock = shared(other, kind)
    lock.acquire()
    lose(other, lock)
    revision = in_new_thread(lock.acquire)
    assert (lock.held, in_new_thread(getattr, lock, "held")) == (False, True)
    assert not other.txn(when(lock.guard).then(put("k", "v")))
    for call in (lambda: lock.guard, lock.release):
        with pytest.raises(RuntimeError, match="`acquisition`"):
            in_new_thread(call)
    with pytest.raises(pyetcd.LockLost):
        lock.release()
    assert (lock.held, lock.holder().create_revision) == (False, revision)


def test_a_thread_that_runs_the_loop_for_each_call_releases_its_lock_by_closing(server, other):
    client = pyetcd.connect_async(server.client_url, timeout=PATIENCE)
    with asyncio.Runner() as runner:
        runner.run(client.lock("job", ttl=LONG).acquire())
        runner.run(client.close())
    assert not keys(other)


@each_kind
def test_a_task_whose_attempt_in_a_thread_still_waits_releases_nothing(other, elsewhere, kind):
    async def main():
        waiting = asyncio.create_task(asyncio.to_thread(lock.acquire, PATIENCE))
        await asyncio.to_thread(until, lambda: len(lock._contenders()) == 2)
        try:
            with pytest.raises(RuntimeError, match="`acquisition`"):
                getattr(lock, "resign", lock.release)()
        finally:
            lock.cancel()
            await asyncio.gather(waiting, return_exceptions=True)

    lock = shared(other, kind)
    elsewhere(lock.acquire)
    asyncio.run(main())
    elsewhere(lock.release)
    assert not keys(other)


@each_kind
@pytest.mark.parametrize("way", ["block", "own block", "thread", "handed out"])
def test_closing_tells_a_holder_that_may_be_at_work_and_keeps_its_key(client, other, elsewhere, kind, way):
    told = Future()
    lock = shared(client, kind, on_lost=told.set_result)
    if way == "thread" and not isinstance(client, pyetcd.Client):

        async def hold():
            await lock._target.acquire()
            await lock._target.wait_lost()

        asyncio.run_coroutine_threadsafe(hold(), lock._loop)
        until(lambda: lock.held)
    elif way == "handed out":
        assert lock.acquire() == lock.acquisition.revision
    elif way == "own block":
        lock.__enter__()
    else:
        elsewhere(lock.__enter__ if way == "block" else lock.acquire)
    for _ in range(2):
        client.close()
    assert (lock.held, len(keys(other))) == (False, 1)
    assert "closed while it was in use" in str(told.result(PATIENCE))


@pytest.mark.parametrize(("closer", "left"), [("holder", 0), ("child", 1), ("stranger", 1)])
def test_only_the_task_that_has_acquired_releases_by_closing(server, other, closer, left):
    async def hold():
        await lock.acquire()
        if closer != "stranger":
            await (client.close() if closer == "holder" else asyncio.create_task(client.close()))
        return asyncio.create_task(lock.wait_lost(PATIENCE))

    async def main():
        worker = await asyncio.create_task(hold())
        await client.close()
        assert await worker

    client = pyetcd.connect_async(server.client_url, timeout=PATIENCE)
    lock = client.lock("job", ttl=LONG)
    asyncio.run(main())
    assert len(keys(other)) == left


def test_a_nested_acquisition_does_not_hide_a_loss(other, elsewhere):
    semaphore = other.semaphore("pool", 3, ttl=LONG)
    elsewhere(semaphore.acquire)
    before = keys(other)
    semaphore.acquire()
    lose(other, semaphore)
    semaphore.acquire()
    assert semaphore.held
    semaphore.release()
    assert not semaphore.held
    with pytest.raises(pyetcd.LockLost):
        semaphore.release()
    assert keys(other) == before


@pytest.mark.parametrize("blocking", [True, False])
@pytest.mark.parametrize(
    "wrap", [lambda call: call, lambda call: asyncio.wait_for(call, PATIENCE), asyncio.shield]
)
def test_a_call_in_a_child_task_acts_for_its_parent(server, other, wrap, blocking):
    async def hold(semaphore):
        await wrap(semaphore.acquire(blocking=blocking))
        key = semaphore.key
        await places.put((key, may_leave := asyncio.Event()))
        await may_leave.wait()
        semaphore.check()
        assert (semaphore.key, await asyncio.gather(semaphore.wait_lost(0))) == (key, [False])
        await asyncio.shield(semaphore.release())

    async def scenario(semaphore):
        holders = [(asyncio.create_task(hold(semaphore)), *await places.get()) for _ in range(2)]
        for task, key, may_leave in holders:
            before = keys(other)
            may_leave.set()
            await task
            assert before - keys(other) == {key}

    places = asyncio.Queue()
    run_with_semaphore(server, scenario)


def test_a_child_task_finds_the_place_of_a_block(server, other):
    async def hold(semaphore):
        async with semaphore:
            await together.wait()
            assert await asyncio.gather(semaphore.wait_lost(0)) == [False]
            await together.wait()

    together = asyncio.Barrier(2)
    run_with_semaphore(server, lambda semaphore: asyncio.gather(hold(semaphore), hold(semaphore)))


def test_a_worker_task_gets_the_place_that_was_acquired_for_it(server, other):
    async def work(revision, slot):
        await together.wait()
        assert slot.revision == revision
        await together.wait()
        await slot.release()

    async def dispatch(semaphore):
        workers = [
            asyncio.create_task(work(await semaphore.acquire(), semaphore.acquisition)) for _ in range(2)
        ]
        await asyncio.gather(*workers)

    together = asyncio.Barrier(2)
    run_with_semaphore(server, dispatch)
    assert not keys(other)


def test_an_exit_method_can_be_used_twice_and_dropped(other):
    lock = other.lock("job", ttl=LONG)
    leave = lock.__exit__
    for _ in range(2):
        lock.__enter__()
        leave(None, None, None)
        assert not keys(other)
    leave = lock.__exit__
    lock.__enter__()
    del leave
    assert lock.held
    pyetcd.Lock.__exit__(lock, kind=None)
    assert not keys(other)


def test_a_block_calls_the_acquire_of_a_subclass(other):
    calls = []

    class Counted(pyetcd.Lock):
        def acquire(self, timeout=None):
            calls.append(timeout)
            return super().acquire(timeout)

    with Counted(other, "lock", "", LONG, None, None) as lock:
        assert (calls, keys(other)) == ([None], {lock.key})
        with pytest.raises(RuntimeError, match="`with` block"):
            lock.release()
    assert not keys(other)


def test_a_wrapper_around_a_saved_exit_ends_the_block_of_its_caller(other):
    saved = pyetcd.Semaphore.__exit__

    class Traced(pyetcd.Semaphore):
        def __exit__(self, *exception):
            return saved(self, *exception)

    def visit():
        with semaphore:
            pass

    with (semaphore := Traced(other, "pool", 2, "", LONG, PATIENCE, None)), ThreadPoolExecutor(1) as pool:
        key = semaphore.key
        pool.submit(visit).result()
        assert keys(other) == {key}
        visit()
        assert keys(other) == {key}
    assert not keys(other)


def test_each_block_of_a_subclass_that_awaits_keeps_its_slot(server, other):
    class Polite(pyetcd.AsyncSemaphore):
        async def __aenter__(self):
            await together.wait()
            return await super().__aenter__()

    async def hold(semaphore, other_task):
        async with semaphore:
            key = semaphore.key
            await together.wait()
            if other_task:
                await other_task
                assert keys(other) == {key}

    async def main():
        async with pyetcd.connect_async(server.client_url, timeout=PATIENCE) as client:
            semaphore = Polite(client, "pool", 2, "", LONG, PATIENCE, None)
            await hold(semaphore, asyncio.create_task(hold(semaphore, None)))

    together = asyncio.Barrier(2)
    asyncio.run(main())


def test_a_block_that_ends_in_another_thread_releases_its_own_slot(other, elsewhere):
    def hold():
        with semaphore:
            yield semaphore.key

    semaphore = other.semaphore("pool", 2, ttl=LONG)
    here, there = hold(), hold()
    key, _ = next(here), elsewhere(next, there)
    there.close()
    assert keys(other) == {key}
    elsewhere(here.close)
    assert not keys(other)


@pytest.mark.parametrize("kind", [("lock", "job"), ("lease", LONG), ("register", "k", "v"), ("watch", "k")])
def test_a_collected_generator_keeps_what_its_block_has_until_that_ends(other, kind):
    def rows(cycle):
        with getattr(other, kind[0])(*kind[1:]) as resource:
            try:
                yield
            finally:
                if kind[0] == "watch":
                    seen.append(other.put("k", "v").revision == resource.next(PATIENCE).revision)
                else:
                    seen.append(all(not each._ended.is_set() for each in leases) and len(leases) == 1)

    cycle, seen = [], []
    cycle.append(rows(cycle))
    next(cycle[0])
    leases = [each for each in other._connection._adopted() if isinstance(each, pyetcd.Lease)]
    del cycle
    gc.collect()
    assert seen == [True]
    assert all(each._is_revoked for each in leases)


def test_a_caller_without_a_python_frame_gets_a_started_registration(other):
    with ExitStack(*filter(lambda _: False, map(other.register, ["k"], ["v"], strict=True))):
        assert other.get_text("k") == "v"


def test_tasks_that_acquire_in_a_thread_are_not_given_each_others_key(other):
    async def main():
        for _ in range(2):
            await asyncio.to_thread(semaphore.acquire)
        with pytest.raises(RuntimeError, match="`acquisition`"):
            semaphore.check()

    semaphore = other.semaphore("pool", 2, ttl=LONG)
    asyncio.run(main())


@pytest.mark.parametrize("wrap", [lambda call: asyncio.wait_for(call, PATIENCE), asyncio.shield])
def test_a_deposed_task_cannot_release_its_successor_through_child_tasks(server, other, wrap):
    async def succeed(lock):
        await wrap(lock.acquire())
        await together.wait()
        await together.wait()
        await wrap(lock.release())

    async def main():
        async with pyetcd.connect_async(server.client_url, timeout=PATIENCE) as client:
            lock = client.lock("job", ttl=LONG)
            await wrap(lock.acquire())
            await client.delete(lock.key)
            assert await lock.wait_lost(PATIENCE)
            successor = asyncio.create_task(succeed(lock))
            await together.wait()
            with pytest.raises(pyetcd.LockLost):
                await wrap(lock.release())
            assert other.count() == 1
            await together.wait()
            await successor

    together = asyncio.Barrier(2)
    asyncio.run(main())
    assert not keys(other)


def test_mocks_know_that_acquire_is_a_coroutine_function(server):
    async def main():
        await mock.create_autospec(pyetcd.AsyncElection, instance=True).campaign(5)
        with mock.patch.object(pyetcd.AsyncLock, "acquire"):
            await lock.acquire()

    lock = pyetcd.connect_async(server.client_url).lock("job")
    assert inspect.iscoroutinefunction(lock.acquire)
    assert list(inspect.signature(lock.acquire).parameters) == ["timeout", "blocking"]
    asyncio.run(main())
