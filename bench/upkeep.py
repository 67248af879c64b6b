"""`python -m bench.upkeep`: the start of a member with a large database, and its upkeep under Kubernetes'
load with mutual TLS; pyetcd beside real etcd. It needs disk space for twice the database.

python -m bench.upkeep                                                       1 GiB
python -m bench.upkeep --megabytes 8192 --memory-megabytes 2048 --servers pyetcd
python -m bench.upkeep --megabytes 30720 --steps compact,hash,snapshot       these need no second copy
"""

from __future__ import annotations

import argparse
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from bench.databases import KEPT_ENTRIES, objects_in, write_objects
from bench.kubernetes import MIB, UPDATES, failed_calls
from bench.load import LoadFailed
from bench.memory_limit import evict, limited
from bench.pages import add_choices, line, parser_of, programs_of, table, write_page
from bench.process import peak_memory
from bench.programs import Programs
from bench.recovery import RECEIVED
from bench.rounds import progress
from bench.servers import ServerFailed
from bench.tls_cluster import TlsCluster, TlsMember, certificates
from tests.support.ports import free_port

PODS = 150_000  # about so many of the objects, spread over the whole file, are those that the load uses
POD_BYTES = 10_000
STORED_BYTES = 10_300  # of an object in the database
QUIET_SECONDS = 10.0
CATCH_UP_SECONDS = 3600.0
REVISION = "etcd_debugging_mvcc_current_revision"
QUIET, CATCH_UP = "quiet", "catch-up"
STEPS = (QUIET, "compact", "hash", "snapshot", CATCH_UP, "defragment")


class Upkeep:
    """The steps on one kind of server. Each returns a row of the table."""

    def __init__(self, kind: str, programs: Programs, tls: Path, options: argparse.Namespace) -> None:
        self._kind, self._programs, self._tls, self._options = kind, programs, tls, options
        self._objects = objects_in(options.megabytes * MIB, STORED_BYTES)
        self._pod_every = max(1, round(self._objects / PODS))

    def rows(self) -> Iterator[list[str]]:
        with self._member() as member:
            yield self._start(member)
            cluster = TlsCluster(self._programs, self._tls, [member])
            for step in self._options.steps:
                yield self._under_load(cluster, step)

    @contextmanager
    def _member(self) -> Iterator[TlsMember]:
        member = TlsMember(self._kind, self._programs, self._tls, [free_port() for _ in range(3)])
        member.flags.append(f"--quota-backend-bytes={(2 * self._options.megabytes + 2048) * MIB}")
        with ExitStack() as stack:
            if self._options.memory_megabytes:
                member.launcher = stack.enter_context(limited(self._options.memory_megabytes * MIB))
            stack.callback(member.discard, at_once=True)
            yield member

    def _start(self, member: TlsMember) -> list[str]:
        member.begin()
        member.wait_healthy()
        member.stop()
        write_objects(member.database, self._objects, POD_BYTES, self._pod_every)
        progress(f"{self._objects:,} objects in {member.database.stat().st_size / MIB:,.0f} MiB")
        evict(member.database)
        member.begin()
        with peak_memory([member.pid]) as peak:
            seconds = member.wait_healthy()
        cost = [f"{seconds:.1f}", f"{member.cpu_seconds():.1f}", f"{peak() / MIB:,.0f}"]
        return [self._kind, "start", *cost, "", "", "", ""]

    def _under_load(self, cluster: TlsCluster, step: str) -> list[str]:
        learner_cpu, learner_peak = 0.0, 0

        def work() -> None:
            nonlocal learner_cpu, learner_peak
            if step == QUIET:
                time.sleep(QUIET_SECONDS)
            elif step == CATCH_UP:
                learner_cpu, learner_peak = self._catch_up(cluster, stack.enter_context(self._member()))
            else:
                cluster.burden("defragment-alone" if step == "defragment" else step)

        pods = self._objects // self._pod_every
        if step == CATCH_UP:
            cluster.burden("put-each", keys=KEPT_ENTRIES + 1000, value_bytes=POD_BYTES)
        with ExitStack() as stack, peak_memory([cluster.members[0].pid]) as peak:
            load = cluster.kubernetes(work, keys=pods, value_bytes=POD_BYTES, scale=self._options.scale)
        updates = [load.parts[name] for name in UPDATES]
        return [
            self._kind,
            step,
            f"{load.seconds:.1f}",
            f"{load.cpu_seconds + learner_cpu:.1f}",
            f"{max(peak(), learner_peak) / MIB:,.0f}",
            f"{max(part.p99_us for part in updates) / 1000:,.0f}",
            f"{max(part.max_us for part in updates) / 1000:,.0f}",
            f"{load.max_us / 1000:,.0f}",
            failed_calls(load),
        ]

    def _catch_up(self, cluster: TlsCluster, learner: TlsMember) -> tuple[float, int]:
        """Add the learner and wait until it is current. Return its CPU time and its peak of memory."""
        (leader,) = cluster.members
        cluster.burden("add-learner", peer_url=learner.peer_url)
        learner.initial_cluster += f",{leader.initial_cluster}"
        learner.flags.append("--initial-cluster-state=existing")
        learner.begin()
        deadline = time.monotonic() + CATCH_UP_SECONDS
        with peak_memory([learner.pid]) as peak:
            while not _is_current(learner, leader.metric(REVISION)):
                if time.monotonic() > deadline or not learner.is_running:
                    raise ServerFailed(f"a learner of {self._kind} did not catch up")
        if not learner.metric(RECEIVED):
            raise ServerFailed(f"a learner of {self._kind} caught up without a snapshot")
        return learner.cpu_seconds(), peak()


def _is_current(learner: TlsMember, revision: float) -> bool:
    """Whether the learner has the revision half a second later."""
    time.sleep(0.5)
    with suppress(OSError):  # it does not listen yet
        return learner.metric(REVISION) >= revision
    return False


def main() -> int:
    parser = parser_of("upkeep", __doc__)
    add_choices(parser, "--steps", STEPS)
    parser.add_argument("--megabytes", type=int, default=1024, help="of the database (default 1024)")
    parser.add_argument("--memory-megabytes", type=int, help="limits each member, with its page cache")
    parser.add_argument("--scale", type=float, default=0.5, help="of the rates of 5,000 nodes (default 0.5)")
    options = parser.parse_args()
    programs = programs_of(options)
    rows: list[list[str]] = []
    failures: list[str] = []
    with certificates() as tls:
        for kind in options.servers:
            try:
                for row in Upkeep(kind, programs, tls, options).rows():
                    progress(line(row))
                    rows.append(row)
            except (ServerFailed, LoadFailed, OSError) as error:  # a member may have been killed
                progress(str(error))
                failures.append(f"The steps of {kind} could not be completed.")
    limit = f", in {options.memory_megabytes:,} MiB of memory" if options.memory_megabytes else ""
    method = (
        f"One member starts on objects of {POD_BYTES:,} bytes, with an empty page cache. The other "
        f"steps run under {options.scale:g} times the rates of 5,000 nodes, whose CPU is included. In the "
        "catch-up a new learner receives a snapshot; CPU is that of both members, and the peak the higher."
    )
    heads = ["duration, s", "CPU, s", "peak MiB", "update p99, ms", "slowest update, ms"]
    figures = table(["server", "step"], [*heads, "generator late at most, ms", "failed calls"], rows)
    title = f"Upkeep of a database of {options.megabytes:,} MiB{limit}"
    print(write_page(options.out, programs, title, method, figures, *failures))
    return 1 if failures else 0


if __name__ == "__main__":
    raise SystemExit(main())
