"""The backend buffers writes to the database and commits them in batches.

A commit starts 100 ms after the first write, or after 10,000 writes or 16 MiB. It takes these steps:

* `before_commit` adds the consistent index and term, so they share a transaction with the entries they cover.
* The buffer is frozen, and a second buffer takes new writes. Reads see both (see `overlay`).
* The loop builds the pages in slices of about 1 ms.
* Once the log has synced those entries (`watch_log`), the executor writes and syncs the pages, the meta page
  last.
* The new pages become the state that reads see.

Rules that hold here:

* Every public method is called on the loop. The executor only runs and counts `Database.write` and
  `Database.durable_steps`.
* No commit starts between `pause_commits` and `resume_commits`, so the writes in between share a transaction.
* Back-pressure bounds the buffer: while it is `full`, callers await `drained()` before they take new work.
  While commits are paused the bound is `paused_bytes_max`, if that is larger, because nobody can wait then.
* A failed commit (full disk, I/O error, damaged page) is not retried. The backend sets `failure` and calls
  `on_failure`, and every further commit raises `BackendFailed`. The file keeps the last good state, and reads
  stay correct.

Measured (2.6 GHz virtual core): `append` 0.35 us and 0.9 us more to build its page, `get_many` 2 us a key
at random.
"""

from __future__ import annotations

import asyncio
import math
from bisect import bisect_left
from collections.abc import Callable, Generator, Mapping, Sequence
from concurrent.futures import Executor
from contextlib import ExitStack, suppress
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, NamedTuple

from pyetcd.store.storage.bolt import Commit, Database, Pin
from pyetcd.store.storage.bolt.image import Image
from pyetcd.store.storage.bolt.page import MAX_KEY_SIZE, MAX_VALUE_SIZE
from pyetcd.store.storage.bolt.rewrite import APPEND_FILL, SPLIT_FILL
from pyetcd.store.storage.bolt.tree import value_bytes
from pyetcd.store.storage.bolt.walk import RowReader
from pyetcd.store.storage.files import Files
from pyetcd.store.storage.overlay import layers_of, leading, read_many, read_one, scan_some
from pyetcd.store.storage.threads import in_order
from pyetcd.store.storage.write_buffer import KEY_BUCKET, Changes, Row, Rows, WriteBuffer

if TYPE_CHECKING:
    from pyetcd.store.storage.paging import Paging

COMMIT_INTERVAL_SECONDS = 0.1
COMMIT_WRITES = 10_000
COMMIT_BYTES = 16 << 20
FULL_BYTES = 4 * COMMIT_BYTES
PAUSED_FULL_BYTES = 16 * FULL_BYTES  # the most while commits are paused, whatever the memory budget
SLICE_SECONDS = 0.001  # of building pages, between turns of the loop
ROWS_PORTION = 2048  # rows of a `Rows` built in one step of about 2 ms
WRITE_BEHIND_BYTES = 4 << 20  # built pages go to the executor at this size, which bounds a commit's memory
_ROW_BYTES = 200  # of memory, apart from the value
_LOG_POLL_SECONDS = (0.001, 0.05)  # the first pause and the longest, while a commit waits for the log


class BackendFailed(Exception):
    """A commit failed, and the backend accepts no further commits. `__cause__` holds the reason."""


class CommitTimes(NamedTuple):
    """The duration of one commit in seconds, by etcd's phases.

    `rebalance` builds the pages of buckets with deletions, and `spill` builds all others. `write` waits for
    the executor. `total` runs from the freeze until the commit is durable.
    """

    rebalance: float
    spill: float
    write: float
    total: float
    pages: int


