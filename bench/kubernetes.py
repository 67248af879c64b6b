"""`python -m bench.kubernetes`: Kubernetes' load at fixed rates with mutual TLS, quiet and beside one greedy
client; pyetcd beside real etcd. Prints Markdown tables. Every case starts a new cluster.

python -m bench.kubernetes                                     every case, with one member and three
python -m bench.kubernetes --cases quiet,puts --members 3      some cases
python -m bench.kubernetes --servers pyetcd --pyetcd OTHER/bin only pyetcd, from another build
python -m bench.kubernetes --cases lists-alone,watches-alone --pods 1000 --pod-bytes 100000
                                                               the CPU that large values cost
"""

from __future__ import annotations

import argparse
import re
import sys
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.request import ProxyHandler, build_opener

from bench.cluster import Cluster
from bench.load import LoadFailed, Sample, run
from bench.machine import describe
from bench.process import anonymous_bytes
from bench.programs import NotBuilt, Programs, build
from bench.rounds import progress
from bench.servers import GO, KINDS, QUOTA_BYTES, SNAPSHOT_COUNT, Server, ServerFailed, free_ports
from tests.interop.authority import Authority

PUT_BYTES = 100_000
MIB = 1 << 20
SAMPLE_SECONDS = 0.05
QUIET, ALONE = "quiet", "-alone"
# The requests in flight of each greedy client. Lists and watches read all pods.
GREEDY = {"lists": 8, "puts": 256, "watches": 50}
CASES = (QUIET, *GREEDY, *(name + ALONE for name in GREEDY))


class TlsMember(Server):
    """A member that demands certificates of clients and peers. `port` serves only health and metrics."""

    def __init__(self, kind: str, programs: Programs, certificates: Path, ports: Sequence[int]) -> None:
        super().__init__(kind, programs)
        self.port, self.peer_port, self._client_port = ports
        self.name, self.peer_url = f"m{self.peer_port}", f"https://127.0.0.1:{self.peer_port}"
        self.initial_cluster = ""
        self._certificates = certificates

    @property
    def endpoint(self) -> str:
        return f"127.0.0.1:{self._client_port}"

    def _command(self) -> list[str]:
        tls = (
            f"cert-file={self._certificates / 'bench.pem'}",
            f"key-file={self._certificates / 'bench.key'}",
            f"trusted-ca-file={self._certificates / 'ca.pem'}",
            "client-cert-auth",
        )
        return [
            str(self._programs.etcd if self.kind == GO else self._programs.pyetcd / "etcd"),
            f"--name={self.name}",
            f"--data-dir={self._directory / 'data'}",
            f"--listen-client-urls=https://{self.endpoint}",
            f"--advertise-client-urls=https://{self.endpoint}",
            f"--listen-metrics-urls=http://127.0.0.1:{self.port}",
            f"--listen-peer-urls={self.peer_url}",
            f"--initial-advertise-peer-urls={self.peer_url}",
            f"--initial-cluster={self.initial_cluster}",
            f"--quota-backend-bytes={QUOTA_BYTES}",
            f"--snapshot-count={SNAPSHOT_COUNT}",
            "--log-level=warn",
            *(f"--{side}{flag}" for side in ("", "peer-") for flag in tls),
        ]

    def metric(self, name: str) -> float:
        with build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{self.port}/metrics", timeout=60) as page:
            found = re.search(rf"^{name} (\S+)$", page.read().decode(), re.MULTILINE)
        if found is None:
            raise ServerFailed(f"{self.kind} has no metric {name}")
        return float(found[1])


class TlsCluster(Cluster):
    """Once it runs, the leader is the last of `members`, so a single connection goes to a follower."""

    def __init__(self, kind: str, members: Sequence[TlsMember]) -> None:
        self.kind, self.members = kind, list(members)

    def leader_changes(self) -> int:
        return int(max(member.metric("etcd_server_leader_changes_seen_total") for member in self.members))


@contextmanager
def started(kind: str, programs: Programs, size: int, certificates: Path) -> Iterator[TlsCluster]:
    ports = free_ports(3 * size)
    members = [TlsMember(kind, programs, certificates, ports[number::size]) for number in range(size)]
    try:
        for member in members:
            member.initial_cluster = ",".join(f"{one.name}={one.peer_url}" for one in members)
            member.begin()
        for member in members:
            member.wait_healthy()
        yield TlsCluster(kind, sorted(members, key=lambda member: member.metric("etcd_server_is_leader")))
    finally:
        for member in members:
            member.discard(at_once=True)


@dataclass(frozen=True, slots=True)
class Outcome:
    """`ordinary` is Kubernetes' load. The operations of `greedy` are bytes."""

    ordinary: Sample | None
    greedy: Sample | None
    elections: int
    peak_bytes: int


