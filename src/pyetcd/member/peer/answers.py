"""Defines what another member may answer to a request, and the errors for no answer or a bad one."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from typing import NamedTuple, Protocol

from pyetcd.member.peer.protocol import LEASE_BEHIND, MISMATCH
from pyetcd.store.cluster.incarnation import UNKNOWN, Incarnation
from pyetcd.store.cluster.members import Member, member_id


class CallFailed(Exception):
    """A member sent no response, or an invalid one. The text is for the log."""


class Unanswered(CallFailed):
    """The request may have been sent, but no response arrived."""


class BadAnswer(CallFailed):
    """A response arrived, but its body is not of the expected form."""


class LeaseBehind(CallFailed):
    """The remote member has not applied all committed entries yet. The caller should retry."""

    def __init__(self) -> None:
        super().__init__(LEASE_BEHIND)


class OtherCluster(CallFailed):
    """The remote member belongs to another cluster."""

    def __init__(self) -> None:
        super().__init__(MISMATCH)


class NotPyetcd(CallFailed):
    """The remote member lacks a path of ours. It runs Go etcd."""


class BadClusterId(CallFailed):
    """The header that names the cluster cannot be read."""

    def __init__(self, header: str, why: str) -> None:
        super().__init__(why)
        self.header = header


class Response(Protocol):
    """An HTTP response from the wire. Header names are in lower case."""

    @property
    def status(self) -> int: ...
    @property
    def headers(self) -> Sequence[tuple[str, str]]: ...
    @property
    def body(self) -> bytes: ...


class Versions(NamedTuple):
    """A member's versions. Until they are set, `cluster` is "not_decided" and `storage` is "unknown"."""

    server: str
    cluster: str
    storage: str


class ClusterInfo(NamedTuple):
    """A cluster as one of its members describes it. Go etcd tells neither its incarnation nor its token."""

    id: int
    members: Sequence[Member]
    incarnation: Incarnation = UNKNOWN
    token_hash: str = ""  # of that member's --initial-cluster-token
    is_empty: bool = False  # see `protocol.EMPTY`
    database_bytes: int = 0  # the size of a snapshot from that member, if it tells

    @property
    def has_history(self) -> bool:
        """Whether it holds more than a founder's first entries. A member that is joining lists nobody."""
        return any(self.incarnation.is_restored or member.has_served for member in self.members)

    def has_token(self, token: str) -> bool:
        """Whether that member was started with this token, or a listed member was founded with it."""
        is_founder = (member.id == member_id(member.peer_urls or (), token) for member in self.members)
        return self.token_hash == token_hash(token) or any(is_founder)

    def member(self, id: int) -> Member | None:
        return next((member for member in self.members if member.id == id), None)


def token_hash(token: str) -> str:
    return hashlib.sha256(token.encode("utf-8", "replace")).hexdigest()[:16]


def has_served(lists: Sequence[ClusterInfo], id: int, founded: int | None = None) -> bool | None:
    """Return whether any list shows that the member `id` has served clients, or None if none can tell.

    `founded` is the ID of the cluster that started with this member. If it is given, only that cluster's
    lists can show that the member is new. They cannot show it once the cluster has removed the member,
    because the record of its service went with it.
    """
    if any(member.id == id and member.has_served for info in lists for member in info.members):
        return True
    own = [info for info in lists if founded in (None, info.id)]
    is_removed = founded is not None and any(info.has_history and not info.member(id) for info in own)
    if not own or is_removed:
        return None
    return False


class PeerHash(NamedTuple):
    """The hash of a member's keys up to `hash_revision`. `revision` is the member's revision at the time."""

    member_id: int
    revision: int
    hash: int
    compact_revision: int
    hash_revision: int


class PeerStalls(NamedTuple):
    """For how long a member's log and database have not advanced. What it does not tell is 0."""

    log_seconds: float
    database_seconds: float

    @property
    def seconds(self) -> float:
        return max(self.log_seconds, self.database_seconds)


class LinkReport(NamedTuple):
    """What a follower tells a leader that may be slow."""

    why_unfit: str  # to lead; empty if it is fit
    round_trips: Mapping[int, Sequence[float]]  # in seconds, by the other voters' IDs
    log_hangs: bool = False  # so it neither votes nor acknowledges
