"""Starts a turn every heartbeat interval, and knows for how long a leader may trust its leadership.

A leader that was suspended or cut off may have been replaced, and its successor extends the leases only by
one election timeout. So it is *certain*, and may renew leases by itself, for one election timeout after it
has sent a heartbeat that a quorum answers. The time of the answer proves nothing: it may have waited in the
network, or in the socket of a suspended process.
"""

from __future__ import annotations

import asyncio
import math
from collections import deque
from collections.abc import Callable

from pyetcd.base import logs
from pyetcd.base.logs import duration
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.bootstrap.opening import Opened
from pyetcd.member.peer.transport import Transport
from pyetcd.member.replication.consensus import is_sole_voter
from pyetcd.member.turn import Turn

ADVANCE_CHECKS = 100
ADVANCE_CHECK_SECONDS = 0.05

_log = logs.get("member")


class Ticker:
    """Runs a turn every heartbeat interval, with `on_tick` as its event handler."""

    def __init__(
        self,
        config: ServerConfig,
        opened: Opened,
        turn: Turn,
        on_tick: Callable[[], None],
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        self.late_heartbeats = 0
        self._config = config
        self._interval_seconds = config.heartbeat_interval_ms / 1000
        self._node = opened.node
        self._cluster = opened.cluster
        self._turn = turn
        self._on_tick = on_tick
        self._loop = loop
        self._timer: asyncio.TimerHandle | None = None
        self._ticked_at = loop.time()
        # The term, the number and the time of each recent round of heartbeats.
        self._rounds: deque[tuple[int, int, float]] = deque(maxlen=config.election_ticks)
        self._certain_until = -math.inf
        self._elected_at = -math.inf

    def tick(self) -> None:
        """Tick now, and schedule the next tick."""
        self._timer = self._loop.call_later(self._interval_seconds, self.tick)
        now = self._loop.time()
        elapsed = now - self._ticked_at
        self._ticked_at = now
        if self._node.is_leader:
            if elapsed > 2 * self._interval_seconds:
                self._report_late_heartbeats(elapsed)
            self._begin_round()
        self._turn.run(self._on_tick)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def elected(self) -> None:
        """Note that a quorum has just voted for this member."""
        self._elected_at = self._loop.time()
        self._begin_round()

    def _begin_round(self) -> None:
        """Start a new round of heartbeats, and record when it began."""
        round = self._node.begin_round()
        self._rounds.append((self._node.term, round, self._loop.time()))

    @property
    def is_certain(self) -> bool:
        """Whether a quorum has answered a heartbeat that was sent within the last election timeout."""
        now = self._loop.time()
        if now >= self._certain_until:
            self._certain_until = self._last_confirmed_at() + self._config.effective_election_timeout_seconds
        return now < self._certain_until

    def is_cut_off(self, now: float) -> bool:
        """Return whether this leader has lacked a quorum for an election timeout."""
        is_new = now - self._elected_at < self._config.effective_election_timeout_seconds
        return not is_new and not self.is_certain

    def _last_confirmed_at(self) -> float:
        """Return when the last round began that a quorum has answered."""
        answered = self._node.answered_round()
        for term, round, began in reversed(self._rounds):
            if term == self._node.term and round <= answered:
                return began
        return -math.inf

    def _report_late_heartbeats(self, seconds: float) -> None:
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
            active = [peer for peer in self._cluster.list() if transport.active_since(peer.id) is not None]
            if len(active) > 1:
                fields = {
                    "local-member-id": f"{self._node.id:x}",
                    "forward-ticks": ticks,
                    "active-remote-members": len(active),
                }
                _log.info("initialized peer connections; fast-forwarding election ticks", fields)
                for _ in range(ticks):
                    self._node.tick()
                self._turn.run()
                return
