"""Measures the client's work queue beside kazoo's `LockingQueue`: `python -m bench.work_queue`.

The comparison needs `pip install kazoo`, Java, and Debian's package libzookeeper-java. Both servers are
single members that sync to disk. Worker processes empty a queue of jobs that take no time.

The second table counts the messages that a member receives for each job, by the member's own metrics. There,
each worker is a task with a client of its own, and the jobs are either waiting or put one at a time.
"""

from __future__ import annotations

import argparse
import asyncio
import multiprocessing
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from urllib.request import urlopen

import pyetcd
from bench.pages import add_out, figure, median_and_range, table, write_page
from pyetcd.client.queue_keys import QueueKeys
from pyetcd.server.launching import free_port
from pyetcd.testing import Server

WORKERS = 8
SCALES = ((1, 1000), (8, 1000), (64, 1000), (8, 100_000), (1, 0), (8, 0), (64, 0))  # workers, waiting jobs
COUNTED_JOBS = 300
JOBS_PER_TRANSACTION = 50
BODY = b"b" * 100
PATIENCE = 120
ZOOKEEPER_JAR = "/usr/share/java/zookeeper.jar"


@contextmanager
def our_queue(address: str, name: str) -> Iterator[tuple[Callable[[], object], Callable[[], bool]]]:
    """Yield a function that puts a job, and one that does a job and returns whether there was one."""

    def work() -> bool:
        if job := queue.claim(timeout=0):
            job.finish()
        return job is not None

    with pyetcd.connect(address, timeout=PATIENCE) as client:
        queue = client.queue(name, ttl=PATIENCE)
        queue.count()
        yield lambda: queue.put(BODY), work


@contextmanager
def kazoos_queue(address: str, name: str) -> Iterator[tuple[Callable[[], object], Callable[[], bool]]]:
    from kazoo.client import KazooClient

    client = KazooClient(address, timeout=PATIENCE)
    client.start(PATIENCE)
    try:
        queue = client.LockingQueue(f"/{name}")
        yield lambda: queue.put(BODY), lambda: queue.get(timeout=0) is not None and queue.consume()
    finally:
        client.stop()
        client.close()


@contextmanager
def zookeeper(directory: Path) -> Iterator[str]:
    port, settings = free_port(), directory / "zoo.cfg"
    lines = (
        f"dataDir={directory}",
        "clientPortAddress=127.0.0.1",
        f"clientPort={port}",
        "admin.enableServer=false",
    )
    settings.write_text("\n".join([*lines, f"maxSessionTimeout={PATIENCE * 1000}"]))
    command = ["java", "-cp", ZOOKEEPER_JAR, "org.apache.zookeeper.server.ZooKeeperServerMain", settings]
    with (directory / "log").open("w") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            yield f"127.0.0.1:{port}"
        finally:
            process.kill()


def empty_queue(open_queue: Any, address: str, name: str, start: Any, results: Any) -> None:
    with open_queue(address, name) as (_, work):
        start.wait()
        done, ended_at = 0, 0.0
        while work():
            done, ended_at = done + 1, time.monotonic()
        results.put((done, ended_at))


def jobs_a_second(open_queue: Any, address: str, name: str, jobs: int) -> float:
    with open_queue(address, name) as (put, _):
        for _ in range(jobs):
            put()
    start, results = multiprocessing.Barrier(WORKERS + 1), multiprocessing.Queue()
    arguments = open_queue, address, name, start, results
    workers = [
        multiprocessing.Process(target=empty_queue, args=arguments, daemon=True) for _ in range(WORKERS)
    ]
    for worker in workers:
        worker.start()
    start.wait(PATIENCE)
    began_at = time.monotonic()
    counts, ends = zip(*[results.get(timeout=10 * PATIENCE) for _ in workers], strict=True)
    for worker in workers:
        worker.join()
    assert sum(counts) == jobs, f"{sum(counts)} of {jobs} jobs were done"
    return jobs / (max(ends) - began_at)


