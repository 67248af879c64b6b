"""Rebuilds a database from a base and the entries after it, with the code that members apply entries with.

Each entry must have the outcome that the archiving member has recorded, and each batch must end at that
member's revision. If outcomes are unknown in the batch in which the target lies, only the batch's end can
show a difference. Then its rest is applied too, but never committed. If an object turns out to be damaged or
cold, the rebuild starts again without it, from an older base if there is one.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import count
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

from google.protobuf.message import DecodeError

from pyetcd.config.features import FeatureGates
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.applying.outcomes import (
    SKIPPED,
    UNKNOWN,
    Outcomes,
    difference,
    has_new_revision,
    is_summary,
)
from pyetcd.member.applying.position import Position
from pyetcd.member.applying.state import Effect, NoRequest, ReplicatedState, decode
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.rpc_pb2 import RangeRequest, RangeResponse
from pyetcd.raft import Config, Entry, MemoryStorage, Node
from pyetcd.server.archive.batches import AppliedEntries, Moment
from pyetcd.server.archive.catalog import Catalog, RestorePoint, find, read_catalogs
from pyetcd.server.archive.errors import ArchiveError, Unusable
from pyetcd.server.archive.fetching import Advance, Fetch, Segment
from pyetcd.server.archive.layout import HASH_BYTES_PER_SECOND, Base, SegmentHeader
from pyetcd.server.archive.lineage import require_one_at_a_time
from pyetcd.server.archive.objects import open_objects
from pyetcd.store.auth.simple_tokens import SimpleTokens
from pyetcd.store.cluster.membership import Membership
from pyetcd.store.mvcc.answer import Answer, Job, Unfinished, finish
from pyetcd.store.mvcc.store import Store
from pyetcd.store.storage.backend import Backend, BackendFailed
from pyetcd.store.storage.bolt import DatabaseError
from pyetcd.store.storage.files import OsFiles

COMMIT_BYTES: Final = 1 << 20  # of entries
HASH_LAG_SEGMENTS: Final = 3  # a hash that is due begins after one segment, and may miss the next


class Wish(NamedTuple):
    """What to rebuild: the last state with a revision, the state at a time, or else the newest state."""

    revision: int | None = None
    unix_ms: int | None = None
    compares_hashes: bool = False
    # This gets each entry that has made a revision, with its batch's earliest time.
    changed: Callable[[Store, bytes, Moment, int], None] | None = None


class _Parts(NamedTuple):
    backend: Backend
    position: Position
    cluster: Membership
    node: Node


def _state(backend: Backend, base: Base, background: Callable[[Job[None]], None]) -> ReplicatedState:
    """Build a member's state machine on a base's database, with the settings that the base records."""
    config = ServerConfig(
        heartbeat_interval_ms=base.heartbeat_ms,
        election_timeout_ms=base.election_ms,
        features=FeatureGates({"LeaseCheckpointPersist": base.persists_checkpoints}),
        compaction_sleep_interval_seconds=1e-6,
    )
    chance = random.Random(0)
    cluster = Membership(backend, 0, 0)
    cluster.load()
    # The archive holds no changes of membership, so the node is never used.
    node = Node(Config(id=1, election_ticks=10, heartbeat_ticks=1, storage=MemoryStorage(), random=chance))
    parts = _Parts(backend, Position(backend), cluster, node)
    return ReplicatedState(parts, SimpleTokens(lambda: 0.0, chance, 1), config, lambda: 0.0, background)


class ArchiveReplay:
    """Applies entries to a base. `compared` lists the revisions at which the members' hashes matched."""

    def __init__(self, backend: Backend, target: RestorePoint, base: Base, wish: Wish) -> None:
        self.target = target
        self.compared: list[int] = []
        self.reached = base.moment
        self._rest: tuple[AppliedEntries, int] | None = None  # the last batch, and its last applied index
        self._uncompared: Sequence[int] = ()  # the newest hash up to the target, unless all are compared
        self._arrival: SegmentHeader | None = None  # the segment that makes the target's revision
        self._base = base
        self._jobs: list[Job[None]] = []
        self._backend = backend
        self._state = _state(backend, base, self._jobs.append)
        self._outcomes = Outcomes(self._state)
        self.store = self._state.store
        self._wish = wish

    async def run(self, segments: Iterable[Segment] | None = None) -> None:
        """Apply the segments up to the target. Call `check_rest` before trusting the result.

        The store may end one entry later, but that entry is never committed.
        """
        base = self._base
        wish = self._wish
        if segments is None:
            segments = Fetch(self.target, base, _ignore_progress, with_empty=wish.compares_hashes).segments()
        self.store.resume_compaction()
        self._check_revision(base.moment)
        uncommitted_bytes = 0
        for segment, batches in segments:
            if segment.origin != base.origin or segment.start.entry > self.reached.entry:
                name = self.target.window.catalog.timeline.segment_name(segment.number)
                raise ArchiveError(f"{name} does not continue the segment before it")
            if not wish.compares_hashes:
                self._note_hash(segment)
                if segment.start.revision < self.target.revision <= segment.end.revision:
                    self._arrival = segment
            for batch in batches:
                if batch.end.entry > self.reached.entry and not await self._apply_batch(batch):
                    return
                uncommitted_bytes += len(batch.data)
            compares = wish.compares_hashes and segment.hash
            if compares or uncommitted_bytes >= COMMIT_BYTES:
                await self._commit()
                uncommitted_bytes = 0
            if compares:
                self._compare_hash(*segment.hash)
        await self._commit()

    async def _apply_batch(self, batch: AppliedEntries) -> bool:
        """Apply a batch's new entries. Return False if the target lies before the batch's end."""
        target = self.target
        first = self.reached.entry + 1
        may_end = batch.end.revision > target.revision
        has_outcomes = may_end and batch.has_outcomes_after(first - 1)
        self._state.auth.use_former_order(batch.has_former_order)
        for index, data, recorded in _entries_after(batch, first - 1):
            may_go_too_far = may_end and self.store.revision == target.revision
            if index > target.entry or (may_go_too_far and has_outcomes and has_new_revision(recorded)):
                await self._commit()
                return False
            if may_go_too_far and not has_outcomes:
                await self._commit()  # only applying shows whether it does
            before = self.store.revision
            self._apply_as_recorded(index, data, recorded)
            if self.store.revision > target.revision:
                self._backend.pause_commits()
                self._rest = batch, index
                return False
            if self._wish.changed and self.store.revision > before:
                moment = Moment(index, self.store.revision, batch.unix_ms)
                self._wish.changed(self.store, data, moment, batch.earliest_ms)
            if self.store.revision == target.revision:
                self.reached = batch.end._replace(entry=index, revision=self.store.revision)
        self.reached = batch.end
        self._check_revision(batch.end)
        return True

    def check_rest(self) -> None:
        """Raise ArchiveError if the newest hash or the rest of the last batch shows a diverged replay.

        The store is of no use afterwards, because that rest may compact it.
        """
        if self._arrival:
            self._seek_hash(self._arrival)
        if self._uncompared:
            self._compare_hash(*self._uncompared)
        if self._rest:
            batch, applied = self._rest
            for index, data, recorded in _entries_after(batch, applied):
                self._apply_as_recorded(index, data, recorded)
            self._check_revision(batch.end)
        if self.reached.revision != self.target.revision:
            raise ArchiveError(
                f"the replay has ended at revision {self.reached.revision}, not at {self.target.revision}"
            )

    def _note_hash(self, segment: SegmentHeader) -> None:
        if segment.hash and self._hashed_revision <= segment.hash[2] <= self.target.revision:
            self._uncompared = segment.hash

    @property
    def _hashed_revision(self) -> int:
        return self._uncompared[2] if self._uncompared else 0

    def _seek_hash(self, segment: SegmentHeader) -> None:
        """Look for the target revision's hash. It comes some time after the `segment` that made it."""
        window, revision = self.target.window, self.target.revision
        due_ms = segment.end.unix_ms + 1000 * self._backend.size_in_use_bytes / HASH_BYTES_PER_SECOND
        first, overdue = segment.number + 1, 0
        for number in (each for run in window.runs for each in run.numbers if each >= first):
            if self._hashed_revision == revision or segment.end.revision > revision:
                return
            with suppress(Unusable):  # the state does not need it
                segment = window.catalog.timeline.header(number)
                self._note_hash(segment)
            overdue += segment.number != number or segment.end.unix_ms > due_ms
            if overdue == HASH_LAG_SEGMENTS:
                return

    def _apply_as_recorded(self, index: int, data: bytes, recorded: int) -> None:
        """Apply an entry. Raise ArchiveError if its outcome is not the `recorded` one."""
        revision = self.store.revision
        self._apply(index, data)
        replayed = self._outcomes.pop(index) or SKIPPED  # it has no request
        if is_summary(recorded):
            replayed = self._outcomes.summary()
        if recorded not in (replayed, UNKNOWN):
            raise ArchiveError(
                f"the replay differs from the cluster: entry {index}, after revision {revision}, "
                f"{difference(replayed, recorded)}; use the release that has archived it, "
                "or restore an earlier moment"
            )

    def _apply(self, index: int, data: bytes) -> None:
        if not data:
            return
        with suppress(DecodeError, EtcdError, NoRequest):  # every member has refused this entry too
            outcome = self._outcomes.apply(Entry(self._state.position.term, index, 0, data), decode(data))
            result = finish(outcome.steps) if isinstance(outcome, Unfinished) else outcome
            if not isinstance(result, Answer | Effect):
                result.close()

    async def _commit(self) -> None:
        """Finish the background jobs and any compaction, then commit."""
        while self._jobs:
            finish(self._jobs.pop(0))
        await self.store.compacted()
        await self._backend.commit()

    def _check_revision(self, expected: Moment) -> None:
        if self.store.revision != expected.revision:
            raise ArchiveError(
                f"after entry {expected.entry} the rebuilt database has revision {self.store.revision}, "
                f"but the member had {expected.revision}"
            )

    def _compare_hash(self, expected: int, compact_revision: int, revision: int) -> None:
        """Raise ArchiveError if a member's hash is comparable with the rebuilt database's, and differs."""
        with suppress(EtcdError):  # the revision was compacted before the segment's end, or lies after it
            found = finish(self.store.hash_kv(revision))
            if found.certain and found.compact_revision == compact_revision:
                if found.hash != expected:
                    raise ArchiveError(
                        f"at revision {revision} the rebuilt database has the hash {found.hash}, "
                        f"but the member had {expected}"
                    )
                self.compared.append(revision)


