"""Finds a new cluster's initial members through another etcd cluster: `--discovery-token`.

The operator stores the cluster size under `/_etcd/registry/<token>/_config/size`. Each member registers its
URLs under `/_etcd/registry/<token>/members/<id>` and waits until that many have registered. The earliest
ones, by create revision, form the cluster. Keys, retries, log lines and texts follow etcd's api/v3discovery.

The registry may be down for a while. Every step is retried, with a backoff that grows to about four minutes.
"""

from __future__ import annotations

import asyncio
import posixpath
import re
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing
from typing import Final, NamedTuple, Protocol

from pyetcd.base import logs
from pyetcd.config.server_config import DiscoveryConfig
from pyetcd.net.urls import UrlError, parse_cluster
from pyetcd.store.cluster.bootstrap import BadCluster
from pyetcd.store.storage.files import Files

PREFIX: Final = "/_etcd/registry"
BACKOFF_DOUBLINGS_MAX: Final = 8

_log = logs.get("discovery")


class RegistryError(Exception):
    """The registry was unreachable or refused a request."""


class DiscoveryFailed(BadCluster):
    """Discovery cannot form a cluster. The text is etcd's."""

    def __init__(self, why: str) -> None:
        super().__init__(f"failed to join discovery cluster ({why})")


class _Failed(Exception):
    """Carries etcd's reason for a failure until it is wrapped in DiscoveryFailed."""


class Registered(NamedTuple):
    """A key of the registry, with its value and create revision."""

    key: str
    value: str
    create_revision: int


class DiscoveryClient(Protocol):
    """A client of the discovery cluster. Every method may raise RegistryError."""

    async def get(self, key: str) -> str | None: ...

    async def get_prefix(self, prefix: str) -> tuple[Sequence[Registered], int]:
        """Keys with their values, and the revision as of which they were read."""

    async def put(self, key: str, value: str) -> None: ...

    def watch(self, prefix: str, revision: int) -> AsyncGenerator[Sequence[Registered]]:
        """Yield the changes from `revision` on, without end. After an error, some may be missing."""

    async def close(self) -> None: ...


OpenRegistry = Callable[[DiscoveryConfig, Files], DiscoveryClient]  # raises DiscoveryFailed
Sleep = Callable[[float], Awaitable[None]]


