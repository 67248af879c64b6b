"""Forwards lease renewals and time-to-live requests from a follower to the leader.

A renewal leaves at once, unless the member forwards very many and some are under way. It then waits for an
answer to one of those, at most `LINGER_SECONDS`, and travels in one request with all that have gathered
(`member/peer/lease_batch.py`). While all places for urgent requests are taken, as with a very distant leader,
it waits for a free one instead, because batches that queued for a place would stay small and pile up.

A single renewal may wait at the leader, but a batch at first never does. So batches also take over once
single ones fill half of the places for urgent requests. Those renewals of a batch that have to wait are sent
again, in requests that may. If they wait for the leader's disk, they are no longer urgent, and their
streams may put them off.

A Go leader takes no batches, so each renewal needs a connection. A Go follower has one under way for each of
its clients' streams. To keep as many leases alive, these renewals get far more places than other requests.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from functools import partial
from typing import NamedTuple

from pyetcd._native import FAILURES
from pyetcd.member.client_requests.leader import ASKED_AT_ONCE, Leader, WeLead
from pyetcd.member.flow.load import Load
from pyetcd.member.leasing.leases import Fail, Leases, Run
from pyetcd.member.peer.answers import Unanswered
from pyetcd.member.peer.calls import Calls
from pyetcd.member.peer.lease_batch import ASK_AGAIN, BATCH_MAX
from pyetcd.member.peer.witness import Witness
from pyetcd.net.urls import Url
from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import LeaseTimeToLiveResponse
from pyetcd.raft import Node

LINGER_SECONDS = 0.005
UNDER_WAY_MAX = 32 * BATCH_MAX  # renewals; each takes up to 1 KiB while it waits
AT_GO_LEADER_MAX = 4096  # requests; even half a second away, more would only wait for this member's CPU
_BUSY_RENEWALS_PER_SECOND = 200  # up to this rate, lingering would seldom find a second renewal


class _Renewal(NamedTuple):
    lease_id: int
    again: Run
    answered: Callable[[int], object]
    fail: Fail
    may_wait: Callable[[], bool]


class LeaderLeases:
    """Forwards lease requests. Use it only on the loop. Each method calls exactly one of its callbacks:
    `answered` with the leader's response, `again` if this member has become the leader, or `fail`."""

    def __init__(
        self,
        leases: Leases,
        node: Node,
        leader: Leader,
        calls: Calls,
        spawn: Callable[[Coroutine[None, None, None]], None],
        ask_seconds: float,
        again_seconds: float,
        connections: int = 0,
    ) -> None:
        """A URL gets `ask_seconds` for its answer. If it stays silent, it gets at least `again_seconds` the
        next time: its connection may have died, but the leader may also be waiting for its disk.

        `connections` is the peers' share of the file descriptors, or 0 for no limit. Only a leader accepts
        many connections of peers, so a follower may dial as many.
        """
        self._leases = leases
        self._node = node
        self._leader = leader
        self._calls = calls
        self._spawn = spawn
        self._ask_seconds = ask_seconds
        self._again_seconds = max(ask_seconds, again_seconds)
        places = max(2 * ASKED_AT_ONCE, min(connections or AT_GO_LEADER_MAX, AT_GO_LEADER_MAX))
        self._room_at_go_leader = asyncio.Semaphore(places)
        self._load = Load()
        self._under_way = 0  # requests with renewals
        self._urgent = 0  # those of them that have or await a place for urgent requests
        self._gathered: list[_Renewal] = []
        self._lingers = False
        self._term_without_batches = -1  # whose leader is Go etcd
        self._term_with_batches = -1  # whose leader has answered one
        self._told_of_growth: list[Run] = []

    @property
    def capacity(self) -> int:
        """How many renewals this member should have under way. A stream takes up to half, and always one.

        Without batches, each needs a connection. Until that is known, a stream gets more than the single
        ones, so that it comes to send a batch even if they all wait.
        """
        if self._term_with_batches == self._node.term or self._is_leading():
            return UNDER_WAY_MAX
        return ASKED_AT_ONCE if self._term_without_batches == self._node.term else 2 * ASKED_AT_ONCE

    def whenever_capacity_grows(self, run: Run) -> None:
        """Call `run` each time a leader turns out to take batches. No renewal need be decided by then."""
        self._told_of_growth.append(run)

    def renew(
        self,
        lease_id: int,
        again: Run,
        answered: Callable[[int], object],
        fail: Fail,
        may_wait: Callable[[], bool],
    ) -> None:
        """Renew a lease. `answered` gets the TTL in seconds. An unknown lease fails with LEASE_NOT_FOUND.

        `may_wait` is asked if the leader says that the renewal needs its disk. False drops the renewal.
        """
        if self._is_leading():
            self._leases.when_primary(again, fail)
            return
        renewal = _Renewal(lease_id, again, answered, fail, may_wait)
        now = asyncio.get_running_loop().time()
        self._load.add(now, 1, _BUSY_RENEWALS_PER_SECOND)
        if self._may_batch() and (self._is_crowded() or (self._under_way and self._load.is_high(now))):
            self._gather(renewal)
        else:
            self._send([renewal])

    def time_to_live(
        self,
        lease_id: int,
        witness: Witness | None,
        again: Run,
        answered: Callable[[LeaseTimeToLiveResponse], object],
        fail: Fail,
    ) -> None:
        """Fetch a lease's time to live. The response has no header and no keys."""
        if self._is_leading():
            self._leases.when_primary(again, fail)
            return

        def question(url: Url, seconds: float) -> Awaitable[LeaseTimeToLiveResponse]:
            return self._calls.time_to_live(url, lease_id, False, seconds, witness)

        self._spawn(self._ask_leader(question, again, answered, fail, is_urgent=False))

    def _is_leading(self) -> bool:
        return self._node.is_leader or self._leases.lessor.is_primary

    def _may_batch(self) -> bool:
        return self._term_without_batches != self._node.term

    def _is_crowded(self) -> bool:
        return 2 * self._under_way >= ASKED_AT_ONCE

    def _gather(self, renewal: _Renewal) -> None:
        self._gathered.append(renewal)
        if len(self._gathered) == BATCH_MAX:
            self._send_gathered()
        elif not self._lingers:
            self._lingers = True
            self._spawn(self._linger())

    async def _linger(self) -> None:
        await asyncio.sleep(LINGER_SECONDS)
        self._lingers = False
        self._send_gathered()

    def _send_gathered(self) -> None:
        if self._urgent >= ASKED_AT_ONCE and len(self._gathered) < BATCH_MAX and self._may_batch():
            return  # the end of one of those requests calls this again
        gathered, self._gathered = self._gathered, []
        if gathered:
            self._send(gathered, is_batch=len(gathered) > 1 or self._is_crowded())

    def _send(self, renewals: Sequence[_Renewal], is_batch: bool = False, is_urgent: bool = True) -> None:
        self._under_way += 1
        self._urgent += is_urgent
        self._spawn(self._forward(renewals, is_batch, is_urgent))

    async def _forward(self, renewals: Sequence[_Renewal], is_batch: bool, is_urgent: bool) -> None:
        """Send one request. Unless it `is_batch`, the leader may wait before it answers."""
        try:
            if is_batch or len(renewals) > 1:
                await self._forward_batch(renewals, not is_batch, is_urgent)
            else:
                lease_id, again, answered, fail, _ = renewals[0]
                await self._ask_leader(
                    lambda url, seconds: self._calls.renew(url, lease_id, seconds),
                    again,
                    answered,
                    fail,
                    is_urgent,
                    None if self._may_batch() else self._room_at_go_leader,
                )
        finally:
            self._under_way -= 1
            self._urgent -= is_urgent
        self._send_gathered()

    async def _forward_batch(self, renewals: Sequence[_Renewal], may_wait: bool, is_urgent: bool) -> None:
        leases = [renewal.lease_id for renewal in renewals]

        async def question(url: Url, seconds: float) -> Sequence[int] | None:
            term = self._node.term
            ttls = await self._calls.renew_many(
                url, leases, seconds if may_wait else self._ask_seconds, may_wait
            )
            if ttls is None:
                self._term_without_batches = term
            elif self._term_with_batches != term:
                self._term_with_batches = term
                for run in self._told_of_growth:
                    run()
            return ttls

        def again() -> None:
            for renewal in renewals:
                renewal.again()

        def fail(error: Exception) -> None:
            for renewal in renewals:
                renewal.fail(error)

        await self._ask_leader(question, again, partial(self._answered, renewals, may_wait), fail, is_urgent)

    def _answered(self, renewals: Sequence[_Renewal], could_wait: bool, ttls: Sequence[int] | None) -> None:
        """Pass on the TTLs of a batch, and ask again for the renewals that have none."""
        if ttls is None:
            for renewal in renewals:
                self._send([renewal], is_urgent=False)
            return
        left: dict[int, list[_Renewal]] = {}  # by what the leader has answered
        for renewal, ttl in zip(renewals, ttls, strict=True):
            if ttl > 0:
                renewal.answered(ttl)
            elif ttl == 0:
                renewal.fail(errors.LEASE_NOT_FOUND())
            elif could_wait:  # alone, nothing holds it up, and even a leader before 0.8.0 lets it wait
                self._send([renewal], is_urgent=False)
            elif ttl == ASK_AGAIN or renewal.may_wait():
                left.setdefault(ttl, []).append(renewal)
        for ttl, waiting in left.items():
            self._send(waiting, is_urgent=ttl == ASK_AGAIN)

    async def _ask_leader[T](
        self,
        question: Callable[[Url, float], Awaitable[T]],
        again: Run,
        answered: Callable[[T], object],
        fail: Fail,
        is_urgent: bool,
        room: asyncio.Semaphore | None = None,
    ) -> None:
        silent: list[Url] = []

        async def ask(url: Url) -> T:
            try:
                return await question(url, self._again_seconds if url in silent else self._ask_seconds)
            except Unanswered:
                silent.append(url)
                raise

        try:
            answer = await self._leader.ask(ask, is_repeatable=True, is_urgent=is_urgent, room=room)
        except WeLead:
            self._leases.when_primary(again, fail)
        except FAILURES as error:  # a caller is waiting, so every error must reach it
            fail(error)
        else:
            answered(answer)
