"""Compares Python clients: `python -m bench.clients`. aetcd and etcd3gw take part if they are installed.

Each client runs in a process of its own and makes one call at a time, against one member that does not fsync.
The table shows the median round as elapsed time / the client's CPU time. The bare channel sends prepared
bytes and decodes nothing, so it is the floor.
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
from collections.abc import Callable, Iterable
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from tempfile import TemporaryDirectory

import pyetcd
from pyetcd._native import Channel
from pyetcd.client import txn
from pyetcd.testing import Server

ROUNDS = 9
ROUND_SECONDS = 0.2
KEY, VALUE, PREFIX, LISTED = b"key", b"v" * 256, b"list/", 1000
IMPORTS = {
    "bare channel": "from pyetcd._native import Channel",
    "pyetcd": "from pyetcd import connect",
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


def calls_of(name: str, endpoint: str) -> list[Callable[[], object]]:
    """Return a client's get, put and list."""
    if name == "bare channel":
        unary = Channel(endpoint).unary
        operations = txn.get(KEY), txn.put(KEY, VALUE), txn.get(PREFIX, prefix=True)
        return [
            partial(unary, f"/etcdserverpb.KV/{'Put' if each.writes else 'Range'}", each.request, [], 10.0)
            for each in operations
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


async def time_round(call: Callable[[], object]) -> list[float]:
    wall, cpu, count = time.perf_counter(), time.process_time(), 0
    while (elapsed := time.perf_counter() - wall) < ROUND_SECONDS or not count:
        if inspect.iscoroutine(result := call()):
            result = await result
        if isinstance(result, Iterable) and not isinstance(result, bytes | tuple):
            list(result)  # aetcd decodes the keys of a range only when they are read
        count += 1
    return [elapsed / count, (time.process_time() - cpu) / count]


def time_calls(name: str, endpoint: str) -> list[str]:
    async def measure() -> list[str]:
        return [
            cell([await time_round(call) for _ in range(ROUNDS)], 1e6) for call in calls_of(name, endpoint)
        ]

    return asyncio.run(measure())


def time_import(statement: str) -> str:
    command = [sys.executable, "-c", TIMED.format(statement)]
    environment = os.environ | {"PYTHONDONTWRITEBYTECODE": ""}  # an installed package has its bytecode
    outputs = [subprocess.check_output(command, env=environment) for _ in range(ROUNDS)]
    return cell([[float(seconds) for seconds in output.split()] for output in outputs], 1e3)


def main() -> None:
    print(f"| client | import, ms | get, µs | put, µs | list of {LISTED:,}, µs |\n{'| --- ' * 5}|")
    with TemporaryDirectory() as directory, Server(directory) as server:
        keys = [KEY, *(b"%s%d" % (PREFIX, number) for number in range(LISTED))]
        client = server.client()
        for key in keys:
            client.put(key, VALUE)
        for name, statement in IMPORTS.items():
            if find_spec(statement.split()[1]) is None:
                print(f"| {name} | not installed | | | |")
                continue
            with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
                cells = process.submit(time_calls, name, server.endpoint).result()
            print(f"| {name} | {time_import(statement)} | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
