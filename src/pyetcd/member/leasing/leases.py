"""Connects the lessor to the member: proposes its revocations and checkpoints, and parks waiting requests.

Only the leader knows renewals and remaining TTLs; they do not go through the log. Before the first election
and during a change of leader, such a request waits here until this member is the primary, at most for the
request timeout.

A request that depends on which leases exist waits until the committed entries are applied, as in etcd's
waitAppliedIndex.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple, Protocol

from google.protobuf.message import Message

from pyetcd.config.server_config import ServerConfig
from pyetcd.member.leasing.unapplied import LogIndexes, Unapplied, WholeLog
from pyetcd.member.requests import Done
from pyetcd.proto import errors
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import LeaseCheckpointRequest, LeaseRevokeRequest
from pyetcd.raft import Entry
from pyetcd.store.lease.checkpointer import Checkpointer
from pyetcd.store.lease.checkpointer import Done as CheckpointDone
from pyetcd.store.lease.deadlines import Loop
from pyetcd.store.lease.lease import Lease
from pyetcd.store.lease.lessor import Lessor
from pyetcd.store.lease.revoker import Revoker
from pyetcd.store.mvcc.answer import Answer, Job

REVOKE = InternalRaftRequest.LEASE_REVOKE_FIELD_NUMBER
CHECKPOINT = InternalRaftRequest.LEASE_CHECKPOINT_FIELD_NUMBER
APPLY_TIMEOUT_SECONDS: Final = 1.0  # as etcd's applyTimeout
LONG_WAIT_SECONDS: Final = 0.5  # a shorter one delays a client no more than Go's own timer for renewals

Run = Callable[[], object]
Fail = Callable[[Exception], object]


class CommittingBackend(Protocol):
    @property
    def commits(self) -> int: ...

    def commit_soon(self) -> None: ...


class Propose(Protocol):
    """Proposes an entry that only the leader of `term` may propose."""

    def __call__[Token](
        self, term: int, kind: int, payload: bytes, request: Message, done: Done[Token], token: Token, /
    ) -> None: ...


class _Waiter:
    def __init__(self, index: int, deadline: float, run: Run, fail: Fail) -> None:
        self.index = index
        self.deadline = deadline
        self.run = run
        self.fail = fail


class Parked:
    """A queue of callbacks that each wait for an index until a deadline. None overtakes another."""

    def __init__(self, timeout_seconds: float, error: type[errors.KnownError]) -> None:
        self._timeout_seconds = timeout_seconds
        self._error = error
        self._waiting: deque[_Waiter] = deque()

    def __bool__(self) -> bool:
        return bool(self._waiting)

    def add(self, index: int, now: float, run: Run, fail: Fail) -> None:
        self._waiting.append(_Waiter(index, now + self._timeout_seconds, run, fail))

    def release(self, index: int) -> None:
        """Run the callbacks waiting for `index` or less. One that queues again waits for the next call."""
        waiting = self._waiting
        for _ in range(len(waiting)):
            if not waiting or waiting[0].index > index:
                break
            waiting.popleft().run()

    def release_all(self) -> None:
        """Run all waiting callbacks, whatever their index."""
        waiting, self._waiting = self._waiting, deque()
        for waiter in waiting:
            waiter.run()

    def expire(self, now: float) -> None:
        waiting = self._waiting
        while waiting and waiting[0].deadline <= now:
            waiting.popleft().fail(self._error())

    def fail(self, error: Exception) -> None:
        """Fail all waiting callbacks."""
        waiting, self._waiting = self._waiting, deque()
        for waiter in waiting:
            waiter.fail(error)


class Hold:
    """A renewal that has been waiting `since` this loop time, and keeps leases alive `until` that one.

    A demotion calls its `retry` early.
    """

    def __init__(self, since: float, until: float) -> None:
        self.since = since
        self.until = until
        self.is_over = False  # a further wait needs a new hold
        self.retry: Run | None = None

    def resume(self) -> None:
        """Call `retry`, unless that has been done."""
        retry, self.retry = self.retry, None
        if retry is not None:
            retry()


class RaftView(NamedTuple):
    """What `Leases` asks about the log and the voters."""

    last_index: Callable[[], int]
    entries_after: Callable[[int], list[Entry]]
    longest_election_seconds: Callable[[], float]  # of the election timeouts that the voters have announced
    is_sole_voter: Callable[[], bool]


class Leases:
    """One member's leases. Use it only on the loop."""

    def __init__(
        self,
        config: ServerConfig,
        lessor: Lessor,
        backend: CommittingBackend,
        log: LogIndexes,
        loop: Loop,
        *,
        propose: Propose,
        flush_soon: Run,
        background: Callable[[Job[None]], object],
        raft: RaftView,
        has_alarm: Callable[[], bool],
    ) -> None:
        """`flush_soon` schedules a turn, which sends out the proposals."""
        self._config = config
        self._log = log
        self._last_index = raft.last_index
        self._loop = loop
        self._propose = propose
        self._term = 0  # in which this member is, or was last, primary
        self._flush_soon = flush_soon
        self._background = background
        self._entries_after = raft.entries_after
        self._has_alarm = has_alarm
        self._longest_election_seconds = raft.longest_election_seconds
        self._is_sole_voter = raft.is_sole_voter
        self.clock: Callable[[], float] = loop.time
        self.lessor = lessor
        self.unapplied = self._look_into(log)
        self._logged = self._look_into(WholeLog(log, raft.last_index))
        self.revoker = Revoker(
            self.lessor,
            loop,
            self._revoke,
            lambda: backend.commits,
            config.request_timeout_seconds,
            backend.commit_soon,
            self._may_be_replaced,
        )
        self._on_revoked: Done[tuple[int, Lease]] = self._revoked
        self._failed: deque[tuple[int, Lease, Exception]] = deque()  # revocations, each with the log's end
        self.checkpointer = Checkpointer(self.lessor, loop, self._checkpoint)
        self._until_primary = Parked(config.request_timeout_seconds, errors.NO_LEADER)
        self._until_applied = Parked(APPLY_TIMEOUT_SECONDS, errors.TIMEOUT_WAIT_APPLIED_INDEX)
        self._until_changed = Parked(config.request_timeout_seconds, errors.TIMEOUT)
        self._until_ended: dict[int, Parked] = {}  # by lease
        self._holds: deque[Hold] = deque()  # the oldest first

    def _look_into(self, log: LogIndexes) -> Unapplied:
        return Unapplied(log, self._entries_after, self._has_alarm, self.lessor.min_ttl)

    # Member events

    def promote(self, term: int) -> None:
        """Become the primary. This member must lead in `term` and have applied all earlier terms.

        Only the first call in a term counts. Raft also turns a refused change of the membership into an empty
        entry, and a second promotion would revive leases whose revocations are in the log already.
        """
        if self.lessor.is_primary and term == self._term:
            return
        self._term = term
        self.revoker.forget()  # a revocation of an earlier term has been applied by now, or never will be
        self._failed.clear()
        # The entries that were not committed in an earlier term may have been overwritten.
        self._logged = self._look_into(WholeLog(self._log, self._last_index))
        self._background(self.lessor.promote(self._extension_seconds()))
        self._until_primary.release(0)

    def _extension_seconds(self) -> float:
        """Return by how much a new primary extends all leases: for as long as its predecessor may go on
        renewing them. If that has a longer election timeout, it also has a longer minimum TTL."""
        own_seconds = self._config.effective_election_timeout_seconds
        longest_seconds = self._longest_election_seconds()
        if longest_seconds <= own_seconds:
            return own_seconds
        return longest_seconds + math.ceil(1.5 * longest_seconds) - self.lessor.min_ttl

    def demote(self) -> None:
        """Stop being the primary, and wake the waiting requests so that they can go to the leader."""
        self.lessor.demote()
        if self._until_primary:
            self._until_primary.release(0)
        for hold in list(self._holds):
            hold.resume()
        # The next leader may overwrite the entries that these wait for. Some have outlasted their holds.
        self._until_changed.release_all()

    def applied(self) -> None:
        """Wake the requests whose entries have now been applied."""
        if self._until_applied:
            self._until_applied.release(self._log.applied_index)
        if self._until_changed:
            self._until_changed.release(self._log.applied_index)
        if self._failed:
            self._report_failed()

    def tick(self, now: float) -> None:
        for parked in self._all_parked():
            parked.expire(now)
        if self._holds:
            self._end_holds(now)

    def fail_waiting(self) -> None:
        """Fail all waiting requests with STOPPED."""
        for parked in self._all_parked():
            parked.fail(errors.STOPPED())

    def _all_parked(self) -> list[Parked]:
        return [self._until_primary, self._until_applied, self._until_changed, *self._until_ended.values()]

    def stop(self) -> None:
        self.revoker.stop()
        self.checkpointer.stop()

    # Waiting

    @property
    def is_applied(self) -> bool:
        """Everything committed is applied."""
        return self._log.committed_index <= self._log.applied_index

    def may_be_revoked(self, lease_id: int) -> bool:
        """Return whether this member is primary, and an entry that it has not applied may revoke the lease.

        That entry need not be committed here, because a successor may have committed it. A sole voter has
        none.
        """
        if not self.lessor.is_primary or not self._logged.may_revoke(lease_id):
            return False
        return not self._is_sole_voter() or self.unapplied.may_revoke(lease_id)

    @property
    def hold_count(self) -> int:
        return len(self._holds)

    def hold(self) -> Hold:
        """Let no lease end that is alive now, until `release`.

        A hold lasts for the request timeout at most, because a renewal may wait for one thing after another.
        """
        now = self._loop.time()
        hold = Hold(now, now + self._config.request_timeout_seconds)
        self._holds.append(hold)
        self.lessor.hold_at(self._holds[0].since)
        return hold

    def release(self, hold: Hold) -> None:
        """End a hold. After a long wait, it first lasts as long again, so that the renewals can arrive that
        a client has kept back until it had this answer."""
        hold.is_over = True
        now = self._loop.time()
        waited_seconds = now - hold.since
        hold.until = min(hold.until, now + waited_seconds if waited_seconds > LONG_WAIT_SECONDS else now)
        self._end_holds(now)

    def _end_holds(self, now: float) -> None:
        """Drop the holds at both ends of the queue whose time is up. The oldest one that is left counts."""
        holds = self._holds
        while holds and holds[0].until <= now:
            holds.popleft().is_over = True
        while holds and holds[-1].until <= now:
            holds.pop()
        self.lessor.hold_at(holds[0].since if holds else math.inf)

    def when_primary(self, run: Run, fail: Fail) -> None:
        """Call `run` once this member is primary, or `fail` with NO_LEADER when that takes too long."""
        if self.lessor.is_primary:
            run()
        else:
            self._until_primary.add(0, self._loop.time(), run, fail)

    def when_applied(self, run: Run, fail: Fail) -> None:
        """Call `run` once all that is committed now is applied, or `fail` when that takes too long."""
        if self.is_applied:
            run()
        else:
            self._until_applied.add(self._log.committed_index, self._loop.time(), run, fail)

    def when_changed(self, lease_id: int, run: Run, fail: Fail) -> None:
        """Call `run` once the entries are applied that grant or revoke a lease and are in the log now, or
        `fail` at the request timeout. There must be such an entry."""
        self._until_changed.add(self._logged.last_change(lease_id), self._loop.time(), run, fail)

    def when_ended(self, lease_id: int, run: Run, fail: Fail | None = None) -> None:
        """Revoke an expired lease ahead of the queue, and call `run` once it is gone. If there is a `fail`,
        call that instead when it takes too long, as it does under the alarm CORRUPT."""
        if fail is None:
            self.lessor.when_ended(lease_id, run)
        elif lease_id in self._until_ended:
            self._until_ended[lease_id].add(0, self._loop.time(), run, fail)
        else:
            self._until_ended[lease_id] = Parked(self._config.request_timeout_seconds, errors.TIMEOUT)
            self._until_ended[lease_id].add(0, self._loop.time(), run, fail)
            self.lessor.when_ended(lease_id, lambda: self._until_ended.pop(lease_id).release(0))
        self.revoker.hurry(lease_id)

    # Proposals

    def _may_be_replaced(self, lease_id: int) -> bool:
        """Return whether an entry that is proposed now could meet a later lease with this ID.

        The leader's own entries enter the log ahead of those that are still queued.
        """
        return self._logged.may_replace(lease_id)

    def _revoke(self, lease: Lease) -> None:
        request = LeaseRevokeRequest(ID=lease.id)
        payload = request.SerializeToString()
        # Tied to our term: if we were suspended, a new leader may have renewed the lease without our knowing.
        self._propose(self._term, REVOKE, payload, request, self._on_revoked, (self._term, lease))
        self._flush_soon()

    def _revoked(self, asked: tuple[int, Lease], answer: Answer | None, error: Exception | None) -> None:
        term, lease = asked
        if term != self._term:
            return
        if error is None:
            self.revoker.done(lease, None)
        else:
            self._failed.append((self._last_index(), lease, error))
            self._report_failed()

    def _report_failed(self) -> None:
        """Tell the revoker of the failed revocations that can no longer be applied.

        One that has timed out may still be in the log. A second one behind it could end a new lease that has
        been granted between them, with the same ID.
        """
        while self._failed and self._failed[0][0] <= self._log.applied_index:
            _, lease, error = self._failed.popleft()
            self.revoker.done(lease, error)

    def _checkpoint(self, request: LeaseCheckpointRequest, done: CheckpointDone) -> None:
        kept = [
            each
            for each in request.checkpoints
            if not each.remaining_TTL or not self._may_be_replaced(each.ID)
        ]
        request = LeaseCheckpointRequest(checkpoints=kept)
        payload = request.SerializeToString()
        self._propose(self._term, CHECKPOINT, payload, request, _checkpointed, done)
        self._flush_soon()


def _checkpointed(done: CheckpointDone, answer: Answer | None, error: Exception | None) -> None:
    done(error)
