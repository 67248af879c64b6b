"""Runs real etcd processes in a cluster in which the test itself is a member."""

from __future__ import annotations

import time
from collections.abc import Mapping
from pathlib import Path

import grpc
from google.protobuf.message import Message

from pyetcd.proto.rpc_pb2 import PutRequest, PutResponse
from tests.support.ports import free_port
from tests.support.processes import Process

READY_SECONDS = 60.0


class GoMember:
    """One etcd process. It starts on construction, and the caller must `stop` it."""

    def __init__(
        self, etcd: Path, directory: Path, name: str, initial: Mapping[str, str], **flags: object
    ) -> None:
        self.port = free_port()
        client = f"http://127.0.0.1:{self.port}"
        given = {name.replace("_", "-"): value for name, value in flags.items()}
        command = [
            etcd,
            f"--name={name}",
            f"--data-dir={directory / name}",
            f"--listen-client-urls={client}",
            f"--advertise-client-urls={client}",
            f"--listen-peer-urls={initial[name]}",
            f"--initial-advertise-peer-urls={initial[name]}",
            "--initial-cluster=" + ",".join(f"{each}={url}" for each, url in initial.items()),
            *(f"--{flag}={value}" for flag, value in given.items()),
        ]
        self._process = Process(command, directory / f"{name}.log")
        self.channel = grpc.insecure_channel(f"127.0.0.1:{self.port}")

    def printed(self) -> str:
        return self._process.output.text()

    def put(self, key: bytes, value: bytes) -> None:
        """Waits for the member to serve."""
        self.call("KV/Put", PutRequest(key=key, value=value), PutResponse)

    def call[Answer: Message](self, path: str, request: Message, response: type[Answer]) -> Answer:
        """Call a method such as "KV/Range", and retry while the member may still be starting."""
        method = self.channel.unary_unary(
            f"/etcdserverpb.{path}",
            request_serializer=lambda message: message.SerializeToString(),
            response_deserializer=response.FromString,
        )
        deadline = time.monotonic() + READY_SECONDS
        while True:
            try:
                answer: Answer = method(request, timeout=10, wait_for_ready=True)
            except grpc.RpcError as error:
                if time.monotonic() > deadline:
                    raise AssertionError(f"{error}\n{self.printed()[-4000:]}") from None
                time.sleep(0.1)
            else:
                return answer

    def stop(self) -> None:
        self.channel.close()
        self._process.end()
