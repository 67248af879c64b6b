"""Compares Python clients: `python -m bench.clients`. aetcd and etcd3gw take part if they are installed.

Each client runs in a process of its own and makes one call at a time, against one member that does not fsync.
The clients take turns in short rounds. The table shows the median round as elapsed time / the client's CPU
time. The bare channel sends the same request as prepared bytes and decodes nothing, so it is the floor.
"""

from __future__ import annotations

import asyncio
import inspect
import multiprocessing
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Iterable
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from functools import cache, partial
from importlib import import_module
from importlib.util import find_spec
from tempfile import TemporaryDirectory

import pyetcd
from pyetcd._native import Calls, Channel, Wake
from pyetcd.client import txn
from pyetcd.client.policy import HAS_QUORUM
from pyetcd.testing import Server

IMPORT_ROUNDS = 9
ROUNDS = 41
ROUND_SECONDS = 0.04
KEY, VALUE, PREFIX, LISTED = b"key", b"v" * 256, b"list/", 1000
IMPORTS = {
    "bare channel": "from pyetcd._native import Channel",
    "pyetcd": "from pyetcd import connect",
    "bare channel, asyncio": "from pyetcd._native import Channel",
    "pyetcd, asyncio": "from pyetcd import connect_async",
    "aetcd": "import aetcd",
    "etcd3gw": "import etcd3gw",
}
TIMED = """
from time import perf_counter, process_time
wall, cpu = perf_counter(), process_time()
{}
print(perf_counter() - wall, process_time() - cpu)
"""


def awaited_unary(channel: Channel) -> Callable[..., Awaitable[object]]:
    """Return `channel.unary` for the running loop, and for one call at a time."""
    loop, wake = asyncio.get_running_loop(), Wake()
    calls = Calls(wake)
    waiters: dict[int, asyncio.Future[object]] = {}

    def deliver() -> None:
        wake.clear()
        for number, message, *_ in calls.drain(1):
            waiters.pop(number).set_result(message)

    async def unary(path: str, request: bytes, metadata: list[tuple[str, str]], timeout: float) -> object:
        waiter = waiters[calls.unary(channel, path, request, metadata, timeout)] = loop.create_future()
        return await waiter

    loop.add_reader(wake.fileno(), deliver)
    return unary


@cache
def calls_of(name: str, endpoint: str) -> list[Callable[[], object]]:
    """Return a client's get, put and list."""
    if name.startswith("bare channel"):
        channel = Channel(endpoint)
        unary = channel.unary if name == "bare channel" else awaited_unary(channel)
        operations = txn.get(KEY), txn.put(KEY, VALUE), txn.get(PREFIX, prefix=True)
        paths = [f"/etcdserverpb.KV/{method}" for method in ("Range", "Put", "Range")]
        return [
            partial(unary, path, operation.request, HAS_QUORUM.metadata, 10.0)
            for path, operation in zip(paths, operations, strict=True)
        ]
    if name.startswith("pyetcd"):
        client = (pyetcd.connect if name == "pyetcd" else pyetcd.connect_async)(endpoint)
        listing = client.list
    else:
        host, _, port = endpoint.rpartition(":")
        client = getattr(import_module(name), "Client" if name == "aetcd" else "client")(host, int(port))
        listing = client.get_prefix
    return [partial(client.get, KEY), partial(client.put, KEY, VALUE), partial(listing, PREFIX)]


def cell(rounds: list[list[float]], scale: float) -> str:
    return " / ".join(f"{statistics.median(times) * scale:.0f}" for times in zip(*rounds, strict=True))


async def time_call(name: str, endpoint: str, column: int) -> list[float]:
    call = calls_of(name, endpoint)[column]
    wall, cpu, count = time.perf_counter(), time.process_time(), 0
    while (elapsed := time.perf_counter() - wall) < ROUND_SECONDS or not count:
        if inspect.iscoroutine(result := call()):
            result = await result
        if isinstance(result, Iterable) and not isinstance(result, bytes | tuple):
            list(result)  # aetcd decodes the keys of a range only when they are read
        count += 1
    return [elapsed / count, (time.process_time() - cpu) / count]


@cache
def own_loop() -> asyncio.AbstractEventLoop:
    return asyncio.new_event_loop()


def time_round(name: str, endpoint: str) -> list[list[float]]:
    """Time each call of one client. This runs in the client's process."""
    return [own_loop().run_until_complete(time_call(name, endpoint, column)) for column in range(3)]


def time_calls(names: list[str], endpoint: str) -> dict[str, list[str]]:
    rounds: dict[str, list[list[list[float]]]] = {name: [] for name in names}
    with ExitStack() as stack:
        spawn = multiprocessing.get_context("spawn")
        processes = {name: stack.enter_context(ProcessPoolExecutor(1, spawn)) for name in names}
        for _ in range(ROUNDS):
            for name, process in processes.items():
                rounds[name].append(process.submit(time_round, name, endpoint).result())
    return {name: [cell(list(column), 1e6) for column in zip(*rounds[name], strict=True)] for name in names}


def time_import(statement: str) -> str:
    command = [sys.executable, "-c", TIMED.format(statement)]
    environment = os.environ | {"PYTHONDONTWRITEBYTECODE": ""}  # an installed package has its bytecode
    outputs = [subprocess.check_output(command, env=environment) for _ in range(IMPORT_ROUNDS)]
    return cell([[float(seconds) for seconds in output.split()] for output in outputs], 1e3)


def main() -> None:
    print(f"| client | import, ms | get, µs | put, µs | list of {LISTED:,}, µs |\n{'| --- ' * 5}|")
    with TemporaryDirectory() as directory, Server(directory) as server:
        keys = [KEY, *(b"%s%d" % (PREFIX, number) for number in range(LISTED))]
        client = server.client()
        for key in keys:
            client.put(key, VALUE)
        installed = [name for name, statement in IMPORTS.items() if find_spec(statement.split()[1])]
        cells = time_calls(installed, server.endpoint)
    for name, statement in IMPORTS.items():
        row = [time_import(statement), *cells[name]] if name in cells else ["not installed", "", "", ""]
        print(f"| {name} | {' | '.join(row)} |")


if __name__ == "__main__":
    main()
