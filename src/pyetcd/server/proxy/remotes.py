"""Chooses the endpoint for each new gateway connection, by etcd's rules.

Only live endpoints of the best priority are candidates. Weighted endpoints are chosen at random, in
proportion to their weights. Unweighted ones are chosen round-robin. Endpoints from the command line have no
priority or weight. An unreachable endpoint counts as dead until a later probe succeeds.
"""

from __future__ import annotations

import random
from dataclasses import dataclass

from pyetcd.net.urls import join_host_port

UNWEIGHTED_ONE_IN = 100  # the odds of an unweighted endpoint when weighted ones exist


@dataclass(slots=True)
class Remote:
    """One endpoint."""

    host: str
    port: int
    priority: int = 0
    weight: int = 0
    is_live: bool = True

    @property
    def address(self) -> str:
        return join_host_port(self.host, self.port)


class Remotes:
    """All endpoints and the round-robin position."""

    def __init__(self, remotes: list[Remote], chance: random.Random) -> None:
        self._remotes = remotes
        self._chance = chance
        self._turn = 0

    def pick(self) -> Remote | None:
        """Return the next endpoint, or None if all are dead."""
        live = [remote for remote in self._remotes if remote.is_live]
        if not live:
            return None
        priority = min(remote.priority for remote in live)
        best = [remote for remote in live if remote.priority == priority]
        weighted = [remote for remote in best if remote.weight]
        unweighted = [remote for remote in best if not remote.weight]
        if weighted and (not unweighted or self._chance.randrange(UNWEIGHTED_ONE_IN)):
            return self._chance.choices(weighted, [remote.weight for remote in weighted])[0]
        return self._in_turn(unweighted)

    def dead(self) -> list[Remote]:
        return [remote for remote in self._remotes if not remote.is_live]

    def _in_turn(self, candidates: list[Remote]) -> Remote:
        """Return the next candidate in the rotation. A dead endpoint's share is spread over all others."""
        while True:
            remote = self._remotes[self._turn % len(self._remotes)]
            self._turn += 1
            if remote in candidates:
                return remote
