"""An exception leaves nothing running, except in the manual's gaps, and the client goes on working."""

import asyncio
import gc
import inspect
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

import pyetcd
from pyetcd.client.blocking import runtime
from tests.client.client_harness import PATIENCE, only_pyetcd
from tests.client.interruptions import TRANSPORT, Interrupter
from tests.support.waiting import until, until_async

pytestmark = [only_pyetcd, pytest.mark.timeout(900)]
LONG = 3600
LOCKS = {
    "lock": lambda client: client.lock("k", ttl=LONG, timeout=PATIENCE),
    "semaphore": lambda client: client.semaphore("k", 1, ttl=LONG, timeout=PATIENCE),
    "election": lambda client: client.election("k", ttl=LONG, timeout=PATIENCE),
}
# The client's method, with its arguments and options, and the method that ends its result.
OTHERS = {
    "lease": ([LONG], {}, "revoke"),
    "register": (["k", "v"], {"ttl": LONG, "on_registered": bool}, "close"),
    "mirror": (["k"], {"on_change": bool, "on_connected": bool}, "close"),
    "watch": (["k"], {}, "close"),
}
never_awaited = pytest.mark.filterwarnings("ignore:.*never awaited")


async def done(result):
    return await result if inspect.isawaitable(result) else result


def is_running(resource):
    if hasattr(resource, "_expires_at"):
        return resource._id and not resource._ended.is_set()
    if hasattr(resource, "_subscription"):
        return resource._subscription and not resource._subscription.is_closed
    if hasattr(resource, "_updater"):
        return resource._updater.state.revision and not resource._updater.state.ended.is_set()
    return hasattr(resource, "_upkeep") and not resource._ended.is_set()


@pytest.fixture(params=[pyetcd.connect, pyetcd.connect_async], ids=["blocking", "asyncio"])
def client(request, server, other):
    return request.param(server.client_url, timeout=PATIENCE)


@pytest.fixture
def interrupt(client, other, kind):
    """Run a scenario once for each point. Nothing may be left after `tidy`, which gets the interrupter."""
    # All kinds share the transport, so two of them are enough to try its points.
    skipped = () if kind in ("lease", "watch") else TRANSPORT

    def has_no_stream():
        gc.collect()
        return not client._connection.balancer.current.watch_streams

    async def interrupt_everywhere(scenario, tidy):
        def leftovers():
            return [*filter(is_running, client._connection._adopted())] or other.count() - keys

        interrupter, keys = Interrupter(scenario, skipped), other.count()
        while interrupter.point or not interrupter.points:
            with interrupter.run():
                await scenario()
            await done(tidy(interrupter))
            try:
                await until_async(lambda: not leftovers())
            except TimeoutError:
                pytest.fail(f"{leftovers()} stayed after an exception at {interrupter.point}")
        assert len(interrupter.points) > 100
        interrupter.errors.clear()
        await until_async(has_no_stream, pause_seconds=0.2)

    async def main(scenario, tidy):
        try:
            await interrupt_everywhere(scenario, tidy)
        finally:
            await done(client.close())

    def run(scenario, tidy=lambda _: None):
        asyncio.run(main(scenario, tidy))
        gc.collect()  # while the warnings about what was never awaited are ignored

    return run


@never_awaited
@pytest.mark.parametrize("kind", LOCKS)
def test_a_lock_never_outlives_its_block(client, interrupt, kind):
    async def scenario():
        if isinstance(client, pyetcd.Client):
            with lock:
                pass
        else:
            async with lock:
                blocks.append(lock)

    async def leave_gap(interrupter):
        """Only with asyncio, a block may stay if its release has not got under way."""
        if blocks and "_leave_block" not in interrupter.called and lock.held:
            await lock.__aexit__(None)
        blocks.clear()

    lock, blocks = LOCKS[kind](client), []
    interrupt(scenario, leave_gap)


@never_awaited
@pytest.mark.parametrize("kind", OTHERS)
def test_nothing_else_outlives_its_block(client, interrupt, kind):
    async def scenario():
        if isinstance(client, pyetcd.Client):
            with start(*arguments, **options):
                pass
        else:
            async with start(*arguments, **options) as resource:
                blocks.append(resource)

    async def leave_gap(interrupter):
        if blocks and not interrupter.has_begun:
            await blocks[0].__aexit__()
        blocks.clear()

    start, (arguments, options, _), blocks = getattr(client, kind), OTHERS[kind], []
    interrupt(scenario, leave_gap)


