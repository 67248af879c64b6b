"""Receives a leader's snapshot next to the database, makes it durable, and then installs it.

    <snap>/<index>.snap.db       the database, verified (`store.storage.received`) before raft hears of it
    <snap>/<term>-<index>.snap   the message's membership, as etcd writes it
    the log's marker             from here on, a start uses the received database (`store.cluster.datadir`)
    <snap>/db                    the database is renamed to this and opened, and all state is reloaded

Each step is durable before the next begins, so a crash at any moment leaves either the old state with its
log, or the new state. Reads are served from the old state until the switch, which takes one turn of the loop.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from concurrent.futures import Executor
from functools import partial
from itertools import count

from pyetcd._native import FAILURES
from pyetcd.base import logs
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.applying.state import LoadedDatabase
from pyetcd.member.bootstrap.checks import check_contents
from pyetcd.member.bootstrap.old_members import settle_received
from pyetcd.member.bootstrap.opening import Opened
from pyetcd.member.flow.jobs import Jobs
from pyetcd.member.peer.seams import PeerRefusal, SnapshotSink
from pyetcd.raft import Message, Snapshot
from pyetcd.raft.codec import encode_conf_state
from pyetcd.store.cluster.datadir import DataDir, place_received
from pyetcd.store.cluster.membership import Membership
from pyetcd.store.cluster.versions import check_not_newer
from pyetcd.store.lease.lessor import Lessor
from pyetcd.store.mvcc.restore import Indexer, restore, take_indexer
from pyetcd.store.storage import snap
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.files import Files
from pyetcd.store.storage.paging import Paging
from pyetcd.store.storage.received import NotTheSnapshot, ReceivedDatabase
from pyetcd.store.storage.threads import in_thread, rest

BAD_REQUEST = 400
FAILED = 500

_log = logs.get("member")


class Incoming:
    """Stores received databases."""

    def __init__(self, files: Files, data_dir: DataDir, executor: Executor) -> None:
        self._files = files
        self._data_dir = data_dir
        self._operations = _Operations(executor)
        self._attempts = 0
        self.chunks = 0  # written so far
        self.finishing = 0  # databases that are being synced and verified
        self.save_seconds: list[float] = []  # times to save and to sync; the metrics drain both
        self.sync_seconds: list[float] = []

    def receive(self, message: Message) -> SnapshotSink:
        """Return a sink for the database that follows this MsgSnap. Raises PeerRefusal."""
        if message.snapshot is None or not message.snapshot.index:
            raise PeerRefusal(BAD_REQUEST, "snapshot message without a snapshot")
        self._attempts += 1
        index = message.snapshot.index
        create = partial(ReceivedDatabase, self._files, self._data_dir.snap, index, self._attempts)
        return _Sink(create, self._operations, self)

    @property
    def awaited_step(self) -> int:
        """The number of the file operation that is waiting for the disk, or 0."""
        return self._operations.awaited_step


class _Operations:
    """Runs the file operations of all transfers in the executor, one at a time and in order.

    A cancelled one goes on in its thread, and a descriptor closed under it could be reused for another file.
    And while the disk hangs, each of the leader's attempts would take another thread, and leave another file.
    """

    def __init__(self, executor: Executor) -> None:
        self.awaited_step = 0
        self._executor = executor
        self._steps = count(1)
        self._running: asyncio.Future[None] | None = None
        self._cleanups: list[Callable[[], None]] = []

    async def run(self, work: Callable[[], None], *, is_long: bool = False) -> None:
        """Run `work` after the earlier operations. Raises PeerRefusal if it fails.

        Work that `is_long` even on a sound disk does not count as waiting for it.
        """
        while self._running is not None:
            await asyncio.wait([self._running])
        try:
            await asyncio.shield(self._start(work, is_long=is_long))
        except (OSError, NotTheSnapshot) as error:
            raise PeerRefusal(FAILED, f"failed to save KV snapshot ({error})") from None

    def clean_up(self, work: Callable[[], None]) -> None:
        """Run `work` next, without waiting for it. The next start removes what it fails to."""
        if self._running is None:
            self._start(work)
        else:
            self._cleanups.append(work)

    def _start(self, work: Callable[[], None], *, is_long: bool = False) -> asyncio.Future[None]:
        self.awaited_step = 0 if is_long else next(self._steps)
        self._running = asyncio.get_running_loop().run_in_executor(self._executor, work)
        self._running.add_done_callback(self._ended)
        return self._running

    def _ended(self, work: asyncio.Future[None]) -> None:
        if not work.cancelled():
            work.exception()  # retrieve it, since its transfer may be gone
        self._running, self.awaited_step = None, 0
        if self._cleanups:
            self._start(self._cleanups.pop(0))


class _Sink:
    """Writes one received database to its file, as a `member.peer.seams.SnapshotSink`."""

    def __init__(
        self, create: Callable[[], ReceivedDatabase], operations: _Operations, incoming: Incoming
    ) -> None:
        self._create = create
        self._operations = operations
        self._incoming = incoming
        self._loop = asyncio.get_running_loop()
        self._began = self._loop.time()
        self._received: ReceivedDatabase | None = None

    async def write(self, chunk: bytes) -> None:
        await self._operations.run(lambda: self._file().write(chunk))
        self._incoming.chunks += 1

    async def finish(self) -> None:
        """Make the file durable, verify it, and give it its final name."""
        incoming, sync_began = self._incoming, self._loop.time()
        incoming.finishing += 1
        try:
            await self._operations.run(lambda: self._file().sync())
            incoming.sync_seconds.append(self._loop.time() - sync_began)
            await self._operations.run(lambda: self._file().verify(), is_long=True)
            await self._operations.run(lambda: self._file().rename())
        finally:
            incoming.finishing -= 1
        incoming.save_seconds.append(self._loop.time() - self._began)

    def abort(self) -> None:
        """Remove the file, once the operation in progress has ended."""
        self._operations.clean_up(self._drop)

    def _file(self) -> ReceivedDatabase:
        """Return the file, which the first operation creates in its thread."""
        if self._received is None:
            self._received = self._create()
        return self._received

    def _drop(self) -> None:
        if self._received is not None:
            self._received.drop()


class Installer:
    """Implements `consensus_seams.SnapshotInstaller`. Use it only on the loop.

    `adopt(database, snapshot)` switches the member to the new database in one turn, and resumes applying. The
    key index and the leases are read beforehand, in slices.
    """

    def __init__(
        self,
        config: ServerConfig,
        opened: Opened,
        lessor: Lessor,
        jobs: Jobs,
        spawn: Callable[[Coroutine[None, None, None]], None],
        adopt: Callable[[LoadedDatabase, Snapshot], None],
        on_failure: Callable[[BaseException], None],
    ) -> None:
        self._config = config
        self._files = opened.files
        self._data_dir = opened.data_dir
        self._snapshots = opened.snapshots
        self._backend = opened.backend
        self._lessor = lessor
        self._jobs = jobs
        self._executor = opened.executor
        self._spawn = spawn
        self._adopt = adopt
        self._on_failure = on_failure
        self.paging: Paging | None = None  # if set, page reads do not block the loop
        self.in_progress = 0
        self.file_steps = 0  # under way; a sound disk ends each within a few syncs

    def save(self, snapshot: Snapshot, saved: Callable[[], None]) -> None:
        """Write the snapshot's `.snap` file in the background, and then call `saved`."""
        self._spawn(self._save(snapshot, saved))

    async def _save(self, snapshot: Snapshot, saved: Callable[[], None]) -> None:
        conf_state = encode_conf_state(snapshot.metadata.conf_state)
        file = snap.Snapshot(snapshot.index, snapshot.term, conf_state, snapshot.data)
        try:
            await self._on_disk(lambda: self._snapshots.save(file))
        except FAILURES as error:  # fatal, because the log would stay blocked
            self._on_failure(error)
            return
        saved()

    async def _on_disk(self, step: Callable[[], object]) -> None:
        self.file_steps += 1
        try:
            await in_thread(self._executor, step)
        finally:
            self.file_steps -= 1

    def install(self, snapshot: Snapshot) -> None:
        """Switch the member to the snapshot's database, in the background."""
        self.in_progress += 1
        self._spawn(self._install(snapshot))

    async def _install(self, snapshot: Snapshot) -> None:
        fields = {
            "incoming-leader-snapshot-index": snapshot.index,
            "incoming-leader-snapshot-term": snapshot.term,
        }
        _log.info("applying snapshot", fields)
        try:
            async with self._backend.exchanging:
                await self._backend.quiesce()
                await self._on_disk(lambda: self._put_in_place(snapshot))
                fresh = await self._open_in_executor(snapshot)
                loaded = await self._load(fresh)
                self._adopt(loaded, snapshot)
        except FAILURES as error:  # it may be half installed; the next start recovers from the log
            self._backend.pause_commits()  # nothing more may reach either database
            self._on_failure(error)
            return
        finally:
            self.in_progress -= 1
        _log.info("applied snapshot", fields)

    async def _load(self, fresh: Backend) -> LoadedDatabase:
        """Read the key index and the leases of a received database. Close it if that fails."""
        try:
            _log.info("applySnapshot: opened snapshot backend")
            _log.info("restoring mvcc store")
            paging = None if self.paging is None else self.paging.of(fresh.database)
            restored = await self._jobs.run(restore(fresh, paging, take_indexer(fresh)), goes_first=True)
            reading = self._lessor.read(fresh, restored.leases, restored.index.keys)
            leases = await self._jobs.run(reading, goes_first=True)
        except BaseException:
            fresh.discard()
            raise
        return LoadedDatabase(fresh, restored, leases)

    async def _open_in_executor(self, snapshot: Snapshot) -> Backend:
        opening = asyncio.get_running_loop().run_in_executor(self._executor, self._open, snapshot)
        try:
            return await asyncio.shield(opening)
        except asyncio.CancelledError:  # the member is stopping, so close the database once it is open
            fresh = await opening
            fresh.discard()
            raise

    def _put_in_place(self, snapshot: Snapshot) -> None:
        self._backend.database.close_checksums()
        place_received(self._files, self._data_dir, self._data_dir.received_database(snapshot.index))

    def _open(self, snapshot: Snapshot) -> Backend:
        """Open the new database, in the executor. Check it so that `adopt` cannot fail halfway."""
        fresh = Backend.open(
            self._files, self._data_dir.database, None, sync=False, rest=rest, reader=Indexer()
        )
        fresh.database.sync = not self._config.unsafe_no_fsync  # only now, because the file is synced already
        try:
            check_contents(fresh)
            members = Membership(fresh, 0, 0)
            members.read()
            check_not_newer(members.version)
            settle_received(fresh, snapshot.data)
        except BaseException:
            fresh.discard()
            raise
        return fresh
