"""Starts clusters that demand certificates of clients and peers, as Kubernetes runs them.

The members and the clients that burden them run at a lower priority than the client that measures latencies.
All share the cores, and otherwise that client's own wait for a core would count as the server's latency.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.cluster import Cluster
from bench.load import Sample, run
from bench.programs import Programs
from bench.servers import GO, QUOTA_BYTES, SNAPSHOT_COUNT, Server
from tests.support.certificates import Authority
from tests.support.ports import free_port

NICE = 5  # a third of the usual share of a core
SLOW_SYNC_MS = 128  # a bound of etcd's histogram
CONNECTIONS = 198  # of three API servers with 66 types of objects


class TlsMember(Server):
    """`port` serves only health and metrics. `launcher` precedes the command, and `flags` follow it."""

    def __init__(self, kind: str, programs: Programs, certificates: Path, ports: Sequence[int]) -> None:
        super().__init__(kind, programs)
        self.port, self.peer_port, self._client_port = ports
        self.name, self.peer_url = f"m{self.peer_port}", f"https://127.0.0.1:{self.peer_port}"
        self.initial_cluster = f"{self.name}={self.peer_url}"
        self.launcher: list[str] = []
        self.flags: list[str] = []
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
            *self.launcher,
            *("nice", f"-n{NICE}"),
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
            *self.flags,
        ]


class TlsCluster(Cluster):
    """The leader is the last of `members`, so a single connection goes to a follower."""

    def __init__(self, programs: Programs, certificates: Path, members: Sequence[TlsMember]) -> None:
        self.kind = members[0].kind
        self.members = sorted(members, key=lambda member: member.metric("etcd_server_is_leader"))
        self.programs, self.certificates = programs, certificates

    def leader_changes(self) -> int:
        return int(max(member.metric("etcd_server_leader_changes_seen_total") for member in self.members))

    def slow_syncs(self) -> int:
        name, bound = "etcd_disk_wal_fsync_duration_seconds_bucket", f'le="{SLOW_SYNC_MS / 1000}"'
        return int(sum(member.metric(name, "+Inf") - member.metric(name, bound) for member in self.members))

    def burden(self, workload: str, limit_seconds: float | None = None, /, **options: float | str) -> Sample:
        """Run a workload on one connection, at the members' priority."""
        own: dict[str, float | str] = {"nice": NICE, "tls": str(self.certificates), "conns": 1}
        return run(self.programs, self, workload, lambda: None, limit_seconds, **own, **options)

    def kubernetes(
        self, meanwhile: Callable[[], object], limit_seconds: float | None = None, /, **options: float | str
    ) -> Sample:
        """Run Kubernetes' load until `meanwhile` returns. The sample's own latencies are the generator's."""
        tls = str(self.certificates)
        return run(
            self.programs, self, "kubernetes", meanwhile, limit_seconds, tls=tls, conns=CONNECTIONS, **options
        )


@contextmanager
def certificates() -> Iterator[Path]:
    with TemporaryDirectory() as directory:
        Authority(Path(directory)).issue("bench", ["127.0.0.1"])
        yield Path(directory)


@contextmanager
def started(kind: str, programs: Programs, size: int) -> Iterator[TlsCluster]:
    """A new cluster, running. Raises ServerFailed."""
    ports = [free_port() for _ in range(3 * size)]
    with certificates() as tls:
        members = [TlsMember(kind, programs, tls, ports[number::size]) for number in range(size)]
        initial = ",".join(member.initial_cluster for member in members)
        try:
            for member in members:
                member.initial_cluster = initial
                member.begin()
            for member in members:
                member.wait_healthy()
            yield TlsCluster(programs, tls, members)
        finally:
            for member in members:
                member.discard(at_once=True)
