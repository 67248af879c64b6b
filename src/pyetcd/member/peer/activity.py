"""Tells which peers are connected, and since when."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from pyetcd.store.cluster.members import Member


class PeerActivity(Protocol):
    """Reports since when each peer has been connected."""

    def active_since(self, id: int) -> float | None: ...


def connected_since(connections: PeerActivity, since: float, local_id: int, members: Sequence[Member]) -> int:
    """Count the `members` that were connected before `since` and still are, including this one."""
    return sum(
        member.id == local_id
        or ((active := connections.active_since(member.id)) is not None and active < since)
        for member in members
    )
