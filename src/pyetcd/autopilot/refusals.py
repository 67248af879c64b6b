"""Shows in the metrics which writes the gate refuses now, and since when."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.metrics import Registry

QUIET_SECONDS = 300.0  # without another refused write, after which a refusal is over


class Refusals:
    def __init__(self, unix: Callable[[], float]) -> None:
        self._unix = unix
        self.known: dict[tuple[str, str], tuple[float, float, Callable[[], bool]]] = {}

    def note(self, reason: str, prefix: str, lasts: Callable[[], bool]) -> None:
        """`lasts` tells whether the cause is still there."""
        now = self._unix()
        self.known[prefix, reason] = self.current().get((prefix, reason), now), now, lasts

    def current(self) -> dict[tuple[str, str], float]:
        """Return the Unix time of each refusal's beginning, by prefix and reason, the oldest first."""
        for key, (_, latest, lasts) in list(self.known.items()):
            if self._unix() - latest > QUIET_SECONDS or not lasts():
                del self.known[key]
        return {key: since for key, (since, _, _) in self.known.items()}

    def export(self, registry: Registry) -> None:
        end, text = "refused_since_timestamp_seconds", "Unix time since which some writes are refused."
        public = registry.rows(f"pyetcd_writes_{end}", "gauge", text, ("reason",))
        public.rows = lambda: {(reason,): at for (_, reason), at in reversed(self.current().items())}.items()
        private = registry.rows(f"pyetcd_prefix_{end}", "gauge", text, ("prefix", "reason"))
        private.rows, private.is_private = lambda: self.current().items(), True
