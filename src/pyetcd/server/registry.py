"""Gives discovery the cluster that `--discovery-endpoints` names, through the typed client."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import contextmanager
from logging import NullHandler

from pyetcd.base.gotext import os_error
from pyetcd.client.aio.client import AsyncClient
from pyetcd.client.errors import EtcdError
from pyetcd.client.log import logger
from pyetcd.client.results import KeyValue
from pyetcd.config.server_config import DiscoveryConfig
from pyetcd.member.bootstrap.discovery import DiscoveryFailed, Registered, RegistryError
from pyetcd.net.dialing import split_user, uses_tls
from pyetcd.net.endpoints import Target
from pyetcd.proto.errors import AUTH_FAILED
from pyetcd.store.storage.files import Files


class EtcdRegistry:
    """Implements `discovery.DiscoveryClient`. Unusable settings or a wrong password raise DiscoveryFailed."""

    def __init__(self, config: DiscoveryConfig, files: Files) -> None:
        logger().addHandler(NullHandler())  # or its warnings would stand as plain text in the member's log
        user, password = split_user(config.user, config.password)
        valid = [endpoint for endpoint in config.endpoints if not Target(endpoint).problem]
        try:
            self._client = AsyncClient(
                valid or config.endpoints,
                tls=uses_tls(config.cacert, config.cert, config.key, asked=not config.insecure_transport),
                cacert=_read(files, config.cacert),
                cert=_read(files, config.cert),
                key=_read(files, config.key),
                insecure_skip_tls_verify=config.insecure_skip_tls_verify,
                user=password and user,
                password=user and password,
                timeout=config.request_timeout_seconds or None,
                dial_timeout=config.dial_timeout_seconds or None,
                failover_timeout=config.keepalive_time_seconds or None,
            )
        except ValueError as error:
            raise DiscoveryFailed(str(error)) from None

    async def close(self) -> None:
        await self._client.close()

    async def get(self, key: str) -> str | None:
        with _translated():
            found = await self._client.get(key)
        return None if found is None else _registered(found).value

    async def get_prefix(self, prefix: str) -> tuple[Sequence[Registered], int]:
        with _translated():
            found = await self._client.range(prefix, prefix=True)
        return [_registered(kv) for kv in found.items], found.revision

    async def put(self, key: str, value: str) -> None:
        with _translated():
            await self._client.put(key, value)

    async def watch(self, prefix: str, revision: int) -> AsyncGenerator[Sequence[Registered]]:
        with _translated():
            async with self._client.watch(prefix, prefix=True, start_revision=revision) as watch:
                while events := await watch.batch():
                    yield [_registered(event.kv) for event in events]


@contextmanager
def _translated() -> Iterator[None]:
    try:
        yield
    except EtcdError as error:
        if error.message == AUTH_FAILED.message:
            raise DiscoveryFailed(error.message) from None
        raise RegistryError(str(error)) from None


def _read(files: Files, path: str) -> bytes | None:
    try:
        return files.read(path) if path else None
    except OSError as error:
        raise ValueError(f"open {path}: {os_error(error)}") from None


def _registered(kv: KeyValue) -> Registered:
    return Registered(kv.key.decode(errors="replace"), kv.value.decode(errors="replace"), kv.create_revision)