class Backend:
    """Buffered writes over one bolt file.

    `failure` is the error that stopped the backend, or None. `commits` counts the commits since opening.
    `on_commit` serves the metrics, and `on_failure` serves the member.
    """

    def __init__(
        self,
        database: Database,
        executor: Executor | None,
        *,
        interval_seconds: float = COMMIT_INTERVAL_SECONDS,
        writes_max: int = COMMIT_WRITES,
    ) -> None:
        self.before_commit: Callable[[], None] = lambda: None  # `ReplicatedState` saves its position
        # Returns a function that tells whether the log has synced all that is applied at this moment.
        self.watch_log: Callable[[], Callable[[], bool]] = _watch_no_log
        self.on_commit: Callable[[CommitTimes], None] = lambda times: None  # for the metrics
        self.on_failure: Callable[[BaseException], None] = lambda error: None
        self.size_max: Callable[[], int] = lambda: 0  # of the file, for which pins give way; 0 if none do
        self.on_committed: Callable[[WriteBuffer], None] | None = None  # `defrag` gets each durable buffer
        self.exchanging = asyncio.Lock()  # held while the database file is being replaced
        self.paging: Paging | None = None  # while pages are missing from memory: ask it before reading
        self.reader: RowReader | None = None  # the one that `open` was given, until its owner takes it back
        self.failure: BaseException | None = None
        self.full = False
        self.paused_bytes_max = PAUSED_FULL_BYTES
        self.commits = 0
        self._database = database
        self._executor = executor
        self._interval = interval_seconds
        self._commit_writes = writes_max
        self._full_writes = max(4 * writes_max, 4)
        self._active = WriteBuffer()
        self._frozen: WriteBuffer | None = None
        self._rows: list[Rows] = []  # the bulk appends of both buffers
        self._writes = 0
        self._bytes = 0
        self._frozen_bytes = 0
        self._check_at = 1  # the write count at which the limits are checked next
        bucket = database.state.buckets.get(KEY_BUCKET)
        self._last_key = (database.pages.last_key(bucket) if bucket else None) or b""
        self._generation = 1  # of the active buffer
        self._durable = 0  # the last generation that is on disk
        self._waiters: list[tuple[int, asyncio.Future[None]]] = []
        self._drain_waiters: list[asyncio.Future[None]] = []
        self._pauses = 0
        self._wanted = False
        self._task: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._resumed: asyncio.Future[None] | None = None
        self._closing = False
        self._disk_step = 1  # grows as the calls to the disk advance
        self._waits_for_disk = False

    @classmethod
    def open(
        cls,
        files: Files,
        path: str,
        executor: Executor | None,
        *,
        interval_seconds: float = COMMIT_INTERVAL_SECONDS,
        writes_max: int = COMMIT_WRITES,
        checksums: bool = True,
        sync: bool = True,
        rest: Callable[[], object] | None = None,
        reader: RowReader | None = None,
    ) -> Backend:
        """Open or create the database at `path`.

        See `Database.open` for `rest`, `reader` and the errors. An `executor` of None selects the loop's
        default executor.
        """
        database = Database.open(files, path, checksums=checksums, sync=sync, rest=rest, reader=reader)
        backend = cls(database, executor, interval_seconds=interval_seconds, writes_max=writes_max)
        backend.reader = reader
        return backend

    # Sizes

    @property
    def database(self) -> Database:
        """The current database. `replace` and `exchange` change it."""
        return self._database

    @property
    def path(self) -> str:
        return self._database.path

    @property
    def size_bytes(self) -> int:
        """The size of all pages up to the committed high-water mark (etcd's dbSize)."""
        return self._database.size_bytes

    @property
    def size_in_use_bytes(self) -> int:
        """The size without free pages (etcd's dbSizeInUse)."""
        return self._database.size_in_use_bytes

    @property
    def pinned_size_bytes(self) -> int:
        """The part of `size_in_use_bytes` that only pins keep in use."""
        return self._database.pinned_pages * self._database.pages.page_size

    @property
    def uncommitted_bytes(self) -> int:
        """The size of the buffered writes, which the other sizes do not include yet."""
        return self._bytes + (0 if self._frozen is None else self._frozen_bytes)

    @property
    def packed_bytes(self) -> int:
        """An estimate of the size after a defragmentation. It is far too low until the first one."""
        return self._database.packed_bytes

    @property
    def open_read_transactions(self) -> int:
        """Open pins, plus the one that serves reads."""
        return self._database.free.readers + 1

    # Writes

    def append(self, key: bytes, value: bytes) -> None:
        """Append to the bucket `key`. A key that is not greater than all others falls back to `put`."""
        if key <= self._last_key:
            self.put(KEY_BUCKET, key, value)
            return
        self._last_key = key
        self._active.tail[key] = value
        self._bytes += len(value)
        self._writes += 1
        if self._writes >= self._check_at or self._bytes >= COMMIT_BYTES:
            self._check_limits()

    def append_rows(self, rows: Rows) -> None:
        """Append many rows to the bucket `key`. They must sort after all its keys."""
        assert rows.first_key > self._last_key, "rows are appended"
        self._last_key = rows.last_key
        self._active.rows.append(rows)
        self._rows.append(rows)
        self._count(0)  # the rows take no additional memory

    def put(self, bucket: bytes, key: bytes, value: bytes) -> None:
        """Put a key, creating the bucket if needed. Raise ValueError beyond bbolt's size limits."""
        if not 0 < len(key) <= MAX_KEY_SIZE or len(value) > MAX_VALUE_SIZE:
            raise ValueError(f"a key has 1 to {MAX_KEY_SIZE} bytes and a value up to {MAX_VALUE_SIZE}")
        if bucket == KEY_BUCKET:
            if key > self._last_key:
                self.append(key, value)
                return
            if key in self._active.tail:
                self._active.tail[key] = value
                return
        self._active.change(bucket, key, value)
        self._count(len(key) + len(value))

    def delete(self, bucket: bytes, key: bytes) -> None:
        """Delete a key if it exists."""
        if bucket == KEY_BUCKET:
            self._active.drop_from_tail(key)
        self._active.change(bucket, key, None)
        self._count(len(key))

    def create_bucket(self, name: bytes) -> None:
        """Create a bucket unless it exists. Even an empty one matters: `Hash` covers all bucket names."""
        if name in self._database.state.buckets:
            return
        if name not in self._active.changes:
            self._active.changes.setdefault(name, Changes())
            self._count(len(name))

    def _count(self, size: int) -> None:
        self._bytes += size
        self._writes += 1
        if self._writes >= self._check_at or self._bytes >= COMMIT_BYTES:
            self._check_limits()

    def _check_limits(self) -> None:
        """Start the timer on a buffer's first write. At the limits, start a commit or set `full`."""
        if self._writes >= self._commit_writes or self._bytes >= COMMIT_BYTES:
            self.commit_soon()
            self._check_at = self._writes + self._commit_writes
            if self._pauses:
                self.full = self._bytes >= min(max(self.paused_bytes_max, FULL_BYTES), PAUSED_FULL_BYTES)
            else:
                self.full = self._writes >= self._full_writes or self._bytes >= FULL_BYTES
            return
        self._check_at = self._commit_writes
        if self._timer is None and (loop := _running_loop()) is not None:
            self._timer = loop.call_later(self._interval, self.commit_soon)

    # Reads

    @property
    def last_key(self) -> bytes:
        """The greatest key that the bucket `key` has had since it was opened, or an empty one."""
        return self._last_key

    def get(self, bucket: bytes, key: bytes) -> bytes | None:
        """The value of a key, or None."""
        layers = layers_of(self._active, self._frozen, bucket)
        return read_one(self._database, layers, self._rows, bucket, key)

    def get_many(self, bucket: bytes, keys: Sequence[bytes]) -> list[bytes | None]:
        """The values of `keys`, None where there is none."""
        layers = layers_of(self._active, self._frozen, bucket)
        return read_many(self._database, layers, self._rows, bucket, keys)

    def scan(
        self, bucket: bytes, start: bytes, end: bytes | None = None, limit: int = 0, bytes_max: int = 0
    ) -> list[Row]:
        """Return the rows in [start, end), in order, until there are `limit` or the values reach `bytes_max`.

        An `end` of None, or a `limit` or `bytes_max` of 0, is unbounded.
        """
        buffers = [self._active] if self._frozen is None else [self._frozen, self._active]
        rows, at = scan_some(self._database, buffers, bucket, start, end, limit, bytes_max)
        while at is not None and not (0 < limit <= len(rows) or 0 < bytes_max <= value_bytes(rows)):
            wanted = limit and limit - len(rows)
            more, at = scan_some(self._database, buffers, bucket, at, end, wanted, bytes_max)
            rows += more
        rows = rows[:limit] if limit else rows
        return leading(rows, bytes_max) if bytes_max else rows

    def pin(self, gives_way: bool = False) -> Pin:
        """Open a read transaction on the committed state. Await `commit()` first to see recent writes."""
        return self._database.pin(gives_way)

    async def pin_latest(self, patience_seconds: float) -> Pin | Image:
        """Return a file image that has all writes so far, and gives way. Raises BackendFailed.

        That takes a commit. If the log holds it up for `patience_seconds`, it is built in memory instead.
        """
        while not await _wait_until(self.watch_log(), patience_seconds):
            image = None if self.is_held else await self._build_image()
            if image is not None:
                return image
        await self.commit()
        return self.pin(gives_way=True)

    async def _build_image(self) -> Image | None:
        """Return None if a commit ends meanwhile, which drops the rows of its buffer."""
        self.before_commit()
        buffers = [each for each in (self._frozen, self._active.copy()) if each is not None]
        commits, image = self.commits, Image(self._database)
        with ExitStack() as unless_complete:
            unless_complete.callback(image.close)
            for buffer in buffers:
                if self.paging is not None:
                    await self._have_pages(self.paging, buffer)
            if self.commits != commits:
                return None
            for _ in _steps(image.commit, buffers):
                await asyncio.sleep(0)
                if self.commits != commits:
                    return None
            image.complete()
            unless_complete.pop_all()
            return image

    # Commits

    def pause_commits(self) -> None:
        """Start no commit until `resume_commits` is called. Pauses nest."""
        self._pauses += 1

    def resume_commits(self) -> None:
        """End one pause."""
        self._pauses -= 1
        assert self._pauses >= 0, "only paused commits can be resumed"
        if self._pauses == 0 and self._resumed is not None:
            self._resumed.set_result(None)
            self._resumed = None

    @property
    def is_behind(self) -> bool:
        """Whether a commit is due and has not begun. The buffer may be `full` soon."""
        return self._bytes >= COMMIT_BYTES

    @property
    def is_overfull(self) -> bool:
        """Whether the buffer is `full`, and its rows also take FULL_BYTES of memory."""
        return self.full and self._bytes + _ROW_BYTES * self._writes >= FULL_BYTES

    @property
    def is_held(self) -> bool:
        """Whether commits are paused."""
        return self._pauses > 0

    @property
    def awaited_step(self) -> int:
        """A number for what the buffered writes are waiting for, which changes as they advance, or 0.

        A wait for the log does not count. A pause of the commits does once it has filled the buffer.
        """
        return self._disk_step if self._waits_for_disk or (self.full and self.is_held) else 0

    async def commit(self) -> None:
        """Wait until all writes so far are on disk. Raises BackendFailed."""
        self._raise_failure()
        waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiters.append((self._generation, waiter))
        self.commit_soon()
        await waiter

    async def written(self) -> None:
        """Like `commit`, for background work. As `drained` does, it returns after a failure, and immediately
        while commits are paused."""
        if not self.is_held:
            with suppress(BackendFailed):
                await self.commit()

    async def drained(self) -> None:
        """Wait until the buffer is not full, and no second commit is due behind a running one.

        So background work leaves most of the buffer to the clients. This returns immediately while commits
        are paused, because a waiting caller could never resume them.
        """
        while self._is_crowded() and self.failure is None and self._pauses == 0:
            waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._drain_waiters.append(waiter)
            await waiter

    def _is_crowded(self) -> bool:
        return self.full or (self._frozen is not None and self._writes >= self._commit_writes)

    async def close(self) -> None:
        """Commit the remaining writes and close the file. After a failure, only close the file.

        If commits are paused, the buffered writes are dropped, because their transaction is incomplete. The
        log still has them.
        """
        self._closing = True
        try:
            if self._pauses == 0 and self.failure is None:
                await self.commit()
            elif self._resumed is not None:
                self._resumed.set_result(None)
                self._resumed = None
            if self._task is not None:
                await asyncio.wait([self._task])
        finally:
            if self._timer is not None:
                self._timer.cancel()
                self._timer = None
            self._database.close()

    async def quiesce(self) -> None:
        """Pause commits and wait for a running one, before `replace` or `exchange`. Raises BackendFailed."""
        self._raise_failure()
        self.pause_commits()
        if self._frozen is not None:
            waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._waiters.append((self._generation - 1, waiter))
            await waiter

    def replace(self, fresh: Backend) -> None:
        """Take over the database of `fresh`, a backend opened only for this purpose.

        The buffered writes belong to the old database and are dropped. All pauses end.
        """
        assert self._pauses, "quiesce first"
        assert self._frozen is None, "quiesce first"
        self._database.close(self._executor)
        self._database = fresh._database
        self._last_key = fresh._last_key
        self._active = WriteBuffer()
        self._rows = []
        self._writes = self._bytes = 0
        self._check_at = 1
        self.full = False
        self.commits += 1  # sizes have changed
        self._durable = self._generation
        self._generation += 1
        self._pauses = 1
        self.resume_commits()
        self._wake(None)

    def exchange(self, copy: Database) -> None:
        """Switch to a copy of the committed state.

        The buffered writes stay. Open pins keep reading the old database.
        """
        assert self._pauses, "quiesce first"
        assert self._frozen is None, "quiesce first"
        self._database.close(self._executor)
        self._database = copy
        self.commits += 1  # sizes have changed

    def discard(self) -> None:
        """Close the file and drop the buffered writes. A refused start uses this."""
        assert self._task is None, "a commit is under way"
        self.reader = None  # or its index would stay in memory beside the next database's
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._database.close()

    def _raise_failure(self) -> None:
        if self.failure is not None:
            raise BackendFailed(f"{self.path}: cannot commit: {self.failure}") from self.failure

    def commit_soon(self) -> None:
        """Start a commit without waiting for the interval, or for its end."""
        self._wanted = True
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._task is None and self.failure is None and (loop := _running_loop()) is not None:
            self._task = loop.create_task(self._run())

    async def _run(self) -> None:
        try:
            while self._wanted:
                while self._pauses:
                    if self._closing:
                        return
                    self._resumed = asyncio.get_running_loop().create_future()
                    await self._resumed
                self._wanted = False
                await self._commit_once()
        except BaseException as error:
            self.fail(error)
            if not isinstance(error, Exception):
                raise
        finally:
            self._task = None

    async def _commit_once(self) -> None:
        loop = asyncio.get_running_loop()
        stored: list[Rows] = []
        generation = self._freeze()
        if self._frozen is not None:
            started = loop.time()
            log_synced = partial(_wait_until, self.watch_log(), math.inf)  # the frozen entries, no later ones
            if self.paging is not None:
                await self._have_pages(self.paging, self._frozen)
            commit = self._database.begin()
            commit.size_max = self.size_max()
            rebalance, spill, written = await self._build(commit, self._frozen)
            built = loop.time()
            await log_synced()
            ready = loop.time()
            started += ready - built  # the log's disk is measured apart
            await self._on_disk(*[partial(step, commit) for step in self._database.durable_steps()])
            self._database.install(commit)
            ended = loop.time()
            if self.on_committed is not None:
                self.on_committed(self._frozen)
            stored = self._frozen.rows
            self._frozen = None
            del self._rows[: len(stored)]
            self.commits += 1
            times = CommitTimes(rebalance, spill, written + ended - ready, ended - started, commit.page_count)
            self.on_commit(times)
        self._durable = generation
        self._wake(None)
        while stored:
            for _ in stored.pop().drop():
                await asyncio.sleep(0)

    async def _on_disk(self, *steps: Callable[[], None]) -> None:
        """Run steps of a commit in the executor. A return to the loop after each would cost more CPU than
        the writes of a small commit do."""
        counted = [partial(self._run_counted, step) for step in steps]
        self._waits_for_disk = True
        try:
            await asyncio.get_running_loop().run_in_executor(self._executor, in_order, *counted)
        finally:
            self._waits_for_disk = False
            self._count_disk_step()

    def _run_counted(self, step: Callable[[], None]) -> None:
        """Run a step on the executor's thread. Meanwhile, the loop only reads the count."""
        self._count_disk_step()
        step()

    def _count_disk_step(self) -> None:
        self._disk_step += 1

    async def _have_pages(self, paging: Paging, frozen: WriteBuffer) -> None:
        """Page in everything that the commit will rewrite."""
        for name, changes in frozen.changes.items():
            await paging.have(name, changes.keys())
        appended = frozen.tail_between(b"", None, 1)
        if appended:
            await paging.have(KEY_BUCKET, [appended[0][0]])  # the others follow it

    def _freeze(self) -> int:
        """Make the active buffer the frozen one, if there is anything in it. Returns its generation."""
        self.before_commit()
        generation = self._generation
        self._generation += 1
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._active:
            self._frozen, self._frozen_bytes = self._active, self._bytes
            self._active = WriteBuffer()
        self._writes = self._bytes = 0
        self._check_at = 1
        self.full = False
        return generation

    async def _build(self, commit: Commit, frozen: WriteBuffer) -> tuple[float, float, float]:
        """Build all pages of a commit in slices.

        Return the seconds spent on buckets with deletions, on other buckets, and on intermediate writes.
        """
        loop = asyncio.get_running_loop()
        spent = [0.0, 0.0]
        written = 0.0
        slice_ends = loop.time() + SLICE_SECONDS  # one slice may span several short portions
        for deletes, steps in _work(commit, [frozen]):
            begun = loop.time()
            for _ in chain(steps, [None]):  # a small portion has no steps of its own
                now = loop.time()
                if now < slice_ends:
                    continue
                spent[deletes] += now - begun
                if commit.unwritten_bytes >= WRITE_BEHIND_BYTES:
                    await self._on_disk(partial(self._database.write, commit.take()))
                    written += loop.time() - now
                else:
                    await asyncio.sleep(0)
                begun = loop.time()
                slice_ends = begun + SLICE_SECONDS
            spent[deletes] += loop.time() - begun
        return spent[True], spent[False], written

    def commit_now(self) -> None:
        """Commit synchronously, for tools and start-up code that run without a loop."""
        self._raise_failure()
        assert self._task is None, "a commit is under way"
        generation = self._freeze()
        if self._frozen is not None:
            commit = self._database.begin()
            for _ in _steps(commit, [self._frozen]):
                if commit.unwritten_bytes >= WRITE_BEHIND_BYTES:
                    self._database.write(commit.take())
            self._database.make_durable(commit)
            self._database.install(commit)
            del self._rows[: len(self._frozen.rows)]
            self._frozen = None
            self.commits += 1
        self._durable = generation
        self._wake(None)

    def fail(self, error: BaseException) -> None:
        """Mark the backend as failed, so that it accepts no further commits."""
        self.failure = error
        self._wake(error)
        self.on_failure(error)

    def _wake(self, error: BaseException | None) -> None:
        """Wake the waiters whose writes are durable, or fail all waiters with `error`."""
        waiting, self._waiters = self._waiters, []
        for generation, waiter in waiting:
            if waiter.done():
                continue
            if error is not None:
                failed = BackendFailed(f"{self.path}: cannot commit: {error}")
                failed.__cause__ = error
                waiter.set_exception(failed)
            elif generation <= self._durable:
                waiter.set_result(None)
            else:
                self._waiters.append((generation, waiter))
        drained, self._drain_waiters = self._drain_waiters, []
        for each in drained:
            if not each.done():
                each.set_result(None)


