"""One turn of the event loop: the order in which a member takes news in and sends results out.

Most turns begin with one of these events:

* Client events: `ClientServer._on_wake` passes `Dispatcher.handle_events`.
* A finished fsync. The log thread shares its wake descriptor with the client port, so that one turn serves
  both. Such a turn may have no events; its work is in `Consensus.after_fsync`.
* Peer events: `PeerWire` passes its handler.
* Ticks: `ticker.py`.

Any other code that queues or releases a proposal or a read outside a turn starts one too, with `Turn.run` or
`Turn.soon`. Turns do not nest.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from typing import Protocol

from pyetcd.member.client_requests.reads import Reads
from pyetcd.member.peer.stream_out import Outbox as PeerOutbox
from pyetcd.member.replication.consensus import Consensus
from pyetcd.member.telemetry.request_times import RequestTimes
from pyetcd.store.mvcc.watch.hub import WatchHub


class Outbox(Protocol):
    """Collects outgoing messages from `begin_turn` on, and hands them to the wire in `flush`."""

    def begin_turn(self) -> None: ...
    def flush(self) -> None: ...


class Turn:
    """Runs the turns of one member. `watches` and `answers` are the client port's, if there is one.

    `on_woken` is called before a turn that begins `pause_seconds` or more after the last one.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        reads: Reads,
        consensus: Consensus,
        peers: Outbox,
        times: RequestTimes,
        pause_seconds: float,
        on_woken: Callable[[], None],
    ) -> None:
        self._loop = loop
        self._reads = reads
        self._consensus = consensus
        self._peers: PeerOutbox | Outbox = peers
        self._times = times
        self._pause_seconds = pause_seconds
        self._on_woken = on_woken
        self._began_at = math.inf  # no turn yet
        self._is_due = False
        self.watches: WatchHub | None = None
        self.answers: Outbox | None = None
        self.on_begin: Callable[[], None] | None = None  # the archive takes the time here

    def run(self, handle_events: Callable[[], None] | None = None) -> None:
        last_began_at, self._began_at = self._began_at, self._loop.time()
        if self._began_at - last_began_at >= self._pause_seconds:
            self._on_woken()
        if self.on_begin is not None:
            self.on_begin()
        # 1. Answers, watch events and peer messages gather from here on.
        if self.answers is not None:
            self.answers.begin_turn()
        if self.watches is not None:
            self.watches.begin_turn()
        self._peers.begin_turn()
        # 2. Handlers queue proposals and reads, or answer at once.
        if handle_events is not None:
            handle_events()
        # 3. The queued linearizable reads share one ReadIndex request.
        self._reads.flush()
        # 4. Durable, committed entries are applied and answered. Queued proposals go to the log as one batch.
        self._consensus.flush()
        if self._reads.is_round_due():  # a round has just ended, and no event need follow
            self._reads.flush()
            self._consensus.flush()
        # 5. Everything leaves: peer messages, then watch events, then answers.
        self._peers.flush()
        self._times.settle()
        if self.watches is not None:
            self.watches.end_turn()
        if self.answers is not None:
            self.answers.flush()

    def soon(self) -> None:
        """Schedule a turn without events, unless one is scheduled already."""
        if not self._is_due:
            self._is_due = True
            self._loop.call_soon(self._run_due)

    def _run_due(self) -> None:
        self._is_due = False
        self.run()
