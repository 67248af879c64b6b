"""Keeps the cluster's membership in memory and persists it in the backend.

The buckets and encodings are etcd's, because `Hash` covers them. `members` and `members_removed` are keyed by
hexadecimal ID, and `cluster` holds `clusterVersion` and `downgrade`. All changes come from applied entries,
so they are the same on every member. They are committed together with the consistent index of those entries.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence, Set
from typing import NamedTuple, Protocol

from pyetcd.base import logs
from pyetcd.base.quorum import quorum_of
from pyetcd.proto.raft_pb2 import ConfChange
from pyetcd.store.cluster import changes, gojson
from pyetcd.store.cluster.members import BadMember, Member, from_json, to_json
from pyetcd.store.cluster.versions import SERVER, Downgrade, Version, check_not_newer

_log = logs.get("cluster")

MEMBERS = b"members"
REMOVED = b"members_removed"
CLUSTER = b"cluster"
_VERSION = b"clusterVersion"
_DOWNGRADE = b"downgrade"


class Buckets(Protocol):
    """The part of the backend that is needed here."""

    def get(self, bucket: bytes, key: bytes) -> bytes | None: ...
    def scan(
        self, bucket: bytes, start: bytes, end: bytes | None = ..., limit: int = ...
    ) -> list[tuple[bytes, bytes]]: ...
    def put(self, bucket: bytes, key: bytes, value: bytes) -> None: ...
    def delete(self, bucket: bytes, key: bytes) -> None: ...


class BadMembership(Exception):
    """The membership stored in the database is malformed."""


class Applied(NamedTuple):
    """The effect of an applied change. `member` is its new state, or its last state if it was removed."""

    kind: str  # "add", "promote", "update", "remove"
    id: int
    member: Member | None


class Membership:
    """The members of one cluster, as one member sees them. `removed` IDs never come back."""

    def __init__(self, buckets: Buckets, local_id: int, cluster_id: int, max_learners: int = 1) -> None:
        self._buckets = buckets
        self.local_id = local_id
        self.cluster_id = cluster_id
        self.max_learners = max_learners
        self.members: dict[int, Member] = {}
        self.removed: set[int] = set()
        self.version: Version | None = None
        self.downgrade = Downgrade()

    # Reading

    def load(self) -> None:
        """Read the membership and log it. Raise NewerCluster if the cluster version is too new."""
        self.read()
        if self.downgrade.enabled:
            fields = {
                "target-cluster-version": self.downgrade.target,
                "current-server-version": str(SERVER),
            }
            _log.info("cluster is downgrading to target version", fields)
        check_not_newer(self.version)
        for member in self.list():
            _log.info(
                "recovered/added member from store",
                {
                    **self._ids(),
                    "recovered-remote-peer-id": member.hex_id,
                    "recovered-remote-peer-urls": member.peer_urls,
                    "recovered-remote-peer-is-learner": member.is_learner,
                },
            )
        if self.version is not None:
            _log.info("set cluster version from store", {"cluster-version": self.version.short})

    def read(self) -> None:
        """Read the membership from the backend. Raise BadMembership if it is malformed."""
        self.members = {}
        for key, value in self._buckets.scan(MEMBERS, b""):
            id = _id_of(MEMBERS, key)
            try:
                self.members[id] = from_json(value)[0]
            except BadMember as error:
                raise BadMembership(f"couldn't read members from backend: {key!r}: {error}") from None
        self.removed = {_id_of(REMOVED, key) for key, _ in self._buckets.scan(REMOVED, b"")}
        self.version = _read_version(self._buckets)
        self.downgrade = _read_downgrade(self._buckets)

    def list(self) -> Sequence[Member]:
        """All members, by ID."""
        return [self.members[id] for id in sorted(self.members)]

    def voters(self) -> Sequence[Member]:
        return [member for member in self.list() if not member.is_learner]

    def learners(self) -> Sequence[Member]:
        return [member for member in self.list() if member.is_learner]

    def is_only_voter(self, id: int) -> bool:
        return [voter.id for voter in self.voters()] == [id]

    @property
    def is_local_learner(self) -> bool:
        local = self.members.get(self.local_id)
        return local is not None and local.is_learner

    @property
    def has_served(self) -> bool:
        """Whether any member has published itself, or may have."""
        return bool(self.removed) or any(member.has_served for member in self.members.values())

    def by_name(self, name: str) -> Member | None:
        return next((member for member in self.list() if member.name == name), None)

    # Quorum checks before a proposal

    def can_add_voter(self) -> bool:
        """Whether the started voters still form a quorum after adding an unstarted one."""
        voters = self.voters()
        fits = changes.can_add_voter(voters)
        return fits or self._too_few("add", voters, len(voters) + 1)

    def can_remove_voter(self, id: int) -> bool:
        """Whether the started voters still form a quorum without this one."""
        voters = self.voters()
        left = [member for member in voters if member.id != id]
        return changes.can_remove_voter(voters, id) or self._too_few("remove", left, len(left))

    def can_promote(self) -> bool:
        """Whether the started voters form a quorum once a started learner becomes a voter."""
        voters = self.voters()
        fits = changes.can_promote(voters)
        return fits or self._too_few("promote", voters, len(voters) + 1, one_more=1)

    def _too_few(self, change: str, members: Sequence[Member], size: int, *, one_more: int = 0) -> bool:
        """Log why the change is rejected, and return False."""
        started = sum(member.is_started for member in members) + one_more
        counts = {"number-of-started-member": started, "quorum": quorum_of(size)}
        why = f"rejecting member {change}; started member will be less than quorum"
        _log.warn(why, {**counts, **self._ids()})
        return False

    # Applying

    def validate(self, change: ConfChange) -> None:
        """Raise the EtcdError for the proposer if the change is invalid now. It is then a no-op."""
        changes.validate(change, self.members, self.removed, self.max_learners)

    def apply(self, change: ConfChange) -> Applied:
        """Apply a change that has been validated."""
        if change.type == changes.REMOVE:
            return self._remove(change.node_id)
        member = changes.member_after(change, self.members)
        self._save(member)
        if change.type == changes.UPDATE:
            _log.info("updated member", self._about("updated-remote", member))
            return Applied("update", member.id, member)
        if changes.member_of(change)[1]:
            _log.info("promote member", {**self._ids(), "promoted-member-id": member.hex_id})
            return Applied("promote", member.id, member)
        _log.info(
            "added member",
            {
                **self._ids(),
                "added-peer-id": member.hex_id,
                "added-peer-peer-urls": member.peer_urls,
                "added-peer-is-learner": member.is_learner,
            },
        )
        return Applied("add", member.id, member)

    def overwrite(self, members: Mapping[int, Member], removed: Set[int]) -> None:
        """Store these members and removed IDs in place of the current ones, which were wrong."""
        for id in self.members.keys() - members.keys():
            del self.members[id]
            self._buckets.delete(MEMBERS, f"{id:x}".encode())
        for member in members.values():
            if member != self.members.get(member.id):
                self._save(member)
        for id in self.removed - removed:
            self._buckets.delete(REMOVED, f"{id:x}".encode())
        for id in removed - self.removed:
            self._buckets.put(REMOVED, f"{id:x}".encode(), b"removed")
        self.removed = set(removed)

    def set_attributes(self, id: int, name: str, client_urls: Sequence[str]) -> None:
        """Store the name and client URLs that a member published. Skip a removed or unknown member."""
        member = self.members.get(id)
        if member is None:
            ids = {**self._ids(), "updated-peer-id": f"{id:x}"}
            _log.warn("skipped attributes update of removed member", ids)
            return
        self._save(member.with_attributes(name, client_urls))

    def set_version(self, version: Version) -> bool:
        """Store the cluster version. Return whether it decreased, which requires an immediate snapshot.

        Raise NewerCluster if this server is too old for it.
        """
        old, self.version = self.version, version
        if old is not None:
            fields = {"from": old.short, "to": version.short}
            _log.info("updated cluster version", {**self._ids(), **fields})
        else:
            _log.info("set initial cluster version", {**self._ids(), "cluster-version": version.short})
        check_not_newer(version)
        self._buckets.put(CLUSTER, _VERSION, str(version).encode())
        if old is None or old <= version:
            return False
        fields = {"prev-cluster-version": str(old), "new-cluster-version": str(version)}
        _log.info("Cluster version downgrade detected, forcing snapshot", fields)
        return True

    def set_downgrade(self, downgrade: Downgrade) -> None:
        self.downgrade = downgrade if downgrade.enabled else Downgrade()
        target, enabled = gojson.string(self.downgrade.target), "true" if self.downgrade.enabled else "false"
        text = gojson.fields([("target-version", target), ("enabled", enabled)])
        self._buckets.put(CLUSTER, _DOWNGRADE, text.encode())

    # Helpers

    def _save(self, member: Member) -> None:
        self.members[member.id] = member
        self._buckets.put(MEMBERS, member.hex_id.encode(), to_json(member))

    def _remove(self, id: int) -> Applied:
        key = f"{id:x}".encode()
        self._buckets.delete(MEMBERS, key)
        self._buckets.put(REMOVED, key, b"removed")
        member = self.members.pop(id, None)
        self.removed.add(id)
        if member is None:
            _log.warn(
                "skipped removing already removed member",
                {**self._ids(), "removed-remote-peer-id": f"{id:x}"},
            )
        else:
            _log.info("removed member", self._about("removed-remote", member))
        return Applied("remove", id, member)

    def _ids(self) -> dict[str, object]:
        return {"cluster-id": f"{self.cluster_id:x}", "local-member-id": f"{self.local_id:x}"}

    def _about(self, prefix: str, member: Member) -> dict[str, object]:
        return {
            **self._ids(),
            f"{prefix}-peer-id": member.hex_id,
            f"{prefix}-peer-urls": member.peer_urls,
            f"{prefix}-peer-is-learner": member.is_learner,
        }


def _id_of(bucket: bytes, key: bytes) -> int:
    try:
        id = int(key, 16)
    except ValueError:
        id = -1
    if not 0 <= id < 1 << 64:
        raise BadMembership(f"bucket {bucket.decode()}: {key!r} is not a member ID")
    return id


def _read_version(buckets: Buckets) -> Version | None:
    value = buckets.get(CLUSTER, _VERSION)
    if value is None:
        return None
    try:
        return Version.parse(value.decode())
    except ValueError as error:
        raise BadMembership(f"bucket cluster: clusterVersion: {error}") from None


def _read_downgrade(buckets: Buckets) -> Downgrade:
    value = buckets.get(CLUSTER, _DOWNGRADE)
    if value is None:
        return Downgrade()
    try:
        found = json.loads(value)
        downgrade = Downgrade(bool(found.get("enabled")), str(found.get("target-version") or ""))
        if downgrade.enabled:
            Version.parse(downgrade.target)
    except (ValueError, AttributeError) as error:
        raise BadMembership(f"bucket cluster: downgrade: {error}") from None
    return downgrade
