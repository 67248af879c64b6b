"""Keeps a leader that could stay from handing over to a voter that has fewer working links.

A voter that cannot hear the new leader fails all its calls, and it deposes nobody while a majority follows.
"""

from __future__ import annotations

from pyetcd.member.peer.activity import PeerActivity
from pyetcd.member.peer.answers import CallFailed
from pyetcd.member.peer.calls import Calls
from pyetcd.store.cluster.membership import Membership


class Links:
    """Compares this member's links with another's, which has `ask_seconds` to list them."""

    def __init__(
        self, cluster: Membership, connections: PeerActivity, calls: Calls, ask_seconds: float
    ) -> None:
        self._cluster = cluster
        self._connections = connections
        self._calls = calls
        self._ask_seconds = ask_seconds

    async def why_worse_connected(self, id: int) -> str:
        """Say which voters this member reaches and the member `id` does not, or why that is unknown.

        Return an empty string if there is none, or if that member's program cannot tell.
        """
        candidate = self._cluster.members.get(id)
        if candidate is None:
            return "it has been removed"
        try:
            linked = await self._calls.linked_ids(candidate, self._ask_seconds)
        except CallFailed as error:
            return str(error)
        if linked is None:
            return ""
        missing = [
            voter.hex_id
            for voter in self._cluster.voters()
            if voter.id not in (id, *linked) and self._connections.active_since(voter.id) is not None
        ]
        return f"it has no connection to {', '.join(missing)}" if missing else ""
