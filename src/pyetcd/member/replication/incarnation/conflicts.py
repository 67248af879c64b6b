"""Acts on the requests of another incarnation's members. `store.cluster.yielding` decides who yields.

* A member is outvoted if the voters that it has just refused leave it no quorum. It records nothing, so it
  starts again once the operator has finished a restore on the other machines.
* So is a founder whose cluster is smaller than the number of unlisted members that it refuses. It was the
  first member of their cluster, and has begun again alone.
* An empty member that gives way must not serve while the member with the data restarts. So its stop leaves a
  marker, which counts only for the closed database (`store.cluster.side_files`).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from pyetcd.base import logs
from pyetcd.base.quorum import quorum_of
from pyetcd.base.runtime.version import SERVER_VERSION
from pyetcd.member.peer.port import Response
from pyetcd.member.peer.replies import TEXT
from pyetcd.store.cluster.datadir import DataDir, FalseFounding, OtherIncarnation
from pyetcd.store.cluster.identity import DataOwner
from pyetcd.store.cluster.incarnation import Incarnation
from pyetcd.store.cluster.membership import Membership
from pyetcd.store.cluster.side_files import GaveWay
from pyetcd.store.cluster.yielding import Stake, Verdict, who_yields

RECENT_SECONDS: Final = 1.0  # a running peer dials again ten times a second
WARN_SECONDS: Final = 10.0
HEARD_MAX: Final = 100  # senders
REFUSAL: Final = (
    b"the cluster has been restored or founded again, and one of these two members has missed that"
)
CONFLICT: Final = 412, TEXT, REFUSAL
# A peer reads the status of a stream's response only if that names a version.
_REMOVED: Final = 410, (*TEXT, ("X-Server-Version", SERVER_VERSION)), b"removed member"
_LAST_COPY_REMEDY: Final = (
    "That member is empty, and gives way. If too few members with data are left for a quorum, restart one of "
    "them once with --force-new-cluster."
)

_log = logs.get("member")


class PeerState(NamedTuple):
    """What a request has said about its sender. One of an earlier version always counts as having data."""

    incarnation: Incarnation
    has_data: bool
    at: float


class Conflicts:
    """Remembers what each peer has last said, and ends this member through `on_failure` if it must yield."""

    def __init__(
        self, cluster: Membership, data_dir: DataDir, now: float, on_failure: Callable[[BaseException], None]
    ) -> None:
        self.latest: dict[int, PeerState] = {}  # by member
        self.disproved_hashes: set[int] = set()  # by this member's log
        self._cluster = cluster
        self._data_dir = data_dir
        self._warned_at = now - WARN_SECONDS
        self._on_failure = on_failure

    def note(self, sender: int, urls: list[str], peer: PeerState) -> bool:
        """Remember a request, and return whether the cluster lists its sender, perhaps under another ID."""
        cluster = self._cluster
        ids = [sender]
        if sender not in cluster.members:  # another incarnation may have replaced its ID
            started = [member for member in cluster.list() if member.is_started]
            ids = [member.id for member in started if set(urls) & set(member.peer_urls or ())]
        if sender not in cluster.removed:
            if len(self.latest) >= HEARD_MAX:
                self.latest.clear()
            self.latest.update(dict.fromkeys(ids or [sender], peer))
        return bool(ids)

    def between(self, own: Incarnation, other: Incarnation) -> bool:
        is_disproved = not own.founding_hash and other.founding_hash in self.disproved_hashes
        return is_disproved or own.conflicts_with(other)

    def resolve(self, own: DataOwner, stake: Stake, sender: int, peer: PeerState) -> Response:
        """Act on the request of another incarnation's member, and return the response."""
        conflict = (
            f"this member's cluster was {own.incarnation.description}, but member {sender:x} belongs to one "
            f"with the same token that was {peer.incarnation.description}"
        )
        match who_yields(stake, other_has_data=peer.has_data, is_outvoted=self._is_outvoted(own, peer)):
            case Verdict.REMOVE_OTHER:
                return _REMOVED
            case Verdict.GIVE_WAY if stake is Stake.UNANSWERED:
                self._on_failure(FalseFounding(f"theirs was {peer.incarnation.description}", self._data_dir))
            case Verdict.GIVE_WAY:
                self._on_failure(GaveWay(conflict, self._data_dir))
            case Verdict.EXIT:
                self._on_failure(OtherIncarnation(conflict, self._data_dir))
            case Verdict.STAY if peer.at - self._warned_at >= WARN_SECONDS:
                self._warned_at = peer.at
                fields = {"error": conflict}
                if stake is Stake.DATA and not peer.has_data:
                    fields["remedy"] = _LAST_COPY_REMEDY
                _log.warn("refusing a member of another incarnation of this cluster", fields)
        return CONFLICT

    def _is_outvoted(self, own: DataOwner, latest: PeerState) -> bool:
        """Return whether the recently refused members leave this one no quorum, or outnumber its cluster.

        Members with data and empty ones are counted apart. Only those of the same kind as `latest` count.
        """
        refused = {
            id
            for id, peer in self.latest.items()
            if self.between(own.incarnation, peer.incarnation)
            and peer.has_data == latest.has_data
            and latest.at - peer.at < RECENT_SECONDS
        }
        voters = {voter.id for voter in self._cluster.voters()}
        unlisted = refused - self._cluster.members.keys()
        is_founder = not own.incarnation.is_restored and not own.forced_out
        if is_founder and 0 < len(voters) < len(unlisted):
            return True
        return not voters.isdisjoint(refused) and len(voters - refused) < quorum_of(len(voters))