@never_awaited
@pytest.mark.parametrize("kind", ["lock", "election", *OTHERS])
def test_only_what_was_returned_and_is_not_being_ended_stays(client, interrupt, kind):
    async def scenario():
        result = start(*arguments, **options)
        result = result if is_blocking else await result
        ends.append(getattr(lock or result, ending))
        ends[0]() if is_blocking else await ends[0]()
        ends.clear()

    async def tidy(interrupter):
        is_in_gap = (
            "_leave_block" not in interrupter.called and lock.held if lock else not interrupter.has_begun
        )
        if ends and is_in_gap:
            await done(ends[0]())
        ends.clear()

    ends, is_blocking = [], isinstance(client, pyetcd.Client)
    lock = LOCKS[kind](client) if kind in LOCKS else None
    start = lock.acquire if lock else getattr(client, kind)
    arguments, options, ending = OTHERS.get(kind, ([], {}, "release" if kind == "lock" else "resign"))
    interrupt(scenario, tidy)


@never_awaited
@pytest.mark.parametrize("kind", ["semaphore"])
def test_a_waiter_leaves_the_queue(client, other, interrupt, kind):
    async def scenario():
        assert not await done(semaphore.try_acquire(0.05))

    semaphore = LOCKS[kind](client)
    with LOCKS[kind](other):
        interrupt(scenario)


def test_a_watch_and_a_registration_outlast_an_interrupted_use(server, other):
    def scenario():
        client._connection.discard_token("")
        registration.update("interrupted")
        watch.next(0)

    with pyetcd.connect(server.client_url, user="app:pw", timeout=PATIENCE) as client:
        watch, registration = client.watch("k"), client.register("k", "v", ttl=LONG)
        interrupter = Interrupter(scenario)
        while interrupter.point or not interrupter.points:
            with interrupter.run():
                scenario()
            value = str(interrupter.point)
            assert registration.update(value)
            while watch.next(PATIENCE).kv.text != value:
                pass


def test_streams_work_after_the_start_of_their_thread_was_interrupted(server, other):
    def scenario():
        runtime._reactor.stream_calls()

    interrupter = Interrupter(scenario)
    while interrupter.point or not interrupter.points:
        runtime._replace_reactor()
        with interrupter.run():
            scenario()
        other.watch("k").close()


def test_what_was_returned_stays_without_a_reference_and_under_inspection(server, other):
    other.lock("acquired", ttl=LONG).acquire()
    other.put("leased", "", lease=other.lease(LONG))
    other.register("registered", "", ttl=LONG)
    with ExitStack() as stack, other.lock("block", ttl=LONG) as in_block:
        by_hand = other.lock("by hand", ttl=LONG)
        assert hasattr(by_hand, "__exit__")
        for lock in (
            by_hand.__enter__(),
            by_hand,
            in_block,
            stack.enter_context(other.lock("stack", ttl=LONG)),
        ):
            inspect.getmembers(lock)
        del by_hand, lock
        gc.collect()
        leases = [each for each in other._connection._adopted() if isinstance(each, pyetcd.Lease)]
        assert (other.count(), len([*filter(is_running, leases)])) == (6, 6)
    assert other.count() == 4


def test_an_interrupted_end_of_a_block_gives_up_no_other_slot(server, other):
    def scenario():
        with semaphore:
            pass

    def hold():
        with semaphore:
            yield semaphore.key

    semaphore, interrupter = other.semaphore("k", 3, ttl=LONG), Interrupter(scenario, TRANSPORT)
    with semaphore:
        holds = hold()
        keys = [semaphore.key, next(holds)]
        while interrupter.point or not interrupter.points:
            with interrupter.run():
                scenario()
            until(lambda: other.count() <= 2)
            assert {item.key for item in other.list()} == set(keys), interrupter.point
        holds.close()


@pytest.mark.parametrize(
    "name",
    [
        "alarms_leave_nothing",
        "a_signal_in_the_last_statement_gives_up_only_its_block",
        "a_daemon_thread_may_be_leaving_a_block_at_exit",
    ],
)
def test_real_signals_and_exits_leave_nothing(server, other, name):
    program = Path(__file__).with_name("client_programs.py")
    subprocess.run([sys.executable, program, name, server.client_url], check=True)


def test_an_exit_releases_no_lock_of_another_thread(server, other):
    program = Path(__file__).with_name("client_programs.py")
    subprocess.run([sys.executable, program, "exit_beside_a_holder", server.client_url], check=True)
    left = other.list("")
    assert [each.key.partition(b"/")[0] for each in left] == [b"ended", b"running"]
    for each in left:
        other.leases.revoke(each.lease)
