"""Runs the Go load generator once against one server, and measures the server's CPU time."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from subprocess import PIPE, Popen
from threading import Timer
from typing import Protocol

from bench.process import Threads, busiest, cpu_seconds
from bench.programs import Programs


class System(Protocol):
    """The system under test: a server or a whole cluster."""

    kind: str

    @property
    def endpoint(self) -> str: ...

    def cpu_seconds(self) -> float:
        """Return the CPU time that all its processes have used so far."""
        ...

    def kernel_seconds(self) -> float: ...
    def thread_seconds(self) -> Threads: ...


class LoadFailed(Exception):
    """The load could not do its work."""


@dataclass(frozen=True, slots=True)
class Sample:
    """The results of one run. Latencies are 0 if not measured. Each workload defines its own `extra`."""

    ops: int
    seconds: float
    p50_us: float
    p99_us: float
    cpu_seconds: float
    errors: int
    extra: float
    max_us: float = 0.0
    busiest_seconds: dict[str, float] = field(default_factory=dict)  # by thread name
    kernel_seconds: float = 0.0  # the system time within `cpu_seconds`
    load_seconds: float = 0.0  # the load generator's own CPU time
    parts: dict[str, Sample] = field(default_factory=dict)  # of a mixed workload, by kind of call

    @property
    def throughput(self) -> float:
        return self.ops / self.seconds if self.seconds else 0.0

    @property
    def cpu_us_per_op(self) -> float:
        return self.cpu_seconds / self.ops * 1e6 if self.ops else 0.0


def run(
    programs: Programs,
    server: System,
    workload: str,
    on_held: Callable[[], object] = lambda: None,
    limit_seconds: float | None = None,
    /,
    nice: float | str = 0,
    **options: float | str,
) -> Sample:
    """Run `workload` to its end. Options are the load's own (`value_bytes` is -value-bytes).

    `on_held` is called when a workload says that it holds what it has created. Then its standard input is
    closed, which ends a workload that has no duration of its own. `nice` lowers the load's priority. A load
    that takes longer than `limit_seconds` is killed, and fails.
    """
    command = ["nice", f"-n{nice}", str(programs.load), "-endpoint", server.endpoint, "-workload", workload]
    for name, value in options.items():
        command += [f"-{name.replace('_', '-')}", f"{value:g}" if isinstance(value, float) else str(value)]
    marks: dict[str, float] = {}
    kernel: dict[str, float] = {}
    load: dict[str, float] = {}
    threads: dict[str, Threads] = {}
    result = ""
    with (
        Popen(command, stdin=PIPE, stdout=PIPE, stderr=PIPE, text=True) as process,
        time_limit(process, limit_seconds),
    ):
        assert process.stdin is not None
        assert process.stdout is not None
        assert process.stderr is not None
        for line in process.stdout:
            word = line.strip()
            if word in ("begin", "end"):
                marks[word], threads[word] = server.cpu_seconds(), server.thread_seconds()
                kernel[word], load[word] = server.kernel_seconds(), cpu_seconds(process.pid)
            elif word == "held":
                on_held()
                process.stdin.close()
            else:
                result = word
        complaint = process.stderr.read().strip()
    if process.returncode != 0 or not result:
        raise LoadFailed(f"{workload} against {server.kind}: {complaint or process.returncode}")
    sample = parse_result(result, marks["end"] - marks["begin"])
    return replace(
        sample,
        busiest_seconds=busiest(threads["begin"], threads["end"]),
        kernel_seconds=kernel["end"] - kernel["begin"],
        load_seconds=load["end"] - load["begin"],
    )


@contextmanager
def time_limit(process: Popen[str] | Popen[bytes], seconds: float | None) -> Iterator[None]:
    """Kill a process if the block takes longer than `seconds`."""
    timer = Timer(seconds or 0, process.kill)
    if seconds is not None:
        timer.start()
    try:
        yield
    finally:
        timer.cancel()


def parse_result(line: str, cpu: float) -> Sample:
    """Parse the JSON line that the load generator prints last."""
    seen = json.loads(line)
    return Sample(
        ops=int(seen["ops"]),
        seconds=float(seen["seconds"]),
        p50_us=float(seen["p50_us"]),
        p99_us=float(seen["p99_us"]),
        cpu_seconds=cpu,
        errors=int(seen["errors"]),
        extra=float(seen.get("extra", 0.0)),
        max_us=float(seen.get("max_us", 0.0)),
        parts={part["workload"]: parse_result(json.dumps(part), 0.0) for part in seen.get("parts", ())},
    )
