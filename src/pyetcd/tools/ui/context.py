"""The state that all actions of one run share."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from threading import Lock
from typing import NamedTuple, Protocol

from pyetcd import explore
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import EtcdError
from pyetcd.explore.observing.facts import Observed
from pyetcd.explore.reverting import Archived
from pyetcd.explore.undoing import ArchivedChanges


class Recent[T]:
    """An answer or an error that all tabs share, so that more tabs do not mean more load on the cluster."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._outcome: T | EtcdError | None = None
        self._at = 0.0

    def get(self, ask: Callable[[], T], seconds: float) -> T:
        """Return an answer that had arrived at most `seconds` before this call."""
        oldest = time.monotonic() - seconds
        with self._lock:
            if self._outcome is None or self._at < oldest:
                try:
                    self._outcome = ask()
                except EtcdError as error:
                    self._outcome = error
                self._at = time.monotonic()
            if isinstance(self._outcome, EtcdError):
                raise self._outcome
            return self._outcome


class Lookups(Protocol):
    """Asks an archive who put a value or, for None, deleted a key. `note` says what it could not tell."""

    @property
    def is_open(self) -> bool: ...
    @property
    def note(self) -> str: ...
    def of(self, revision: int, key: bytes, value: bytes | None) -> dict[str, str]: ...


class Planned(NamedTuple):
    """A plan of Undo, and the `phrase` that the user must type to confirm it, if any."""

    plan: explore.RevertPlan
    phrase: str


@dataclass(slots=True)
class Context:
    """Actions run in several threads, so they replace a field's value and never change it in place."""

    client: Client
    monitor: explore.Monitor
    may_write: bool
    compared: dict[str, list[explore.Change]] = field(default_factory=dict)  # the latest import, by plan ID
    archived: Archived | None = None  # serves the revisions that the cluster has compacted
    archived_changes: ArchivedChanges | None = None  # and their changes
    lookups: Callable[[], Lookups] | None = None
    undos: dict[str, Planned] = field(default_factory=dict)  # the latest, by plan ID
    is_root: bool | None = None  # as last asked; asking adds an entry to the cluster's log
    has_archive: bool = False  # a flag names one, or a member keeps one
    variables: dict[str, str] = field(default_factory=dict)  # for the commands of cures
    thorough: Observed | None = None  # the latest examination with hashes
    observed: Recent[Observed] = field(default_factory=Recent)
    reports: Recent[object] = field(default_factory=Recent)
