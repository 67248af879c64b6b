"""A cluster with TLS between its members."""

from __future__ import annotations

from tests.clusters.cluster import Cluster
from tests.clusters.members import Member


class Secured(Cluster):
    """A cluster whose members' URLs are https."""

    def _make(self, kind: str) -> Member:
        member = super()._make(kind)
        member.peer_url = member.listen_peer_url = f"https://127.0.0.1:{member.peer_port}"
        return member
