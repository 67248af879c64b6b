"""Logs and counts the failures that are our own fault: exceptions in handlers, and panics of the wire."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd._native import FAILURES
from pyetcd.base import logs
from pyetcd.base.metrics import Registry

_log = logs.get("api")


class Failures:
    """The failures of one process's ports."""

    def __init__(self) -> None:
        self.count = 0

    def export(self, registry: Registry, with_peers: Callable[[], int] = lambda: 0) -> None:
        text = "Unexpected exceptions and panics while serving clients and peers."
        registry.counter("pyetcd_internal_errors_total", text).read = lambda: self.count + with_peers()

    def note(self, error: BaseException) -> None:
        self.count += 1
        _log.warn("request handler failed", {"error": repr(error)}, exc=error)

    def note_panic(self, text: bytes) -> None:
        """Report the wire's PANICKED event."""
        self.count += 1
        _log.error(
            "internal error in the network code; please report it", {"error": text.decode(errors="replace")}
        )

    def contain(self, work: Callable[[], object]) -> None:
        """Run work whose failure must not cost other calls their answers."""
        try:
            work()
        except FAILURES as error:
            self.note(error)
