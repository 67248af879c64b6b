"""Watches a learner that runs with `--shadow`.

Nobody may promote it unasked. It must find a difference exactly if there is one, and never cause an alarm.
The journal reports a difference that no damage explains.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from pyetcd.member.member import Member
from tests.clusters.history import Violation
from tests.simulator.faults.damage import NOTICE_SECONDS, compact, oldest_record, spoil_a_value
from tests.simulator.world.cluster import Cluster
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

POLL_SECONDS = 0.1
COMPARED_SECONDS = 5.0  # by then the leader has compared the hashes, with any of the `DETECTORS`


class Shadowing:
    """`shadow` has been added to the cluster. Each method raises Violation."""

    def __init__(self, around: Surroundings, cluster: Cluster, shadow: Machine) -> None:
        self._around = around
        self._cluster = cluster
        self._shadow = shadow

    async def watch(self, seconds: float, has_ended: Callable[[], bool]) -> bool:
        """Return whether `has_ended()` came true within `seconds`."""
        cluster, end = self._cluster, self._cluster.world.now + seconds
        while not has_ended() and cluster.world.now < end:
            await asyncio.sleep(POLL_SECONDS)
            if cluster.is_voter(self._shadow):
                raise Violation(f"a shadow is promoted unasked: {self._shadow.name}, {cluster.world.now:.3f}")
            if cluster.is_alarmed():
                raise Violation(f"a shadow has caused an alarm: {self._shadow.name}, {cluster.world.now:.3f}")
        return has_ended()

    async def spoil(self, *, restarts: bool) -> None:
        """Damage its data once it has been found equal. The cluster must have keys, and no fault."""
        shadow = self._shadow
        await self._expect("compare", lambda member: member.shadow.comparisons >= 2)
        assert shadow.member is not None, "it compares"
        assert shadow.around is not None, "it compares"
        self._cluster.journal.is_damaged = True
        sound = oldest_record(shadow.member)
        shadow.around.loop.call_soon(spoil_a_value, shadow.member)
        await asyncio.sleep(POLL_SECONDS)
        if restarts:
            shadow.stop()
            self._cluster.start(shadow)

        def is_settled(member: Member) -> bool:  # a snapshot from the leader mends it
            return member.shadow.differences > 0 or (
                not member.installer.in_progress and oldest_record(member) == sound
            )

        await self._expect("notice its damage", is_settled)
        # The hash of a compacted revision is remembered, so a full cluster would notice no later damage.
        await compact(self._around, self._cluster, kept=1)
        await self.watch(COMPARED_SECONDS, lambda: False)

    async def _expect(self, what: str, holds: Callable[[Member], bool]) -> None:
        shadow, seconds = self._shadow, NOTICE_SECONDS * self._cluster.slowness
        if not await self.watch(seconds, lambda: shadow.member is not None and holds(shadow.member)):
            raise Violation(f"a shadow does not {what}: {shadow.name}, {self._cluster.world.now:.3f}")