def _watch_no_log() -> Callable[[], bool]:
    """Stand in for `watch_log` where there is no log to wait for."""
    return lambda: True


async def _wait_until(holds: Callable[[], bool], seconds: float) -> bool:
    """Poll until a condition holds. Return False if that takes longer than `seconds`."""
    pause, longest = _LOG_POLL_SECONDS
    while not holds():
        if seconds <= 0:
            return False
        await asyncio.sleep(pause)
        seconds -= pause
        pause = min(2 * pause, longest)
    return True


def _work(commit: Commit, buffers: Sequence[WriteBuffer]) -> Generator[tuple[bool, Generator[None]]]:
    """Yield a commit's work bucket by bucket, as pairs of (has deletions, steps)."""
    for buffer in buffers:
        for name in sorted(buffer.changes):
            changes = buffer.changes[name]
            fill = APPEND_FILL if name == KEY_BUCKET else SPLIT_FILL
            yield None in changes.values.values(), commit.apply(name, changes.keys(), changes.values, fill)
        # Appends are applied separately, because merging them with the changes would stall the loop. No key
        # is in both, and the appended keys nearly always sort last.
        for keys, values in _appended(buffer):
            if keys:
                yield False, commit.apply(KEY_BUCKET, keys, values, APPEND_FILL)
    yield False, commit.finish()


def _steps(commit: Commit, buffers: Sequence[WriteBuffer]) -> Generator[None]:
    """Build a commit, and yield after each short step."""
    for _, steps in _work(commit, buffers):
        yield from steps
        yield  # a small portion has no steps of its own


def _appended(frozen: WriteBuffer) -> Generator[tuple[list[bytes], Mapping[bytes, bytes | None]]]:
    """Keys and values that were appended, in order. Rows that were changed since are among the changes."""
    keys = frozen.tail_keys()
    if not frozen.rows:
        yield keys, frozen.tail
        return
    changes = frozen.changes.get(KEY_BUCKET)
    changed = {} if changes is None else changes.values
    begun = 0
    for rows in frozen.rows:
        upto = bisect_left(keys, rows.first_key)
        yield keys[begun:upto], frozen.tail
        begun = upto
        start = b""
        while portion := rows.between(start, None, ROWS_PORTION):
            start = portion[-1][0] + b"\0"
            values = {key: value for key, value in portion if key not in changed}
            yield list(values), values
    yield keys[begun:], frozen.tail


def _running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None
