"""Reads a process's CPU time, anonymous memory and disk reads from /proc.

CPU time is the user and system time of all threads, which is what an operator pays for. Memory is RssAnon.
Pages of a mapped database file are not counted, because the kernel can reclaim them at any time.
"""

from __future__ import annotations

import os
import signal
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

_TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
_CPUCLOCK_SCHED = 2
SAMPLE_SECONDS = 0.05
WIRE_THREAD = "pyetcd-wire"
MAIN_THREAD = "main"

Threads = dict[tuple[str, int], float]
"""CPU seconds by thread name and ID."""


def cpu_seconds(pid: int) -> float:
    """User and system time used so far, in steps of a clock tick (10 ms)."""
    return parse_cpu_ticks(Path(f"/proc/{pid}/stat").read_text()) / _TICKS_PER_SECOND


def exact_cpu_seconds(pid: int) -> float:
    """Like `cpu_seconds`, but by the process's CPU clock. An idle member uses only a tick a second."""
    return time.clock_gettime(~pid << 3 | _CPUCLOCK_SCHED)  # the ID that clock_getcpuclockid(3) returns


def kernel_seconds(pid: int) -> float:
    """The system time within `cpu_seconds`."""
    return parse_ticks(Path(f"/proc/{pid}/stat").read_text())[1] / _TICKS_PER_SECOND


def thread_seconds(pid: int) -> Threads:
    """Return the user and system time of each thread so far."""
    found: Threads = {}
    for task in Path(f"/proc/{pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
            name = MAIN_THREAD if int(task.name) == pid else (task / "comm").read_text().strip()
            found[name, int(task.name)] = parse_cpu_ticks((task / "stat").read_text()) / _TICKS_PER_SECOND
    return found


def busiest(before: Threads, after: Threads) -> dict[str, float]:
    """For each name, return the most CPU seconds that one thread of that name used in between."""
    most: dict[str, float] = {}
    for (name, id), seconds in after.items():
        most[name] = max(most.get(name, 0.0), seconds - before.get((name, id), 0.0))
    return most


@contextmanager
def throttled(pid: int, cores: float) -> Iterator[None]:
    """Suspend a new process whenever it is ahead of its share of CPU, much as a container's limit does."""
    began, done = time.monotonic(), threading.Event()

    def throttle() -> None:
        with suppress(FileNotFoundError, ProcessLookupError):  # the process has ended
            while not done.wait(0.002):
                ahead = cpu_seconds(pid) / cores - (time.monotonic() - began)
                if ahead > 0:
                    os.kill(pid, signal.SIGSTOP)
                    done.wait(ahead)
                    os.kill(pid, signal.SIGCONT)

    thread = threading.Thread(target=throttle)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def anonymous_bytes(pid: int) -> int:
    """Resident memory that is not backed by a file."""
    return parse_anonymous_bytes(Path(f"/proc/{pid}/status").read_text())


def read_bytes(pid: int) -> int:
    """The bytes that a process has read from disks so far."""
    counts = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    return int(counts["read_bytes"])


@contextmanager
def peak_memory(pids: Sequence[int]) -> Iterator[Callable[[], int]]:
    """Sample `anonymous_bytes`. The value returns the most that one of the processes has had so far."""
    seen, done = [0], threading.Event()

    def sample() -> None:
        with suppress(OSError, ValueError):  # a process has ended
            while not done.wait(SAMPLE_SECONDS):
                seen.extend(map(anonymous_bytes, pids))

    thread = threading.Thread(target=sample)
    thread.start()
    try:
        yield lambda: max(seen)
    finally:
        done.set()
        thread.join()


def parse_cpu_ticks(stat: str) -> int:
    return sum(parse_ticks(stat))


def parse_ticks(stat: str) -> tuple[int, int]:
    """utime and stime of a /proc/PID/stat line. The name in it may hold blanks and parentheses itself."""
    fields = stat[stat.rindex(")") + 2 :].split()
    return int(fields[11]), int(fields[12])


def parse_anonymous_bytes(status: str) -> int:
    """RssAnon of a /proc/PID/status text, in bytes. ValueError when there is none."""
    for line in status.splitlines():
        if line.startswith("RssAnon:"):
            return int(line.split()[1]) * 1024
    raise ValueError("no RssAnon in the status: a kernel thread, or a kernel before 4.5")
