"""Lists what each revision has changed, when, and who asked for it.

The entries alone do not tell that: a deletion names a range, a transaction has two branches, and a lease
takes its keys with it. So the archive is replayed, and the changes are read from the rebuilt database. For a
few keys, `skimming` usually spares that.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from pyetcd.proto.key_ranges import prefix_end
from pyetcd.proto.rpc_pb2 import RangeRequest, RangeResponse
from pyetcd.server.archive.batches import Moment
from pyetcd.server.archive.catalog import Catalog, RestorePoint, Window, described, find
from pyetcd.server.archive.errors import ArchiveError, Unusable
from pyetcd.server.archive.fetching import Advance, Fetch
from pyetcd.server.archive.layout import Base
from pyetcd.server.archive.replay import ArchiveReplay, Wish, replay_from, scratch_database
from pyetcd.server.archive.skimming import KEYS_MAX, Changes, Skim, is_elsewhere
from pyetcd.server.archive.writes import write_in
from pyetcd.store.mvcc.answer import Answer, finish
from pyetcd.store.mvcc.store import Store

SLICE_CHANGES: Final = 1000


class Gap(NamedTuple):
    """The archive lacks the changes between two moments. Without an `end`, it lacks all later ones."""

    start: Moment
    end: Moment | None


class History:
    """Calls `show` for each revision that changed a key under `prefix`, and for each gap, oldest first."""

    def __init__(
        self,
        catalog: Catalog,
        prefix: bytes,
        since_ms: int,
        show: Callable[[Changes | Gap], None],
        advance: Advance,
    ) -> None:
        self._catalog = catalog
        self._prefix = prefix
        self._since_ms = since_ms
        self._show = show
        self._advance = advance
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
            if self._shown_until is None or window.end > self._shown_until:
                self._show_window(window, path)
        if self._catalog.may_go_beyond(windows[-1]):
            self._show(Gap(windows[-1].end, None))

    def _show_window(self, window: Window, path: str) -> None:
        """Show the gap before a window, and its changes."""
        passed = self._shown_until
        if passed and passed.revision < window.start.revision and window.start.unix_ms >= self._since_ms:
            self._show(Gap(passed, window.start))
            self._shown_until = window.start
        if window.end.unix_ms >= self._since_ms:
            target = RestorePoint(window, window.end.entry, window.end.revision)
            if not (self._prefix and self._skim(target, path)):
                wish = Wish(changed=self._show_entry)
                replay_from(self._base_in(window), target, path, wish, lambda replay: None, self._advance)
        self._shown_until = window.end

    def _base_in(self, window: Window) -> Base:
        """Return the last base that skips no wanted change."""
        base, passed = window.bases[0], self._shown_until
        for later in window.bases:
            if later.moment.unix_ms < self._since_ms or (passed and later.moment.revision <= passed.revision):
                base = later
        return base

    def _skim(self, target: RestorePoint, path: str) -> bool:
        """Show the changes that need no replay, and return whether those were all."""
        base = self._base_in(target.window)
        start = RestorePoint(target.window, base.moment.entry, base.moment.revision)
        leases = replay_from(base, start, path, Wish(), self._leases_in, self._advance)
        if len(leases) > KEYS_MAX:
            return False
        skim = Skim(base, self._prefix, leases)
        without_parts = base._replace(size=0)  # they have been read
        fetch = Fetch(target, without_parts, self._advance, with_empty=False)
        for changes in skim.changes(fetch.segments()):
            if self._is_wanted(changes.moment):
                self._show_changes(changes)
        self._shown_until = max(skim.reached, self._shown_until or skim.reached)
        return skim.reached.revision == target.revision

    def _leases_in(self, replay: ArchiveReplay) -> dict[bytes, int]:
        request = RangeRequest(key=self._prefix, range_end=prefix_end(self._prefix), limit=KEYS_MAX + 1)
        work = replay.store.range(request)
        answer = work if isinstance(work, Answer) else finish(work)
        return {kv.key: kv.lease for kv in RangeResponse.FromString(b"".join(answer.body)).kvs}

    def _is_wanted(self, moment: Moment) -> bool:
        passed = self._shown_until
        return moment.unix_ms >= self._since_ms and (passed is None or moment.revision > passed.revision)

    def _show_entry(self, store: Store, entry: bytes, moment: Moment, earliest_ms: int) -> None:
        if self._is_wanted(moment) and (
            changes := changes_made(store, entry, moment, earliest_ms, self._prefix)
        ):
            self._show_changes(changes)

    def _show_changes(self, changes: Changes) -> None:
        self._show(changes)
        self._shown_until = changes.moment


def replay_changes(
    catalog: Catalog,
    prefix: bytes,
    revisions: range,
    note: Callable[[Store, Changes], None],
    advance: Advance,
) -> None:
    """Call `note` with the changes of each of the `revisions` under a prefix, and the store just after it.

    Raises ArchiveError unless the archive has all of the revisions.
    """

    def changed(store: Store, entry: bytes, moment: Moment, earliest_ms: int) -> None:
        if moment.revision in revisions and (
            changes := changes_made(store, entry, moment, earliest_ms, prefix)
        ):
            note(store, changes)

    target = find([catalog], revisions.stop - 1)
    window = target.window
    if window.start.revision >= revisions.start:
        raise ArchiveError(
            f"the archive has all changes only after {described(window.start)}, "
            f"but this needs those after revision {revisions.start - 1}"
        )
    base = RestorePoint(window, target.entry, revisions.start - 1).base()
    with scratch_database() as path:
        replay_from(base, target, path, Wish(changed=changed), lambda replay: None, advance)


def changes_made(
    store: Store, entry: bytes, moment: Moment, earliest_ms: int, prefix: bytes
) -> Changes | None:
    """Return what the entry that has made a store's latest revision did under a prefix, if anything."""
    if is_elsewhere(entry, prefix):
        return None
    finish(store.settle())  # until then, a large deletion has no events
    put: list[bytes] = []
    deleted: list[bytes] = []
    events = store.events(moment.revision)
    while events.next_revision <= moment.revision:
        for change in events.read(moment.revision, SLICE_CHANGES):
            if change.key.startswith(prefix):
                (deleted if change.deleted else put).append(change.key)
    write = write_in(entry) if put or deleted else None
    return write and Changes(moment, earliest_ms, write.author, put, deleted)