def _entries_after(batch: AppliedEntries, index: int) -> Iterator[tuple[int, bytes, int]]:
    """Yield the index, the data and the recorded outcome of each of a batch's entries after `index`."""
    return zip(count(index + 1), batch.entries_after(index), batch.outcomes_after(index))


def _ignore_progress(done_bytes: int, total_bytes: int) -> None:
    """The `Advance` of a caller that shows no progress."""


def rebuild[Result](
    catalogs: Sequence[Catalog],
    wish: Wish,
    path: str,
    look: Callable[[ArchiveReplay], Result],
    advance: Advance = _ignore_progress,
) -> Result:
    """Write the wished database to `path`, and return what `look` finds in it. Raises ArchiveError."""
    while True:
        target = find(catalogs, wish.revision, wish.unix_ms)
        with suppress(Unusable), _database_errors(path):  # the catalog drops that object
            return asyncio.run(_rebuild(target.base(), target, wish, path, look, advance))


def replay_from[Result](
    base: Base,
    target: RestorePoint,
    path: str,
    wish: Wish,
    look: Callable[[ArchiveReplay], Result],
    advance: Advance = _ignore_progress,
) -> Result:
    """Like `rebuild`, from a given base. Raises Unusable and ArchiveError."""
    with _database_errors(path):
        return asyncio.run(_rebuild(base, target, wish, path, look, advance))


