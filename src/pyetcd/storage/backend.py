"""The database as the rooms above see it: writes gather in a buffer that reads look into, and are committed
in batches.

A commit begins by itself 100 ms after the first write, after 10,000 writes or 16 MiB of them. It freezes
the buffer, after `before_commit` has added what belongs to it (consistent index and term, which so lie in
the same transaction as the entries they cover), builds pages on the loop in slices of about 1 ms, lets the
executor write and sync them, meta page last, and makes them the state that is read. Meanwhile a second
buffer takes the writes. A reader sees, from top to bottom: the active buffer, the frozen one, the committed
state.

Rules that hold here:

* Everything is called from the loop. The executor only runs `Database.write` and `Database.make_durable`.
* No commit freezes between `hold()` and `release()`, so what is written in between is in one transaction.
* The buffer is bounded by back-pressure: when `full`, whoever takes new work waits for `drained()`. While a
  commit is held back the bound is sixteen times as large: what must lie in one transaction (a deletion of
  200,000 keys) must fit, and nobody else is to be refused for it.
* When a commit fails (disk full, I/O error, a damaged page), nothing is retried: `failure` is set,
  `on_failure` called, and every commit asked for raises `BackendFailed`. The file holds the last good
  state; reads stay right.

Measured (2.6 GHz virtual core): `append` 0.35 us and 0.9 us more to build its page, `get_many` 2 us a key
at random, `scan` 0.45 us a row.
"""

from __future__ import annotations

import asyncio
import warnings
from bisect import bisect_left
from collections.abc import Callable, Generator, Mapping, Sequence
from concurrent.futures import Executor
from typing import TYPE_CHECKING, NamedTuple

from pyetcd.storage.bolt import Commit, Database, Pin
from pyetcd.storage.bolt.page import MAX_KEY_SIZE, MAX_VALUE_SIZE
from pyetcd.storage.bolt.rewrite import APPEND_FILL, SPLIT_FILL
from pyetcd.storage.files import Files
from pyetcd.storage.overlay import layers_of, read_many, read_one, scan_some
from pyetcd.storage.write_buffer import KEY_BUCKET, Changes, Row, Rows, WriteBuffer

if TYPE_CHECKING:
    from pyetcd.storage.paging import Paging

COMMIT_INTERVAL_SECONDS = 0.1
COMMIT_WRITES = 10_000
COMMIT_BYTES = 16 << 20
FULL_BYTES = 4 * COMMIT_BYTES
PAUSED_FULL_BYTES = 16 * FULL_BYTES  # the bound while a commit is held back, see `hold`
SLICE_SECONDS = 0.001  # of building pages, between turns of the loop
ROWS_PORTION = 2048  # of `Rows`, made in one step of about 2 ms
WRITE_BEHIND_BYTES = 4 << 20  # built pages go to the executor at this size, which bounds a commit's memory

Pinned = Pin


class BackendFailed(Exception):
    """A commit failed; the backend takes no more. The reason is the cause of this error."""


class CommitTimes(NamedTuple):
    """What one commit took, in seconds, by etcd's phases: `rebalance` is building pages of buckets with
    deletions, `spill` building all others, `write` waiting for the executor, `total` from freezing to
    durable."""

    rebalance: float
    spill: float
    write: float
    total: float
    pages: int