def measure(
    cluster: TlsCluster, programs: Programs, case: str, options: argparse.Namespace, tls: Path
) -> Outcome:
    def load(workload: str, **own: float) -> Sample:
        common = {
            "tls": str(tls),
            "keys": options.pods,
            "seconds": options.seconds,
            "value_bytes": options.pod_bytes,
        }
        return run(programs, cluster, workload, **common | own)

    load("fill", clients=4)
    time.sleep(1)  # for the last commit of the database
    changes, peak = cluster.leader_changes(), 0
    ordinary: Future[Sample] | None = None
    greedy: Future[Sample] | None = None
    with ThreadPoolExecutor() as threads:
        if not case.endswith(ALONE):
            ordinary = threads.submit(load, "kubernetes", conns=3, scale=options.scale)
        if case != QUIET:
            name = case.removesuffix(ALONE)
            clients, value_bytes = GREEDY[name], PUT_BYTES if name == "puts" else options.pod_bytes
            time.sleep(0.3)  # the ordinary load first lists its keys
            greedy = threads.submit(load, f"greedy-{name}", conns=1, clients=clients, value_bytes=value_bytes)
        while wait([one for one in (ordinary, greedy) if one], SAMPLE_SECONDS).not_done:
            peak = max(peak, *(anonymous_bytes(member.pid) for member in cluster.members))
    elections = cluster.leader_changes() - changes
    return Outcome(ordinary and ordinary.result(), greedy and greedy.result(), elections, peak)


HEAD = (
    "| members | case | server | node lease p50 / p99, ms | pod update p50 / p99, ms | renewal p99, ms "
    "| failed | elections | CPU, cores | peak MiB of a member | greedy client, MB/s | its failures |\n"
    "| ---: | --- | --- |" + " ---: |" * 9
)


def row(members: int, case: str, kind: str, outcome: Outcome) -> str:
    ordinary, greedy = outcome.ordinary, outcome.greedy
    latencies, moved = ["", "", "", ""], ["", ""]
    if ordinary is not None:
        updates = (ordinary.parts[name] for name in ("node lease", "pod update"))
        latencies = [f"{part.p50_us / 1000:,.1f} / {part.p99_us / 1000:,.0f}" for part in updates]
        latencies += [f"{ordinary.parts['renewal'].p99_us / 1000:,.0f}", f"{ordinary.errors:,}"]
    if greedy is not None:
        moved = [f"{greedy.throughput / 1e6:,.1f}", f"{greedy.errors:,}"]
    timed = ordinary or greedy
    assert timed is not None, "every case has a load"
    cost = [f"{timed.cpu_seconds / timed.seconds:.3f}", f"{outcome.peak_bytes / MIB:,.0f}"]
    return f"| {' | '.join([str(members), case, kind, *latencies, str(outcome.elections), *cost, *moved])} |"


def main() -> int:
    options = _parser().parse_args()
    try:
        programs = build()
    except NotBuilt as error:
        print(error, file=sys.stderr)
        return 1
    programs = replace(programs, pyetcd=options.pyetcd or programs.pyetcd)
    machine = describe(programs.go_version)
    print(
        f"{options.scale:g} times the rates of 5,000 nodes, on {options.pods:,} of their 150,000 pods, "
        f"of {options.pod_bytes:,} bytes each, "
        f"for {options.seconds:g} s with mutual TLS. Latencies count from the moment a call was due, and a "
        f"call fails after 5 s. CPU is that of all members. {machine.cpu}, {machine.cores} cores.\n\n{HEAD}"
    )
    status = 0
    with TemporaryDirectory() as directory:
        tls = Path(directory)
        Authority(tls).issue("bench", ["127.0.0.1"])
        runs = (
            (int(n), case, kind)
            for n in options.members
            for case in options.cases
            for kind in options.servers
        )
        for size, case, kind in runs:
            try:
                with started(kind, programs, size, tls) as cluster:
                    print(row(size, case, kind, measure(cluster, programs, case, options, tls)), flush=True)
            except (ServerFailed, LoadFailed, OSError, ValueError) as error:  # a member may have been killed
                progress(f"{case} with {size} of {kind} failed: {error}")
                status = 1
    return status


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="bench.kubernetes", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    for flag, known in (("--cases", CASES), ("--members", ("1", "3")), ("--servers", KINDS)):
        parser.add_argument(flag, type=_some_of(known), default=known, help=f"some of {','.join(known)}")
    parser.add_argument("--seconds", type=float, default=10.0, help="of one case (default 10)")
    parser.add_argument("--scale", type=float, default=0.5, help="of the rates of 5,000 nodes (default 0.5)")
    parser.add_argument("--pods", type=int, default=10_000, help="in the store (default 10000)")
    parser.add_argument("--pod-bytes", type=int, default=10_000, help="of one pod (default 10000)")
    parser.add_argument("--pyetcd", type=Path, metavar="FOLDER", help="with the `etcd` of another build")
    return parser


def _some_of(known: Collection[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        if unknown := [name for name in text.split(",") if name not in known]:
            raise argparse.ArgumentTypeError(f"unknown: {', '.join(unknown)}; there are {', '.join(known)}")
        return text.split(",")

    return parse


if __name__ == "__main__":
    raise SystemExit(main())
