"""Rebuilds a database from a base and the entries after it, with the code that members apply entries with.

After each batch, the revision must be the one that the archiving member had. If an object turns out to be
damaged, the rebuild starts again without it, from an older base if there is one.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple, TypeVar

from google.protobuf.message import DecodeError

from pyetcd.archive.batches import AppliedEntries, Moment
from pyetcd.archive.catalog import Catalog, RestorePoint, find, read_catalogs
from pyetcd.archive.errors import ArchiveError, Damaged
from pyetcd.archive.fetching import Advance, Fetch, Segment
from pyetcd.archive.layout import Base
from pyetcd.archive.lineage import require_one_at_a_time
from pyetcd.archive.objects import open_objects
from pyetcd.auth.simple_tokens import SimpleTokens
from pyetcd.cluster.membership import Membership
from pyetcd.config.features import FeatureGates
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.applying.position import Position
from pyetcd.member.applying.state import Effect, NoRequest, ReplicatedState, decode
from pyetcd.mvcc.answer import Answer, Job, Unfinished, finish
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import CompactionRequest, RangeRequest, RangeResponse
from pyetcd.raft import Config, Entry, MemoryStorage, Node
from pyetcd.storage.backend import Backend, BackendFailed
from pyetcd.storage.bolt import DatabaseError
from pyetcd.storage.files import OsFiles

Result = TypeVar("Result")

COMMIT_BYTES: Final = 1 << 20  # of entries
_REMOVALS: Final = {
    InternalRaftRequest.AUTH_USER_DELETE_FIELD_NUMBER: "user delete",
    InternalRaftRequest.AUTH_USER_REVOKE_ROLE_FIELD_NUMBER: "user revoke-role",
    InternalRaftRequest.AUTH_ROLE_DELETE_FIELD_NUMBER: "role delete",
    InternalRaftRequest.AUTH_ROLE_REVOKE_PERMISSION_FIELD_NUMBER: "role revoke-permission",
}


class Wish(NamedTuple):
    """What to rebuild: a revision, a time, or else the newest state.

    Many states can share a revision, and the last one is rebuilt. With `undoes_removals`, the replay skips
    compactions at that revision, and ends before the first removal of a user, a role or a right.
    """

    revision: int | None = None
    unix_ms: int | None = None
    compares_hashes: bool = False
    undoes_removals: bool = False
    applied: Callable[[Backend, Moment], None] | None = None  # is called after each batch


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


def kind_of(data: bytes) -> int:
    """Return the field number of the request in an entry, or 0 if it has none."""
    with suppress(DecodeError, EtcdError, NoRequest):
        return decode(data).kind
    return 0


class ArchiveReplay:
    """Applies entries to a base. `compared` lists the revisions at which the members' hashes matched."""

    def __init__(self, backend: Backend, target: RestorePoint, base: Base, wish: Wish) -> None:
        self.target = target
        self.compared: list[int] = []
        self.reached = base.moment
        self.undone: tuple[str, int] | None = None  # the removal that ended the replay, and its time
        self._base = base
        self._jobs: list[Job[None]] = []
        self._backend = backend
        self._state = _state(backend, base, self._jobs.append)
        self.store = self._state.store
        self._wish = wish

    async def run(self, segments: Iterable[Segment] | None = None) -> None:
        """Apply the segments up to the target.

        The store may end one entry later, but that entry is never committed.
        """
        base = self._base
        wish = self._wish
        if segments is None:
            segments = Fetch(self.target, base, _ignore_progress, with_empty=wish.compares_hashes).segments()
        self.store.resume_compaction()
        self._check_revision(base.moment.revision)
        uncommitted_bytes = 0
        for segment, batches in segments:
            if segment.origin != base.origin or segment.start.entry > self.reached.entry:
                name = self.target.window.catalog.timeline.segment_name(segment.number)
                raise ArchiveError(f"{name} does not continue the segment before it")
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
        self._state.auth.use_former_order(batch.has_former_order)
        for index, data in enumerate(batch.entries_after(first - 1), first):
            if index > target.entry:
                await self._commit()
                return False
            is_at_revision = self.store.revision == target.revision
            kind = 0  # matters only where removals are undone
            if is_at_revision and self._wish.undoes_removals:
                kind = kind_of(data)
            if kind in _REMOVALS or (is_at_revision and may_end):
                await self._commit()  # only applying shows whether this entry goes too far
            if kind == InternalRaftRequest.COMPACTION_FIELD_NUMBER:
                self._skip_compaction(data)
            elif data:
                took_effect = self._apply(index, data)
                if took_effect and kind in _REMOVALS:
                    self.undone = (_REMOVALS[kind], batch.end.unix_ms)
            if self.store.revision > batch.end.revision:  # the member had refused a write
                break  # to the check of the revision
            if self.undone or self.store.revision > target.revision:
                self._backend.pause_commits()
                return False
            if self.store.revision == target.revision:
                self.reached = batch.end._replace(entry=index, revision=self.store.revision)
        self.reached = batch.end
        self._check_revision(batch.end.revision)
        if self._wish.applied:
            self._wish.applied(self._backend, batch.end)
        return True

    def _skip_compaction(self, data: bytes) -> None:
        """Keep the history, but let the transactions fail that this compaction has failed on the member."""
        request = decode(data).request
        assert isinstance(request, CompactionRequest), "the caller has checked the kind"
        if not self._state.alarms.corrupt:  # else the member has refused the compaction
            self.store.refuse_reads_before(request.revision)

    def _apply(self, index: int, data: bytes) -> bool:
        """Apply one entry, and return whether it took effect."""
        with suppress(DecodeError, EtcdError, NoRequest):  # every member has refused this entry too
            outcome = self._state.apply(Entry(self._state.position.term, index, 0, data), decode(data))
            result = finish(outcome.steps) if isinstance(outcome, Unfinished) else outcome
            if not isinstance(result, Answer | Effect):
                result.close()
            return True
        return False

    async def _commit(self) -> None:
        """Finish the background jobs and any compaction, then commit."""
        while self._jobs:
            finish(self._jobs.pop(0))
        await self.store.compacted()
        await self._backend.commit()

    def _check_revision(self, expected: int) -> None:
        if self.store.revision != expected:
            raise ArchiveError(
                f"after entry {self.reached.entry} the rebuilt database has revision {self.store.revision}, "
                f"but the member had {expected}"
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


def _ignore_progress(done_bytes: int, total_bytes: int) -> None:
    """The `Advance` of a caller that shows no progress."""


def rebuild(
    catalogs: Sequence[Catalog],
    wish: Wish,
    path: str,
    look: Callable[[ArchiveReplay], Result],
    advance: Advance = _ignore_progress,
) -> Result:
    """Write the wished database to `path`, and return what `look` finds in it. Raises ArchiveError."""
    while True:
        target = find(catalogs, wish.revision, wish.unix_ms)
        if wish.undoes_removals:
            # A base with the wished revision may already have the removals.
            base = target.base(target.revision - 1)
        else:
            base = target.base(target.revision)
        with suppress(Damaged), _database_errors(path):  # the catalog drops a damaged object
            return asyncio.run(_rebuild(base, target, wish, path, look, advance))


def replay_from(
    base: Base, target: RestorePoint, path: str, applied: Callable[[Backend, Moment], None]
) -> None:
    """Call `applied` after each batch between a base and the target. Raises Damaged and ArchiveError."""
    with _database_errors(path):
        asyncio.run(
            _rebuild(
                base=base,
                target=target,
                wish=Wish(applied=applied),
                path=path,
                look=lambda replay: None,
                advance=_ignore_progress,
            )
        )


@contextmanager
def _database_errors(path: str) -> Iterator[None]:
    """Turn the failures of the database at `path` into ArchiveError."""
    try:
        yield
    except BrokenPipeError:  # of the caller's output
        raise
    except (BackendFailed, DatabaseError, OSError) as error:
        raise ArchiveError(f"cannot rebuild the database in {path}: {error}") from None


async def _rebuild(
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
    place: str,
    key: bytes,
    range_end: bytes,
    revision: int,
    *,
    key_file: str = "",
    timeline: str = "",
    advance: Advance = _ignore_progress,
) -> list[bytes]:
    """Return a range's encoded KeyValue records as of `revision`, in key order. Raises ArchiveError."""

    def read(replay: ArchiveReplay) -> list[bytes]:
        work = replay.store.range(RangeRequest(key=key, range_end=range_end, revision=revision))
        answer = work if isinstance(work, Answer) else finish(work)
        return [each.SerializeToString() for each in RangeResponse.FromString(b"".join(answer.body)).kvs]

    catalogs = read_catalogs(open_objects(place, key_file, waits=True), timeline)
    require_one_at_a_time(catalogs)
    with scratch_database() as path:
        return rebuild(catalogs, Wish(revision), path, read, advance)
