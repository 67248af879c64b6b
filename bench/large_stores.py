"""`python -m bench.large_stores`: the starts and the upkeep of members with large databases, under
Kubernetes' load with mutual TLS; pyetcd beside real etcd. It needs disk space for one database more than
there are members. Its limits need root and cgroup v1.

python -m bench.large_stores                                      three members of 1 GiB, without limits
python -m bench.large_stores --megabytes 8192 --memory-megabytes 2048 --cloud-volume
python -m bench.large_stores --members 1 --steps steady,compact   these need no second copy
"""

from __future__ import annotations

import argparse
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from multiprocessing import get_context
from pathlib import Path
from typing import NamedTuple

from bench import disk_limit
from bench.databases import objects_in, write_objects
from bench.kubernetes import MIB, failed_calls
from bench.load import LoadFailed, Sample
from bench.memory_limit import evict, limited
from bench.pages import add_choices, line, parser_of, programs_of, table, write_page
from bench.process import peak_memory, read_bytes
from bench.programs import Programs
from bench.recovery import RECEIVED
from bench.rounds import progress
from bench.servers import PYETCD, ServerFailed
from bench.tls_cluster import TlsCluster, TlsMember, certificates
from pyetcd import Client, EtcdError, connect
from tests.support.ports import free_port

PODS = 150_000  # about so many of the objects, spread over the whole file, are those that the load uses
POD_BYTES = 10_000
STORED_BYTES = 10_300  # of an object in the database
POD_GETS = 100  # a second, of pods anywhere in the file
STEADY_SECONDS = 15.0
RETRY_SECONDS = 0.5
READ, STEADY, RESTART, RETURN, KILL, REPLACE = "read", "steady", "restart", "return", "kill-leader", "replace"
CALLS = {"compact": "compact", "hash": "hash", "snapshot": "snapshot", "defragment": "defragment-alone"}
STEPS = (READ, STEADY, "compact", "hash", "snapshot", RESTART, RETURN, KILL, REPLACE, "defragment")
NEED_PEERS = (RESTART, RETURN, KILL, REPLACE)
HEADS = (
    "duration, s",
    "MiB read",
    "snapshots received",
    "peak MiB",
    "small update p99, ms",
    "pod get p99, ms",
    "failed calls",
)
LEGEND = """\
- `read` is a plain read of one database within a member's limits. In `start`, all members start together.
- Every start has an empty page cache, and lasts until the member serves a linearizable read.
- `compact`, `hash`, `snapshot` and `defragment` are calls to the leader. The compaction frees a tenth of the
  database at first.
- `restart` stops and starts one member, and `kill-leader` does so with SIGKILL. `replace` lasts from the
  start of an empty learner, in the place of a follower, until it is promoted.
- In `return`, a follower stays down for a while. The duration begins with its start.
- In these four steps, the load goes to the other members. A call fails after 5 s.
- The MiB read and the snapshots are those of the member that the step concerns. The peak is the anonymous
  memory of the largest member."""


class Effort(NamedTuple):
    """What a step has cost the member that it concerns."""

    seconds: float
    read_bytes: int
    snapshots: int = 0
    peak_bytes: int = 0


