"""Derives the restored member and its cluster from `--initial-cluster` and the related flags.

The checks and messages are the same as when a server bootstraps.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from pyetcd.net.passwords import password_refusal
from pyetcd.net.same_urls import (
    address_text,
    advertising_problem,
    duplicate,
    same,
)
from pyetcd.net.urls import Url, UrlError, cluster_text, parse_cluster, parse_urls
from pyetcd.store.cluster.bootstrap import BadCluster, NewCluster, new_cluster
from pyetcd.store.cluster.members import Member


class BadStart(ValueError):
    """The flags do not describe a member of a cluster. The text is etcd's."""


@dataclass(frozen=True, slots=True)
class NewMember:
    """The new cluster, and the member that is being restored."""

    cluster: NewCluster
    member: Member


def new_member(name: str, peer_urls: str, initial_cluster: str, token: str) -> NewMember:
    """Return the member that the flags describe. Raise BadStart if they contradict each other."""
    if refusal := password_refusal("a peer URL", [peer_urls, initial_cluster]):
        raise BadStart(refusal)
    try:
        own = parse_urls(peer_urls.split(","))
        initial = parse_cluster(initial_cluster)
    except UrlError as error:
        raise BadStart(str(error)) from None
    if name not in initial:
        raise BadStart(f"couldn't find local name {_quoted(name)} in the initial cluster configuration")
    why = _differ(own, initial[name])
    if why is not None:
        raise BadStart(advertising_problem(name, own, initial[name], why))
    if duplicate(initial):
        raise BadStart(f"initial cluster {cluster_text(initial)} has duplicate url")
    try:
        cluster = new_cluster({each: [url.text for url in found] for each, found in initial.items()}, token)
        return NewMember(cluster, cluster.named(name))
    except BadCluster as error:
        raise BadStart(str(error)) from None


def _differ(own: Sequence[Url], initial: Sequence[Url]) -> str | None:
    """Describe how the advertised URLs differ from those in `--initial-cluster`, resolving if needed."""
    if same(own, initial):
        return None  # the common case avoids importing asyncio
    import asyncio

    from pyetcd.member.bootstrap.initial import Comparison

    async def compared() -> str | None:
        return await Comparison(_resolved).difference(own, initial)

    return asyncio.run(compared())


async def _resolved(url: Url) -> str:
    """Resolve the URL's host. Blocking is fine, because the loop has nothing else to do."""
    from pyetcd.net import dns

    return address_text(dns.address(url.hostname, int(url.port or 0)), url.port)


def _quoted(text: str) -> str:
    from pyetcd.base.gotext import quote

    return quote(text)
