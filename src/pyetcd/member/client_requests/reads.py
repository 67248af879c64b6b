"""Linearizable reads: everything acknowledged before a read was asked for is applied before it runs.

A sole member that leads and has committed in its term is always current, because it applies a write before
acknowledging it. Its reads do not wait. In a cluster, reads are confirmed in rounds (ReadIndex, Raft thesis
section 6.4), and those that arrive during one round share the next. A round asks raft for the index that its
reads must see, and runs them once that index is applied.

Rules that hold here:

* A read waits for a round that began after it arrived, never for one already in progress.
* Each ReadIndex request has a unique context, so a late response cannot be mistaken for that of a later
  round. A response to any request of the current round is enough.
* A request is repeated after half a second without a response. It is also repeated at a leader's first
  commit, because the leader may have dropped it until then. When the leader changes, the round fails with
  "leader changed", as in etcd (server/etcdserver/read).
* Each read fails at its own deadline with "request timed out". The round continues for the others.
* A read ends with its call, and the round continues then too.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Collection

from pyetcd import logs
from pyetcd.logs.gotext import duration
from pyetcd.member.applying.state import ReplicatedState
from pyetcd.member.replication.consensus import is_sole_voter
from pyetcd.member.telemetry.slow_requests import SLOW_SECONDS, SlowRequests
from pyetcd.proto import errors
from pyetcd.raft import Node, ReadState

RETRY_SECONDS = 0.5
ROUTINE = -1  # the `call` of a read that a member repeats all the time; a round of only these is not traced

_log = logs.get("member")

Run = Callable[[], object]
Fail = Callable[[Exception], object]


class WaitingRead:
    """A read that waits; `deadline` is loop time."""

    __slots__ = ("call", "deadline", "fail", "run")

    def __init__(self, run: Run, fail: Fail, deadline: float, call: int | None = None) -> None:
        self.call = call
        self.run = run
        self.fail = fail
        self.deadline = deadline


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
        self.slow = 0  # rounds that timed out, or were answered too late
        self.failed = 0
        self._clock = clock
        self._ask = ask
        self._next_id = next_id
        self._applied = applied
        self._timeout_seconds = timeout_seconds
        self._slow_requests = slow_requests
        self._gathering: list[WaitingRead] = []
        self._round: list[WaitingRead] = []
        self._questions: set[bytes] = set()
        self._asked_at = 0.0
        self._begun = 0.0  # when the round began
        self._told = (0.0, 0)  # when the read index arrived, and the applied index at that time
        self._index: int | None = None  # the round's read index, once known
        self._stopped = False

    def __len__(self) -> int:
        return len(self._gathering) + len(self._round)

    def add(self, run: Run, fail: Fail, call: int | None = None) -> None:
        """Call `run` once everything acknowledged before now is applied here, or `fail`."""
        if self._stopped:
            fail(errors.STOPPED())
        elif self.are_current:
            run()
        else:
            self._gathering.append(WaitingRead(run, fail, self._clock() + self._timeout_seconds, call))

    def abandon(self, calls: Collection[int]) -> None:
        """End the reads of calls whose clients have gone, with CANCELED."""
        readers = self._round + self._gathering
        self._gathering = [reader for reader in self._gathering if reader.call not in calls]
        for reader in readers:
            if reader.call in calls:
                fail, reader.run, reader.fail = reader.fail, lambda: None, lambda error: None
                fail(errors.CANCELED())

    def set_current(self, current: bool) -> None:
        """Set whether reads may skip the wait. If so, run all that are waiting."""
        self.are_current = current
        if current:
            readers, self._round, self._gathering = self._round + self._gathering, [], []
            self._end_round()
            for reader in readers:
                reader.run()

    def flush(self) -> None:
        """Start a round for the queued reads, unless one is in progress. Every turn calls this."""
        if self._gathering and not self._round:
            self._round, self._gathering = self._gathering, []
            self._begun = self._clock()
            self._put_question()

    def answered(self, state: ReadState) -> None:
        """Handle raft's response to a ReadIndex request."""
        if state.context not in self._questions:
            if self._round:
                self.slow += 1
                fields = {"received-request-id": int.from_bytes(state.context, "big")}
                _log.warn(
                    "ignored out-of-date read index response; local node read indexes queueing up and "
                    "waiting to be in sync with leader",
                    fields,
                )
            return
        self._questions.clear()
        self._index = state.index
        self._told = (self._clock(), self._applied())
        self.applied()

    def applied(self) -> None:
        """Run the round's reads if its index has now been applied."""
        if self._index is None or self._applied() < self._index:
            return
        index = self._index
        readers, self._round = self._round, []
        self._end_round()
        for reader in readers:
            reader.run()
        received, applied = self._told
        now = self._clock()
        if now - self._begun > SLOW_SECONDS and any(reader.call != ROUTINE for reader in readers):
            self._slow_requests.agreed(self._begun, received, now, index, applied)

    def first_commit_in_term(self) -> None:
        """Repeat the request, which a leader may have dropped before its first commit."""
        if self._round and self._index is None:
            _log.info("first commit in current term: resending ReadIndex request")
            self._put_question()

    def leader_changed(self) -> None:
        """Fail a round that is still waiting for its read index."""
        if self._round and self._index is None:
            self.failed += 1
            self._fail_round(errors.LEADER_CHANGED())

    def tick(self, now: float) -> None:
        """Repeat an unanswered request, and fail the reads that have timed out."""
        late, self._round = _split(self._round, now)
        if late and self._index is None:
            fields = {"timeout": duration(self._timeout_seconds)}
            _log.warn(
                "timed out waiting for read index response (local node might have slow network)", fields
            )
            self.slow += 1
        if late and not self._round:
            self._end_round()
        if self._round and self._index is None and now - self._asked_at >= RETRY_SECONDS:
            _log.warn(
                "waiting for ReadIndex response took too long, retrying",
                {"retry-timeout": duration(RETRY_SECONDS)},
            )
            self._put_question()
        too_late, self._gathering = _split(self._gathering, now)
        for reader in late + too_late:
            reader.fail(errors.TIMEOUT())
        self.flush()

    def stop(self) -> None:
        """Fail all waiting and future reads with STOPPED."""
        self._stopped = True
        self.are_current = False
        self._fail_round(errors.STOPPED())
        readers, self._gathering = self._gathering, []
        for reader in readers:
            reader.fail(errors.STOPPED())

    def _put_question(self) -> None:
        context = self._next_id().to_bytes(8, "big")
        self._questions.add(context)
        self._asked_at = self._clock()
        self._ask(context)

    def _fail_round(self, error: Exception) -> None:
        readers, self._round = self._round, []
        self._end_round()
        for reader in readers:
            reader.fail(error)

    def _end_round(self) -> None:
        self._questions.clear()
        self._index = None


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
        may_be = node.is_leader and state.position.term == node.term and is_alone
        needed = node.pending_change_index
        if not self._reads.are_current:
            needed = max(needed, node.committed_index)
        is_applied = state.applied_index >= needed
        self._current_once_applied = may_be and not is_applied
        self._reads.set_current(may_be and is_applied)

    def applied(self) -> None:
        if self._current_once_applied:
            self.decide()


def _split(readers: list[WaitingRead], now: float) -> tuple[list[WaitingRead], list[WaitingRead]]:
    """Split readers, which are sorted by deadline, into the expired ones and the rest."""
    if not readers or readers[0].deadline > now:
        return [], readers
    count = bisect_right(readers, now, key=lambda reader: reader.deadline)
    return readers[:count], readers[count:]
