"""Questions about the peers' member lists that the first 0.2.0 asked."""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.cluster.claim import Claimant
from pyetcd.peer.calls import ClusterInfo


def is_replaced(claimant: Claimant, lists: Sequence[ClusterInfo]) -> bool:
    """Whether a removed member's URL is listed under another ID. If not, the removal was meant to last."""
    found = [claimant.among(info.members) for info in lists]
    return None not in found and any(member and member.id != claimant.lost_id for member in found)


def serving(lists: Sequence[ClusterInfo]) -> list[ClusterInfo]:
    """Return the lists of clusters that have got beyond their founding."""
    return [info for info in lists if any(member.client_urls for member in info.members)]
