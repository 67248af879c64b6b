"""A member of the cluster, its identity, and its JSON in etcd's exact bytes.

IDs are deterministic, so members that start independently agree on them. A member ID is the first 8 bytes of
the SHA-1 of the sorted peer URLs, the cluster token and, for a member added later, the Unix time. The cluster
ID is the same hash of the sorted member IDs. IDs print as hexadecimal without leading zeros.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable
from typing import NamedTuple

from pyetcd.proto import replicas, shadows
from pyetcd.store.cluster import gojson

_LEARNERS_MAX = "maxLearners"  # Go members ignore this field


class Member(NamedTuple):
    """One member. `name` and `client_urls` are empty until it has started and published itself.

    `peer_urls` is None where the JSON it came from had no list (in a promotion, which names the member only).
    """

    id: int
    peer_urls: tuple[str, ...] | None = ()
    is_learner: bool = False
    name: str = ""
    client_urls: tuple[str, ...] = ()

    @property
    def is_started(self) -> bool:
        return self.name != ""

    @property
    def has_served(self) -> bool:
        """Whether this ID has published itself. The name cannot tell: a founder has one before it starts."""
        return bool(self.client_urls)

    @property
    def is_shadow(self) -> bool:
        """Whether this is a learner on trial, which only an operator may promote."""
        return shadows.is_shadow(self.name, self.is_learner)

    @property
    def is_replica(self) -> bool:
        """Whether this is a learner that serves clients, and is meant to stay one."""
        return replicas.is_replica(self.name, self.is_learner)

    @property
    def stays_learner(self) -> bool:
        """Whether this is a shadow or a replica. Neither is promoted automatically, or shares its hashes."""
        return self.is_shadow or self.is_replica

    @property
    def hex_id(self) -> str:
        return f"{self.id:x}"

    def with_attributes(self, name: str, client_urls: Iterable[str]) -> Member:
        return self._replace(name=name, client_urls=tuple(client_urls))


class BadMember(ValueError):
    """A member's JSON is malformed."""


def member_id(peer_urls: Iterable[str], token: str, unix_seconds: int | None = None) -> int:
    """Compute a member ID. A member added to a running cluster has `unix_seconds` and an empty token."""
    text = "".join(sorted(peer_urls)) + token
    if unix_seconds is not None:
        text += str(unix_seconds)
    return int.from_bytes(hashlib.sha1(text.encode()).digest()[:8], "big")


def cluster_id(member_ids: Iterable[int]) -> int:
    """The ID of the cluster that begins with these members."""
    joined = b"".join(id.to_bytes(8, "big") for id in sorted(member_ids))
    return int.from_bytes(hashlib.sha1(joined).digest()[:8], "big")


def new_member(
    name: str, peer_urls: Iterable[str], token: str, unix_seconds: int | None = None, is_learner: bool = False
) -> Member:
    """Create a member and compute its ID."""
    urls = tuple(sorted(peer_urls))
    return Member(member_id(urls, token, unix_seconds), urls, is_learner, name)


def raft_attributes_json(member: Member) -> str:
    return gojson.fields(_raft_attributes(member))


def attributes_json(member: Member) -> str:
    return gojson.fields(_attributes(member))


def to_json(member: Member) -> bytes:
    """Encode a member for the `members` bucket or the context of a configuration change."""
    return gojson.fields([("id", str(member.id)), *_raft_attributes(member), *_attributes(member)]).encode()


def to_learner_json(member: Member, learners_max: int) -> bytes:
    """Encode the context of the change that adds a learner, including the proposer's learner limit."""
    pairs = [("id", str(member.id)), *_raft_attributes(member), *_attributes(member)]
    return gojson.fields([*pairs, (_LEARNERS_MAX, str(learners_max))]).encode()


def learners_max_of(context: bytes) -> int | None:
    """Return the proposer's learner limit, or None if the context has none, as from a Go member."""
    found = json.loads(context.decode("utf-8", "replace")).get(_LEARNERS_MAX)
    return found if type(found) is int else None


def to_promotion_json(member_id: int) -> bytes:
    """The context of the change that makes a learner a voter."""
    pairs = [("id", str(member_id)), ("peerURLs", "null"), ("isPromote", "true")]
    return gojson.fields(pairs).encode()


def from_json(data: bytes) -> tuple[Member, bool]:
    """Return the member and whether the JSON describes a promotion. Raise BadMember if it is malformed.

    As in Go, field names are case-insensitive, unknown fields are skipped, and null means unset.
    """
    try:
        found = json.loads(data.decode("utf-8", "replace"))
    except (ValueError, RecursionError) as error:
        raise BadMember(str(error)) from None
    return from_fields(found)


def from_fields(found: object) -> tuple[Member, bool]:
    """Like `from_json`, for JSON that is already parsed."""
    if not isinstance(found, dict):
        raise BadMember("not a JSON object")
    known = {str(name).lower(): value for name, value in found.items() if value is not None}
    id = _take(known, "id", int, 0)
    if not 0 <= id < 1 << 64:
        raise BadMember(f"id {id} is out of range")
    member = Member(
        id,
        _texts(known, "peerurls"),
        _take(known, "islearner", bool, False),
        _take(known, "name", str, ""),
        _texts(known, "clienturls") or (),
    )
    return member, _take(known, "ispromote", bool, False)


def _raft_attributes(member: Member) -> list[tuple[str, str]]:
    pairs = [("peerURLs", "null" if member.peer_urls is None else gojson.strings(member.peer_urls))]
    if member.is_learner:
        pairs.append(("isLearner", "true"))
    return pairs


def _attributes(member: Member) -> list[tuple[str, str]]:
    pairs = []
    if member.name:
        pairs.append(("name", gojson.string(member.name)))
    if member.client_urls:
        pairs.append(("clientURLs", gojson.strings(member.client_urls)))
    return pairs


def _take[T](known: dict[str, object], name: str, kind: type[T], default: T) -> T:
    value = known.get(name, default)
    if type(value) is not kind:  # isinstance would accept a bool as an int
        raise BadMember(f"{name} is a {type(value).__name__}")
    return value


def _texts(known: dict[str, object], name: str) -> tuple[str, ...] | None:
    value = known.get(name)
    if value is None:
        return None
    if not isinstance(value, list) or not all(isinstance(text, str) for text in value):
        raise BadMember(f"{name} is not a list of strings")
    return tuple(value)
