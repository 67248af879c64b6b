"""Generates and times the write load of `check`.

A single Python process cannot reach the larger loads, and the check must measure the cluster. So the clients
are spread over several processes, with one thread for each client. The processes are forked before the first
call to a server, because the wire does not survive a fork.
"""

from __future__ import annotations

import os
import signal
import time
from array import array
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from multiprocessing import get_context
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from random import Random
from threading import Lock, Thread

from pyetcd.cli.etcdctl.connection.balancer import CallError
from pyetcd.cli.etcdctl.connection.client import Client
from pyetcd.cli.etcdctl.session import raw
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import ERROR, Exit
from pyetcd.net.dialing import Deadline
from pyetcd.proto.lite import Message

PUT = "/etcdserverpb.KV/Put"
CLIENTS_PER_PROCESS = 250
SLACK_SECONDS = 0.05  # a write may begin this late and keep its slot, because threads wake late
TELL_SECONDS = 0.1
RANDOM_BYTES = 8


@dataclass(frozen=True, slots=True)
class Work:
    """A workload: the clients put `count` keys in total, or write for `seconds` at the rate `per_second`."""

    prefix: str
    clients: int
    key_bytes: int
    value_bytes: int
    count: int = 0
    seconds: float = 0.0
    per_second: float = 0.0


@dataclass
class Tally:
    """The duration of each successful write in seconds, and the count of each error."""

    durations: array[float] = field(default_factory=lambda: array("d"))
    errors: dict[str, int] = field(default_factory=dict)
    seconds: float = 0.0

    def add(self, other: Tally) -> None:
        self.durations.extend(other.durations)
        for error, times in other.errors.items():
            self.errors[error] = self.errors.get(error, 0) + times

    @property
    def per_second(self) -> float:
        return len(self.durations) / self.seconds if self.seconds else 0.0

    @property
    def slowest(self) -> float:
        return max(self.durations, default=0.0)

    @property
    def deviation(self) -> float:
        count = len(self.durations)
        if not count:
            return 0.0
        mean = sum(self.durations) / count
        return float((sum((each - mean) ** 2 for each in self.durations) / count) ** 0.5)


class Crew:
    """The worker processes. Create them before the first call to a server."""

    def __init__(self, settings: Settings, work: Work) -> None:
        processes = max(1, min(os.cpu_count() or 1, work.clients // CLIENTS_PER_PROCESS))
        context = get_context("fork")
        self._lines: list[Connection] = []
        self._processes: list[BaseProcess] = []
        for share in shares(work, processes):
            ours, theirs = context.Pipe()
            process = context.Process(target=_work, args=(settings, share, theirs, os.getpid()), daemon=True)
            process.start()
            theirs.close()
            self._lines.append(ours)
            self._processes.append(process)

    def prepare(self) -> None:
        """Wait until all clients are created. Raise Exit with the reason of the first one that fails."""
        for line in self._lines:
            reply = _received(line)
            if isinstance(reply, tuple):
                raise Exit(*reply)

    def work(self, told: Callable[[int], None], unwanted: Callable[[], bool]) -> Tally:
        """Run the workload.

        `told` is called several times a second with the number of newly completed writes. The run ends early
        once `unwanted` returns true.
        """
        tally = Tally()
        started = time.monotonic()
        self._tell("go")
        waiting, stopped = list(self._lines), False
        while waiting:
            for line in wait(waiting, TELL_SECONDS):
                assert isinstance(line, Connection)
                answer = _received(line)
                if isinstance(answer, Tally):
                    tally.add(answer)
                    waiting.remove(line)
                elif isinstance(answer, int):
                    told(answer)
            if unwanted() and not stopped:
                stopped = True
                self._tell("stop")
        tally.seconds = time.monotonic() - started
        return tally

    def _tell(self, what: str) -> None:
        for line in self._lines:
            line.send(what)

    def close(self) -> None:
        for process in self._processes:
            process.kill()
            process.join()


def shares(work: Work, processes: int) -> list[Work]:
    """Split the work evenly among the processes."""
    split: list[Work] = []
    for at in range(processes):
        clients = work.clients * (at + 1) // processes - work.clients * at // processes
        count = work.count * (at + 1) // processes - work.count * at // processes
        split.append(replace(work, clients=clients, count=count, per_second=work.per_second / processes))
    return split


def _received(line: Connection) -> Tally | tuple[int, str] | int | None:
    """Receive a worker's message. Raise Exit if the worker has ended.

    None means that its clients are ready, and a tuple says why they are not. A number counts new writes. A
    Tally is the final result.
    """
    try:
        answer: Tally | tuple[int, str] | int | None = line.recv()
    except EOFError:
        raise Exit(ERROR, "a load-generating process has ended unexpectedly") from None
    return answer


def _work(settings: Settings, work: Work, line: Connection, parent: int) -> None:
    """Run one worker process."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the terminal sends it to all, but the parent decides
    try:
        clients = [Client(settings) for _ in range(work.clients)]
    except Exit as error:
        line.send((error.code, error.message))
        return
    line.send(None)
    line.recv()
    writers = _Writers(work)
    threads = [Thread(target=writers.write, args=(client,), daemon=True) for client in clients]
    for thread in threads:
        thread.start()
    reported = 0
    while any(thread.is_alive() for thread in threads) and os.getppid() == parent:
        if line.poll(TELL_SECONDS):
            line.recv()
            writers.stop()
        done = len(writers.tally.durations)
        line.send(done - reported)
        reported = done
    line.send(writers.tally)


class _Writers:
    """The state that the threads of one process share."""

    def __init__(self, work: Work) -> None:
        self.tally = Tally()
        self._prefix = raw(work.prefix)
        self._padding = bytes(max(0, work.key_bytes - RANDOM_BYTES))
        self._value = bytes(work.value_bytes)
        self._random = Random()
        self._lock = Lock()
        self._left = work.count
        self._step = 1 / work.per_second if work.per_second else 0.0
        self._next = time.monotonic()
        self._end = self._next + work.seconds
        self._stopped = False

    def stop(self) -> None:
        self._stopped = True

    def write(self, client: Client) -> None:
        """Write until the workload is finished or stopped."""
        tally = self.tally
        while self._turn():
            key = self._prefix + self._random.randbytes(RANDOM_BYTES) + self._padding
            request = Message("etcdserverpb.PutRequest", key=key, value=self._value)
            started = time.monotonic()
            try:
                client.call(PUT, request, "etcdserverpb.PutResponse", Deadline(), reads=False)
            except CallError as error:
                with self._lock:
                    tally.errors[str(error)] = tally.errors.get(str(error), 0) + 1
            else:
                tally.durations.append(time.monotonic() - started)

    def _turn(self) -> bool:
        """Wait until the next write is due. Return False if no write is left."""
        with self._lock:
            if self._stopped:
                return False
            if not self._step:
                self._left -= 1
                return self._left >= 0
            now = time.monotonic()
            turn = max(self._next, now - SLACK_SECONDS)
            if turn >= self._end:
                return False
            self._next = turn + self._step
        if turn > now:
            time.sleep(turn - now)
        return not self._stopped
