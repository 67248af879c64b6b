"""Rebuilds a database from a base and the entries after it, with the code that members apply entries with.

After each batch, the revision must be the one that the archiving member had. If an object turns out to be
damaged, the rebuild starts again without it, from an older base if there is one.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from tempfile import TemporaryDirectory
from typing import NamedTuple, TypeVar

from google.protobuf.message import DecodeError

from pyetcd.archive.catalog import Catalog, Target, find, read_catalogs
from pyetcd.archive.errors import ArchiveError, Damaged
from pyetcd.archive.layout import Base, Batch
from pyetcd.archive.objects import open_objects
from pyetcd.auth.simple_tokens import SimpleTokens
from pyetcd.cluster.membership import Membership
from pyetcd.member.config import ServerConfig
from pyetcd.member.features import FeatureGates
from pyetcd.member.position import Position
from pyetcd.member.state import Effect, NoRequest, ReplicatedState, decode
from pyetcd.mvcc.answer import Answer, Job, Unfinished, finish
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.rpc_pb2 import RangeRequest, RangeResponse
from pyetcd.raft import Config, Entry, MemoryStorage, Node
from pyetcd.storage.backend import Backend, BackendFailed
from pyetcd.storage.bolt import DatabaseError
from pyetcd.storage.files import OsFiles

Result = TypeVar("Result")


class Wish(NamedTuple):
    """What to rebuild: a revision, a time, or else the newest state."""

    revision: int | None = None
    unix_ms: int | None = None
    compares_hashes: bool = False


class _Parts(NamedTuple):
    backend: Backend
    position: Position
    cluster: Membership
    node: Node


def _state(backend: Backend, base: Base, background: Callable[[Job[None]], None]) -> ReplicatedState:
    config = ServerConfig(
        heartbeat_interval_ms=base.heartbeat_ms,
        election_timeout_ms=base.election_ms,
        features=FeatureGates({"LeaseCheckpointPersist": base.persists_checkpoints}),
        compaction_sleep_interval_seconds=1e-6,
    )
    chance, cluster = random.Random(0), Membership(backend, 0, 0)
    cluster.load()
    # The archive holds no changes of membership, so the node is never used.
    node = Node(Config(id=1, election_ticks=10, heartbeat_ticks=1, storage=MemoryStorage(), random=chance))
    parts = _Parts(backend, Position(backend), cluster, node)
    return ReplicatedState(parts, SimpleTokens(lambda: 0.0, chance, 1), config, lambda: 0.0, background)


class Replay:
    """Applies entries to a base. `compared` lists the revisions at which the members' hashes matched."""

    def __init__(self, backend: Backend, target: Target, compares_hashes: bool) -> None:
        self.target = target
        self.compared: list[int] = []
        self.reached = target.base.moment
        self._jobs: list[Job[None]] = []
        self._backend = backend
        self._state = _state(backend, target.base, self._jobs.append)
        self.store = self._state.store
        self._compares_hashes = compares_hashes

    async def run(self) -> None:
        """Reach the target. The store may end one revision later, but that revision is never committed."""
        window, base = self.target.window, self.target.base
        self.store.resume_compaction()
        self._check_revision(base.moment.revision)
        for number in (number for run in window.runs for number in run.numbers if number > base.segment):
            if self.reached.entry >= self.target.entry and not self._compares_hashes:
                return
            segment, batches = window.catalog.segment(number)
            if segment.origin != base.origin or segment.start.entry > self.reached.entry:
                name = window.catalog.timeline.segment_name(number)
                raise ArchiveError(f"{name} does not continue the segment before it")
            for batch in batches:
                if batch.end.entry > self.reached.entry and not await self._apply_batch(batch):
                    return
            if batches:
                await self._commit()
            if self._compares_hashes and segment.hash:
                self._compare(*segment.hash)

    async def _apply_batch(self, batch: Batch) -> bool:
        """Return False if the target lies before the batch's end."""
        target, first = self.target, self.reached.entry + 1
        passes_target = batch.end.revision > target.revision
        for index, data in enumerate(batch.entries_after(first - 1), first):
            if index > target.entry:
                return False
            if passes_target and self.store.revision == target.revision:
                await self._commit()  # only applying shows whether this entry makes the next revision
            if data:
                self._apply(index, data)
            if self.store.revision > target.revision:
                self._backend.pause_commits()
                return False
            if passes_target:
                self.reached = batch.end._replace(entry=index, revision=self.store.revision)
        self.reached = batch.end
        self._check_revision(batch.end.revision)
        return True

    def _apply(self, index: int, data: bytes) -> None:
        with suppress(DecodeError, EtcdError, NoRequest):  # every member has refused this entry too
            outcome = self._state.apply(Entry(self._state.position.term, index, 0, data), decode(data))
            result = finish(outcome.steps) if isinstance(outcome, Unfinished) else outcome
            if not isinstance(result, Answer | Effect):
                result.close()

    async def _commit(self) -> None:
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

    def _compare(self, expected: int, compact_revision: int, revision: int) -> None:
        with suppress(EtcdError):  # the revision was compacted before the segment's end, or lies after it
            found = finish(self.store.hash_kv(revision))
            if found.certain and found.compact_revision == compact_revision:
                if found.hash != expected:
                    raise ArchiveError(
                        f"at revision {revision} the rebuilt database has the hash {found.hash}, "
                        f"but the member had {expected}"
                    )
                self.compared.append(revision)


def rebuild(catalogs: Sequence[Catalog], wish: Wish, path: str, look: Callable[[Replay], Result]) -> Result:
    """Write the wished database to `path`, and return what `look` finds in it. Raises ArchiveError."""
    while True:
        try:
            target = find(catalogs, wish.revision, wish.unix_ms)
            return asyncio.run(_rebuild(target, wish, path, look))
        except Damaged:
            continue  # the catalog has dropped the object
        except (BackendFailed, DatabaseError, OSError) as error:
            raise ArchiveError(f"cannot rebuild the database in {path}: {error}") from None


async def _rebuild(target: Target, wish: Wish, path: str, look: Callable[[Replay], Result]) -> Result:
    files = OsFiles()
    fd = files.open(path, create=True, truncate=True)
    try:
        for data in target.window.catalog.database(target.base):
            files.pwrite(fd, data, files.size(fd))
        backend = Backend.open(files, path, None, checksums=False, sync=False)
        try:
            replay = Replay(backend, target, wish.compares_hashes)
            try:
                await replay.run()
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
    place: str, key: bytes, range_end: bytes, revision: int, *, key_file: str = "", timeline: str = ""
) -> list[bytes]:
    """Return a range's encoded KeyValue records as of `revision`, in key order. Raises ArchiveError."""

    def read(replay: Replay) -> list[bytes]:
        work = replay.store.range(RangeRequest(key=key, range_end=range_end, revision=revision))
        answer = work if isinstance(work, Answer) else finish(work)
        return [each.SerializeToString() for each in RangeResponse.FromString(b"".join(answer.body)).kvs]

    with scratch_database() as path:
        return rebuild(read_catalogs(open_objects(place, key_file), timeline), Wish(revision), path, read)
