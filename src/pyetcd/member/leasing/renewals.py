"""Decides what happens to a request to renew a lease, whether it comes from a client or from a follower.

A renewal is a plain call of the lessor, without a task or a log entry. It waits only in these cases:

| case | the renewal waits for |
| --- | --- |
| this member was suspended or cut off, and may no longer lead | a linearizable read |
| the lease is unknown, or FastLeaseKeepAlive is off | all committed entries, since one may grant the lease |
| the lease is still unknown | a linearizable read: a cut-off leader lacks its successor's grants |
| the lease has expired | its revocation, so that its keys are gone when the client learns of it |
| the lease has a checkpoint | the entry that clears the checkpoint; it fails if that entry does |

A wait must not cost a lease whose renewal came in time, nor those whose renewals queue behind it on a stream.
So until it is over, no lease ends that was alive when it began. That only delays ends and promises nothing,
so a leader that has been replaced may do it too.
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
        self._hold = leases.hold()

    def may_renew(self, lease_id: int) -> bool:
        may = self._requester.may_renew(lease_id)
        if not may:
            self._leases.release(self._hold)
        return may

    def renewed(self, lease_id: int, ttl_seconds: int) -> None:
        self._requester.renewed(lease_id, ttl_seconds)
        self._leases.release(self._hold)

    def not_primary(self, lease_id: int, retry: Callable[[], None]) -> None:
        self._requester.not_primary(lease_id, retry)
        self._leases.release(self._hold)

    def failed(self, error: Exception) -> None:
        self._requester.failed(error)
        self._leases.release(self._hold)


class Renewals:
    """Renews leases on the leader. `is_fast` is the feature gate FastLeaseKeepAlive."""

    def __init__(self, leases: Leases, member: Certainty, is_fast: bool) -> None:
        self._leases = leases
        self._member = member
        self._is_fast = is_fast

    def renew(self, lease_id: int, requester: Requester, caught_up: bool = False) -> None:
        """Renew a lease. `caught_up` says that the requester has waited for the committed entries."""
        if not self._member.is_certain:
            requester = self._waiting(requester)
            self._member.when_current(partial(self._try, lease_id, requester, caught_up), requester.failed)
        elif self._is_fast or caught_up:
            self._try(lease_id, requester, caught_up)
        else:
            self._catch_up(lease_id, self._waiting(requester))

    def _renew_without_waiting(self, lease_id: int) -> int | None:
        """Renew a lease and return its TTL, or do nothing if any case of the table might apply."""
        if not (self._member.is_certain and self._leases.is_applied):
            return None
        ttl = self._leases.lessor.renew(lease_id)
        return None if isinstance(ttl, NotRenewed) else ttl

    def _waiting(self, requester: Requester) -> Requester:
        return requester if isinstance(requester, _Waiting) else _Waiting(self._leases, requester)

    def _catch_up(self, lease_id: int, requester: Requester) -> None:
        self._leases.when_applied(partial(self._try, lease_id, requester, caught_up=True), requester.failed)

    def _try(self, lease_id: int, requester: Requester, caught_up: bool, is_current: bool = False) -> None:
        """Make one attempt. `is_current` says that the requester has waited for a linearizable read."""
        if not requester.may_renew(lease_id):
            return
        leases = self._leases
        ttl = leases.lessor.renew(lease_id)
        if not isinstance(ttl, NotRenewed):
            requester.renewed(lease_id, ttl)
            return
        if ttl is NotRenewed.NOT_PRIMARY:
            requester.not_primary(lease_id, partial(self._try, lease_id, requester, caught_up=False))
            return
        requester = self._waiting(requester)
        retry = partial(self._try, lease_id, requester, caught_up=False)
        fail = requester.failed
        if ttl is NotRenewed.EXPIRED:
            leases.when_ended(lease_id, retry, fail)
        elif ttl is NotRenewed.CHECKPOINTED:
            leases.checkpointer.take_back(lease_id, lambda error: retry() if error is None else fail(error))
        elif is_current:
            requester.renewed(lease_id, 0)
        elif caught_up or leases.is_applied:
            last_try = partial(self._try, lease_id, requester, caught_up=True, is_current=True)
            self._member.when_current(last_try, fail)
        else:
            self._catch_up(lease_id, requester)
