"""Counts why calls have waited or were refused. `server.api.telemetry.refusals` exports and logs that."""

from __future__ import annotations

from pyetcd._native import Meta


class Reasons:
    """Reasons are fixed texts, so clients cannot make the table grow."""

    def __init__(self) -> None:
        self._rows: dict[str, tuple[str, int, str]] = {}

    def note(self, reason: str, meta: Meta | None) -> None:
        row = self._rows.get(reason)
        self._rows[reason] = (reason, 1 if row is None else row[1] + 1, "" if meta is None else meta.peer)

    def rows(self) -> list[tuple[str, int, str]]:
        """Each reason with its count and the address of the latest client, as the wire gives its own."""
        return list(self._rows.values())


class FlowReasons:
    def __init__(self) -> None:
        self.waits = Reasons()
        self.refusals = Reasons()
