"""Remembers who uses each client connection, and for which keys.

Reads, watches and writes are sampled apart. Of each kind, a connection's first request is a sample, and then
one for every `SAMPLE_BYTES`. Every list and every watch is one, because a small request may have a huge
response. Any other request costs a look-up and a subtraction.

Only the prefix of a key is kept. `server/api/telemetry/connection_metrics.py` shows the samples, and drops
those of closed connections.
"""

from __future__ import annotations

from collections.abc import Set
from typing import Final

from pyetcd._native import Meta
from pyetcd.proto.plain_put import PlainGet, PlainPuts, PlainUpdate, Request
from pyetcd.proto.rpc_pb2 import RangeRequest, TxnRequest
from pyetcd.store.auth.caller import Caller

SAMPLE_BYTES: Final = 64 << 10
REQUEST_BYTES: Final = 1 << 10  # what a request counts besides its size, so that small ones are sampled too
SAMPLES_KEPT: Final = 8  # of each kind
CONNECTIONS_MAX: Final = 4096  # further ones are sampled once others have been dropped
PREFIX_BYTES_MAX: Final = 64
NO_PREFIX: Final = b"*"


class Prefixes:
    """The latest samples of one kind. The next one is due when `left_bytes` is negative."""

    def __init__(self) -> None:
        self.left_bytes = 0
        self._latest: list[bytes] = []

    def add(self, key: bytes) -> None:
        self.left_bytes = SAMPLE_BYTES
        self._latest.insert(0, prefix_of(key))
        if len(self._latest) > SAMPLES_KEPT:
            self._latest.pop()

    def usual(self) -> bytes:
        """The most frequent prefix, and of those the latest. It is empty if there is no sample."""
        usual, most = b"", 0
        for prefix in self._latest:
            times = self._latest.count(prefix)
            if times > most:
                usual, most = prefix, times
        return usual


class Client:
    """One connection. `user` is that of its latest sample, or without a user the name in its certificate."""

    def __init__(self) -> None:
        self.user = ""
        self.reads = Prefixes()
        self.watches = Prefixes()
        self.writes = Prefixes()

    def sample(self, kind: Prefixes, meta: Meta, caller: Caller | None, key: bytes) -> None:
        self.user = meta.common_name if caller is None else caller.name
        if key:
            kind.add(key)


class RequestSamples:
    """`clients` has the samples by `Meta.connection`."""

    def __init__(self) -> None:
        self.clients: dict[int, Client] = {}

    def read(self, meta: Meta, caller: Caller | None, request: PlainGet | RangeRequest | TxnRequest) -> None:
        client = self._client(meta.connection)
        if client is not None:
            client.reads.left_bytes -= REQUEST_BYTES
            if client.reads.left_bytes < 0 or _may_list(request):
                client.sample(client.reads, meta, caller, _first_key(request))

    def watch(self, meta: Meta, caller: Caller | None, key: bytes) -> None:
        client = self._client(meta.connection)
        if client is not None:
            client.sample(client.watches, meta, caller, key or b"\0")

    def write(self, meta: Meta, caller: Caller | None, request: Request, size_bytes: int) -> None:
        client = self._client(meta.connection)
        if client is not None:
            client.writes.left_bytes -= REQUEST_BYTES + size_bytes
            if client.writes.left_bytes < 0:
                client.sample(client.writes, meta, caller, _first_key(request))

    def _client(self, connection: int) -> Client | None:
        client = self.clients.get(connection)
        if client is None and len(self.clients) < CONNECTIONS_MAX:
            client = Client()
            self.clients[connection] = client
        return client

    def keep(self, connections: Set[int]) -> None:
        """Drop the samples of all other connections."""
        self.clients = {number: client for number, client in self.clients.items() if number in connections}


def prefix_of(key: bytes) -> bytes:
    """Return the first two parts of a key that end in a slash, or the first one, or else NO_PREFIX."""
    first = key.find(b"/", 1, PREFIX_BYTES_MAX) + 1
    if not first:
        return NO_PREFIX
    return key[: max(first, key.find(b"/", first, PREFIX_BYTES_MAX) + 1)]


def _may_list(request: PlainGet | RangeRequest | TxnRequest) -> bool:
    if isinstance(request, PlainGet):
        return False
    return isinstance(request, TxnRequest) or bool(request.range_end)


def _first_key(request: Request | PlainGet) -> bytes:
    """Return empty bytes for a request without keys, such as the grant of a lease."""
    if isinstance(request, PlainUpdate):
        return request.put.key
    if isinstance(request, PlainPuts):
        return request.puts[0].key if request.puts else b""
    if isinstance(request, TxnRequest):
        if request.success:
            first = request.success[0]
            found = first.request_put.key or first.request_range.key or first.request_delete_range.key
            if found:
                return found
        return request.compare[0].key if request.compare else b""
    key: bytes = getattr(request, "key", b"")
    return key