def messages_received(server: Server) -> float:
    with urlopen(f"{server.client_url}/metrics", timeout=PATIENCE) as response:
        lines = response.read().decode().splitlines()
    # Health checks are left out: a waiting client sends them by the clock, whatever the jobs do.
    counted = [
        line
        for line in lines
        if line.startswith("grpc_server_msg_received_total{") and "etcdserverpb" in line
    ]
    return sum(float(line.rpartition(" ")[2]) for line in counted)


def fill(client: pyetcd.Client, name: str, jobs: int) -> None:
    """Put many jobs in few requests, with the keys that `Queue.put` would give them."""
    keys = QueueKeys(name.encode())
    for first in range(0, jobs, JOBS_PER_TRANSACTION):
        ids = [b"%08d" % number for number in range(first, min(jobs, first + JOBS_PER_TRANSACTION))]
        puts = [(keys.ids + each, BODY) for each in ids] + [(keys.new_entry(each, 1), b"0") for each in ids]
        client.txn(pyetcd.when().then(*[pyetcd.put(*each) for each in puts]))


async def messages_per_job(server: Server, workers: int, waiting: int) -> float:
    """Count from the end of one job to that of a later one, so that the workers' start does not count."""
    name, ended = f"scale-{workers}-{waiting}", asyncio.Queue[float]()
    fill(server.client(timeout=PATIENCE), name, waiting)
    first, counts, done = 2 * workers, [], 0

    async def work(job: pyetcd.AsyncJob) -> None:
        nonlocal done
        await job.finish()
        done += 1
        if done in (first, first + COUNTED_JOBS):
            counts.append(messages_received(server))
        ended.put_nowait(done)

    async with AsyncExitStack() as stack:
        clients = [
            await stack.enter_async_context(server.async_client(timeout=PATIENCE)) for _ in range(workers)
        ]
        queues = [client.queue(name, ttl=10 * PATIENCE) for client in clients]
        runs = asyncio.gather(*[queue.run(work) for queue in queues])
        for _ in range(first + COUNTED_JOBS):
            if not waiting:
                await queues[0].put(BODY)
            await ended.get()
        for queue in queues:
            queue.stop()
        await runs
    return (counts[1] - counts[0]) / COUNTED_JOBS


def compare(directory: Path, jobs: int, rounds: int) -> str:
    rates: dict[str, list[float]] = {"kazoo on ZooKeeper": [], "pyetcd": []}
    with zookeeper(directory) as theirs, Server(directory / "synced", unsafe_no_fsync=False) as ours:
        sides = (kazoos_queue, theirs), (our_queue, ours.client_url)
        for number in range(rounds):
            for figures, side in zip(rates.values(), sides, strict=True):
                figures.append(jobs_a_second(*side, f"round-{number}", jobs))
    rows = [(name, median_and_range(figures)) for name, figures in rates.items()]
    return table([f"{WORKERS} workers, {jobs:,} jobs"], ["jobs a second"], rows)


def scale(directory: Path) -> str:
    with closing(Server(directory / "counted").start()) as server:
        rows = [
            (workers, figure(waiting), figure(asyncio.run(messages_per_job(server, workers, waiting))))
            for workers, waiting in SCALES
        ]
    note = "With no waiting jobs, the count includes the two requests of the put."
    return f"{table([], ['workers', 'waiting jobs', 'requests for a job'], rows)}\n\n{note}"


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench.work_queue", description=__doc__)
    parser.add_argument(
        "--jobs", type=int, default=1000, help="in each round of the comparison (default 1000)"
    )
    parser.add_argument("--rounds", type=int, default=3, help="of the comparison (default 3)")
    parser.add_argument("--only", choices=("comparison", "requests"), help="make only this table")
    add_out(parser, "work_queue")
    options = parser.parse_args()
    tables = []
    with TemporaryDirectory() as directory:
        if options.only != "requests":
            tables.append(compare(Path(directory), options.jobs, options.rounds))
        if options.only != "comparison":
            tables.append(scale(Path(directory)))
    print(write_page(options.out, None, "The work queue of the Python client", *tables))


if __name__ == "__main__":
    main()
