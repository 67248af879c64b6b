"""Reports how a member sees the archive: in `/health?verbose`, in metrics and in the log."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Final

from pyetcd.base import logs
from pyetcd.base.metrics import Registry
from pyetcd.member.member import Member
from pyetcd.server.archive.backlog import Backlog
from pyetcd.server.archive.batches import Moment
from pyetcd.server.archive.errors import ArchiveError, Unavailable
from pyetcd.server.archive.times import shown
from pyetcd.server.archive.tips import Tip

STALLED_INTERVALS: Final = 5  # the archive has stalled if its tip stands still for these plus the seconds
STALLED_SECONDS: Final = 10.0
REPEAT_SECONDS: Final = 60.0  # between log lines about one lasting failure

_NOTHING: Final = Moment(0, 0, 0)
_log = logs.get("archive")


class ArchiveStatus:
    """Tracks the archive's progress and failures on one member.

    Failures are kept by activity (log, base, expiry and so on), so one's success hides no other's.
    """

    def __init__(
        self,
        member: Member,
        backlog: Backlog,
        registry: Registry,
        clock: Callable[[], float],
        unix: Callable[[], float],
    ) -> None:
        self.gaps = 0
        self._member = member
        self._config = member.config.archive
        location = self._config.location
        self._location = location if "://" in location else os.path.abspath(location)
        self._backlog = backlog
        self._clock = clock
        self._unix = unix
        self._tip: Tip | None = None
        self._end = _NOTHING
        self._base_ms = 0
        self._was_inspected = False
        self._started = unix()
        self._moved_at = clock()
        self._failing: dict[str, float] = {}  # when each failing activity was last logged
        self._errors = 0
        self._last_error = ""
        self._last_error_ms = 0
        self._last_error_may_pass = False
        self._register(registry)

    def _register(self, registry: Registry) -> None:
        families: dict[str, tuple[str, Callable[[], float]]] = {
            "is_writer": ("1 if this member wrote the newest segment.", lambda: int(self._is_writer())),
            "healthy": ("1 if the archive restores and nothing fails.", lambda: int(self._is_healthy())),
            "revision": ("The newest archived revision.", lambda: self._end.revision),
            "behind_revisions": ("Revisions that are applied but not archived.", self._behind_revisions),
            "behind_seconds": ("Age of the newest archived moment.", self._behind_seconds),
            "pending_bytes": ("Memory held for the archive.", lambda: self._backlog.size_bytes),
            "next_base_timestamp_seconds": ("When a base is due.", lambda: self._next_base_ms() / 1000),
            "last_error_timestamp_seconds": ("Time of the last error.", lambda: self._last_error_ms / 1000),
            "errors_total": ("Failed attempts to use the archive.", lambda: self._errors),
            "gaps_total": ("Gaps after which this member resumed the archive.", lambda: self.gaps),
        }
        for name, (text, read) in families.items():
            metric = f"pyetcd_archive_{name}"
            if name.endswith("_total"):
                registry.counter(metric, text)
            else:
                registry.gauge(metric, text)
            registry.bind({metric: read})

    def moved(self, tip: Tip | None) -> None:
        """Record a new tip, or that the cluster has no timeline."""
        self._moved_at = self._clock()
        if tip is None:
            end = _NOTHING
            base_ms = 0
        else:
            end = tip.segment.end
            base_ms = tip.segment.base_ms
        if base_ms and base_ms != self._base_ms:  # whichever member has made it
            self.succeeded("base")
        self._tip = tip
        self._end = end
        self._base_ms = base_ms
        if not self._is_writer():
            self._failing.pop("expiry", None)
            self._failing.pop("inspection", None)

    def inspected(self) -> None:
        """Record that a step of reading back has succeeded."""
        self._was_inspected = True
        self.succeeded("inspection")

    def failed(self, activity: str, error: Exception) -> None:
        """Count a failure, and log it unless the activity's last one was logged within a minute."""
        self._errors += 1
        if isinstance(error, ArchiveError):
            self._last_error = str(error)
            unexpected = None
        else:
            self._last_error = repr(error)
            unexpected = error
        self._last_error_ms = int(self._unix() * 1000)
        self._last_error_may_pass = isinstance(error, Unavailable)
        if activity not in self._failing or self._clock() >= self._failing[activity] + REPEAT_SECONDS:
            self._failing[activity] = self._clock()
            fields = {"activity": activity, "error": self._last_error}
            _log.warn("failed to archive; will try again", fields, exc=unexpected)

    def succeeded(self, activity: str) -> None:
        if self._failing.pop(activity, None) is not None:
            _log.info("the archive works again", {"activity": activity})

    def report(self) -> dict[str, object]:
        return {
            "member": f"{self._member.id:x}",
            "state": self._state(),
            "healthy": self._is_healthy(),
            "place": self._location,
            "timeline": self._tip.timeline.name if self._tip else "",
            "writer": self._tip.segment.member if self._tip else "",
            "revision": self._end.revision,
            "archived_until": shown(self._end.unix_ms) if self._tip else "",
            "behind_revisions": self._behind_revisions(),
            "behind_seconds": self._behind_seconds(),
            "pending_bytes": self._backlog.size_bytes,
            "last_base": shown(self._base_ms) if self._base_ms else "",
            "next_base": shown(self._next_base_ms()),
            "gaps": self.gaps,
            "last_error": self._last_error,
            "last_error_time": shown(self._last_error_ms) if self._last_error else "",
            "last_error_may_pass": self._last_error_may_pass,
        }

    def _state(self) -> str:
        if self._failing:
            return "failing"
        patience = STALLED_INTERVALS * self._config.interval_seconds + STALLED_SECONDS
        if self._clock() > self._moved_at + patience:
            return "stalled"
        if not self._base_ms or (self._is_writer() and not self._was_inspected):
            return "starting"
        if self._is_writer():
            return "archiving"
        return "standby"

    def _is_healthy(self) -> bool:
        return self._state() in ("archiving", "standby")

    def _is_writer(self) -> bool:
        return self._tip is not None and self._tip.segment.member == f"{self._member.id:x}"

    def _behind_revisions(self) -> int:
        return self._member.store.revision - self._end.revision

    def _behind_seconds(self) -> float:
        archived_until = self._end.unix_ms / 1000 or self._started
        return round(max(self._unix() - archived_until, 0.0), 3)

    def _next_base_ms(self) -> int:
        if not self._base_ms:
            return int(self._unix() * 1000)
        return self._base_ms + int(self._config.base_interval_seconds * 1000)
