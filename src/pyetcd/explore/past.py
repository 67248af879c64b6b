"""Reads the revisions of a key, newest first, as far back as the server keeps them.

Each revision is fetched on demand, with a Range at the revision just before its successor. That costs the
server one index lookup.

A Range cannot tell when a key was deleted. That requires a watch from the oldest revision, which makes the
server scan its whole history (Go etcd loads it all into memory and blocks writes meanwhile). So the watch
starts only after a generation of the key has been read back to its creation, and only if older history
exists. It requests deletions only.

Memory use is bounded by two values and the revisions of DELETIONS_MAX deletions.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass

from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import Compacted
from pyetcd.client.results import KeyValue
from pyetcd.explore.replay import events_between

DELETIONS_MAX = 100_000  # held in memory at a time


@dataclass(frozen=True, slots=True)
class Revision:
    """One change of the key.

    `kv` is the new state, or None for a deletion. `before` is the previous state, or None if the key did not
    exist or that state is compacted. `cut` is true in the latter case.
    """

    number: int
    kv: KeyValue | None
    before: KeyValue | None
    cut: bool

    @property
    def change(self) -> str:
        if self.kv is None:
            return "delete"
        return "create" if self.kv.version == 1 else "put"


def history(client: Client, key: bytes, *, before: int = 0) -> Iterator[Revision]:
    """Yield a key's changes, newest first. With `before`, yield only those before that revision."""
    return Past(client, key).revisions(before)


class NeedsScan(Exception):
    """Only a scan of the server's whole history can show whether the key has earlier revisions."""


class Past:
    """The history of one key. Without `may_scan`, `revisions` raises NeedsScan instead of watching."""

    def __init__(
        self, client: Client, key: bytes, *, serializable: bool = False, may_scan: bool = True
    ) -> None:
        self._client = client
        self._key = key
        self._serializable = serializable
        self._may_scan = may_scan
        self._head = 0
        # The latest ones not yet shown, ascending; loaded on demand.
        self._deletions: deque[int] | None = None
        self._are_all = False  # whether no earlier deletions exist
        self._compacted = 0

    def revisions(self, before: int = 0) -> Iterator[Revision]:
        answer = self._client.range(self._key, serializable=self._serializable)
        self._head = answer.revision
        number, kv, cut = self._head + 1, answer.first, False
        if 0 < before < number:
            number = before
            kv, cut = self._state_before(number)
        while not cut:
            number = self._deletion_before(number) if kv is None else kv.mod_revision
            if not number:
                return
            previous, cut = self._state_before(number)
            yield Revision(number, kv, previous, cut)
            kv = previous

    def compacted(self) -> int:
        """Return the oldest readable revision, or 0 if nothing is compacted. Call it after `revisions`."""
        if self._deletions is None:
            self._compacted = self._read_deletions(1, 1, deque(maxlen=1))
        return self._compacted

    def _state_before(self, revision: int) -> tuple[KeyValue | None, bool]:
        """Return the key as it was, and whether that state is compacted."""
        if revision == 1:
            return None, False
        try:
            return self._client.get(self._key, revision=revision - 1, serializable=self._serializable), False
        except Compacted:
            return None, True

    def _deletion_before(self, revision: int) -> int:
        """Return the revision of the key's last deletion before `revision`, or 0 if there is none."""
        while True:
            while self._deletions:
                found = self._deletions.pop()
                if found < revision:
                    return found
            if self._are_all:
                return 0
            self._find_deletions(revision)

    def _find_deletions(self, end: int) -> None:
        """Load the last DELETIONS_MAX deletions before revision `end`."""
        if not self._may_scan:
            raise NeedsScan
        self._deletions = deque(maxlen=DELETIONS_MAX)
        while compacted := self._read_deletions(max(1, self._compacted), end, self._deletions):
            self._deletions.clear()
            self._compacted = compacted
        self._are_all = len(self._deletions) < DELETIONS_MAX

    def _read_deletions(self, start: int, end: int, found: deque[int]) -> int:
        """Add the key's deletions in the revisions [start, end) to `found`.

        Return the compact revision if `start` is compacted, and otherwise 0.
        """
        last = min(max(start, end), self._head)
        try:
            for _, events in events_between(self._client, self._key, None, start, last, only="delete"):
                found.extend(event.revision for event in events if event.revision < end)
        except Compacted as error:
            return error.revision
        return 0
