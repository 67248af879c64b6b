"""Tells a new leader whether its predecessor may still confirm renewals.

A leader does that by itself for one election timeout after a quorum has answered it (`member/ticker.py`). An
election can be quicker: it may be early, or a voter may have restarted. The winner cannot always know that,
nor who has led last. So it waits until all who may have led have answered it, or that time has passed.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.raft import NONE, Node


class Predecessor:
    """`longest_election_seconds` returns the longest election timeout among the voters."""

    def __init__(
        self, node: Node, clock: Callable[[], float], longest_election_seconds: Callable[[], float]
    ) -> None:
        self._node = node
        self._clock = clock
        self._longest_election_seconds = longest_election_seconds
        self._followed = NONE  # the last leader that this member knew, which may have been removed since
        self._term = 0  # in which this member leads, or has led last
        self._elected_at = 0.0
        self._may_renew = False

    def may_renew(self) -> bool:
        """Return whether this member leads, and an earlier leader may still renew. Call it in each turn."""
        node = self._node
        if not node.is_leader:
            self._followed = node.lead or self._followed
            return False
        if self._term != node.term:
            self._term, self._elected_at, self._may_renew = node.term, self._clock(), True
        if self._may_renew and (self._has_waited() or self._have_all_answered()):
            self._followed, self._may_renew = NONE, False
        return self._may_renew

    def _has_waited(self) -> bool:
        return self._clock() >= self._elected_at + self._longest_election_seconds()

    def _have_all_answered(self) -> bool:
        node = self._node
        answered = {id for id, progress in node.progress().items() if progress.match}
        return {self._followed, *node.config.voters.ids()} <= {NONE, node.id, *answered}
