"""Builds and checks the HTTP headers by which members identify themselves.

Every request carries the sender's ID, cluster ID, version, minimum cluster version and peer URLs. The URLs
let a member reply to a sender that it does not know yet. Rules that hold here:

* A request from another cluster or an incompatible version is refused with 412 and etcd's text.
* A malformed ID or version is refused like a mismatched one. (A malformed version crashes Go's handler.)
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import lru_cache
from typing import Final, NamedTuple

from pyetcd.base import logs
from pyetcd.base.runtime.version import MIN_CLUSTER_VERSION, SERVER_VERSION

Headers = Sequence[tuple[str, str]]

INCOMPATIBLE_VERSION: Final = "incompatible version"
CLUSTER_ID_MISMATCH: Final = "cluster ID mismatch"
VERSIONS_CACHED: Final = 8
_OLDEST: Final = "2.0.0"  # assumed if the headers are missing, because etcd 2.0 sends none
_VERSION: Final = re.compile(
    r"([+-]?[0-9]+)\.([+-]?[0-9]+)\.([+-]?[0-9]+)(-[0-9A-Za-z.-]*)?(\+[0-9A-Za-z.-]*)?"
)
_ID: Final = re.compile(r"[0-9a-fA-F]+")

_log = logs.get("peer")


def hex_id(id: int) -> str:
    return hex(id)[2:]  # compiled, this takes a quarter of the time of a format


def parse_id(text: str) -> int | None:
    """Parse a hexadecimal ID, or return None if it is invalid."""
    if not _ID.fullmatch(text) or len(text.lstrip("0")) > 16:
        return None
    return int(text, 16)


def header(headers: Headers, name: str) -> str:
    """The first value of a header, by its lower-case name; empty when there is none."""
    for key, value in headers:
        if key == name or key.lower() == name:
            return value
    return ""


def parse_version(text: str) -> tuple[int, int] | None:
    """Return the major and minor version, or None if invalid. An empty text means etcd 2.0."""
    return _parse_version(text or _OLDEST) if len(text) < 256 else None


@lru_cache(VERSIONS_CACHED)
def _parse_version(text: str) -> tuple[int, int] | None:
    match = _VERSION.fullmatch(text)
    return None if match is None else (int(match[1]), int(match[2]))


_LOCAL: Final = parse_version(SERVER_VERSION) or (0, 0)
_LOWEST: Final = parse_version(MIN_CLUSTER_VERSION) or (0, 0)


class Introduction(NamedTuple):
    """This member, as it introduces itself."""

    local_id: int
    cluster_id: int
    advertised: tuple[str, ...]

    def stream_headers(self, to: int) -> Headers:
        """Return the headers for requesting a stream from member `to`."""
        return (*self._common(), ("X-Raft-To", hex_id(to)), *self._urls())

    def post_headers(self, content_type: str) -> Headers:
        """Return the headers for posting a message or snapshot."""
        return (("Content-Type", content_type), *self._common(), *self._urls())

    def _common(self) -> Headers:
        return (
            ("X-Server-From", hex_id(self.local_id)),
            ("X-Server-Version", SERVER_VERSION),
            ("X-Min-Cluster-Version", MIN_CLUSTER_VERSION),
            ("X-Etcd-Cluster-ID", hex_id(self.cluster_id)),
        )

    def _urls(self) -> Headers:
        return (("X-PeerURLs", ",".join(self.advertised)),) if self.advertised else ()

    def refusal(self, headers: Headers) -> str | None:
        """Return etcd's error text if the sender of these headers must be refused, and None otherwise."""
        name = header(headers, "x-server-from")
        server = header(headers, "x-server-version") or _OLDEST
        lowest = header(headers, "x-min-cluster-version") or _OLDEST
        error = _version_error(name, server, lowest)
        cluster = header(headers, "x-etcd-cluster-id")
        if error is None and cluster == hex_id(self.cluster_id):
            return None
        fields = {
            "local-member-id": hex_id(self.local_id),
            "local-member-cluster-id": hex_id(self.cluster_id),
            "local-member-server-version": SERVER_VERSION,
            "local-member-server-minimum-cluster-version": MIN_CLUSTER_VERSION,
            "remote-peer-server-name": name,
            "remote-peer-server-version": server,
            "remote-peer-server-minimum-cluster-version": lowest,
        }
        if error is not None:
            _log.warn("failed version compatibility check", {**fields, "error": error})
            return INCOMPATIBLE_VERSION
        _log.warn("request cluster ID mismatch", {**fields, "remote-peer-cluster-id": cluster})
        return CLUSTER_ID_MISMATCH


def _version_error(name: str, server: str, lowest: str) -> str | None:
    theirs, their_lowest = parse_version(server), parse_version(lowest)
    if theirs is None or their_lowest is None:
        return f"{server if theirs is None else lowest} is not in dotted-tri format"
    if theirs < _LOWEST:
        return f"remote version is too low: remote[{name}]={server}, local={SERVER_VERSION}"
    if their_lowest > _LOCAL:
        return f"local version is too low: remote[{name}]={server}, local={SERVER_VERSION}"
    return None


def sends_streams(version: str) -> bool:
    """Whether a server of this version (the header's text) has both kinds of streams."""
    theirs = parse_version(version)
    if theirs is None:
        return False
    return theirs >= _LOCAL or theirs in _WITH_STREAMS


_WITH_STREAMS: Final = {(2, 1), (2, 2), (2, 3), *((3, minor) for minor in range(_LOCAL[1] + 1))}
