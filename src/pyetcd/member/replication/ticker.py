"""Starts a turn every heartbeat interval, and notices when ticks come late.

A leader whose ticks were late may have been suspended and replaced. It is not *certain* until a quorum has
confirmed it again, and must not renew leases until then. Nor is a leader that no quorum has answered for an
election timeout: raft lets it lead for up to two, but its successor extends the leases only by one.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable

from pyetcd import logs
from pyetcd.config.server_config import ServerConfig
from pyetcd.logs import duration
from pyetcd.member.bootstrap.opening import Opened
from pyetcd.member.client_requests.reads import Reads
from pyetcd.member.replication.consensus import is_sole_voter
from pyetcd.member.turn import Turn
from pyetcd.peer.transport import Transport

ADVANCE_CHECKS = 100
ADVANCE_CHECK_SECONDS = 0.05

_log = logs.get("member")


class Ticker:
    """`on_tick` is the event handler of each such turn."""

    def __init__(
        self,
        config: ServerConfig,
        opened: Opened,
        reads: Reads,
        turn: Turn,
        on_tick: Callable[[], None],
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        self.late_heartbeats = 0
        self._config = config
        self._interval_seconds = config.heartbeat_interval_ms / 1000
        self._node = opened.node
        self._cluster = opened.cluster
        self._reads = reads
        self._turn = turn
        self._on_tick = on_tick
        self._loop = loop
        self._timer: asyncio.TimerHandle | None = None
        self._ticked_at = loop.time()
        self._was_suspended = False  # as leader, and no quorum has answered since
        self._asks_quorum = False
        self._answered: dict[int, tuple[int, float]] = {}  # a peer's responses, and the tick before its last
        self._backed_until = -math.inf  # an election timeout after a quorum has last answered

    def tick(self) -> None:
        """Tick now, and schedule the next tick."""
        self._timer = self._loop.call_later(self._interval_seconds, self.tick)
        now, before = self._loop.time(), self._ticked_at
        self._ticked_at = now
        if self._node.is_leader:
            if now - before > 2 * self._interval_seconds:
                self._heartbeats_late(now - before)
            self._was_suspended = self._was_suspended or self._is_late(now - before)
            if self._was_suspended:
                self._ask_quorum()
            self._note_answers(before, now)
        self._turn.run(self._on_tick)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def elected(self) -> None:
        """Note that a quorum has just voted for this member."""
        self._was_suspended = False
        self._answered = {}
        self._backed_at(self._loop.time())

    @property
    def is_certain(self) -> bool:
        now = self._loop.time()
        has_paused = self._was_suspended or self._is_late(now - self._ticked_at)
        return not has_paused and now < self._backed_until

    def _note_answers(self, before: float, now: float) -> None:
        times: list[float] = []
        for id, progress in self._node.progress().items():
            responses, at = self._answered.get(id, (0, -math.inf))
            if progress.responses != responses:
                at = before
                self._answered[id] = progress.responses, at
            if not progress.is_learner:
                times.append(now if id == self._node.id else at)
        self._backed_at(sorted(times)[(len(times) - 1) // 2])

    def _backed_at(self, when: float) -> None:
        self._backed_until = max(self._backed_until, when + self._config.effective_election_timeout_seconds)

    def _is_late(self, seconds: float) -> bool:
        return seconds >= 3 * self._interval_seconds

    def _ask_quorum(self) -> None:
        """Start a linearizable read, to learn whether this member still leads after a suspension."""
        if self._asks_quorum:
            return
        self._asks_quorum = True
        self._reads.add(lambda: self._quorum_told(True), lambda error: self._quorum_told(False))

    def _quorum_told(self, certain: bool) -> None:
        self._asks_quorum = False
        if certain:
            self._was_suspended = False

    def _heartbeats_late(self, seconds: float) -> None:
        interval = self._interval_seconds
        for peer in self._cluster.list():
            if peer.id == self._node.id:
                continue
            self.late_heartbeats += 1
            _log.warn(
                "leader failed to send out heartbeat on time; took too long, leader is overloaded likely "
                "from slow disk",
                {
                    "to": peer.hex_id,
                    "heartbeat-interval": duration(interval),
                    "expected-duration": duration(2 * interval),
                    "exceeded-duration": duration(seconds - 2 * interval),
                },
            )

    async def advance_election(self, transport: Transport) -> None:
        """Shorten the first election timeout once the peers are connected (etcd's adjustTicks)."""
        ticks = self._config.election_ticks - 2
        if is_sole_voter(self._node) or not self._config.initial_election_tick_advance:
            return
        for _ in range(ADVANCE_CHECKS):
            await asyncio.sleep(ADVANCE_CHECK_SECONDS)
            active = sum(transport.active_since(member.id) is not None for member in self._cluster.list())
            if active > 1:
                fields = {
                    "local-member-id": f"{self._node.id:x}",
                    "forward-ticks": ticks,
                    "active-remote-members": active,
                }
                _log.info("initialized peer connections; fast-forwarding election ticks", fields)
                for _ in range(ticks):
                    self._node.tick()
                self._turn.run()
                return