class Backend:
    """Buffered writes over one bolt file. `failure` is what ended it, or None; `commits` counts commits
    since opening; `on_commit` and `on_failure` are for metrics and for the member."""

    def __init__(
        self,
        database: Database,
        executor: Executor | None,
        *,
        interval_seconds: float = COMMIT_INTERVAL_SECONDS,
        writes_max: int = COMMIT_WRITES,
    ) -> None:
        self.before_commit: Callable[[], None] = lambda: None
        self.on_commit: Callable[[CommitTimes], None] = lambda times: None
        self.on_failure: Callable[[BaseException], None] = lambda error: None
        self.on_committed: Callable[[WriteBuffer], None] | None = None  # told what is durable now
        self.exchanging = asyncio.Lock()  # held by who puts another database in the place of this one
        self.paging: Paging | None = None  # while pages are missing from memory: ask it before reading
        self.failure: BaseException | None = None
        self.full = False
        self.commits = 0
        self._database = database
        self._executor = executor
        self._interval = interval_seconds
        self._commit_writes = writes_max
        self._full_writes = max(4 * writes_max, 4)
        self._active = WriteBuffer()
        self._frozen: WriteBuffer | None = None
        self._rows: list[Rows] = []  # of both
        self._writes = 0
        self._bytes = 0
        self._check_at = 1  # writes at which the limits are looked at next
        bucket = database.state.buckets.get(KEY_BUCKET)
        self._last_key = (database.pages.last_key(bucket) if bucket else None) or b""
        self._generation = 1  # of the active buffer
        self._durable = 0  # the last generation that is on disk
        self._waiters: list[tuple[int, asyncio.Future[None]]] = []
        self._drain_waiters: list[asyncio.Future[None]] = []
        self._holds = 0
        self._wanted = False
        self._task: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._resumed: asyncio.Future[None] | None = None
        self._closing = False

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
    ) -> Backend:
        """Open or create the database at `path`. Errors as `Database.open`, and `rest`. `executor` None: the
        loop's own."""
        database = Database.open(files, path, checksums=checksums, sync=sync, rest=rest)
        return cls(database, executor, interval_seconds=interval_seconds, writes_max=writes_max)

    # Sizes

    @property
    def database(self) -> Database:
        """What is committed to, until another takes its place."""
        return self._database

    @property
    def path(self) -> str:
        return self._database.path

    @property
    def size_bytes(self) -> int:
        """As etcd's dbSize: pages ever used, committed."""
        return self._database.size_bytes

    @property
    def size_in_use_bytes(self) -> int:
        """As etcd's dbSizeInUse: without free pages."""
        return self._database.size_in_use_bytes

    @property
    def open_read_transactions(self) -> int:
        """Open pins, plus the one that serves reads."""
        return self._database.free.readers + 1

    # Writes

    def append(self, key: bytes, value: bytes) -> None:
        """Put into the bucket `key` behind all its keys. A key that is not greater is put where it
        belongs."""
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
        """Put many at once into the bucket `key`, behind all its keys."""
        assert rows.first_key > self._last_key, "rows are appended"
        self._last_key = rows.last_key
        self._active.rows.append(rows)
        self._rows.append(rows)
        self._count(0)  # they take no memory that they have not had before

    def put(self, bucket: bytes, key: bytes, value: bytes) -> None:
        """Put a key; the bucket is made when missing. ValueError when key or value are beyond bbolt's
        limits."""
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
        """Delete a key; none there is no error."""
        if bucket == KEY_BUCKET:
            self._active.drop_from_tail(key)
        self._active.change(bucket, key, None)
        self._count(len(key))

    def create_bucket(self, name: bytes) -> None:
        """Make an empty bucket, if there is none of this name. It counts: `Hash` covers the names of all
        buckets."""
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
        """The first write of a generation sets the clock; enough of them start a commit; more make it
        full."""
        if self._writes >= self._commit_writes or self._bytes >= COMMIT_BYTES:
            self._want_commit()
            self._check_at = self._writes + self._commit_writes
            if self._holds:
                self.full = self._bytes >= PAUSED_FULL_BYTES
            else:
                self.full = self._writes >= self._full_writes or self._bytes >= FULL_BYTES
            return
        self._check_at = self._commit_writes
        if self._timer is None and (loop := _running_loop()) is not None:
            self._timer = loop.call_later(self._interval, self._want_commit)

    # Reads

    def get(self, bucket: bytes, key: bytes) -> bytes | None:
        """The value of a key, or None."""
        layers = layers_of(self._active, self._frozen, bucket)
        return read_one(self._database, layers, self._rows, bucket, key)

    def get_many(self, bucket: bytes, keys: Sequence[bytes]) -> list[bytes | None]:
        """The values of `keys`, None where there is none."""
        layers = layers_of(self._active, self._frozen, bucket)
        return read_many(self._database, layers, self._rows, bucket, keys)

    def scan(self, bucket: bytes, start: bytes, end: bytes | None = None, limit: int = 0) -> list[Row]:
        """Keys and values in [start, end), in order; `end` None: no upper bound; `limit` 0: all."""
        buffers = [self._active] if self._frozen is None else [self._frozen, self._active]
        rows, at = scan_some(self._database, buffers, bucket, start, end, limit)
        while at is not None and len(rows) < limit:
            more, at = scan_some(self._database, buffers, bucket, at, end, limit - len(rows))
            rows += more
        return rows[:limit] if limit else rows

    def pin(self) -> Pinned:
        """A read transaction on the last committed state: `await commit()` first for what was put just
        now."""
        return self._database.pin()

    # Commits

    def pause_commits(self) -> None:
        """Start no commit until `resume_commits` is called. Pauses nest."""
        self._holds += 1

    def resume_commits(self) -> None:
        """End one pause."""
        self._holds -= 1
        assert self._holds >= 0, "only paused commits can be resumed"
        if self._holds == 0 and self._resumed is not None:
            self._resumed.set_result(None)
            self._resumed = None

    def hold(self) -> None:
        """Deprecated alias of `pause_commits`."""
        warnings.warn("Backend.hold is deprecated: use pause_commits", DeprecationWarning, stacklevel=2)
        self.pause_commits()

    def release(self) -> None:
        """Deprecated alias of `resume_commits`."""
        warnings.warn("Backend.release is deprecated: use resume_commits", DeprecationWarning, stacklevel=2)
        self.resume_commits()

    @property
    def is_held(self) -> bool:
        """Whether commits are paused."""
        return self._holds > 0

    async def commit(self) -> None:
        """Returns when everything put so far is on disk. BackendFailed when it cannot be."""
        self._raise_failure()
        waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiters.append((self._generation, waiter))
        self._want_commit()
        await waiter

    async def drained(self) -> None:
        """Returns when the buffer is no longer full. While a commit is held back this returns at once:
        waiting would keep the holder from ever releasing."""
        while self.full and self.failure is None and self._holds == 0:
            waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._drain_waiters.append(waiter)
            await waiter

    async def close(self) -> None:
        """Commit what is left, then close the file. After a failure only the file is closed.

        What is buffered while a commit is held back is dropped: it belongs into one transaction with what
        is not there yet. The log has it.
        """
        self._closing = True
        try:
            if self._holds == 0 and self.failure is None:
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
        """Hold commits back, for `replace` and `exchange`; returns when none is under way. BackendFailed."""
        self._raise_failure()
        self.pause_commits()
        if self._frozen is not None:
            waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._waiters.append((self._generation - 1, waiter))
            await waiter

    def replace(self, fresh: Backend) -> None:
        """Go on with the database of `fresh`, which was opened for this and is not used otherwise. What is
        buffered here belongs to the old one and is dropped; so are all holds."""
        assert self._holds, "quiesce first"
        assert self._frozen is None, "quiesce first"
        self._database.close()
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
        self._holds = 1
        self.resume_commits()
        self._wake(None)

    def exchange(self, copy: Database) -> None:
        """Go on with a database that holds the same as what is committed. What is buffered stays; so do pins,
        which are of the old one."""
        assert self._holds, "quiesce first"
        assert self._frozen is None, "quiesce first"
        self._database.close()
        self._database = copy
        self.commits += 1  # sizes have changed

    def discard(self) -> None:
        """Close the file as it is, dropping what is buffered: for a start that is refused."""
        assert self._task is None, "a commit is under way"
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._database.close()

    def _raise_failure(self) -> None:
        if self.failure is not None:
            raise BackendFailed(f"{self.path}: cannot commit: {self.failure}") from self.failure

    def _want_commit(self) -> None:
        self._wanted = True
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._task is None and self.failure is None and (loop := _running_loop()) is not None:
            self._task = loop.create_task(self._run())

    async def _run(self) -> None:
        try:
            while self._wanted:
                while self._holds:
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
            if self.paging is not None:
                await self._have_pages(self.paging, self._frozen)
            commit = self._database.begin()
            rebalance, spill, written = await self._build(commit, self._frozen)
            ready = loop.time()
            await loop.run_in_executor(self._executor, self._database.make_durable, commit)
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

    async def _have_pages(self, paging: Paging, frozen: WriteBuffer) -> None:
        """Have in memory what a commit is going to rewrite."""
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
            self._frozen = self._active
            self._active = WriteBuffer()
        self._writes = self._bytes = 0
        self._check_at = 1
        self.full = False
        return generation

    async def _build(self, commit: Commit, frozen: WriteBuffer) -> tuple[float, float, float]:
        """Build all pages of a commit, in slices. Returns the seconds spent on buckets with deletions, on
        others, and on writing in between."""
        loop = asyncio.get_running_loop()
        spent = [0.0, 0.0]
        written = 0.0
        for deletes, steps in _work(commit, frozen):
            begun = loop.time()
            for _ in steps:
                now = loop.time()
                if now - begun < SLICE_SECONDS:
                    continue
                spent[deletes] += now - begun
                if commit.unwritten_bytes >= WRITE_BEHIND_BYTES:
                    await loop.run_in_executor(self._executor, self._database.write, commit.take())
                    written += loop.time() - now
                else:
                    await asyncio.sleep(0)
                begun = loop.time()
            spent[deletes] += loop.time() - begun
        return spent[True], spent[False], written

    def commit_now(self) -> None:
        """Commit on the spot, blocking: for tools and start-up, where no loop runs."""
        self._raise_failure()
        assert self._task is None, "a commit is under way"
        generation = self._freeze()
        if self._frozen is not None:
            commit = self._database.begin()
            for _, steps in _work(commit, self._frozen):
                for _ in steps:
                    if commit.unwritten_bytes >= WRITE_BEHIND_BYTES:
                        self._database.write(commit.take())
            self._database.make_durable(commit)
            self._database.install(commit)
            del self._rows[: len(self._frozen.rows)]
            self._frozen = None
            self.commits += 1
        self._durable = generation
        self._wake(None)

    def close_now(self) -> None:
        """`commit_now` and close the file."""
        if self.failure is None:
            self.commit_now()
        self._database.close()

    def fail(self, error: BaseException) -> None:
        """It takes no more."""
        self.failure = error
        self._wake(error)
        self.on_failure(error)

    def _wake(self, error: BaseException | None) -> None:
        """Tell those whose writes are durable, or everybody that they never will be."""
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


def _work(
    commit: Commit, frozen: WriteBuffer
) -> Generator[tuple[bool, Generator[None, None, None]], None, None]:
    """What a commit has to do, bucket by bucket: whether there are deletions, and the steps."""
    for name in sorted(frozen.changes):
        changes = frozen.changes[name]
        fill = APPEND_FILL if name == KEY_BUCKET else SPLIT_FILL
        yield None in changes.values.values(), commit.apply(name, changes.keys(), changes.values, fill)
    # No key is in both, and nearly always these come behind those: merging would hold the loop for long.
    for keys, values in _appended(frozen):
        if keys:
            yield False, commit.apply(KEY_BUCKET, keys, values, APPEND_FILL)
    yield False, commit.finish()


def _appended(frozen: WriteBuffer) -> Generator[tuple[list[bytes], Mapping[bytes, bytes | None]], None, None]:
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
