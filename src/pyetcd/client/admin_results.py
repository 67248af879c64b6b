"""The results of lease, cluster, maintenance and authentication calls."""

from typing import Literal, NamedTuple

from pyetcd.client.arguments import Data, to_key

Access = Literal["read", "write", "readwrite"]
AlarmType = Literal["NONE", "NOSPACE", "CORRUPT"]


class LeaseInfo(NamedTuple):
    """A lease with `ttl` seconds left."""

    id: int
    ttl: int
    granted_ttl: int
    keys: list[bytes]


class Member(NamedTuple):
    """A member of the cluster. It has no name and no client URLs until it has started."""

    id: int
    name: str
    peer_urls: list[str]
    client_urls: list[str]
    is_learner: bool


class Status(NamedTuple):
    """The state of one member. Sizes are in bytes, and `leader` is 0 if the member knows none.

    Servers before 3.6 leave `db_size_quota` and `storage_version` empty.
    """

    member_id: int
    cluster_id: int
    revision: int
    version: str
    leader: int
    db_size: int
    db_size_in_use: int
    db_size_quota: int
    raft_term: int
    raft_index: int
    raft_applied_index: int
    is_learner: bool
    errors: list[str]
    storage_version: str


class Alarm(NamedTuple):
    """An alarm that a member has raised."""

    member_id: int
    type: AlarmType


class KvHash(NamedTuple):
    """A checksum of the history from `compact_revision` to `revision`. All members should agree on it."""

    hash: int
    revision: int
    compact_revision: int


class Permission(NamedTuple):
    """Access to the keys in `[key, end)`. An empty `end` means one key, and a zero byte means no bound."""

    access: Access
    key: bytes
    end: bytes

    def covers(self, key: Data) -> bool:
        """Return whether a key lies in the permission's range."""
        key = to_key(key)
        if not self.end:
            return key == self.key
        return key >= self.key and (self.end == b"\0" or key < self.end)
