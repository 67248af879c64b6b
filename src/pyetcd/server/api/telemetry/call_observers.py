"""Lists the parts that observe finished calls: request stats, tracing, the debug pages and the audit log."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from pyetcd.member.member import Member
from pyetcd.server.api.rpcs import METHODS
from pyetcd.server.api.telemetry.request_stats import EVERY_CALL_SECONDS, RequestStats
from pyetcd.server.port.dispatch import (
    Body,
    Event,
    OnSlow,
)

if TYPE_CHECKING:
    from pyetcd.server.api.telemetry.audit import Audit, AuditLines
    from pyetcd.server.api.telemetry.recent_requests import RecentRequests
    from pyetcd.server.api.telemetry.tracing import StreamCalls, Tracing


class CallObservers:
    """The wire reports a unary call to `unary_ended` only if it took `slow_seconds` or longer."""

    def __init__(
        self,
        member: Member,
        tracing: Tracing | None,
        audit_lines: AuditLines | None,
        clock: Callable[[], float],
    ) -> None:
        stats = RequestStats(METHODS, member.config.warning_unary_request_duration_seconds)
        self.slow_seconds = stats.slow_seconds
        self.spans: StreamCalls | None = None
        self.recent: RecentRequests | None = None
        self.audit: Audit | None = None
        self._unary: list[OnSlow] = [stats.note]
        if tracing is not None:
            from pyetcd.server.api.telemetry.tracing import StreamCalls, UnaryCalls

            self.spans = StreamCalls(tracing, clock)
            self.slow_seconds = EVERY_CALL_SECONDS
            self._unary.append(UnaryCalls(tracing, METHODS).note)
        if member.config.logging.level == "debug":  # at this level `stats` already asks for every call
            from pyetcd.server.api.telemetry.recent_requests import RecentRequests

            self.recent = RecentRequests(METHODS)
            self._unary.append(self.recent.note)
        if audit_lines is not None:
            from pyetcd.server.api.telemetry import audit

            self.audit = audit.Audit(METHODS, audit_lines, clock)
            self.slow_seconds = EVERY_CALL_SECONDS
            self._unary.append(self.audit.note)

    def unary_ended(self, event: Event, body: Body | None, seconds: float, code: int, message: str) -> None:
        for note in self._unary:
            note(event, body, seconds, code, message)

    def stream_ended(self, call: int, code: int, message: str) -> None:
        for observer in (self.audit, self.spans):
            if observer is not None:
                observer.ended(call, code, message)
