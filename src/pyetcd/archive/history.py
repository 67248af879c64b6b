"""Lists what each revision has changed, and when.

The entries do not tell that: a deletion names a range, a transaction has two branches, and a lease takes its
keys with it. So the archive is replayed, and the changes are read from the rebuilt database.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import groupby
from typing import NamedTuple

from pyetcd.archive.batches import Moment
from pyetcd.archive.catalog import Catalog, RestorePoint, Window
from pyetcd.archive.errors import ArchiveError, Damaged
from pyetcd.archive.replay import replay_from, scratch_database
from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.storage import schema
from pyetcd.storage.backend import Backend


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
        self._passed: Moment | None = None  # nothing up to this moment is shown again

    def run(self) -> None:
        with scratch_database() as path:
            while True:
                try:
                    return self._run(path)
                except Damaged:
                    continue  # the catalog has dropped the object

    def _run(self, path: str) -> None:
        windows = self._catalog.windows()
        if not windows:
            raise ArchiveError("the archive has no complete base, so its changes cannot be listed")
        for window in windows:
            if self._passed is None or window.end.entry > self._passed.entry:
                self._follow(window, path)
        if self._catalog.may_go_beyond(windows[-1]):
            self._show(Gap(windows[-1].end, None))

    def _follow(self, window: Window, path: str) -> None:
        passed = self._passed
        if passed and passed.revision < window.start.revision and window.start.unix_ms >= self._since_ms:
            self._show(Gap(passed, window.start))
            self._passed = window.start
        if window.end.unix_ms >= self._since_ms:
            base = window.bases[0]
            for later in window.bases:
                if later.moment.unix_ms < self._since_ms or (passed and later.moment.entry <= passed.entry):
                    base = later
            target = RestorePoint(window, window.end.entry, window.end.revision)
            replay_from(base, target, path, partial(self._applied, base.moment))
        self._passed = window.end

    def _applied(self, base: Moment, backend: Backend, moment: Moment) -> None:
        passed = max(base, self._passed or base)
        if moment.revision > passed.revision and moment.unix_ms >= self._since_ms:
            rows = backend.scan(schema.KEY, schema.revision_key(passed.revision + 1))
            for revision, group in groupby(rows, lambda row: schema.parse_revision_key(row[0])[0]):
                changes = Changes(revision, moment.unix_ms, [], [])
                for position, record in group:
                    key, (_, _, is_deleted) = (
                        KeyValue.FromString(record).key,
                        schema.parse_revision_key(position),
                    )
                    if key.startswith(self._prefix):
                        (changes.deleted if is_deleted else changes.put).append(key)
                if changes.put or changes.deleted:
                    self._show(changes)
        self._passed = max(passed, moment)
