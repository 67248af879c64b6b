"""Derives the initial members from the flags, and validates them. They come from `--initial-cluster` or DNS.
With discovery, the flags describe only this member.

Checks and texts are those of etcd's server/config (`VerifyBootstrap`, `VerifyJoinExisting`) and server/embed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from pyetcd.base import logs
from pyetcd.config.server_config import ServerConfig
from pyetcd.net.same_urls import (
    advertising_problem,
    duplicate,
    lengths_differ,
    resolved_difference,
    same,
    to_resolve,
    unresolved,
)
from pyetcd.net.urls import Url, UrlError, cluster_text, parse_cluster
from pyetcd.store.cluster.bootstrap import BadCluster

RESOLVE_SECONDS: Final = 30.0
RETRY_SECONDS: Final = 1.0

_log = logs.get("member")

Resolve = Callable[[Url], Awaitable[str]]  # returns `address:port`; raises OSError


class Initial(NamedTuple):
    """The initial members by name, and the cluster token. If `server_name` is set, the peers' certificates
    must carry it instead of the hosts in their URLs."""

    urls: Mapping[str, Sequence[Url]]
    token: str
    server_name: str = ""


def discovers(config: ServerConfig) -> bool:
    """Whether the first members are found through another cluster."""
    return bool(config.discovery.endpoints)


def from_flags(config: ServerConfig) -> Initial | None:
    """Return the initial members from the flags, or None if they come from DNS. Raises BadCluster."""
    if discovers(config):
        own = {config.name: config.initial_advertise_peer_urls}
        return Initial(own, config.discovery.token)
    if config.discovery.srv:
        return None
    try:
        return Initial(parse_cluster(config.initial_cluster), config.initial_cluster_token)
    except UrlError as error:
        raise BadCluster(f"error setting up initial cluster: {error}") from None


async def check_new(config: ServerConfig, initial: Initial, resolve: Resolve) -> None:
    """Raise BadCluster unless these members can form a new cluster."""
    _check_has_local(config, initial)
    own = config.initial_advertise_peer_urls
    listed = initial.urls[config.name]
    difference = await Comparison(resolve).difference(own, listed)
    if difference is not None:
        raise BadCluster(advertising_problem(config.name, own, listed, difference))
    if duplicate(initial.urls):
        raise BadCluster(f"initial cluster {cluster_text(initial.urls)} has duplicate url")


def check_existing(config: ServerConfig, initial: Initial) -> None:
    """Raise BadCluster unless these settings can join a running cluster, which already knows our URLs."""
    _check_has_local(config, initial)
    if duplicate(initial.urls):
        raise BadCluster(f"initial cluster {cluster_text(initial.urls)} has duplicate url")
    if discovers(config):
        raise BadCluster("discovery URL should not be set when joining existing initial cluster")


def _check_has_local(config: ServerConfig, initial: Initial) -> None:
    if config.name not in initial.urls:
        name = logs.quote(config.name)
        raise BadCluster(f"couldn't find local name {name} in the initial cluster configuration")


class Comparison:
    """Compares lists of URLs. Failed name lookups are retried for half a minute in total."""

    def __init__(self, resolve: Resolve) -> None:
        self._resolve = resolve
        self._deadline = asyncio.get_running_loop().time() + RESOLVE_SECONDS
        self._addresses: dict[str, str] = {}

    async def difference(self, ours: Sequence[Url], theirs: Sequence[Url]) -> str | None:
        """Return etcd's text for the difference, or None if both resolve to the same addresses."""
        if same(ours, theirs):
            return None
        difference = lengths_differ(ours, theirs)
        if difference is not None:
            return difference
        for urls in (ours, theirs):
            for url in to_resolve(urls):
                try:
                    await self._look_up(url)
                except OSError as error:
                    return unresolved(url, _reason(error))
        return resolved_difference(ours, theirs, self._addresses)

    async def _look_up(self, url: Url) -> None:
        """Resolve the URL's host into `_addresses`, retrying until the deadline. Raises OSError."""
        loop = asyncio.get_running_loop()
        while url.host not in self._addresses:
            fields = {"url": url.text, "host": url.host}
            try:
                found = await self._resolve(url)
            except OSError as error:
                retry = {**fields, "retry-interval": logs.duration(RETRY_SECONDS), "error": _reason(error)}
                _log.warn("failed to resolve URL Host", retry)
                if loop.time() + RETRY_SECONDS >= self._deadline:
                    await asyncio.sleep(max(self._deadline - loop.time(), 0))
                    _log.warn("failed to resolve URL Host; returning", retry)
                    raise
                await asyncio.sleep(RETRY_SECONDS)
            else:
                self._addresses[url.host] = found
                _log.info("resolved URL Host", {**fields, "resolved-addr": found})


def _reason(error: OSError) -> str:
    return error.strerror or str(error)


def texts(urls: Mapping[str, Iterable[Url]]) -> dict[str, list[str]]:
    """Return each member's URLs as strings."""
    return {name: [url.text for url in found] for name, found in urls.items()}
