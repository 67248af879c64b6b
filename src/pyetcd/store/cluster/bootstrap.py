"""Derives a new cluster's IDs and first log entries from `--initial-cluster`, and builds its first requests.

Every member of a new cluster writes the same first entries independently: one per member, in order of ID, at
term 1 and already committed. Members therefore do not need to reach each other to bootstrap.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from pyetcd.proto.membership_pb2 import (
    Attributes,
    ClusterMemberAttrSetRequest,
    ClusterVersionSetRequest,
    DowngradeInfoSetRequest,
)
from pyetcd.proto.metadata_pb2 import Metadata
from pyetcd.store.cluster import changes
from pyetcd.store.cluster.incarnation import UNKNOWN, Incarnation
from pyetcd.store.cluster.members import Member, cluster_id, new_member
from pyetcd.store.cluster.versions import Version

BOOTSTRAP_TERM = 1


class BadCluster(ValueError):
    """The initial cluster contradicts itself."""


class AlreadyFounded(BadCluster):
    """The flags would found a cluster beside one that has data."""


class NewCluster(NamedTuple):
    """A cluster that is about to bootstrap: its ID, and its members sorted by ID."""

    id: int
    members: Sequence[Member]

    def named(self, name: str) -> Member:
        """The member of this name; BadCluster if there is none."""
        for member in self.members:
            if member.name == name:
                return member
        raise BadCluster(f"couldn't find local name {_quoted(name)} in the initial cluster configuration")

    def entry_data(self) -> list[bytes]:
        """The data of the first log entries, indexes 1, 2, …, type ConfChange, term `BOOTSTRAP_TERM`."""
        return [changes.bootstrap(member) for member in self.members]


def new_cluster(initial: Mapping[str, Iterable[str]], token: str) -> NewCluster:
    """The cluster that `--initial-cluster` (name to peer URLs, in canonical text) and the token describe."""
    members: dict[int, Member] = {}
    for name, urls in initial.items():
        member = new_member(name, urls, token)
        if member.id in members:
            raise BadCluster(f"member exists with identical ID {member.hex_id}")
        if member.id == 0:
            raise BadCluster("cannot use 0 as member id")
        members[member.id] = member
    ordered = [members[id] for id in sorted(members)]
    return NewCluster(cluster_id(members), ordered)


class Beginning(NamedTuple):
    """The cluster and identity with which a member without a log starts.

    If `is_new` is set, each member writes the same first entries itself. Otherwise the member starts empty
    and gets everything from the running cluster's leader. `remotes` is then the member list that a peer
    reported; it is used for dialling until the log supplies the membership. `is_unanswered` is set if no peer
    could be asked whether this member has served before. `incarnation` is that of the peer.
    """

    cluster: NewCluster
    local_id: int
    is_new: bool = True
    remotes: Sequence[Member] = ()
    is_unanswered: bool = False
    incarnation: Incarnation = UNKNOWN


def metadata(member_id: int, cluster_id: int) -> bytes:
    """Encode the record in every log segment that identifies its member and cluster."""
    return Metadata(NodeID=member_id, ClusterID=cluster_id).SerializeToString()


def read_metadata(data: bytes) -> tuple[int, int]:
    """Return the member ID and cluster ID. Raise ValueError if the metadata is malformed."""
    try:
        found = Metadata.FromString(data)
    except Exception as error:  # upb's DecodeError is a plain Exception in some builds
        raise ValueError(f"metadata of the log: {error}") from None
    return found.NodeID, found.ClusterID


def publish(member_id: int, name: str, client_urls: Iterable[str]) -> ClusterMemberAttrSetRequest:
    """Build the request with which a started member publishes its name and client URLs."""
    attributes = Attributes(name=name, client_urls=list(client_urls))
    return ClusterMemberAttrSetRequest(member_ID=member_id, member_attributes=attributes)


def set_version(version: Version) -> ClusterVersionSetRequest:
    """Build the request that a leader proposes once it knows all members' versions."""
    return ClusterVersionSetRequest(ver=str(version))


def set_downgrade(target: Version | None) -> DowngradeInfoSetRequest:
    """Build the request that enables a downgrade to `target`, or ends the downgrade if it is None."""
    if target is None:
        return DowngradeInfoSetRequest()
    return DowngradeInfoSetRequest(enabled=True, ver=str(target))


def _quoted(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'
