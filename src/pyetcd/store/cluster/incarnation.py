"""Tells clusters apart that have the same ID.

A cluster's ID follows from its flags. So a cluster that is restored, or founded again, with the same token
has the ID and the member IDs of the former one, and its log begins with the same entries. Raft would take
them for one cluster and mix their data. Each of them is an *incarnation*, which is known by two numbers:

* `origin` says how it began: empty, or from a snapshot with a certain revision.
* `founding_hash` is the hash of its first entry that publishes a member. That entry holds the time.

Members of one incarnation can only find the same numbers, so different ones prove a conflict. A number that
is unknown, as in a directory that Go etcd has begun, is 0 and conflicts with nothing. Once no member of
such a cluster runs Go etcd or an earlier version, all take the origin `ADOPTED`, which has no founding hash.

Go members compare only the cluster's ID. So a restore of several members that raises the revision also
changes that ID (`raised_id`). Such a cluster is still an incarnation of the one that its flags describe.
"""

from __future__ import annotations

import hashlib
import re
from typing import Final, NamedTuple

FOUNDED: Final = 1  # the origin of an empty cluster; a restored one adds the revision of its snapshot
RESTORED: Final = -1  # stands for that sum until the revision has been read
ADOPTED: Final = (1 << 64) - 1

_TEXT: Final = re.compile(r"([0-9a-f]{1,16})-([0-9a-f]{1,16})")


class Incarnation(NamedTuple):
    origin: int = 0
    founding_hash: int = 0

    @property
    def is_restored(self) -> bool:
        return self.origin not in (0, FOUNDED, ADOPTED)

    @property
    def is_complete(self) -> bool:
        return self.origin == ADOPTED or self.founding_hash != 0

    @property
    def text(self) -> str:
        return f"{self.origin:x}-{self.founding_hash:x}"

    @property
    def description(self) -> str:
        if self.origin == RESTORED:
            return "restored"
        if self.is_restored:
            return f"restored at revision {self.origin - FOUNDED} ({self.text})"
        if self.origin == FOUNDED:
            return f"founded without a snapshot ({self.text})"
        return "begun by Go etcd or an earlier version"

    def conflicts_with(self, other: Incarnation) -> bool:
        return any(ours and theirs and ours != theirs for ours, theirs in zip(self, other, strict=True))

    def flagged_ids(self, cluster_id: int) -> set[int]:
        """Return the IDs that the flags of this incarnation may have given, if it runs with `cluster_id`."""
        return {cluster_id, raised_id(cluster_id, self.origin - FOUNDED if self.is_restored else 0)}

    def is_raised_from(self, earlier_id: int, cluster_id: int) -> bool:
        """Whether its flags give `earlier_id` too, without a raise or with one to a lower revision."""
        revision = self.origin - FOUNDED
        return self.is_restored and raised_id(cluster_id, revision) ^ earlier_id < revision

    def founded_by(self, entry_data: bytes) -> Incarnation:
        return self._replace(founding_hash=int.from_bytes(hashlib.sha256(entry_data).digest()[:8], "big"))


UNKNOWN: Final = Incarnation()


def raised_id(cluster_id: int, revision: int) -> int:
    """Return the ID of a cluster whose restore has raised it to `revision`. A second call undoes that."""
    return cluster_id ^ revision


def parse_incarnation(text: str) -> Incarnation:
    """Return UNKNOWN for anything but an `Incarnation.text`."""
    match = _TEXT.fullmatch(text)
    return UNKNOWN if match is None else Incarnation(int(match[1], 16), int(match[2], 16))
