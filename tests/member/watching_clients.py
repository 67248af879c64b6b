"""Clients that watch a member."""

from __future__ import annotations

import asyncio
import random

from pyetcd.member.member import Member
from pyetcd.proto.kv_pb2 import Event
from pyetcd.proto.rpc_pb2 import WatchResponse
from pyetcd.store.mvcc.watch.group import Shape, WatchStream
from pyetcd.store.mvcc.watch.hub import WatchHub


class Streams:
    """Clients that watch a member, one watcher a stream, and read at once unless they are told not to."""

    backlog_bytes_max = 2000

    def __init__(self, member: Member) -> None:
        self.sent: dict[int, list[WatchResponse]] = {}
        self.unread: dict[int, int] = {}
        self.lazy: set[int] = set()
        loop = asyncio.get_running_loop()
        header = member.header
        self.hub = WatchHub(
            member.store,
            self,
            header,
            loop,
            random.Random(1),
            must_wait=lambda call: False,
            on_overrun=lambda call: None,
            backlog_bytes_max=self.backlog_bytes_max,
        )
        member.store.watch(self.hub.on_change, self.hub.on_bulk, self.hub.restored)

    def send_many(self, messages: list[tuple[int, bytes | list[bytes]]]) -> list[int]:
        return [self._send(call, body) for call, body in messages]

    def send_fanout(self, calls: list[int], body: bytes | list[bytes]) -> list[int]:
        return [self._send(call, body) for call in calls]

    def _send(self, call: int, body: bytes | list[bytes]) -> int:
        data = body if isinstance(body, bytes) else b"".join(body)
        self.sent[call].append(WatchResponse.FromString(data))
        self.unread[call] += len(data) if call in self.lazy else 0
        return self.unread[call]

    def watch(self, call: int, start: int = 0, *, lazy: bool = False, **form: bool) -> WatchStream:
        self.sent[call], self.unread[call] = [], 0
        if lazy:
            self.lazy.add(call)
        stream = self.hub.open(call)
        self.hub.create(stream, 0, Shape(b"k", b"l", **form), start)
        return stream

    def read_on(self, call: int, stream: WatchStream) -> None:
        self.lazy.discard(call)
        self.unread[call] = 0
        self.hub.writable(stream)

    def events(self, call: int) -> list[Event]:
        return [event for response in self.sent[call] for event in response.events]

    def told(self, call: int) -> list[tuple[int, bool, bytes]]:
        return [
            (event.kv.mod_revision, event.type == Event.DELETE, event.kv.key) for event in self.events(call)
        ]
