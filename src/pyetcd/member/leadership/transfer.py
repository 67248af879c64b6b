"""Transfers the leadership to another member, on an operator's request or before this member stops."""

from __future__ import annotations

import asyncio

from pyetcd.base import logs
from pyetcd.base.logs import duration
from pyetcd.member.leadership.succession import Choose
from pyetcd.member.peer.activity import PeerActivity
from pyetcd.member.replication.consensus import Consensus
from pyetcd.proto import errors
from pyetcd.proto.errors import UNKNOWN, EtcdError
from pyetcd.store.cluster.membership import Membership

TOOK_TOO_LONG = "etcdserver: request timed out, leader transfer took too long"  # etcd gives it no code
HEAD_START_TIMEOUTS = 3  # election timeouts; the former leader has the longest log, and would often win again

_log = logs.get("member")


class Transfer:
    """Runs leadership transfers. Use it only on the loop."""

    def __init__(
        self,
        cluster: Membership,
        consensus: Consensus,
        connections: PeerActivity,
        timeout_seconds: float,
        choose: Choose,
    ) -> None:
        self._cluster = cluster
        self._consensus = consensus
        self._connections = connections
        self._timeout_seconds = timeout_seconds
        self._choose = choose
        self._changed = asyncio.Event()

    def wake(self) -> None:
        """Wake a waiting transfer. Call it when the leader changes, and periodically."""
        self._changed.set()

    async def move(self, target: int, *, gives_up_early: bool = True) -> None:
        """Return once `target` leads. Raises NOT_LEADER, BAD_LEADER_TRANSFEREE, or EtcdError on timeout.

        With `gives_up_early`, it times out as soon as the target disconnects or raft gives up. The target may
        still take over after that, because raft's message may be on its way.
        """
        node, local_id = self._consensus.node, self._cluster.local_id
        if node.lead != local_id:
            raise errors.NOT_LEADER
        member = self._cluster.members.get(target)
        if member is None or member.is_learner:
            raise errors.BAD_LEADER_TRANSFEREE
        loop = asyncio.get_running_loop()
        began = loop.time()
        local = f"{local_id:x}"
        fields = {
            "local-member-id": local,
            "current-leader-member-id": local,
            "transferee-member-id": member.hex_id,
        }
        _log.info("leadership transfer starting", fields)
        node.transfer_leader(target)
        self._consensus.flush()
        try:
            async with asyncio.timeout(self._timeout_seconds):
                while node.lead != target:
                    gone = self._connections.active_since(target) is None
                    if gives_up_early and (gone or (node.is_leader and node.transferee != target)):
                        raise TimeoutError
                    self._changed.clear()
                    await self._changed.wait()
        except TimeoutError:
            raise EtcdError(UNKNOWN, TOOK_TOO_LONG) from None
        _log.info(
            "leadership transfer finished",
            {
                "local-member-id": local,
                "old-leader-member-id": local,
                "new-leader-member-id": member.hex_id,
                "took": duration(loop.time() - began),
            },
        )

    def step_down(self) -> None:
        """Leave the choice of the next leader to an election, which needs no message from this member."""
        node = self._consensus.node
        node.step_down(HEAD_START_TIMEOUTS * node.election_ticks)
        self._consensus.flush()

    async def before_stop(self) -> None:
        """If this member leads, hand over. Among equals, a voter that has synced all committed entries wins,
        and then the one that has been connected longest."""
        lead, local_id = self._consensus.node.lead, self._cluster.local_id
        fields = {"local-member-id": f"{local_id:x}", "current-leader-member-id": f"{lead:x}"}
        if lead != local_id:
            _log.info("skipped leadership transfer; local server is not leader", fields)
            return
        others = [member.id for member in self._cluster.voters() if member.id != local_id]
        if not others:
            _log.info("skipped leadership transfer for single voting member cluster", fields)
            return
        since = {id: self._connections.active_since(id) for id in others}
        node = self._consensus.node
        lagging = {id for id, progress in node.progress().items() if progress.match < node.committed_index}
        connected = [(id in lagging, when, id) for id, when in since.items() if when is not None]
        try:
            if not connected:
                raise errors.UNHEALTHY
            await self.move(self._choose([id for *_, id in sorted(connected)]))
        except EtcdError as error:
            fields = {"local-member-id": f"{local_id:x}", "error": error.message}
            _log.warn("leadership transfer failed", fields)
