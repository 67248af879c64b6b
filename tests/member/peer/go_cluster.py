"""Runs real etcd processes in a cluster in which the test itself is a member."""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path

import grpc
from google.protobuf.message import Message

from pyetcd.proto.rpc_pb2 import PutRequest, PutResponse
from tests.support.cluster_stage import need_mark
from tests.support.ports import free_port

READY_SECONDS = 60.0
STOP_SECONDS = 20.0


class GoMember:
    """One etcd process. It starts on construction, and the caller must `stop` it."""

    def __init__(
        self, etcd: Path, directory: Path, name: str, initial: Mapping[str, str], **flags: object
    ) -> None:
        need_mark(len(initial))
        self.port = free_port()
        client = f"http://127.0.0.1:{self.port}"
        given = {name.replace("_", "-"): value for name, value in flags.items()}
        self._log = directory / f"{name}.log"
        with self._log.open("w") as log:
            self._process = subprocess.Popen(
                [
                    str(etcd),
                    f"--name={name}",
                    f"--data-dir={directory / name}",
                    f"--listen-client-urls={client}",
                    f"--advertise-client-urls={client}",
                    f"--listen-peer-urls={initial[name]}",
                    f"--initial-advertise-peer-urls={initial[name]}",
                    "--initial-cluster=" + ",".join(f"{each}={url}" for each, url in initial.items()),
                    *(f"--{flag}={value}" for flag, value in given.items()),
                ],
                stdout=log,
                stderr=subprocess.STDOUT,
            )
        self.channel = grpc.insecure_channel(f"127.0.0.1:{self.port}")

    def printed(self) -> str:
        return self._log.read_text(errors="replace")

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
        if self._process.poll() is None:
            self._process.kill()
            self._process.wait(STOP_SECONDS)
        print(self.printed()[-6000:], file=sys.stderr)
