"""Holds the calls that require a leader during an election, instead of refusing them.

No handler sees a held call. When a leader is known, or none is expected any more, the calls go on in their
order, and `admission` admits or refuses them as usual. The wire cancels one whose deadline passes.
"""

from __future__ import annotations

from typing import Final

from pyetcd._native import Meta
from pyetcd.member.client_requests.token_waits import Fail, Run
from pyetcd.member.leasing.leases import Leases
from pyetcd.member.member import Member
from pyetcd.server.api.admission import requires_leader
from pyetcd.server.port.dispatch import Defer

HELD_MAX: Final = 2000  # further calls are not held; these all go on in one turn


class LeaderWaits:
    """Makes calls wait for a leader, and then for their token (`token_waits`)."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._is_enabled = member.config.feature("SeamlessFailover")
        self._held: list[tuple[Meta, Run, Fail]] = []

    def deferring(self) -> Defer | None:
        """Return the check that may make a call wait now, if there is one."""
        member = self._member
        if self._held or (self._is_enabled and member.stranding.expects_leader):
            return self._defer
        return self._waits_for_token if member.auth.enabled else None

    def release(self) -> None:
        """Let the held calls go on, unless a leader is still expected."""
        if not self._held or self._member.stranding.expects_leader:
            return
        held, self._held = self._held, []
        self._member.pause_guard.leader_found()
        for meta, run, fail in held:
            if not self._waits_for_token(meta, run, fail):
                run()

    def _defer(self, meta: Meta, run: Run, fail: Fail) -> bool:
        if requires_leader(meta) and len(self._held) < HELD_MAX:
            self._held.append((meta, run, fail))
            return True
        return self._waits_for_token(meta, run, fail)

    def _waits_for_token(self, meta: Meta, run: Run, fail: Fail) -> bool:
        member = self._member
        if not member.auth.enabled:
            return False
        if not self._is_ahead_of_leader(meta):
            return member.token_waits.defer(meta, run, fail)
        holding = _Holding(member.leases, run, fail)
        is_waiting = member.token_waits.defer(meta, holding.run, holding.fail)
        if not is_waiting:
            holding.release()
        return is_waiting

    def _is_ahead_of_leader(self, meta: Meta) -> bool:
        """Return whether this member leads, and has committed the call's login without applying it."""
        member = self._member
        if member.leases.is_applied or not member.leases.lessor.is_primary:
            return False
        return member.applied_index < member.identity.awaited_index(meta) <= member.committed_index


class _Holding:
    """A call that waits because the leader lags. It may bring renewals, so no lease ends meanwhile."""

    def __init__(self, leases: Leases, run: Run, fail: Fail) -> None:
        self._leases = leases
        self._hold = leases.hold()
        self._run = run
        self._fail = fail

    def run(self) -> None:
        self._run()
        self.release()

    def fail(self, error: Exception) -> None:
        self._fail(error)
        self.release()

    def release(self) -> None:
        self._leases.release(self._hold)
