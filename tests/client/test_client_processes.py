"""Threads, forks, exits, cancellation and imports."""

import asyncio
import gc
import subprocess
import sys
import warnings
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest

import pyetcd
from pyetcd.client.blocking import runtime
from tests.client.client_harness import PATIENCE, only_pyetcd
from tests.support.waiting import until

pytestmark = only_pyetcd


def python(*arguments):
    command = [sys.executable, "-Wignore::DeprecationWarning", *arguments]  # of threads at a fork
    ran = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE * 2)
    assert (ran.returncode, ran.stderr) == (0, ""), ran.stderr
    return ran.stdout


@pytest.mark.parametrize(
    "program",
    [
        "a_channel_reconnects_after_a_fork",
        "a_child_uses_the_client_but_not_its_parents_lock",
        "a_child_has_a_current_mirror_but_not_its_parents_registration",
        "a_child_follows_its_parents_settings",
        "a_child_finishes_the_change_that_its_parent_was_applying",
        "a_fork_from_c_is_noticed_by_whatever_is_used_first",
        "an_async_client_moves_between_loops_and_processes",
        "exiting_revokes_leases_and_locks",
        "ctrl_c_takes_a_waiter_out_of_the_queue",
        "a_signal_handler_ends_each_wait",
        "a_client_is_passed_to_workers_under_every_start_method",
    ],
)
def test_a_program_ends_quietly_and_leaves_no_key(program, server, other):
    python(Path(__file__).with_name("client_programs.py"), program, f"127.0.0.1:{server.port}")
    assert other.list() == []


def test_the_blocking_client_loads_no_slow_module(server):
    program = f"import pyetcd; pyetcd.connect({server.client_url!r}, timeout=60).get('k')"
    loaded = python(
        "-c", f"import sys; before = set(sys.modules); {program}; print(*sys.modules.keys() - before)"
    )
    assert not {"asyncio", "logging", "dataclasses", "google.protobuf", "ssl"} & set(loaded.split())


def test_creating_an_asyncio_client_loads_no_slow_module(server):
    program = f"import pyetcd; pyetcd.connect_async({server.client_url!r})"
    loaded = python(
        "-c", f"import sys; before = set(sys.modules); {program}; print(*sys.modules.keys() - before)"
    )
    assert not {"asyncio", "inspect", "logging", "pyetcd.base.logs", "pyetcd.proto.lite"} & set(
        loaded.split()
    )


@pytest.mark.parametrize(
    ("method", "arguments"), [("register", ("k", "v")), ("mirror", ()), ("lease", (600,)), ("watch", ("k",))]
)
def test_a_forgotten_await_warns_at_its_line(method, arguments, server, other):
    async def main():
        async with pyetcd.connect_async(server.client_url, timeout=PATIENCE) as client:
            await getattr(client, method)(*arguments)
            getattr(client, method)(*arguments)
            assert len(caught) == 1

    with warnings.catch_warnings(record=True) as caught:
        warnings.filterwarnings("always", ".*never awaited")
        asyncio.run(main())
        gc.collect()
    (warning,) = (each for each in caught if each.category is RuntimeWarning)
    assert (warning.filename, str(warning.message).partition("(")[0]) == (__file__, f"client.{method}")


def test_concurrent_updates_lose_nothing(client):
    def increment(_):
        return int(client.update("n", lambda item: str(int(item.value) + 1 if item else 0)))

    with ThreadPoolExecutor(8) as pool:
        assert sorted(pool.map(increment, range(80))) == list(range(80))


def test_abandoned_watches_and_released_locks_leave_no_stream(other):
    before = set(runtime._reactor.inboxes)
    other.watch("k")
    with other.lock("job", ttl=600):
        pass
    gc.collect()
    until(lambda: set(runtime._reactor.inboxes) <= before)


def test_cancelling_at_any_step_leaves_no_lock_and_loses_no_event(server, other):
    async def cancel_after(seconds, work):
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                return await work

    async def main():
        async with pyetcd.connect_async(server.client_url, timeout=PATIENCE) as client:

            async def hold():
                async with client.lock("job", ttl=600):
                    return True

            for _ in range(3):
                seconds = 0.0001
                while not await cancel_after(seconds, hold()):
                    seconds *= 1.1
                    while await client.count("job/"):
                        await asyncio.sleep(0.001)
            watch, versions = await client.watch("k"), []
            writing = asyncio.gather(*[client.put("k", "v") for _ in range(50)])
            while len(versions) < 50:
                if event := await cancel_after(0, anext(watch)):
                    versions.append(event.kv.version)
            await writing
            assert versions == list(range(1, 51))

    asyncio.run(asyncio.wait_for(main(), PATIENCE * 2))
