"""Finds out whether a member without a leader only waits for DNS.

Docker Swarm publishes a container's name only once it is healthy, so its members could never meet if they
needed a leader for that. Compose publishes a name at the start. There the member that starts last finds all
names, and is healthy only with a leader.
"""

import json
import socket
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from http.client import HTTPException

import ports

from pyetcd.config.server_config import ServerConfig
from pyetcd.net.urls import Url, UrlError, parse_cluster, parse_urls

RESOLVE_SECONDS = 5


def awaited_names(config: ServerConfig) -> list[str]:
    """Return the names that do not resolve, if the member's own is among them or the rest is no quorum.

    Raises ConnectionRefusedError or TimeoutError if the member does not answer on its peer port.
    """
    voters = _voters(config)
    own = config.initial_advertise_peer_urls
    urls = set(own).union(*voters)
    if urls == set(own):
        return []
    found = _resolving(urls)
    has_quorum = sum(not found.isdisjoint(voter) for voter in voters) > len(voters) // 2
    if has_quorum and not found.isdisjoint(own):
        return []
    return sorted({url.hostname for url in urls - found})


def _voters(config: ServerConfig) -> list[Sequence[Url]]:
    """Return each voter's peer URLs. The flags may be outdated, so the member's own list comes first."""
    try:
        _, text = ports.get(config.listen_peer_urls, "/members", ports.key_pairs(config.peer_tls))
        members = json.loads(text)
    except ConnectionRefusedError, TimeoutError:
        raise
    except OSError, HTTPException, ValueError:  # as when its certificate does not name a local address
        members = None
    if members:
        return [parse_urls(each["peerURLs"]) for each in members if not each.get("isLearner")]
    try:
        return list(parse_cluster(config.initial_cluster).values())
    except UrlError:  # a member with data ignores the flag
        return []


def _resolving(urls: set[Url]) -> set[Url]:
    """Return the URLs whose hosts resolve in time. An engine passes unknown names on, perhaps to nobody."""
    found = {url for url in urls if url.is_unix}

    def look_up(url: Url) -> None:
        with suppress(OSError, UnicodeError):
            socket.getaddrinfo(url.hostname, None)
            found.add(url)

    threads = [threading.Thread(target=look_up, args=(url,), daemon=True) for url in urls - found]
    deadline = time.monotonic() + RESOLVE_SECONDS
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(deadline - time.monotonic())
    return found.copy()
