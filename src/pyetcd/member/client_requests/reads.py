"""Linearizable reads: everything acknowledged before a read was asked for is applied before it runs.

A sole member that leads and has committed in its term is always current, because it applies a write before
acknowledging it. Its reads do not wait. In a cluster, reads are confirmed in rounds (ReadIndex, Raft thesis
section 6.4). A round asks raft for the index that its reads must see, and runs them once that index is
applied. The reads of one turn share a round, and rounds overlap. Only on a busy member does a round wait for
the response to the one before it, or for the first turn after `_PATIENCE_SECONDS`. So the clock decides when
a request is made, but never whether a read is safe.

Rules that hold here:

* A read takes its index only from a request that was made after it arrived. So a response confirms its own
  round and all earlier ones, whose responses may be lost or late. It never confirms a later one.
* Each ReadIndex request has a unique context, by which its response finds its round. A leader of etcd 3.6 or
  older relies on that too: it tells the responses to its heartbeats apart by these contexts.
* At most `_UNCONFIRMED_MAX` rounds wait for their index. Further reads share the next round.
* A request is repeated after half a second without a response. It is also repeated at a leader's first
  commit, because the leader may have dropped it until then.
* When the leader changes, the unconfirmed rounds ask the new one. Without the gate SeamlessFailover, the
  oldest fails with "leader changed", as etcd's only round does (server/etcdserver/read).
* While a stalled disk holds the reads, none runs that needs entries, even if its index is applied.
* A read fails at its own deadline with "request timed out", and ends with its call. Its round continues.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Collection
from typing import Final

from pyetcd._native import Meta
from pyetcd.base import logs
from pyetcd.base.gotext import duration
from pyetcd.member.applying.state import ReplicatedState
from pyetcd.member.flow.load import Load
from pyetcd.member.replication.consensus import is_sole_voter
from pyetcd.member.telemetry.slow_requests import SLOW_SECONDS, SlowRequests
from pyetcd.proto import errors
from pyetcd.raft import Node, ReadState

RETRY_SECONDS = 0.5
ROUTINE = -1  # the `call` of a read that a member repeats all the time; a round of only these is not traced
# Enough for a round every 5 ms at a round trip of 40 ms. More could hurt: for each round, a Go leader sends
# its probe of up to 1 MB again to a follower that is catching up.
_UNCONFIRMED_MAX = 16
_BUSY_READS_PER_SECOND = 1000
_PATIENCE_SECONDS: Final = 0.005

_log = logs.get("member")

Run = Callable[[], object]
Fail = Callable[[Exception], object]


class WaitingRead:
    """A read that waits; `deadline` is loop time."""

    __slots__ = ("call", "deadline", "fail", "meta", "needs_entries", "run")

    def __init__(
        self, run: Run, fail: Fail, deadline: float, call: int | None = None, meta: Meta | None = None
    ) -> None:
        self.meta = meta
        self.call = call
        self.run = run
        self.fail = fail
        self.deadline = deadline
        self.needs_entries = True  # or only the confirmation of its round


class _Round:
    """Reads that share a read index, in the order of their arrival. Times are the loop's."""

    def __init__(self, reads: list[WaitingRead], now: float) -> None:
        self.reads = reads
        self.contexts: list[bytes] = []  # of its requests
        self.begun_at = now
        self.deadline = reads[-1].deadline
        self.index = 0  # this and the following are set when it is confirmed
        self.confirmed_at = 0.0
        self.applied_when_confirmed = 0


