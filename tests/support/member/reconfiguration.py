"""A member's `Reconfiguration`, with fakes for raft and the connections."""

from __future__ import annotations

import asyncio
from dataclasses import replace

from pyetcd.config.server_config import ServerConfig
from pyetcd.member.membership.reconfigure import HEALTH_SECONDS, Reconfiguration
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.raft import AnyConfChange, ConfChange, ProposalDropped
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.versions import SERVER
from tests.member.small_cluster import member, membership
from tests.support.member.fake_node import FakeNode

LEARNER = member(9, learner=True)


class World:
    """Member 1 of some. All are connected for long, but those in `lost` and `fresh`. What is proposed is
    applied at once unless `applies` is false; while `dropping`, raft takes nothing."""

    def __init__(self, *members: Member, strict: bool = True) -> None:
        self.cluster = membership(*members)
        self.cluster.version = SERVER.of_cluster
        self.node = FakeNode(lead=1)
        self.lost: set[int] = set()
        self.fresh: set[int] = set()
        self.proposed: list[ConfChange] = []
        self.applies = True
        self.dropping = False
        self.refusal: EtcdError | None = None
        self.behind: Exception | None = None
        self.unapplied: list[Member] = []  # what the cluster lists, and this member not yet
        self._ids = 100
        config = replace(ServerConfig(), strict_reconfig_check=strict)
        self.timeout_seconds = config.request_timeout_seconds
        self.changing = Reconfiguration(
            config,
            self.cluster,
            self.node,
            self,
            lambda: 1000.0 + asyncio.get_running_loop().time(),
            self._next_id,
            self._propose,
            self._when_applied,
            lambda since: errors.TIMEOUT_LEADER_FAIL(),
            self._hung_voters,
            self._read_barrier,
        )

    def active_since(self, id: int) -> float | None:
        if id in self.lost or id not in self.cluster.members:
            return None
        return 1000.0 - HEALTH_SECONDS + (1.0 if id in self.fresh else -1.0)

    def _next_id(self) -> int:
        self._ids += 1
        return self._ids

    def _propose(self, change: AnyConfChange, caller: object) -> None:
        if self.dropping:
            raise ProposalDropped
        assert isinstance(change, ConfChange)
        self.proposed.append(change)
        if self.applies:
            asyncio.get_running_loop().call_soon(self.changing.applied, change.id, self.refusal)

    async def _hung_voters(self) -> set[int]:
        return set()

    async def _read_barrier(self) -> None:
        self.cluster.members.update({each.id: each for each in self.unapplied})

    async def _when_applied(self) -> None:
        if self.behind is not None:
            raise self.behind