class Steps:
    """A cluster of one kind of server, and the steps on it. They raise ServerFailed or LoadFailed."""

    def __init__(
        self, kind: str, programs: Programs, tls: Path, options: argparse.Namespace, stack: ExitStack
    ) -> None:
        self.current = "filling"  # the name of the step that runs
        self._kind, self._programs, self._tls = kind, programs, tls
        self._options, self._stack = options, stack
        self._objects = objects_in(options.megabytes * MIB, STORED_BYTES)
        self._pod_every = max(1, round(self._objects / PODS))
        self._members = [self._new_member() for _ in range(options.members)]

    def rows(self) -> Iterator[list[str]]:
        """Fill the databases, run the steps, and yield a row of the table for each."""
        self._fill()
        if READ in self._options.steps:
            self.current = READ
            yield self._row(self._read(self._members[0]))
        self.current = "start"
        with ThreadPoolExecutor() as pool:
            yield self._row(max(pool.map(self._start, self._members)))
        for step in self._options.steps:
            self.current = step
            yield from self._rows_of(step)

    def _rows_of(self, step: str) -> Iterator[list[str]]:
        *followers, leader = self._cluster(self._members).members
        if step == STEADY:
            yield self._under_load(
                self._members, partial(_effort, leader, lambda: time.sleep(STEADY_SECONDS))
            )
        elif step in CALLS:
            call = partial(self._cluster([leader]).burden, CALLS[step], self._options.step_seconds)
            yield self._under_load(self._members, partial(_effort, leader, call))
        elif step == RESTART:
            for member in [*followers, leader]:
                yield self._under_load(self._without(member), partial(self._restart, member, member.stop))
        elif step == RETURN:
            stay_down = partial(self._stay_down, followers[0])
            yield self._under_load(
                self._without(followers[0]), partial(self._restart, followers[0], stay_down)
            )
        elif step == KILL:
            yield self._under_load(followers, partial(self._restart, leader, leader.kill))
        elif step == REPLACE:
            yield self._under_load(self._without(followers[0]), partial(self._replace, followers[0]))

    def _new_member(self) -> TlsMember:
        options = self._options
        member = TlsMember(self._kind, self._programs, self._tls, [free_port() for _ in range(3)])
        member.flags.append(f"--quota-backend-bytes={(2 * options.megabytes + 2048) * MIB}")
        if options.catchup_entries:
            member.flags.append(f"--snapshot-catchup-entries={options.catchup_entries}")
        if options.memory_megabytes:
            member.launcher += self._stack.enter_context(limited(options.memory_megabytes * MIB))
        if options.cloud_volume:
            member.launcher += self._stack.enter_context(disk_limit.cloud_volume(self._tls))
        self._stack.callback(member.discard, at_once=True)
        return member

    def _cluster(self, members: Sequence[TlsMember]) -> TlsCluster:
        return TlsCluster(self._programs, self._tls, members)

    def _without(self, member: TlsMember) -> list[TlsMember]:
        return [other for other in self._members if other is not member]

    def _fill(self) -> None:
        """Found the cluster, stop it, and write the same objects into each database."""
        initial = ",".join(member.initial_cluster for member in self._members)
        for member in self._members:
            member.initial_cluster = initial
            member.begin()
        for member in self._members:
            member.wait_healthy()
        for member in self._members:
            member.stop()
        databases = [member.database for member in self._members]
        write = partial(
            write_objects, objects=self._objects, value_bytes=POD_BYTES, pod_every=self._pod_every
        )
        with ProcessPoolExecutor(len(databases), get_context("spawn")) as pool:
            list(pool.map(write, databases))
        for database in databases:
            evict(database)
        progress(f"wrote {self._objects:,} objects in {databases[0].stat().st_size / MIB:,.0f} MiB")

    def _read(self, member: TlsMember) -> Effort:
        began = time.monotonic()
        command = [*member.launcher, "dd", f"if={member.database}", "of=/dev/null", "bs=1M", "status=none"]
        subprocess.run(command, check=True, timeout=self._options.step_seconds)
        return Effort(time.monotonic() - began, member.database.stat().st_size)

    def _start(self, member: TlsMember, finish: Callable[[], object] = lambda: None) -> Effort:
        """Start a member from an empty page cache, wait until it serves, and call `finish`."""
        if member.database.exists():
            evict(member.database)
        began = time.monotonic()
        member.begin()
        with peak_memory([member.pid]) as peak:
            member.wait_healthy(self._options.step_seconds)
            finish()
        return Effort(time.monotonic() - began, read_bytes(member.pid), int(member.metric(RECEIVED)), peak())

    def _restart(self, member: TlsMember, end: Callable[[], None]) -> Effort:
        end()
        return self._start(member)

    def _stay_down(self, member: TlsMember) -> None:
        member.stop()
        time.sleep(self._options.down_seconds)

    def _replace(self, old: TlsMember) -> Effort:
        others, new = self._without(old), self._new_member()
        with self._client(others) as client:
            cluster = client.cluster
            [id] = [member.id for member in cluster.members() if member.name == old.name]
            self._once_accepted(partial(cluster.remove, id))
            old.discard(at_once=True)
            id = self._once_accepted(partial(cluster.add, new.peer_url, learner=True)).id
            self._members = [*others, new]
            new.initial_cluster = ",".join(f"{member.name}={member.peer_url}" for member in self._members)
            new.flags.append("--initial-cluster-state=existing")
            effort = self._start(new, lambda: self._once_accepted(partial(cluster.promote, id)))
        if not effort.snapshots:  # the log lacks the objects
            raise ServerFailed(f"a learner of {self._kind} got no snapshot; run more steps before this one")
        return effort

    def _client(self, members: Sequence[TlsMember]) -> Client:
        tls, endpoints = self._tls, [member.endpoint for member in members]
        return connect(endpoints, cacert=tls / "ca.pem", cert=tls / "bench.pem", key=tls / "bench.key")

    def _once_accepted[Result](self, change: Callable[[], Result]) -> Result:
        """Repeat a change of the members, which is refused while one is behind or has just connected."""
        deadline = time.monotonic() + self._options.step_seconds
        while True:
            try:
                return change()
            except EtcdError as error:
                if time.monotonic() > deadline:
                    raise ServerFailed(f"{self._kind} refuses a change of its members: {error}") from None
                time.sleep(RETRY_SECONDS)

    def _under_load(self, serving: Sequence[TlsMember], step: Callable[[], Effort]) -> list[str]:
        efforts: list[Effort] = []
        with peak_memory([member.pid for member in serving]) as peak:
            load = self._cluster(serving).kubernetes(
                lambda: efforts.append(step()),
                2 * self._options.step_seconds,  # it first lists the pods
                keys=self._objects // self._pod_every,
                value_bytes=POD_BYTES,
                scale=self._options.scale,
                pod_gets=POD_GETS,
            )
        if not all(member.is_running for member in self._members):
            raise ServerFailed(f"a member of {self._kind} has ended")
        [effort] = efforts
        return self._row(effort._replace(peak_bytes=max(effort.peak_bytes, peak())), load)

    def _row(self, effort: Effort, load: Sample | None = None) -> list[str]:
        costs = [f"{effort.seconds:.1f}", f"{effort.read_bytes / MIB:,.0f}", str(effort.snapshots)]
        costs.append(f"{effort.peak_bytes / MIB:,.0f}" if effort.peak_bytes else "")
        calls = [""] * 3
        if load is not None:
            calls = [f"{load.parts[name].p99_us / 1000:,.0f}" for name in ("node lease", "pod get")]
            calls.append(failed_calls(load))
        return [self._kind, self.current, *costs, *calls]


