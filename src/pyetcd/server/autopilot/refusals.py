"""Shows in the metrics which writes the gate refuses now, and since when."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.base.metrics import Registry

QUIET_SECONDS = 300.0  # without another refused write, after which a refusal is over


class Refusals:
    """The current refusals, by prefix and reason."""

    def __init__(self, unix: Callable[[], float]) -> None:
        self._unix = unix
        # The times of the first and the latest refused write, and the `lasts` of `note`.
        self.known: dict[tuple[str, str], tuple[float, float, Callable[[], bool]]] = {}

    def note(self, reason: str, prefix: str, lasts: Callable[[], bool]) -> None:
        """Record a refused write. `lasts` returns whether the cause is still there."""
        now = self._unix()
        since = self.current().get((prefix, reason), now)
        self.known[prefix, reason] = (since, now, lasts)

    def current(self) -> dict[tuple[str, str], float]:
        """Return the Unix time of each refusal's beginning, by prefix and reason, the oldest first."""
        for key, (_, latest, lasts) in list(self.known.items()):
            if self._unix() - latest > QUIET_SECONDS or not lasts():
                del self.known[key]
        return {key: since for key, (since, _, _) in self.known.items()}

    def export(self, registry: Registry) -> None:
        """Register two gauges: a public one by reason, and a private one that names the prefixes too."""
        text = "Unix time since which some writes are refused."
        public = registry.rows("pyetcd_writes_refused_since_timestamp_seconds", "gauge", text, ("reason",))
        public.rows = lambda: self._oldest_by_reason().items()
        private = registry.rows(
            "pyetcd_prefix_refused_since_timestamp_seconds", "gauge", text, ("prefix", "reason")
        )
        private.rows = lambda: self.current().items()
        private.is_private = True

    def _oldest_by_reason(self) -> dict[tuple[str], float]:
        return {(reason,): since for (_, reason), since in reversed(self.current().items())}
