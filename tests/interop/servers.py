"""Servers as processes: pyetcd, and real etcd built from its Go modules, started alike so that a test can use
either.

Each is a cluster of one, and is ready when its constructor returns. `tests.clusters.members` starts members
that must wait for each other. Ports are free ones on 127.0.0.1, and data lies in the test's own directory.
"""

from __future__ import annotations

import signal
from abc import ABC, abstractmethod
from collections.abc import Callable
from functools import partial
from pathlib import Path

import grpc
from google.protobuf.message import Message

from pyetcd.proto.rpc_pb2 import (
    HashKVRequest,
    HashKVResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    StatusRequest,
    StatusResponse,
)
from tests.support.ports import free_port
from tests.support.processes import ETCD, Process
from tests.support.waiting import HANG_SECONDS, until

CHANNEL_OPTIONS = (
    ("grpc.max_receive_message_length", -1),
    ("grpc.max_send_message_length", -1),
    ("grpc.enable_retries", 0),
    ("grpc.use_local_subchannel_pool", 1),  # do not inherit the backoff from before a restart
)


class Server(ABC):
    """One member that is its own cluster. Started when made; `stop` it."""

    is_real = False  # see `tests.support.processes`

    def __init__(self, directory: Path, ports: tuple[int, int] | None = None, /, **flags: object) -> None:
        """`ports` are the client and peer ports, free ones by default. `flags` are etcd's, with underscores
        for dashes."""
        self.directory = directory
        self.flags = {name.replace("_", "-"): str(value) for name, value in flags.items()}
        self.port, self.peer_port = ports or (free_port(), free_port())
        self.start()

    @abstractmethod
    def command(self) -> list[str]:
        """Return the executable and its directory and URL flags."""

    @property
    def client_url(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    @property
    def peer_url(self) -> str:
        return f"http://127.0.0.1:{self.peer_port}"

    def begin(self, prepare: Callable[..., object] | None = None, *values: object) -> None:
        """Start the process without waiting for it. It calls `prepare` with `values` first."""
        command = [*self.command(), *(f"--{name}={value}" for name, value in self.flags.items())]
        self.process = Process(command, is_real=self.is_real, prepare=prepare and partial(prepare, *values))
        self.printed = self.process.output

    def start(self, prepare: Callable[..., object] | None = None, *values: object) -> None:
        self.begin(prepare, *values)
        self.process.wait_ready()
        self.channel = grpc.insecure_channel(f"127.0.0.1:{self.port}", options=CHANNEL_OPTIONS)

    def stop(self, how: signal.Signals = signal.SIGTERM) -> int:
        """Send a signal and wait. Return the exit code, or the negated signal number."""
        self.channel.close()
        return self.process.end(how)

    def close(self) -> None:
        """Kill the server if it is still running."""
        if self.process.poll() is None:
            self.stop(signal.SIGKILL)

    def restart(self, how: signal.Signals = signal.SIGTERM) -> None:
        self.stop(how)
        self.start()

    def call(self, path: str, request: Message, response: type[Message]) -> Message:
        """`path` without its package, as "KV/Range"."""
        method = self.channel.unary_unary(
            f"/etcdserverpb.{path}",
            request_serializer=lambda message: message.SerializeToString(),
            response_deserializer=response.FromString,
        )
        answer: Message = method(request, timeout=HANG_SECONDS)
        return answer

    def put(self, key: bytes, value: bytes) -> int:
        """Returns the revision."""
        response = self.call("KV/Put", PutRequest(key=key, value=value), PutResponse)
        assert isinstance(response, PutResponse)
        return response.header.revision

    def range(self, key: bytes, end: bytes = b"") -> RangeResponse:
        response = self.call("KV/Range", RangeRequest(key=key, range_end=end), RangeResponse)
        assert isinstance(response, RangeResponse)
        return response

    def wait_for_storage_version(self, version: str = "3.7.0") -> None:
        """Wait until Status reports it. A new member of Go etcd may serve for 4 s before that."""

        def is_reported() -> bool:
            return self.call("Maintenance/Status", StatusRequest(), StatusResponse).storageVersion == version

        until(is_reported, f"storage of {version}")

    def hash(self) -> int:
        response = self.call("Maintenance/HashKV", HashKVRequest(), HashKVResponse)
        assert isinstance(response, HashKVResponse)
        return response.hash


class Etcd(Server):
    """pyetcd."""

    def command(self) -> list[str]:
        return [
            str(ETCD),
            f"--data-dir={self.directory / 'data'}",
            f"--listen-client-urls={self.client_url}",
            f"--advertise-client-urls={self.client_url}",
            f"--listen-peer-urls={self.peer_url}",
            f"--initial-advertise-peer-urls={self.peer_url}",
            f"--initial-cluster=default={self.peer_url}",
        ]


class InstalledEtcd(Etcd):
    """pyetcd, started from its executable."""

    is_real = True


class RealEtcd(Etcd):
    """Real etcd's own executable, with all its flags."""

    def __init__(self, executable: Path, directory: Path, **flags: object) -> None:
        self.executable = executable
        super().__init__(directory, **flags)

    def command(self) -> list[str]:
        return [str(self.executable), *super().command()[1:]]


class GoEtcd(Server):
    """Real etcd."""

    def __init__(
        self, executable: Path, directory: Path, ports: tuple[int, int] | None = None, /, **flags: object
    ) -> None:
        self.executable = executable
        super().__init__(directory, ports, **flags)

    def command(self) -> list[str]:
        return [
            str(self.executable),
            f"--data-dir={self.directory / 'data'}",
            f"--listen-client-urls={self.client_url}",
            f"--listen-peer-urls={self.peer_url}",
        ]