class Discovery:
    """Runs discovery for one member. `endpoints` is only used in log lines."""

    def __init__(
        self,
        registry: DiscoveryClient,
        token: str,
        member_id: int,
        endpoints: str,
        sleep: Sleep = asyncio.sleep,
    ) -> None:
        self._registry = registry
        self._sleep = sleep
        self._log_fields = {"discovery-token": token, "discovery-endpoints": endpoints}
        root = posixpath.normpath(f"{PREFIX}/{token}")
        self._size_key = f"{root}/_config/size"
        self._members_prefix = f"{root}/members"
        self._own_key = f"{self._members_prefix}/{member_id:x}"
        self._retries = 0
        self._registered: list[Registered] = []

    async def join(self, own: str) -> str:
        """Register as `own` and return the whole cluster, both in the format of `--initial-cluster`. Raises
        DiscoveryFailed."""
        try:
            cluster = await self._join(own)
        except _Failed as error:
            _log.error(
                "discovery failed to join cluster", {**self._log_fields, "cluster": "", "error": str(error)}
            )
            raise DiscoveryFailed(str(error)) from None
        _log.info("discovery joined cluster successfully", {**self._log_fields, "cluster": cluster})
        return cluster

    async def _join(self, own: str) -> str:
        """Register, wait until enough members have, and return the earliest ones. Raises `_Failed`."""
        await self._read_cluster()
        await self._register(own)
        size, revision = await self._read_cluster()
        while len(self._registered) < size:
            try:
                await self._wait_for_others(size, revision)
            except RegistryError:
                await self._back_off("watch for peers")
                size, revision = await self._read_cluster()
        cluster = ",".join(each.value for each in self._registered[:size])
        try:
            parse_cluster(cluster)
        except UrlError:
            raise _Failed("discovery: invalid peer URL") from None
        return cluster

    async def _read_cluster(self) -> tuple[int, int]:
        """Read the registered members. Return the expected cluster size and the revision of the read."""
        while True:
            try:
                size = await self._read_size()
                revision = await self._read_members()
            except RegistryError:
                await self._back_off("cluster status check")
                continue
            self._retries = 0
            self._check_not_full(size)
            return size, revision

    def _check_not_full(self, size: int) -> None:
        """Raise `_Failed` if `size` other members have registered before this one."""
        earliest = [member.key for member in self._registered[:size]]
        if len(earliest) == size and self._own_key not in earliest:
            raise _Failed("discovery: cluster is full")

    async def _read_size(self) -> int:
        try:
            text = await self._registry.get(self._size_key)
        except RegistryError as error:
            self._warn(
                "failed to get cluster size from discovery service",
                {"clusterSizeKey": self._size_key, "error": str(error)},
            )
            raise
        if text is None:
            raise _Failed("discovery: size key not found")
        if re.fullmatch(r"\+?[0-9]{1,18}", text, re.ASCII) is None or int(text) == 0:
            raise _Failed("discovery: size key is bad")
        return int(text)

    async def _read_members(self) -> int:
        """Read all registrations anew, and return the revision of the read."""
        try:
            found, revision = await self._registry.get_prefix(self._members_prefix)
        except RegistryError as error:
            self._warn(
                "failed to get cluster members from discovery service",
                {"membersKeyPrefix": self._members_prefix, "error": str(error)},
            )
            raise
        self._registered = []
        for each in found:
            self._add(each)
        return revision

    async def _register(self, own: str) -> None:
        while True:
            try:
                await self._registry.put(self._own_key, own)
            except RegistryError as error:
                self._warn(
                    "failed to register members itself to the discovery service",
                    {"memberKey": self._own_key, "error": str(error)},
                )
                await self._back_off("register member itself")
                continue
            self._retries = 0
            fields = {**self._log_fields, "memberKey": self._own_key, "memberInfo": own}
            _log.info("register member itself successfully", fields)
            return

    async def _wait_for_others(self, size: int, revision: int) -> None:
        """Watch the registrations after `revision` until there are `size` of them."""
        changes = self._registry.watch(self._members_prefix, revision + 1)
        counts = {"clusterSize": size, "found-peers": len(self._registered)}
        _log.info("waiting for peers from discovery service", {**self._log_fields, **counts})
        async with aclosing(changes):
            async for changed in changes:
                for each in changed:
                    self._add(each)
                if len(self._registered) >= size:
                    break
        counts = {"clusterSize": size, "found-peers": len(self._registered)}
        _log.info("found all needed peers from discovery service", {**self._log_fields, **counts})

    def _add(self, registered: Registered) -> None:
        """Record a registration, unless it is malformed or already known."""
        key = registered.key.strip()
        value = registered.value.strip()
        fields = {"memberKey": key, "memberInfo": value}
        if not key.startswith(self._members_prefix):
            self._warn("invalid peer registry key", fields)
        elif "=" not in value:
            self._warn("invalid peer info returned from discovery service", fields)
        elif any(each.key == key for each in self._registered):
            self._warn("found duplicate peer from discovery service", fields)
        else:
            self._registered.append(Registered(key, value, registered.create_revision))
            self._registered.sort(key=lambda each: each.create_revision)
            _log.info("found peer from discovery service", {**self._log_fields, **fields})

    async def _back_off(self, step: str) -> None:
        self._retries += 1
        seconds = float(1 << min(self._retries, BACKOFF_DOUBLINGS_MAX))
        fields = {"reason": step, "backoff": logs.duration(seconds)}
        self._warn("retry connecting to discovery service", fields)
        await self._sleep(seconds)

    def _warn(self, text: str, fields: Mapping[str, object]) -> None:
        _log.warn(text, {**self._log_fields, **fields})