class Reads:
    """One member's waiting reads. Use it only on the loop.

    `ask(context)` sends a ReadIndex request to raft. `next_id()` returns an ID that is unique in the cluster.
    `applied()` returns the applied index.
    """

    def __init__(
        self,
        clock: Callable[[], float],
        ask: Callable[[bytes], None],
        next_id: Callable[[], int],
        applied: Callable[[], int],
        timeout_seconds: float,
        slow_requests: SlowRequests,
    ) -> None:
        self.are_current = False  # reads need not wait at all
        self.are_held = False  # see `hold`
        self.slow = 0  # rounds that timed out, or were answered too late
        self.failed = 0
        self._clock = clock
        self._ask = ask
        self._next_id = next_id
        self._applied = applied
        self._timeout_seconds = timeout_seconds
        self._slow_requests = slow_requests
        self._load = Load()
        # A read passes through these three, each of which has the oldest first.
        self._gathering: list[WaitingRead] = []  # waiting for a round
        self._unconfirmed: deque[_Round] = deque()  # waiting for their index
        self._confirmed: deque[_Round] = deque()  # waiting until it is applied
        # The contexts of requests that a later one has replaced. Their responses are no sign of trouble.
        self._superseded: deque[bytes] = deque(maxlen=_UNCONFIRMED_MAX)
        self._repeated_at = -math.inf
        self._traced_at = -math.inf
        self._stopped = False

    def __len__(self) -> int:
        return len(self._gathering) + sum(len(round.reads) for round in self._rounds())

    def add(self, run: Run, fail: Fail, call: int | None = None, meta: Meta | None = None) -> None:
        """Call `run` once everything acknowledged before now is applied here, or `fail`."""
        if self._stopped:
            fail(errors.STOPPED())
        elif self.are_current:
            run()
        else:
            self._gathering.append(WaitingRead(run, fail, self._clock() + self._timeout_seconds, call, meta))

    def confirm(self, run: Run, fail: Fail) -> None:
        """Like `add`, but call `run` as soon as a quorum has confirmed the leader. If that is this member, it
        has then committed everything acknowledged before now, but may not have applied it."""
        if self._stopped or self.are_current:
            self.add(run, fail)
        else:
            read = WaitingRead(run, fail, self._clock() + self._timeout_seconds)
            read.needs_entries = False
            self._gathering.append(read)

    def abandon(self, calls: Collection[int]) -> None:
        """End the reads of calls whose clients have gone, with CANCELED."""
        for read in self._take_of(calls):
            read.fail(errors.CANCELED())

    def refuse(self, applies: Callable[[int, Meta], bool], error: Exception) -> None:
        """Fail the clients' reads for whose call `applies` is true."""
        calls: set[int] = set()
        for read in self._all():
            if read.call is not None and read.meta is not None and applies(read.call, read.meta):
                calls.add(read.call)
        for read in self._take_of(calls):
            read.fail(error)

    def _take_of(self, calls: Collection[int]) -> list[WaitingRead]:
        taken: list[WaitingRead] = []
        for round in self._rounds():
            taken += _take_of_calls(round.reads, calls)
        taken += _take_of_calls(self._gathering, calls)
        self._confirmed = deque(round for round in self._confirmed if round.reads)
        return taken

    def set_current(self, current: bool) -> None:
        """Set whether reads may skip the wait. If so, run all that are waiting."""
        self.are_current = current
        if current:
            for read in self._take_all():
                read.run()

    def is_round_due(self) -> bool:
        """Return whether reads are waiting for a round that may begin now."""
        if not self._gathering or len(self._unconfirmed) >= _UNCONFIRMED_MAX:
            return False
        if not self._unconfirmed:
            return True
        now = self._clock()
        return not self._load.is_high(now) or now - self._unconfirmed[-1].begun_at >= _PATIENCE_SECONDS

    def flush(self) -> None:
        """Begin a round if one is due. Every turn calls this."""
        if not self.is_round_due():
            return
        now = self._clock()
        self._load.add(now, len(self._gathering), _BUSY_READS_PER_SECOND)
        self._unconfirmed.append(_Round(self._gathering, now))
        self._gathering = []
        self._request_index()

    def answered(self, state: ReadState) -> None:
        """Handle raft's response to a ReadIndex request."""
        count = self._count_confirmed_by(state.context)
        if not count:
            self._report_late_response(state.context)
            return
        early: list[WaitingRead] = []
        for _ in range(count):
            round = self._unconfirmed.popleft()
            early += [read for read in round.reads if not read.needs_entries]
            if early:
                round.reads = [read for read in round.reads if read.needs_entries]
            if state.context not in round.contexts:
                self._superseded.extend(round.contexts)
            round.index = state.index
            round.confirmed_at = self._clock()
            round.applied_when_confirmed = self._applied()
            self._confirmed.append(round)
        for read in early:
            read.run()
        self.applied()

    def hold(self, are_held: bool) -> None:
        """Keep confirmed reads waiting, or let the next call of `applied` run them."""
        self.are_held = are_held

    def applied(self) -> None:
        """Run the reads whose index has now been applied."""
        while self._confirmed and self._confirmed[0].index <= self._applied() and not self.are_held:
            round = self._confirmed.popleft()
            for read in round.reads:
                read.run()
            self._trace_if_slow(round)

    def first_commit_in_term(self) -> None:
        """Repeat the request, which a leader may have dropped before its first commit."""
        if self._unconfirmed:
            _log.info("first commit in current term: resending ReadIndex request")
            self._repeat_request()

    def follow_leader(self) -> None:
        """Repeat the request, because a leader has just become known."""
        if self._unconfirmed:
            self._repeat_request()

    def leader_changed(self) -> None:
        """Fail the oldest unconfirmed round, and queue the reads of the later ones for a new round."""
        if not self._unconfirmed:
            return
        self.failed += 1
        oldest = self._unconfirmed.popleft()
        later = [read for round in self._unconfirmed for read in round.reads]
        for round in self._unconfirmed:
            self._superseded.extend(round.contexts)
        self._unconfirmed.clear()
        self._gathering = later + self._gathering
        for read in oldest.reads:
            read.fail(errors.LEADER_CHANGED())

    def tick(self, now: float) -> None:
        """Fail the reads that have timed out, and repeat an unanswered request."""
        self._expire(now)
        if self._unconfirmed:
            asked_at = max(self._unconfirmed[0].begun_at, self._repeated_at)
            if now - asked_at >= RETRY_SECONDS:
                sent_id = int.from_bytes(self._unconfirmed[-1].contexts[-1], "big")
                fields = {"sent-request-id": sent_id, "retry-timeout": duration(RETRY_SECONDS)}
                _log.warn("waiting for ReadIndex response took too long, retrying", fields)
                self._repeat_request()
        self.flush()

    def stop(self) -> None:
        """Fail all waiting and future reads with STOPPED."""
        self._stopped = True
        self.are_current = False
        for read in self._take_all():
            read.fail(errors.STOPPED())

    def _rounds(self) -> list[_Round]:
        return [*self._confirmed, *self._unconfirmed]

    def _all(self) -> list[WaitingRead]:
        return [read for round in self._rounds() for read in round.reads] + self._gathering

    def _take_all(self) -> list[WaitingRead]:
        reads = self._all()
        self._confirmed.clear()
        self._unconfirmed.clear()
        self._gathering = []
        return reads

    def _request_index(self) -> None:
        """Send a request for the newest round, and thereby for all earlier ones."""
        context = self._next_id().to_bytes(8, "big")
        self._unconfirmed[-1].contexts.append(context)
        self._ask(context)

    def _repeat_request(self) -> None:
        self._repeated_at = self._clock()
        self._request_index()

    def _count_confirmed_by(self, context: bytes) -> int:
        """Count the unconfirmed rounds up to the one that made this request. Return 0 if none did."""
        for position, round in enumerate(self._unconfirmed):
            if context in round.contexts:
                return position + 1
        return 0

    def _expire(self, now: float) -> None:
        """Fail the reads whose deadline has passed, and drop the rounds that end with them."""
        rounds_before = len(self._unconfirmed)
        unapplied = _expire_rounds(self._confirmed, now)
        unanswered = _expire_rounds(self._unconfirmed, now)
        unasked = _take_expired(self._gathering, now)
        if unanswered or len(self._unconfirmed) < rounds_before:
            self.slow += 1
            _log.warn(
                "timed out waiting for read index response (local node might have slow network)",
                {"timeout": duration(self._timeout_seconds)},
            )
        for read in unapplied + unanswered + unasked:
            read.fail(errors.TIMEOUT())

    def _report_late_response(self, context: bytes) -> None:
        if self._unconfirmed and context not in self._superseded:
            self.slow += 1
            _log.warn(
                "ignored out-of-date read index response; local node read indexes queueing up and "
                "waiting to be in sync with leader",
                {"received-request-id": int.from_bytes(context, "big")},
            )

    def _trace_if_slow(self, round: _Round) -> None:
        """Log a slow round that has just ended. Of rounds that overlap, only the first is logged."""
        now = self._clock()
        if now - round.begun_at <= SLOW_SECONDS or round.begun_at < self._traced_at:
            return
        if any(read.call != ROUTINE for read in round.reads):
            self._traced_at = now
            self._slow_requests.agreed(
                round.begun_at, round.confirmed_at, now, round.index, round.applied_when_confirmed
            )


