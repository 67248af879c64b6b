"""What the peers' member lists tell a member that does not know its whole incarnation."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from pyetcd.member.peer.answers import ClusterInfo, has_served
from pyetcd.store.cluster.incarnation import ADOPTED, UNKNOWN, Incarnation
from pyetcd.store.cluster.membership import Membership


def learned_from(
    answers: Mapping[str, ClusterInfo], asked: int, own: Incarnation, cluster: Membership, leader_id: int
) -> Incarnation | None:
    """Return the incarnation to take, or None if the `answers` of the `asked` peers, by URL, settle nothing.

    It is that of the peers that list this member as having served. If all peers could know one and none
    does, it is `ADOPTED`.
    """
    id = cluster.local_id
    lists = [info for info in answers.values() if info.id == cluster.cluster_id]
    could_know = [info for info in lists if info.token_hash and info.incarnation == UNKNOWN]
    if own == UNKNOWN and len(could_know) == asked:
        return Incarnation(ADOPTED)

    leader = cluster.members.get(leader_id)
    if leader is None:
        return None
    has_leader_answered = leader.id == id or any(url in answers for url in leader.peer_urls or ())
    known = [info.incarnation for info in lists if info.incarnation.origin and has_served([info], id)]
    best = max(known, default=UNKNOWN)
    is_disputed = any(best.conflicts_with(other) for other in (own, *known))
    return best if has_leader_answered and not is_disputed and best > own else None


def unaware_of_member(answers: Iterable[ClusterInfo], cluster: Membership) -> list[ClusterInfo]:
    """Return the lists of this cluster's ID that name an incarnation, and have this member as unused."""
    id = cluster.local_id
    lists = [info for info in answers if info.id == cluster.cluster_id and info.incarnation.origin]
    return [info for info in lists if info.member(id) and not has_served([info], id)]
