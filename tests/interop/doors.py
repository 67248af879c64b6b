"""Makes one call by gRPC, by JSON or over a websocket, and gives what comes back as lines of text."""

from __future__ import annotations

import http.client
import queue
import socket
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, closing

import grpc
from google.protobuf import json_format
from google.protobuf.message import Message

from pyetcd.server.api.routes import Rpc
from tests.interop.gateway_streams import Socket
from tests.support.waiting import HANG_SECONDS

CLOSED = "the connection is closed"
TWO_WAY = ("Watch", "LeaseKeepAlive")
# A fixed window lets a call that nobody reads stall.
_OPTIONS = (("grpc.http2.bdp_probe", 0), ("grpc.use_local_subchannel_pool", 1), ("grpc.enable_retries", 0))


def name_of(rpc: Rpc) -> str:
    """Return the method's name. The health service's keep their service's, because it has a `Watch` too."""
    return rpc.path.rpartition("." if "health" in rpc.path else "/")[2]


class GrpcDoor:
    def __init__(self, stack: ExitStack, port: int, credentials: grpc.ChannelCredentials | None) -> None:
        self._stack = stack
        if credentials is None:
            self._channel = grpc.insecure_channel(f"127.0.0.1:{port}", _OPTIONS)
        else:
            self._channel = grpc.secure_channel(f"localhost:{port}", credentials, _OPTIONS)
        stack.enter_context(self._channel)

    def call(self, rpc: Rpc, request: Message, token: str) -> Iterator[str]:
        """Send the request at once. The result has each response, and then the error if there is one."""
        requests: queue.Queue[bytes | None] = queue.Queue()
        requests.put(request.SerializeToString())
        if name_of(rpc) not in TWO_WAY:
            requests.put(None)
        self._stack.callback(requests.put, None)
        metadata = (("token", token),) if token else ()
        method = self._channel.stream_stream(rpc.path)
        return self._lines(method(iter(requests.get, None), metadata=metadata, timeout=3 * HANG_SECONDS))

    @staticmethod
    def _lines(call: Iterator[bytes]) -> Iterator[str]:
        try:
            yield from (body.decode("latin-1") for body in call)
        except grpc.RpcError as error:
            is_cut = error.code() is grpc.StatusCode.UNAVAILABLE and "etcdserver" not in error.details()
            yield CLOSED if is_cut else error.details()


class JsonDoor:
    def __init__(self, stack: ExitStack, port: int, tls: ssl.SSLContext) -> None:
        self._stack = stack
        self.port = port
        self._tls = tls

    def call(self, rpc: Rpc, request: Message, token: str) -> Iterator[str]:
        return self.request("POST", f"/v3/{rpc.json_paths[0]}", json_format.MessageToJson(request), token)

    def request(self, method: str, path: str, body: str, token: str) -> Iterator[str]:
        connection = http.client.HTTPSConnection(
            "localhost", self.port, timeout=HANG_SECONDS, context=self._tls
        )
        self._stack.enter_context(closing(connection))
        try:
            connection.request(method, path, body, {"Authorization": token} if token else {})
        except OSError:
            return iter([CLOSED])
        return self._lines(connection)

    @staticmethod
    def _lines(connection: http.client.HTTPConnection) -> Iterator[str]:
        try:
            with connection.getresponse() as response:
                unread = b""
                while more := response.read1():
                    *lines, unread = (unread + more).split(b"\n")
                    yield from (line.decode("latin-1") for line in lines)
                if unread:
                    yield unread.decode("latin-1")
        except ConnectionError, ssl.SSLError, http.client.IncompleteRead:
            yield CLOSED


class SocketDoor(JsonDoor):
    def call(self, rpc: Rpc, request: Message, token: str) -> Iterator[str]:
        headers = [f"Sec-WebSocket-Protocol: Bearer, {token}"] if token else []
        plain = socket.create_connection(("127.0.0.1", self.port), HANG_SECONDS)
        try:
            secured = self._stack.enter_context(self._tls.wrap_socket(plain, server_hostname="localhost"))
            opened = Socket(secured, f"/v3/{rpc.json_paths[0]}", *headers)
            opened.say(json_format.MessageToJson(request, indent=None))
        except OSError, AssertionError:
            return iter([CLOSED])
        return self._frames(opened)

    @staticmethod
    def _frames(opened: Socket) -> Iterator[str]:
        try:
            while isinstance(frame := opened.next(), str):
                yield frame
        except ConnectionError, ssl.SSLError:
            frame = None
        if frame is None:
            yield CLOSED
