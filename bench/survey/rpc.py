"""Calls etcd's gRPC services. A request's type selects its method, and responses stay bytes."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue

import grpc
from google.protobuf.message import Message

from pyetcd.proto import election_pb2, health_pb2, lock_pb2, rpc_pb2

TIMEOUT_SECONDS = 120.0
OPTIONS = (("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0))
PATHS = {
    (method.input_type.full_name, method.server_streaming): f"/{service.full_name}/{method.name}"
    for module in (rpc_pb2, lock_pb2, election_pb2, health_pb2)
    for service in module.DESCRIPTOR.services_by_name.values()
    for method in service.methods
}
"""By the type of the request, and whether the responses are a stream."""


def in_parallel(clients: int, count: int, step: Callable[[int, int], object]) -> None:
    """Call `step(client, number)` for each number below `count`. Each client has a thread."""

    def steps(client: int) -> None:
        for number in range(client, count, clients):
            step(client, number)

    with ThreadPoolExecutor(clients) as pool:
        list(pool.map(steps, range(clients)))


class Rpc:
    """One connection. Its calls carry `token`, if that is set, and raise grpc.RpcError."""

    def __init__(self, endpoint: str, credentials: grpc.ChannelCredentials | None = None) -> None:
        self.token = ""
        if credentials is None:
            self._channel = grpc.insecure_channel(endpoint, OPTIONS)
        else:
            self._channel = grpc.secure_channel(endpoint, credentials, OPTIONS)

    def close(self) -> None:
        self._channel.close()

    def ask(self, request: Message) -> bytes:
        call = self._channel.unary_unary(PATHS[request.DESCRIPTOR.full_name, False])
        response: bytes = call(request.SerializeToString(), TIMEOUT_SECONDS, self._metadata())
        return response

    def ask_all(self, requests: Sequence[Message], clients: int = 1) -> None:
        in_parallel(clients, len(requests), lambda _, number: self.ask(requests[number]))

    def stream(self, first: Message) -> Stream:
        """Open a call whose responses are a stream, with its first or only request."""
        requests: SimpleQueue[bytes | None] = SimpleQueue()
        requests.put(first.SerializeToString())
        call = self._channel.stream_stream(PATHS[first.DESCRIPTOR.full_name, True])
        return Stream(requests, call(iter(requests.get, None), TIMEOUT_SECONDS, self._metadata()))

    def _metadata(self) -> list[tuple[str, str]]:
        return [("token", self.token)] if self.token else []


class Stream:
    """An open call. Iterating it yields the responses."""

    def __init__(self, requests: SimpleQueue[bytes | None], call: grpc.Call) -> None:
        self._requests = requests
        self._call = call

    def __iter__(self) -> Iterator[bytes]:
        return self

    def __next__(self) -> bytes:
        response: bytes = next(self._call)
        return response

    def send(self, request: Message) -> None:
        self._requests.put(request.SerializeToString())

    def end_requests(self) -> None:
        self._requests.put(None)

    def close(self) -> None:
        self.end_requests()
        self._call.cancel()
