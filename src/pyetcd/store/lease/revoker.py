"""Proposes the revocation of expired leases on the primary, as fast as the cluster can apply them.

Go etcd proposes 1,000 revocations a second. This module limits the work in flight instead. A window of
proposals fills one log batch, and the next window goes out when that batch is applied. Client requests share
the same batches. So 50,000 leases that expire together are gone within seconds, and no client waits longer
than one batch.

Rules that hold here:

* Two batches are in flight, so that one is written while the other is applied. Each costs about `BATCH_MIN`
  keys, or a few milliseconds of the loop. For a lease with many keys, the store settles most of them after
  the batch.
* Batches grow when a slow disk or a busy machine delays them. They aim at `RATE` a second, up to `BATCH_MAX`
  each. Clients of such a machine wait for the disk anyway.
* Revocations cause about `COMMIT_WINDOW` writes between two backend commits, one per key and one per lease.
  Then they ask for the next commit. That is far from filling the buffer, which would refuse clients.
* A lost revocation is retried `retry_seconds` after its proposal. The lease stays expired meanwhile.
* A revocation names only an ID, so it is put off while the log may give that ID to a new lease.
* `hurry` lets a lease skip the queue when a request is waiting for its end.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.base import logs
from pyetcd.proto import errors
from pyetcd.store.lease.deadlines import TICK_SECONDS, Loop, WakeUp
from pyetcd.store.lease.lease import Lease
from pyetcd.store.lease.lessor import Lessor

BATCH_MIN = 256
BATCH_MAX = 1024
RATE = 24_000  # 50,000 leases of a key each in some 4 s
COMMIT_WINDOW = 12_000

type Propose = Callable[[Lease], None]
"""Proposes the revocation of a lease, and calls `Revoker.done` once when it is applied or lost.

If the proposal is refused immediately, it raises EtcdError and does not call `done`.
"""

_log = logs.get("lease")


class Revoker:
    """Revokes expired leases while the lessor is primary.

    `expired` counts the leases revoked so far. `commits()` returns the backend's commit count, and
    `commit_soon()` asks it for the next. `may_be_replaced(id)` tells whether a revocation must be put off.
    """

    def __init__(
        self,
        lessor: Lessor,
        loop: Loop,
        propose: Propose,
        commits: Callable[[], int],
        retry_seconds: float,
        commit_soon: Callable[[], object],
        may_be_replaced: Callable[[int], bool],
    ) -> None:
        self.expired = 0
        self._lessor = lessor
        self._loop = loop
        self._propose = propose
        self._commits = commits
        self._commit_soon = commit_soon
        self._may_be_replaced = may_be_replaced
        self._retry_seconds = retry_seconds
        self.wake_up = WakeUp(loop, self._pump)  # its `at` is for `Lessor.on_deadline`
        self._under_way = 0  # the cost of the revocations in flight
        self._proposed_at: dict[Lease, float] = {}  # the loop time of each of them
        self._batch = BATCH_MIN
        self._applied_at = 0.0  # loop time when the last batch was applied, or the first was proposed
        self._commits_seen = 0
        self._uncommitted = 0  # the cost of those applied since the last commit; the next commit frees it
        self._scheduled = False
        self._stopped = False

    def hurry(self, lease_id: int) -> None:
        """Revoke this lease now, if it has run out."""
        lease = self._lessor.take(lease_id)
        if lease is not None:
            self._revoke(lease)

    def forget(self) -> None:
        """Stop waiting for the revocations in flight, which are lost. Do not call `done` for them."""
        for lease in self._proposed_at:
            lease.revoking = 0
        self._proposed_at.clear()
        self._under_way = 0

    def stop(self) -> None:
        self._stopped = True
        self.wake_up.stop()

    def _pump(self) -> None:
        """Propose the next batch if there is room for it."""
        if self._stopped or not self._lessor.is_primary:
            return
        room = min(self._batch, 2 * self._batch - self._under_way, self._commit_room())
        if room > 0:
            for lease in self._lessor.take_expired(room):
                self._revoke(lease)
        if self._under_way < 2 * self._batch:
            self._wait()

    def _applied(self) -> None:
        """Adapt the batch size and continue, after a batch was fully or partly applied."""
        self._scheduled = False
        now = self._loop.time()
        self._batch = min(max(BATCH_MIN, int((now - self._applied_at) * RATE)), BATCH_MAX)
        self._applied_at = now
        self._pump()

    def _commit_room(self) -> int:
        commits = self._commits()
        if commits != self._commits_seen:
            self._commits_seen, self._uncommitted = commits, 0
        return COMMIT_WINDOW - self._uncommitted - self._under_way

    def _wait(self) -> None:
        """Schedule a wake-up for the next time when a proposal may be possible."""
        next_expiry = self._lessor.next_expiry
        if next_expiry is not None and self._commit_room() <= 0:
            if self._uncommitted:
                self._commit_soon()
            next_expiry = max(next_expiry, self._loop.time() + TICK_SECONDS / 8)
        self.wake_up.at(next_expiry)

    def _revoke(self, lease: Lease) -> None:
        now = self._loop.time()
        if self._may_be_replaced(lease.id):
            self._lessor.not_revoked(lease, now + TICK_SECONDS)
            return
        try:
            self._propose(lease)
        except errors.EtcdError as error:
            self._lost(lease, error, now + TICK_SECONDS)
            return
        if not self._under_way:
            self._applied_at = now
        self._under_way += lease.revoking
        self._proposed_at[lease] = now

    def done(self, lease: Lease, error: Exception | None) -> None:
        """Record that a revocation was applied, or failed with `error`."""
        proposed_at = self._proposed_at.pop(lease)
        self._under_way -= lease.revoking
        if error is None:
            self.expired += 1
            self._uncommitted += lease.revoking
        else:
            self._lost(lease, error, max(proposed_at + self._retry_seconds, self._loop.time()))
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._applied)

    def _lost(self, lease: Lease, error: Exception, retry_at: float) -> None:
        if self._stopped:
            return
        _log.warn("failed to revoke lease", {"lease-id": f"{lease.id:016x}", "error": str(error)})
        self._lessor.not_revoked(lease, retry_at)
