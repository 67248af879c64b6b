"""Decides whether this member is stranded: unable to serve, while other members may well be able to.

Slowness alone strands nobody, or all members of an overloaded cluster would refuse together. Time is counted
in ticks, so a pause of the process does not count. `api/interceptors/_turning_away.py` acts on the result.
"""

from __future__ import annotations

from enum import Enum
from typing import Final

from pyetcd import logs
from pyetcd.member.admin.reconfigure import PeerActivity
from pyetcd.member.replication.consensus import Consensus, is_sole_voter
from pyetcd.raft import NONE

LEADERLESS_TIMEOUTS: Final = 2  # election timeouts, after the one or two that it takes to give a leader up
HUNG_LOG_TIMEOUTS: Final = 3

_log = logs.get("member")


class Cause(Enum):
    NO_LEADER = "it has no leader"
    HUNG_LOG = "its log waits for the disk, while the other members commit"


class Stranding:
    """`cause` is None while this member can serve, and always without `is_enabled`."""

    def __init__(self, consensus: Consensus, peers: PeerActivity, is_enabled: bool) -> None:
        self.cause: Cause | None = None
        self._consensus = consensus
        self._node = consensus.node
        self._peers = peers
        self._is_enabled = is_enabled
        self._has_had_leader = False  # before that, the member is only starting
        self._leaderless_ticks = 0
        self._overtaken_write = 0
        self._overtaken_ticks = 0  # for how long that write has held up committed entries

    @property
    def is_leader_overdue(self) -> bool:
        return self._leaderless_ticks > self._node.election_ticks

    @property
    def expects_leader(self) -> bool:
        """Whether the leader was lost a moment ago, and enough voters are connected to elect the next."""
        node = self._node
        if node.lead != NONE or self.is_leader_overdue:
            return False
        voters = node.config.voters.ids()
        connected = [id for id in voters if id == node.id or self._peers.active_since(id) is not None]
        return 2 * len(connected) > len(voters)

    def tick(self) -> None:
        self._leaderless_ticks += 1
        write = self._consensus.overtaken_write()
        self._overtaken_ticks = self._overtaken_ticks + 1 if write and write == self._overtaken_write else 0
        self._overtaken_write = write
        self.decide()

    def decide(self) -> None:
        """Update `cause`, and log a change. Call it when the leader changes."""
        if self._node.lead != NONE:
            self._has_had_leader = True
            self._leaderless_ticks = 0
        cause = self._find_cause()
        if cause is self.cause:
            return
        self.cause = cause
        fields = {"local-member-id": f"{self._node.id:x}"}
        if cause is None:
            _log.info("this member is no longer stranded", fields)
        else:
            _log.warn(
                "this member is stranded; sending clients to other members", {**fields, "cause": cause.value}
            )

    def _find_cause(self) -> Cause | None:
        if not self._is_enabled or not self._has_had_leader or is_sole_voter(self._node):
            return None
        if self._leaderless_ticks >= LEADERLESS_TIMEOUTS * self._node.election_ticks:
            return Cause.NO_LEADER
        if self._overtaken_ticks >= HUNG_LOG_TIMEOUTS * self._node.election_ticks:
            return Cause.HUNG_LOG
        return None
