"""Decides what happens to a request to renew a lease, whether it comes from a client or from a follower.

A renewal is a plain call of the lessor, without a task or a log entry. It waits only in these cases:

| case | the renewal waits for |
| --- | --- |
| this member was suspended or cut off, and may no longer lead | a linearizable read |
| a committed entry revokes the lease, unless FastLeaseKeepAlive skips this | the same, which applies it |
| the lease is unknown, and no committed entry surely grants it | the same: a successor may have granted it |
| the lease has expired | its revocation, so that its keys are gone when the client learns of it |
| the lease has a checkpoint | the entry that clears the checkpoint; it fails if that entry does |

As in etcd, FastLeaseKeepAlive concerns only the leader's own clients, and no forwarded renewal.

A wait must not cost a lease whose renewal came in time, even if it fails or the requester gives up. So the
lease gets its TTL when the wait begins, or when the renewal queues behind another. And until the wait is
over, no lease ends that was alive when it began. Both only delay ends and promise nothing, so a leader that
has been replaced may do them too.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Protocol

from pyetcd.lease.lessor import NotRenewed
from pyetcd.member.leasing.leases import Leases


class Requester(Protocol):
    """Receives the outcome of a renewal."""

    def may_renew(self, lease_id: int) -> bool:
        """Called before each attempt. False drops the renewal: the client is gone or lacks permission."""

    def renewed(self, lease_id: int, ttl_seconds: int) -> None:
        """Take the new TTL. A TTL of 0 means that the lease does not exist."""

    def not_primary(self, lease_id: int, retry: Callable[[], None]) -> None:
        """This member does not keep the time of leases. `retry` is for when that has changed."""

    def failed(self, error: Exception) -> None: ...


class Certainty(Protocol):
    """The part of `Member` that tells whether it can trust its own view of who leads."""

    @property
    def is_certain(self) -> bool: ...
    def when_current(self, run: Callable[[], None], fail: Callable[[Exception], None]) -> None: ...


class _Waiting:
    """A requester whose renewal waits. The hold ends after the outcome, which lets its stream go on."""

    def __init__(self, leases: Leases, requester: Requester) -> None:
        self._leases = leases
        self._requester = requester
        self.hold = leases.hold()

    def may_renew(self, lease_id: int) -> bool:
        may = self._requester.may_renew(lease_id)
        if not may:
            self._leases.release(self.hold)
        return may

    def renewed(self, lease_id: int, ttl_seconds: int) -> None:
        self._requester.renewed(lease_id, ttl_seconds)
        self._leases.release(self.hold)

    def not_primary(self, lease_id: int, retry: Callable[[], None]) -> None:
        self._requester.not_primary(lease_id, retry)
        self._leases.release(self.hold)

    def failed(self, error: Exception) -> None:
        self._requester.failed(error)
        self._leases.release(self.hold)

    def read_failed(self, error: Exception) -> None:
        """Fail, unless a demotion has sent the renewal to the next leader meanwhile."""
        if self.hold.retry is not None:
            self.hold.retry = None
            self.failed(error)


class Renewals:
    """Renews leases on the leader. `is_fast` is the feature gate FastLeaseKeepAlive.

    `may_revoke` and `granted_ttl` are those of `Unapplied`. Without them, any entry that is not applied may
    revoke any lease, and none surely grants one.
    """

    def __init__(
        self,
        leases: Leases,
        member: Certainty,
        is_fast: bool,
        may_revoke: Callable[[int], bool] | None = None,
        granted_ttl: Callable[[int], int] = lambda lease_id: 0,
    ) -> None:
        self._leases = leases
        self._member = member
        self._is_fast = is_fast
        self._may_revoke: Callable[[int], bool] = may_revoke or (lambda lease_id: not leases.is_applied)
        self._granted_ttl = granted_ttl

    def renew(self, lease_id: int, requester: Requester, caught_up: bool = False) -> None:
        """Renew a lease for a client. Former callers pass `caught_up` if they have waited for the log."""
        self._begin(lease_id, requester, self._is_fast or caught_up)

    def renew_forwarded(self, lease_id: int, requester: Requester) -> None:
        """Renew a lease for a follower."""
        self._begin(lease_id, requester, is_fast=False)

    def renew_without_waiting(self, lease_id: int) -> int | None:
        """Renew a lease and return its TTL, or do nothing if any case of the table might apply."""
        if not self._member.is_certain or self._may_revoke(lease_id):
            return None
        ttl = self._leases.lessor.renew(lease_id)
        return None if isinstance(ttl, NotRenewed) else ttl

    def _begin(self, lease_id: int, requester: Requester, is_fast: bool) -> None:
        is_certain = self._member.is_certain
        if is_certain and (is_fast or not self._leases.lessor.is_primary or not self._may_revoke(lease_id)):
            self._try(lease_id, requester)
        elif requester.may_renew(lease_id):
            self._try_when_current(lease_id, self._waiting(lease_id, requester))

    def _waiting(self, lease_id: int, requester: Requester) -> _Waiting:
        """Count a renewal that has to wait, and hold the other leases until it has an outcome."""
        if isinstance(requester, _Waiting) and not requester.hold.is_over:
            return requester
        self._leases.lessor.extend(lease_id)
        return _Waiting(self._leases, requester)

    def _try_when_current(self, lease_id: int, waiting: _Waiting) -> None:
        """Try after a linearizable read, or once this member is demoted: its log may hang for good."""
        waiting.hold.retry = partial(self._try, lease_id, waiting, is_current=True)
        self._member.when_current(waiting.hold.resume, waiting.read_failed)

    def _try(self, lease_id: int, requester: Requester, is_current: bool = False) -> None:
        """Make one attempt. `is_current` says that the requester has waited for a linearizable read."""
        if not requester.may_renew(lease_id):
            return
        ttl = self._leases.lessor.renew(lease_id)
        if not isinstance(ttl, NotRenewed):
            requester.renewed(lease_id, ttl)
        elif ttl is NotRenewed.NOT_PRIMARY:
            requester.not_primary(lease_id, partial(self.renew, lease_id, requester))
        elif ttl is not NotRenewed.UNKNOWN:
            self._try_after_entry(lease_id, self._waiting(lease_id, requester), ttl)
        elif (granted := self._granted_ttl(lease_id)) or is_current:
            requester.renewed(lease_id, granted)  # a lease's time begins only when its grant is applied
        else:
            self._try_when_current(lease_id, self._waiting(lease_id, requester))

    def _try_after_entry(self, lease_id: int, waiting: _Waiting, obstacle: NotRenewed) -> None:
        """Try again once the lease is revoked, or its checkpoint is cleared."""
        retry, fail = partial(self._try, lease_id, waiting), waiting.failed
        if obstacle is NotRenewed.EXPIRED:
            self._leases.when_ended(lease_id, retry, fail)
        else:
            checkpointer = self._leases.checkpointer
            checkpointer.take_back(lease_id, lambda error: retry() if error is None else fail(error))
