"""A small client for the discovery cluster that `--discovery-endpoints` names.

It uses blocking gRPC channels. Every blocking call is short and runs in the executor, so a member that waits
for others at startup can be stopped at any time.

A call waits for a reachable endpoint until its deadline. `proto.retries` decides whether a failed call may be
sent again. A watch moves to the next endpoint when its stream breaks, or when it is silent and the server
fails a health check.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Sequence
from concurrent.futures import Executor
from functools import partial
from typing import Final, TypeVar

from google.protobuf.message import DecodeError, Message

from pyetcd._native import Channel, ClientStream, RpcError
from pyetcd.config.server_config import DiscoveryConfig
from pyetcd.logs.gotext import os_error
from pyetcd.member.bootstrap.discovery import Compacted, Registered, RegistryError
from pyetcd.net.dialing import Tls, open_channel, silence, split_user, uses_tls
from pyetcd.net.endpoints import Target
from pyetcd.proto import errors, retries
from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.proto.rpc_pb2 import (
    AuthenticateRequest,
    AuthenticateResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    WatchCreateRequest,
    WatchRequest,
    WatchResponse,
)
from pyetcd.storage.files import Files

RETRY_SECONDS: Final = 0.1
LISTEN_SECONDS: Final = 0.5  # the length of each blocking wait for a watch message

Answer = TypeVar("Answer", bound=Message)
T = TypeVar("T")


class _NoAddress(Exception):
    """The current endpoint is not a valid address."""


class EtcdRegistry:
    """Implements `discovery.DiscoveryClient`. Call `connect` first and `close` last."""

    def __init__(self, config: DiscoveryConfig, files: Files, executor: Executor) -> None:
        self._config = config
        self._files = files
        self._executor = executor
        self._targets = [Target(endpoint) for endpoint in config.endpoints]
        self._channels: list[Channel | None] = [None] * len(self._targets)
        self._current = 0
        self._token = ""
        self._user, self._password = split_user(config.user, config.password)

    async def connect(self) -> None:
        """Read the certificates and log in. Raises RegistryError."""
        try:
            tls = _read_tls(self._config, self._files)
            for at, target in enumerate(self._targets):
                if not target.problem:  # an invalid address counts as unreachable
                    self._channels[at] = open_channel(target, tls, self._config.dial_timeout_seconds or 2.0)
        except ValueError as error:
            raise RegistryError(str(error)) from None
        if self._user and self._password:
            await self._authenticate(self._config.dial_timeout_seconds)

    def close(self) -> None:
        for channel in self._channels:
            if channel is not None:
                channel.close()

    async def get(self, key: str) -> str | None:
        found = await self._range(RangeRequest(key=key.encode()))
        return _text(found.kvs[0].value) if found.kvs else None

    async def get_prefix(self, prefix: str) -> tuple[Sequence[Registered], int]:
        found = await self._range(RangeRequest(key=prefix.encode(), range_end=_prefix_end(prefix)))
        return [_registered(kv) for kv in found.kvs], found.header.revision

    async def put(self, key: str, value: str) -> None:
        request = PutRequest(key=key.encode(), value=value.encode())
        seconds = self._config.request_timeout_seconds
        await self._call("KV/Put", request, PutResponse, seconds, reads=False)

    async def watch(self, prefix: str, revision: int) -> AsyncGenerator[Sequence[Registered], None]:
        while True:
            stream = await self._open_watch(prefix, revision)
            try:
                while (response := await self._receive(stream)) is not None:
                    if response.compact_revision:
                        raise Compacted(errors.COMPACTED.message)
                    if response.canceled:
                        break
                    if response.events:
                        revision = max(revision, response.header.revision + 1)
                    yield [_registered(event.kv) for event in response.events]
            finally:
                stream.cancel()
            self._next_endpoint()
            await asyncio.sleep(RETRY_SECONDS)

    async def _range(self, request: RangeRequest) -> RangeResponse:
        seconds = self._config.request_timeout_seconds
        return await self._call("KV/Range", request, RangeResponse, seconds, reads=True)

    # Watching

    async def _open_watch(self, prefix: str, revision: int) -> ClientStream:
        """Open the watch at the first reachable endpoint, retrying without a deadline."""
        create = WatchCreateRequest(
            key=prefix.encode(), range_end=_prefix_end(prefix), start_revision=revision
        )
        payload = WatchRequest(create_request=create).SerializeToString()
        while True:
            try:
                return await self._in_executor(partial(self._begin_watch, payload))
            except (RpcError, _NoAddress):
                self._next_endpoint()
                await asyncio.sleep(RETRY_SECONDS)

    def _begin_watch(self, payload: bytes) -> ClientStream:
        metadata = retries.metadata(self._token, has_leader=True)  # or it would stay at a stranded member
        stream = self._channel().stream("/etcdserverpb.Watch/Watch", metadata)
        stream.send(payload)
        return stream

    async def _receive(self, stream: ClientStream) -> WatchResponse | None:
        """Return the next message, or None if the stream is lost."""
        loop = asyncio.get_running_loop()
        heard_at = loop.time()
        while True:
            try:
                data = await self._in_executor(partial(stream.recv, LISTEN_SECONDS))
            except TimeoutError:
                if loop.time() - heard_at > self._config.keepalive_time_seconds:
                    seconds = self._config.keepalive_timeout_seconds
                    failure = await self._in_executor(partial(silence, self._channel(), seconds))
                    if failure is not None:
                        return None
                    heard_at = loop.time()
                continue
            except RpcError:
                return None
            return None if data is None else _parse(WatchResponse, data)

    # Calls

    async def _call(
        self, path: str, request: Message, response: type[Answer], seconds: float, *, reads: bool
    ) -> Answer:
        """Make a call, trying the endpoints in turn for up to `seconds`. Raises RegistryError."""
        loop = asyncio.get_running_loop()
        end = loop.time() + seconds
        payload = request.SerializeToString()
        renewed = False
        while (left := end - loop.time()) > 0:
            try:
                data = await self._in_executor(
                    partial(self._call_once, f"/etcdserverpb.{path}", payload, left)
                )
                return _parse(response, data)
            except _NoAddress:
                await self._prepare_retry(end)
                continue
            except RpcError as error:
                failure = error
            if retries.credentials_are_stale(failure.message) and not renewed and self._user:
                renewed = True
                await self._authenticate(left)
                continue
            if not retries.may_resend(failure.code, failure.message, reads=reads, unsent=failure.unsent):
                raise RegistryError(_error_text(failure))
            await self._prepare_retry(end)
        raise RegistryError(retries.TOO_LATE)

    async def _prepare_retry(self, end: float) -> None:
        """Switch to the next endpoint and pause, but not beyond the time `end`."""
        self._next_endpoint()
        left = end - asyncio.get_running_loop().time()
        await asyncio.sleep(min(RETRY_SECONDS, max(left, 0)))

    def _call_once(self, path: str, payload: bytes, seconds: float) -> bytes:
        return self._channel().unary(path, payload, retries.metadata(self._token), seconds)

    async def _authenticate(self, seconds: float) -> None:
        """Get a new token, or go without one if the cluster has authentication turned off."""
        self._token = ""
        request = AuthenticateRequest(name=self._user, password=self._password)
        try:
            answer = await self._call("Auth/Authenticate", request, AuthenticateResponse, seconds, reads=True)
        except RegistryError as error:
            if str(error) != retries.AUTH_NOT_ENABLED:
                raise
        else:
            self._token = answer.token

    def _next_endpoint(self) -> None:
        """Switch to the next endpoint after the current one has failed."""
        self._current = (self._current + 1) % len(self._targets)

    def _channel(self) -> Channel:
        channel = self._channels[self._current]
        if channel is None:
            raise _NoAddress
        return channel

    async def _in_executor(self, work: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._executor, work)


def _read_tls(config: DiscoveryConfig, files: Files) -> Tls | None:
    """Return the TLS settings, or None for plaintext. Raise ValueError if they are unusable."""
    asked = config.insecure_skip_tls_verify or not config.insecure_transport
    if not uses_tls(config.cacert, config.cert, config.key, asked=asked):
        return None

    def read(path: str) -> bytes | None:
        if not path:
            return None
        try:
            return files.read(path)
        except OSError as error:
            raise ValueError(f"open {path}: {os_error(error)}") from None

    return Tls(read(config.cacert), read(config.cert), read(config.key), config.insecure_skip_tls_verify)


def _parse(kind: type[Answer], data: bytes) -> Answer:
    try:
        return kind.FromString(data)
    except DecodeError as error:
        raise RegistryError(f"rpc error: code = Internal desc = grpc: failed to unmarshal: {error}") from None


def _error_text(error: RpcError) -> str:
    """Format the error as clientv3 does."""
    if error.code == errors.DEADLINE_EXCEEDED_CODE:
        return retries.TOO_LATE
    return retries.error_text(error.code, error.message)


def _registered(kv: KeyValue) -> Registered:
    return Registered(_text(kv.key), _text(kv.value), kv.create_revision)


def _text(data: bytes) -> str:
    return data.decode("utf-8", "replace")


def _prefix_end(prefix: str) -> bytes:
    """Return the range end for all keys with `prefix`, which must end with an ASCII character."""
    data = prefix.encode()
    return data[:-1] + bytes((data[-1] + 1,))