def _effort(member: TlsMember, work: Callable[[], object]) -> Effort:
    """Measure work that a running member does."""
    read, snapshots, began = read_bytes(member.pid), member.metric(RECEIVED), time.monotonic()
    work()
    seconds = time.monotonic() - began
    return Effort(seconds, read_bytes(member.pid) - read, int(member.metric(RECEIVED) - snapshots))


def _method(options: argparse.Namespace) -> str:
    memory = "no memory limit"
    if options.memory_megabytes:
        memory = f"{options.memory_megabytes:,} MiB of memory, including its page cache"
    disk = "Its disk is not limited."
    if options.cloud_volume:
        disk = (
            f"It may read, and also write, {disk_limit.BYTES / 1e6:g} MB in {disk_limit.REQUESTS:,} requests "
            "a second. Writes that the kernel flushes by itself escape that limit."
        )
    down = f" In `{RETURN}`, the member is down for {options.down_seconds:g} s." * (RETURN in options.steps)
    return (
        f"Each member has {objects_in(options.megabytes * MIB, STORED_BYTES):,} keys with {POD_BYTES:,} "
        f"random bytes, written offline, and {memory}. {disk} The load has {options.scale:g} times the "
        f"rates of 5,000 nodes, and {POD_GETS} gets of pods a second. Each step runs once, and may take "
        f"{options.step_seconds:g} s.{down}"
    )


def main() -> int:
    options = _options()
    programs = programs_of(options)
    rows: list[list[str]] = []
    failures: dict[str, str] = {}  # by server

    def write() -> str:
        members = "One member" if options.members == 1 else f"{options.members} members"
        figures = table(["server", "step"], HEADS, rows)
        title = f"{members} with a database of {options.megabytes:,} MiB"
        return write_page(options.out, programs, title, _method(options), figures, *failures.values(), LEGEND)

    for kind in options.servers:
        with certificates() as tls, ExitStack() as stack:
            steps, began = Steps(kind, programs, tls, options, stack), time.monotonic()
            try:
                for row in steps.rows():
                    progress(line(row))
                    rows.append(row)
                    write()
                    began = time.monotonic()
            except (ServerFailed, LoadFailed, OSError, subprocess.SubprocessError) as error:
                progress(str(error))
                seconds = time.monotonic() - began
                is_late = seconds > options.step_seconds
                outcome = f"did not end within {options.step_seconds:g} s" if is_late else "failed"
                failures[kind] = f"With {kind}, the step `{steps.current}` {outcome}. No later step was run."
    print(write())
    return 1 if PYETCD in failures else 0  # what Go etcd cannot do is a result


def _options() -> argparse.Namespace:
    parser = parser_of("large_stores", __doc__)
    add_choices(parser, "--steps", STEPS)
    parser.add_argument("--members", type=int, choices=(1, 3), default=3, help="(default 3)")
    parser.add_argument("--megabytes", type=int, default=1024, help="of each database (default 1024)")
    parser.add_argument("--memory-megabytes", type=int, help="limits each member, with its page cache")
    parser.add_argument("--cloud-volume", action="store_true", help="limits each member's disk")
    parser.add_argument("--catchup-entries", type=int, help="the members' --snapshot-catchup-entries")
    parser.add_argument("--down-seconds", type=float, default=120, help="before a `return` (default 120)")
    parser.add_argument("--scale", type=float, default=0.5, help="of the rates of 5,000 nodes (default 0.5)")
    parser.add_argument("--step-seconds", type=float, default=600, help="the limit of a step (default 600)")
    options = parser.parse_args()
    if options.members == 1:
        options.steps = [step for step in options.steps if step not in NEED_PEERS]
    return options


if __name__ == "__main__":
    raise SystemExit(main())