class ImmediateReads:
    """Decides whether linearizable reads may be answered at once, without asking a quorum.

    They may on a member that is alone, leads and has committed in its term, because it applies every write
    before anybody sees it. That does not hold beside a learner, which may apply first, and may be promoted
    first. It ends as soon as a membership change is in the log. A member that has just left may have
    acknowledged more, so the entries that were committed by then must be applied first.
    """

    def __init__(self, reads: Reads, node: Node, state: ReplicatedState) -> None:
        self._reads = reads
        self._node = node
        self._state = state
        self._current_once_applied = False

    def decide(self) -> None:
        """Decide anew: the leader or the term has changed, or a membership change is proposed or applied."""
        node, state = self._node, self._state
        is_alone = is_sole_voter(node) and not node.config.learners
        may_be = node.is_leader and state.position.term == node.term and is_alone and not self._reads.are_held
        needed = node.pending_change_index
        if not self._reads.are_current:
            needed = max(needed, node.committed_index)
        is_applied = state.applied_index >= needed
        self._current_once_applied = may_be and not is_applied
        self._reads.set_current(may_be and is_applied)

    def applied(self) -> None:
        if self._current_once_applied:
            self.decide()

    def hold(self, are_held: bool) -> None:
        """Make all linearizable reads wait, or let them go on."""
        self._reads.hold(are_held)
        self.decide()
        self._reads.applied()


def _take_of_calls(reads: list[WaitingRead], calls: Collection[int]) -> list[WaitingRead]:
    """Remove and return the reads that belong to `calls`."""
    taken = [read for read in reads if read.call in calls]
    if taken:
        reads[:] = [read for read in reads if read.call not in calls]
    return taken


def _expire_rounds(rounds: deque[_Round], now: float) -> list[WaitingRead]:
    """Remove the expired rounds and reads, and return those reads."""
    expired: list[WaitingRead] = []
    while rounds and rounds[0].deadline <= now:
        expired += rounds.popleft().reads
    if rounds:
        expired += _take_expired(rounds[0].reads, now)
    return expired


def _take_expired(reads: list[WaitingRead], now: float) -> list[WaitingRead]:
    """Remove and return the expired ones of `reads`, which are sorted by deadline."""
    count = bisect_right(reads, now, key=lambda read: read.deadline)
    expired = reads[:count]
    del reads[:count]
    return expired
