"""Decides what happens to a request to renew a lease, whether it comes from a client or from a follower.

A renewal is a plain call of the lessor, without a task or a log entry. It waits only in these cases:

| case | the renewal waits for |
| --- | --- |
| this member was suspended or cut off, and may no longer lead | a quorum's confirmation that it leads |
| an entry in the log revokes the lease | that entry |
| the lease is unknown, and a committed entry may grant it, but not surely | that entry |
| the lease is still unknown | the confirmation: a cut-off leader lacks its successor's grants |
| the lease has expired | its revocation, so that its keys are gone when the client learns of it |
| the lease has a checkpoint | the entry that clears the checkpoint; it fails if that entry does |

None waits for all committed entries, because a slow disk would then hold up its stream again and again. So
there is nothing for etcd's gate FastLeaseKeepAlive to skip.

A wait must not cost a lease whose renewal came in time, even if it fails or the requester gives up. So the
lease gets its TTL when the wait begins. And until the wait is over, no lease ends that was alive when it
began, because its next renewal may wait for this answer, in a client or at a Go follower. After a long wait,
that renewal also gets time to arrive. All this only delays ends and promises nothing, so a leader that has
been replaced may do it too.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final, Protocol

from pyetcd.member.leasing.leases import Fail, Leases, Run
from pyetcd.store.lease.lessor import NotRenewed

STALE_SECONDS: Final = 0.5  # for which an answer may be held up: half of the unit in which a TTL is told


class Requester(Protocol):
    """Receives the outcome of a renewal, once. A refusal to renew or to wait is an outcome too."""

    def may_renew(self, lease_id: int) -> bool:
        """Called before each attempt. False drops the renewal: the client is gone or lacks permission."""

    def may_wait(self) -> bool:
        """Called before a wait for the disk. False drops the renewal, which has extended its lease."""

    def renewed(self, lease_id: int, ttl_seconds: int) -> None:
        """Take the new TTL. A TTL of 0 means that the lease does not exist."""

    def not_primary(self, lease_id: int, retry: Callable[[], None]) -> None:
        """This member does not keep the time of leases. `retry` is for when that has changed."""

    def failed(self, error: Exception) -> None: ...


class Certainty(Protocol):
    """The part of `Member` that tells whether it can trust its own view of who leads."""

    @property
    def is_certain(self) -> bool: ...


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

    def may_wait(self) -> bool:
        may = self._requester.may_wait()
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

    def give_up(self, error: Exception) -> None:
        """Fail, unless a demotion has sent the renewal to the next leader meanwhile."""
        if self.hold.retry is not None:
            self.hold.retry = None
            self.failed(error)


class Renewals:
    """Renews leases on the leader. `when_confirmed` is `Reads.confirm`."""

    def __init__(
        self, leases: Leases, member: Certainty, when_confirmed: Callable[[Run, Fail], None]
    ) -> None:
        self._leases = leases
        self._member = member
        self._when_confirmed = when_confirmed

    @property
    def is_primary(self) -> bool:
        return self._leases.lessor.is_primary

    def renew(self, lease_id: int, requester: Requester) -> None:
        """Renew a lease, and tell the requester the outcome."""
        if self._member.is_certain:
            self._try(lease_id, requester)
        elif requester.may_renew(lease_id):
            self._confirm(lease_id, self._waiting(lease_id, requester), is_applied=False)

    def renew_without_waiting(self, lease_id: int) -> int:
        """Renew a lease and return its TTL, or do nothing and return 0 if a case of the table might apply."""
        if not self._member.is_certain or self._leases.may_be_revoked(lease_id):
            return 0
        ttl = self._leases.lessor.renew(lease_id)
        return 0 if isinstance(ttl, NotRenewed) else ttl

    def _try(
        self, lease_id: int, requester: Requester, is_applied: bool = False, is_confirmed: bool = False
    ) -> None:
        """Make one attempt. The last two say which waits the renewal has behind it."""
        if not requester.may_renew(lease_id):
            return
        lessor, unapplied = self._leases.lessor, self._leases.unapplied
        if not is_applied and self._leases.may_be_revoked(lease_id):
            self._apply(lease_id, self._waiting(lease_id, requester), is_confirmed)
            return
        ttl = lessor.renew(lease_id)
        if not isinstance(ttl, NotRenewed):
            requester.renewed(lease_id, ttl)
        elif ttl is NotRenewed.NOT_PRIMARY:
            requester.not_primary(lease_id, partial(self.renew, lease_id, requester))
        elif ttl is not NotRenewed.UNKNOWN:
            self._propose(lease_id, self._waiting(lease_id, requester), ttl)
        elif granted := unapplied.granted_ttl(lease_id):
            requester.renewed(lease_id, granted)  # its time begins only when the grant is applied
        elif not is_applied and unapplied.last_change(lease_id):
            self._apply(lease_id, self._waiting(lease_id, requester), is_confirmed)
        elif not is_confirmed:
            self._confirm(lease_id, self._waiting(lease_id, requester), is_applied)
        else:
            requester.renewed(lease_id, 0)

    # The waits. A demotion ends the first two through `Hold.retry`, because the log here may hang for good.

    def _waiting(self, lease_id: int, requester: Requester) -> _Waiting:
        """Count a renewal that has to wait, and hold the other leases until it has an outcome."""
        if isinstance(requester, _Waiting) and not requester.hold.is_over:
            return requester
        self._leases.lessor.extend(lease_id)
        return _Waiting(self._leases, requester)

    def _confirm(self, lease_id: int, waiting: _Waiting, is_applied: bool) -> None:
        """Try again once a quorum has confirmed that this member leads."""
        waiting.hold.retry = partial(self._try, lease_id, waiting, is_applied, is_confirmed=True)
        self._when_confirmed(waiting.hold.resume, waiting.give_up)

    def _apply(self, lease_id: int, waiting: _Waiting, is_confirmed: bool) -> None:
        """Try again once the entries of this lease are applied."""
        if not waiting.may_wait():
            return
        waiting.hold.retry = partial(self._try, lease_id, waiting, is_applied=True, is_confirmed=is_confirmed)
        self._leases.when_changed(lease_id, waiting.hold.resume, waiting.give_up)

    def _propose(self, lease_id: int, waiting: _Waiting, obstacle: NotRenewed) -> None:
        """Try again once the expired lease is revoked, or its checkpoint is cleared."""
        if not waiting.may_wait():
            return
        retry, fail = partial(self.renew, lease_id, waiting), waiting.failed
        if obstacle is NotRenewed.EXPIRED:
            self._leases.when_ended(lease_id, retry, fail)
        else:
            checkpointer = self._leases.checkpointer
            checkpointer.take_back(lease_id, lambda error: retry() if error is None else fail(error))
