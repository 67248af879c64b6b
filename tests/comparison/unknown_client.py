"""A gRPC client that no member knows, and that notes the HTTP/2 frames of its one connection."""

from __future__ import annotations

import threading
import time
from contextlib import suppress
from dataclasses import dataclass
from urllib.parse import unquote

from google.protobuf.message import Message

from pyetcd.proto import rpc_pb2 as rpc
from tests.clusters.members import Member
from tests.comparison.views import PATIENCE_SECONDS, SERVED, View
from tests.native import wire_harness as http2
from tests.support.waiting import until

GUESSED_CAUSE = ", possibly due to"  # of a timeout; it changes with each reconnection of the peers
WINDOW_BYTES = 1 << 30
MESSAGE_HEADER_BYTES = 5


@dataclass
class Stream:
    id: int
    received: bytes = b""
    end: str = ""

    def messages(self) -> list[bytes]:
        found, rest = [], self.received
        while len(rest) >= (end := MESSAGE_HEADER_BYTES + int.from_bytes(rest[1:MESSAGE_HEADER_BYTES])):
            found.append(rest[MESSAGE_HEADER_BYTES:end])
            rest = rest[end:]
        return found


class UnknownClient:
    def __init__(self, member: Member) -> None:
        self._raw = http2.Raw(member.port)
        self._raw.socket.settimeout(None)
        self._raw.send(http2.frame(http2.WINDOW_UPDATE, payload=WINDOW_BYTES.to_bytes(4)))
        self._streams: dict[int, Stream] = {}
        self._of_connection: set[str] = set()
        threading.Thread(target=self._receive, daemon=True).start()
        grant = rpc.LeaseGrantRequest(TTL=3600)
        lease = member.client.ask("Lease/LeaseGrant", grant, rpc.LeaseGrantResponse).ID
        self._renewal = rpc.LeaseKeepAliveRequest(ID=lease)
        watch = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"quiet"))
        self._watches = {
            "watch": self._call("Watch/Watch", watch, flags=0),
            "watch that requires a leader": self._call("Watch/Watch", watch, flags=0, hasleader="true"),
        }
        until(lambda: all(each.received for each in self._watches.values()), "the watches are created")

    def look(self) -> View:
        before = {name: stream.received for name, stream in self._watches.items()}
        get, put = rpc.RangeRequest(key=b"busy"), rpc.PutRequest(key=b"unwatched")
        streams = self._watches | {
            "get": self._call("KV/Range", get),
            "serializable get": self._call("KV/Range", rpc.RangeRequest(key=b"busy", serializable=True)),
            "put": self._call("KV/Put", put),
            "put that requires a leader": self._call("KV/Put", put, hasleader="true"),
            "renewal": self._call("Lease/LeaseKeepAlive", self._renewal),
        }
        time.sleep(PATIENCE_SECONDS)
        view = {
            name: {stream.end or (SERVED if stream.received != before.get(name, b"") else "is silent")}
            for name, stream in streams.items()
        }
        for name, stream in self._watches.items():
            if not all(rpc.WatchResponse.FromString(each).events for each in stream.messages()[1:]):
                view[name].add("got a response without events")
        return view | {"connection": set(self._of_connection) or {"is open"}}

    def _call(self, path: str, request: Message, flags: int = http2.END_STREAM, **headers: str) -> Stream:
        stream = Stream(2 * len(self._streams) + 1)
        self._streams[stream.id] = stream
        head = self._raw.head(f"/etcdserverpb.{path}", user_agent="unknown/1.0", **headers)
        self._send(http2.HEADERS, http2.END_HEADERS, stream.id, head)
        self._send(http2.DATA, flags, stream.id, http2.message(request.SerializeToString()))
        return stream

    def _send(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        with suppress(ConnectionError):  # `_receive` notes the end
            self._raw.send(http2.frame(kind, flags, stream, payload))

    def _receive(self) -> None:
        while frame := self._raw.frame():
            if frame.kind in (http2.SETTINGS, http2.PING):
                if not frame.flags & http2.ACK:
                    self._send(frame.kind, http2.ACK, 0, frame.payload if frame.kind == http2.PING else b"")
            elif frame.kind in (http2.DATA, http2.HEADERS, http2.RST_STREAM):
                self._note(self._streams[frame.stream], frame)
            elif frame.kind == http2.GOAWAY:
                self._of_connection.add(f"got GOAWAY with code {frame.error}")
            elif frame.kind != http2.WINDOW_UPDATE:
                self._of_connection.add(f"got a frame of type {frame.kind}")
        self._of_connection.add("is closed")

    def _note(self, stream: Stream, frame: http2.Frame) -> None:
        if frame.kind == http2.DATA:
            stream.received += frame.payload
        elif frame.kind == http2.RST_STREAM:
            stream.end = stream.end or f"got RST_STREAM with code {frame.error}"
        else:
            headers = dict(self._raw.decoder.decode(frame.payload))
            status, text = headers.get("grpc-status"), unquote(headers.get("grpc-message", ""))
            if status == "0" and stream not in self._watches.values():
                stream.end = SERVED
            elif status is not None:
                stream.end = f"ends with status {status}: {text.partition(GUESSED_CAUSE)[0]}"
