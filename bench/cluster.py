"""Starts the clusters under comparison and finds their leaders. All members of a cluster are of one kind.

Both kinds get the same flags and etcd's default timers: a heartbeat every 100 ms, and an election after a
random one to two seconds. All members run on this machine, and an operation's cost is their total CPU time.
"""

from __future__ import annotations

import time
from collections.abc import Iterable

import grpc

from bench.process import Threads
from bench.programs import Programs
from bench.servers import (
    GO,
    POLL_SECONDS,
    QUOTA_BYTES,
    READY_TIMEOUT_SECONDS,
    SNAPSHOT_COUNT,
    Server,
    ServerFailed,
)
from pyetcd.proto.rpc_pb2 import StatusRequest, StatusResponse
from tests.support.ports import free_port


class Member(Server):
    """A server in a cluster. It keeps its ports across restarts."""

    def __init__(self, kind: str, programs: Programs, name: str, ports: tuple[int, int]) -> None:
        super().__init__(kind, programs)
        self.name = name
        self.port, self.peer_port = ports
        self.initial_cluster = ""
        self.switch_to(kind)
        self.launcher: list[str] = []  # precedes the command
        self.flags: list[str] = []
        channel = grpc.insecure_channel(
            self.endpoint,
            options=[("grpc.initial_reconnect_backoff_ms", 100), ("grpc.max_reconnect_backoff_ms", 100)],
        )
        self._status = channel.unary_unary(
            "/etcdserverpb.Maintenance/Status",
            request_serializer=StatusRequest.SerializeToString,
            response_deserializer=StatusResponse.FromString,
        )

    def switch_to(self, kind: str) -> None:
        """Run that kind of server from the next start on, with the same data."""
        self.kind = kind
        self.executable = self._programs.etcd if kind == GO else self._programs.pyetcd / "etcd"

    @property
    def peer_url(self) -> str:
        return f"http://127.0.0.1:{self.peer_port}"

    def _command(self) -> list[str]:
        client = f"http://{self.endpoint}"
        return [
            *self.launcher,
            str(self.executable),
            f"--name={self.name}",
            f"--data-dir={self._directory / 'data'}",
            f"--listen-client-urls={client}",
            f"--advertise-client-urls={client}",
            f"--listen-peer-urls={self.peer_url}",
            f"--initial-advertise-peer-urls={self.peer_url}",
            f"--initial-cluster={self.initial_cluster}",
            f"--quota-backend-bytes={QUOTA_BYTES}",
            f"--snapshot-count={SNAPSHOT_COUNT}",
            "--log-level=warn",
            *self.flags,
        ]

    def status(self) -> StatusResponse | None:
        """Return the member's status, or None if it does not respond."""
        try:
            answer: StatusResponse = self._status(StatusRequest(), timeout=2)
        except grpc.RpcError:
            return None
        return answer


class Cluster:
    """`size` members of one kind."""

    def __init__(self, kind: str, programs: Programs, size: int) -> None:
        self.kind = kind
        self.members = [
            Member(kind, programs, f"m{number}", (free_port(), free_port())) for number in range(size)
        ]
        initial = ",".join(f"{member.name}={member.peer_url}" for member in self.members)
        for member in self.members:
            member.initial_cluster = initial

    @property
    def endpoint(self) -> str:
        return ",".join(member.endpoint for member in self.members)

    def cpu_seconds(self) -> float:
        return sum(member.cpu_seconds() for member in self.members)

    def kernel_seconds(self) -> float:
        return sum(member.kernel_seconds() for member in self.members)

    def thread_seconds(self) -> Threads:
        return {thread: used for member in self.members for thread, used in member.thread_seconds().items()}

    def start(self) -> None:
        """Start all members and wait until they are healthy and agree on a leader. Raises ServerFailed."""
        for member in self.members:
            member.begin()
        for member in self.members:
            member.wait_healthy()
        # A single connection goes to the first member. Chance must not decide whether that one leads.
        leader = self.leader()
        self.members.sort(key=lambda member: member is leader)

    def leader(self) -> Member:
        """Wait for a member that all members follow, and return it. Raises ServerFailed."""
        deadline = time.monotonic() + READY_TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            told = [(member, member.status()) for member in self.members]
            for member, status in told:
                if status is not None and self._follow(status.header.member_id, (s for _, s in told)):
                    return member
            time.sleep(POLL_SECONDS)
        raise ServerFailed(f"the members of {self.kind} do not agree on a leader")

    @staticmethod
    def _follow(id: int, told: Iterable[StatusResponse | None]) -> bool:
        return all(status is not None and status.leader == id for status in told)

    def discard(self) -> None:
        for member in self.members:
            member.discard()
