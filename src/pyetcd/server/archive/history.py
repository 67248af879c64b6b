"""Lists what each revision has changed, and when.

The entries do not tell that: a deletion names a range, a transaction has two branches, and a lease takes its
keys with it. So the archive is replayed, and the changes are read from the rebuilt database.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from itertools import groupby
from typing import NamedTuple

from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.server.archive.batches import Moment
from pyetcd.server.archive.catalog import Catalog, RestorePoint, Window
from pyetcd.server.archive.errors import ArchiveError, Unusable
from pyetcd.server.archive.replay import replay_from, scratch_database
from pyetcd.store.storage import schema
from pyetcd.store.storage.backend import Backend


class Changes(NamedTuple):
    """The keys that one revision has put and deleted."""

    revision: int
    unix_ms: int
    put: list[bytes]
    deleted: list[bytes]


class Gap(NamedTuple):
    """The archive lacks the changes between two moments. Without an `end`, it lacks all later ones."""

    start: Moment
    end: Moment | None


class History:
    """Calls `show` for each revision that changed a key under `prefix`, and for each gap, oldest first."""

    def __init__(
        self, catalog: Catalog, prefix: bytes, since_ms: int, show: Callable[[Changes | Gap], None]
    ) -> None:
        self._catalog = catalog
        self._prefix = prefix
        self._since_ms = since_ms
        self._show = show
        self._shown_until: Moment | None = None  # nothing up to this moment is shown again

    def run(self) -> None:
        """Replay the timeline into a temporary database, and show its changes. Raises ArchiveError."""
        with scratch_database() as path:
            while True:
                try:
                    return self._run(path)
                except Unusable:
                    continue  # the catalog has dropped the object

    def _run(self, path: str) -> None:
        windows = self._catalog.windows()
        if not windows:
            refusal = "the archive has no complete base, so its changes cannot be listed"
            raise ArchiveError("\n".join([refusal, *self._catalog.problems]))
        for window in windows:
            if self._shown_until is None or window.end.entry > self._shown_until.entry:
                self._replay_window(window, path)
        if self._catalog.may_go_beyond(windows[-1]):
            self._show(Gap(windows[-1].end, None))

    def _replay_window(self, window: Window, path: str) -> None:
        """Show the gap before a window, and replay it from the last base that skips no wanted change."""
        passed = self._shown_until
        if passed and passed.revision < window.start.revision and window.start.unix_ms >= self._since_ms:
            self._show(Gap(passed, window.start))
            self._shown_until = window.start
        if window.end.unix_ms >= self._since_ms:
            base = window.bases[0]
            for later in window.bases:
                if later.moment.unix_ms < self._since_ms or (passed and later.moment.entry <= passed.entry):
                    base = later
            target = RestorePoint(window, window.end.entry, window.end.revision)
            replay_from(base, target, path, partial(self._show_batch, base.moment))
        self._shown_until = window.end

    def _show_batch(self, base: Moment, backend: Backend, moment: Moment) -> None:
        """Show the revisions up to `moment` that are wanted and have not been shown."""
        passed = max(base, self._shown_until or base)
        if moment.revision > passed.revision and moment.unix_ms >= self._since_ms:
            rows = backend.scan(schema.KEY, schema.revision_key(passed.revision + 1))
            for revision, group in groupby(rows, _revision_of):
                self._show_revision(revision, moment.unix_ms, group)
        self._shown_until = max(passed, moment)

    def _show_revision(self, revision: int, unix_ms: int, rows: Iterable[tuple[bytes, bytes]]) -> None:
        changes = Changes(revision, unix_ms, put=[], deleted=[])
        for revision_key, record in rows:
            key = KeyValue.FromString(record).key
            _, _, is_tombstone = schema.parse_revision_key(revision_key)
            if not key.startswith(self._prefix):
                continue
            if is_tombstone:
                changes.deleted.append(key)
            else:
                changes.put.append(key)
        if changes.put or changes.deleted:
            self._show(changes)


def _revision_of(row: tuple[bytes, bytes]) -> int:
    revision_key, _ = row
    revision, _, _ = schema.parse_revision_key(revision_key)
    return revision