@contextmanager
def _database_errors(path: str) -> Iterator[None]:
    """Turn the failures of the database at `path` into ArchiveError."""
    try:
        yield
    except BrokenPipeError:  # of the caller's output
        raise
    except (BackendFailed, DatabaseError, OSError) as error:
        raise ArchiveError(f"cannot rebuild the database in {path}: {error}") from None


async def _rebuild[Result](
    base: Base,
    target: RestorePoint,
    wish: Wish,
    path: str,
    look: Callable[[ArchiveReplay], Result],
    advance: Advance,
) -> Result:
    """Write a base to `path`, replay up to the target, sync the file, and return the result of `look`."""
    fetch = Fetch(target, base, advance, with_empty=wish.compares_hashes)
    files = OsFiles()
    fd = files.open(path, create=True, truncate=True)
    try:
        for data in fetch.database():
            files.pwrite(fd, data, files.size(fd))
        backend = Backend.open(files, path, None, checksums=False, sync=False)
        try:
            replay = ArchiveReplay(backend, target, base, wish)
            try:
                await replay.run(fetch.segments())
                result = look(replay)
                replay.check_rest()
            finally:
                await replay.store.close()
        finally:
            await backend.close()
        files.fdatasync(fd)
        return result
    finally:
        files.close(fd)


@contextmanager
def scratch_database() -> Iterator[str]:
    """Yield a private path for a temporary database."""
    with TemporaryDirectory(prefix="pyetcd-archive-") as directory:
        yield f"{directory}/db"


def read_range(
    location: str,
    key: bytes,
    range_end: bytes,
    revision: int,
    *,
    key_file: str,
    timeline: str,
    advance: Advance,
) -> list[bytes]:
    """Return a range's encoded KeyValue records as of `revision`, in key order. Raises ArchiveError."""

    def read(replay: ArchiveReplay) -> list[bytes]:
        work = replay.store.range(RangeRequest(key=key, range_end=range_end, revision=revision))
        answer = work if isinstance(work, Answer) else finish(work)
        return [each.SerializeToString() for each in RangeResponse.FromString(b"".join(answer.body)).kvs]

    catalogs = read_catalogs(open_objects(location, key_file, waits=True), timeline)
    require_one_at_a_time(catalogs)
    with scratch_database() as path:
        return rebuild(catalogs, Wish(revision), path, read, advance)
