"""Makes a leader hand over once it has read a damaged page, because it can then send no snapshot.

It keeps leading until a voter that has all committed entries says that it is fit. A damaged voter does not.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine

from pyetcd.base import logs
from pyetcd.member.leadership.links import Links
from pyetcd.member.leadership.succession import Choose
from pyetcd.member.leadership.transfer import Transfer
from pyetcd.member.peer.calls import Calls
from pyetcd.proto.errors import EtcdError
from pyetcd.raft import Node
from pyetcd.store.cluster.membership import Membership
from pyetcd.store.storage.backend import Backend

RETRY_SECONDS = 5.0  # between two searches for a successor
FAILED_SECONDS = 60.0  # after a handover that has failed, which holds up the writes for an election timeout

_log = logs.get("member")


class DamagedLeader:
    """Runs one handover at a time. A voter has `ask_seconds` to say that it is fit."""

    def __init__(
        self,
        node: Node,
        backend: Backend,
        cluster: Membership,
        choose: Choose,
        transfer: Transfer,
        calls: Calls,
        links: Links,
        spawn: Callable[[Coroutine[None, None, None]], None],
        ask_seconds: float,
    ) -> None:
        self._node = node
        self._backend = backend
        self._cluster = cluster
        self._choose = choose
        self._transfer = transfer
        self._calls = calls
        self._links = links
        self._spawn = spawn
        self._ask_seconds = ask_seconds
        self._is_busy = False

    def tick(self) -> None:
        """Begin a handover if one is due."""
        if self._node.is_leader and self._backend.database.pages.damage is not None and not self._is_busy:
            self._is_busy = True
            self._spawn(self._hand_over())

    async def _hand_over(self) -> None:
        node, pause_seconds = self._node, RETRY_SECONDS
        voters = [voter.id for voter in self._cluster.voters() if voter.id != node.id]
        fit = [id for id in voters if await self._is_fit(id)]
        if fit and node.is_leader and not node.transferee:
            successor = self._choose(fit)
            fields = {"local-member-id": f"{node.id:x}", "transferee-member-id": f"{successor:x}"}
            _log.warn("handing leadership over", {**fields, "reason": "its database has a damaged page"})
            try:
                await self._transfer.move(successor)
            except EtcdError as error:
                _log.warn("leadership transfer failed", {**fields, "error": error.message})
                pause_seconds = FAILED_SECONDS
        await asyncio.sleep(pause_seconds)
        self._is_busy = False

    async def _is_fit(self, id: int) -> bool:
        voter, progress = self._cluster.members.get(id), self._node.progress().get(id)
        committed_index = self._node.committed_index
        if voter is None or progress is None or await self._calls.why_unfit_to_lead(voter, self._ask_seconds):
            return False
        # Go etcd always passes for fit, so its log must show that it needs no snapshot itself.
        return not await self._links.why_worse_connected(id) and progress.match >= committed_index
