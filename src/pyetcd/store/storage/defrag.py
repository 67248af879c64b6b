"""Defragments the database by copying it, without its free pages, into a new file that replaces it.

`Defragmentation` works on a database in use and blocks neither reads nor writes. It copies a pinned state in
key order, in slices on the loop. Periodically, and at the end, it moves the pin to the latest state and
recopies the keys that changed before its current position. Later keys will be copied from the new state
anyway. So neither the list of changes nor the pinned space grows with the database.

When everything is copied and few changes remain, commits are paused for the last step. Writes continue to
collect in the buffer.

The copy is durable before the rename (`replacing`), so a crash leaves the old or the new file intact. An
unfinished copy is named `db.tmp.…`, and the next start removes it. The checksum file is renamed after the
database. After a crash between the two renames they do not match, and the next start recomputes the
checksums.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_left
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import Executor
from functools import partial

from pyetcd.base import logs
from pyetcd.base.gotext import decimal_size
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.bolt import Commit, Database, DatabaseLocked, Pin
from pyetcd.store.storage.bolt.rewrite import APPEND_FILL
from pyetcd.store.storage.files import Files, is_stale
from pyetcd.store.storage.replacing import remove_replaced, rename_over
from pyetcd.store.storage.threads import in_thread
from pyetcd.store.storage.write_buffer import KEY_BUCKET, WriteBuffer

PREFIX = "db.tmp."  # of unfinished copies
SLICE_SECONDS = 0.0005  # of copying, between turns of the loop
BUSY_SECONDS = 0.0002  # copying pauses when other work takes more than this of a turn
PAUSE_SECONDS = 0.002
WRITE_BYTES = 1 << 20  # built pages are written at this size
COMMIT_BYTES = 16 << 20  # the pin moves after this much was copied
CHANGES_MAX = 100_000  # the pin moves sooner after this many changes
LAST_STEP_CHANGES = 2_000  # few enough for the last step, some tens of milliseconds
# Rounds beyond those that the size needs. If copying has not caught up by then, the last step takes longer.
ROUNDS_MAX = 20
BATCH_ITEMS = 500  # with BATCH_BYTES, the most to read and merge in one step of about 1 ms
BATCH_BYTES = 1 << 20

_log = logs.get("storage")

Batch = dict[bytes, bytes | None]
Sizes = tuple[int, int]  # the total size, and the size without free pages
Place = tuple[bytes, bytes]
"""The copy position: a bucket and a key. Everything before it has been copied."""

_END: Place = (b"\xff" * 64, b"")  # etcd's buckets have names of letters


class Changed:
    """The changes committed since a pin.

    `keys` holds each commit's sorted keys, by bucket. `tail_from` is the first appended revision key.
    """

    def __init__(self) -> None:
        self.keys: dict[bytes, list[list[bytes]]] = {}
        self.tail_from: bytes | None = None
        self.count = 0

    def note(self, committed: WriteBuffer) -> None:
        for name, changes in committed.changes.items():
            self.keys.setdefault(name, []).append(changes.keys())
            self.count += len(changes.values)
        appended = committed.tail_between(b"", None, 1)
        if appended:
            first = appended[0][0]
            self.tail_from = first if self.tail_from is None else min(self.tail_from, first)
            self.count += len(committed.tail) + sum(map(len, committed.rows))


class _Replaced(Exception):
    """Another database has taken the place of the one that was being copied."""


class Defragmentation:
    """Runs the defragmentations of one backend, one at a time. Call every method on the loop."""

    def __init__(self, files: Files, backend: Backend, executor: Executor | None, sync: bool) -> None:
        """`sync` False leaves out every fsync, as the backend does."""
        self.seconds: list[float] = []  # the duration of each run; the metrics drain it
        self.under_way = False
        self._files = files
        self._backend = backend
        self._executor = executor
        self._sync = sync
        self._turn = asyncio.Lock()
        self._count = 0

    async def run(self) -> None:
        """Defragment, and return when the copy has replaced the database.

        Raises OSError, DatabaseError or BackendFailed. The old database then stays in use, unless the backend
        itself has failed.
        """
        async with self._turn:
            self.under_way = True
            try:
                await self._run()
            finally:
                self.under_way = False

    async def _run(self) -> None:
        backend = self._backend
        began = asyncio.get_running_loop().time()
        before = backend.size_bytes, backend.size_in_use_bytes
        _log.info("defragmenting", {"path": backend.path, **_size_fields(before)})
        while True:
            await backend.commit()
            copy = _Copy(self._files, backend, self._executor, self._next_path(), self._sync)
            try:
                await copy.make()
                break
            except _Replaced:
                continue
            finally:
                await copy.close()
        took = asyncio.get_running_loop().time() - began
        self.seconds.append(took)
        after = backend.size_bytes, backend.size_in_use_bytes
        _log_finished(backend.path, before, after, logs.duration(took))

    def _next_path(self) -> str:
        self._count += 1
        directory = self._backend.path.rpartition("/")[0] or "."
        return f"{directory}/{PREFIX}{self._count}"


class _Copy:
    """One attempt to copy and replace the database."""

    def __init__(
        self, files: Files, backend: Backend, executor: Executor | None, path: str, sync: bool
    ) -> None:
        self._files = files
        self._backend = backend
        self._executor = executor
        self._path = path
        self._sync = sync
        self._source = backend.database
        self._changed = Changed()
        self._pin = backend.pin()
        self._place: Place = (b"", b"")
        self._copy: Database | None = None
        self._removed_bytes = 0  # from the part that was copied already, where they leave gaps
        self._took_the_place = False
        self._is_usable = False  # under the database's name
        backend.on_committed = self._committed

    def _committed(self, buffer: WriteBuffer) -> None:
        self._changed.note(buffer)

    async def make(self) -> None:
        """Copy the database and switch to the copy. Raise _Replaced if the source was replaced meanwhile."""
        copy = await in_thread(self._executor, self._open)
        for _ in range(ROUNDS_MAX + 2 * self._pin.size // COMMIT_BYTES):
            if self._place == _END and self._changed.count <= LAST_STEP_CHANGES:
                break
            await self._advance(copy)
        if self._sync:  # while commits go on, so that they show a dead disk, and their pause is short
            await in_thread(self._executor, partial(self._files.fdatasync, copy.fd))
        async with self._backend.exchanging:
            self._check()
            await self._backend.quiesce()
            try:
                copy.sync = self._sync
                await self._advance(copy)
                while self._place < _END:
                    await self._advance(copy)
                await self._exchange(copy)
            finally:
                self._backend.resume_commits()

    def _open(self) -> Database:
        """Create the copy. `close` finds it even if the task is cancelled meanwhile."""
        _remove(self._files, self._path)
        self._copy = Database.open(self._files, self._path, sync=False)
        return self._copy

    async def close(self) -> None:
        """Release the pin, and remove the copy unless it has replaced the database."""
        self._backend.on_committed = None
        self._pin.close()
        if not self._is_usable:
            await in_thread(self._executor, self._discard)

    def _discard(self) -> None:
        try:
            if self._copy is not None:
                self._copy.close()  # first, because the map would free a deleted file while it holds the GIL
        finally:
            for path in (self._path, self._path + ".sum"):
                _remove(self._files, path)

    def _check(self) -> None:
        if self._backend.database is not self._source:
            raise _Replaced

    async def _advance(self, copy: Database) -> None:
        """Move the pin to the latest state, update the copied part, copy some more, and commit."""
        self._check()
        changed, self._changed = self._changed, Changed()
        pin = self._backend.pin()
        self._pin.close()
        self._pin = pin
        commit = copy.begin()
        await self._paced(copy, commit, self._catch_up(commit, pin, changed))
        await self._paced(copy, commit, self._go_on(commit, pin))
        await self._paced(copy, commit, commit.finish())
        await in_thread(self._executor, partial(copy.make_durable, commit))
        copy.install(commit)
        self._removed_bytes += commit.removed_bytes

    def _catch_up(self, commit: Commit, pin: Pin, changed: Changed) -> Generator[None]:
        """Recopy the keys that changed before the copy position."""
        reached, place = self._place
        for name in sorted(changed.keys):
            if name > reached:
                break
            commit.create_bucket(name)
            for keys in changed.keys[name]:
                upto = bisect_left(keys, place) if name == reached else len(keys)
                for start in range(0, upto, BATCH_ITEMS):
                    batch: Batch = {}
                    for key in keys[start : min(start + BATCH_ITEMS, upto)]:
                        batch[key] = pin.get(name, key)
                        yield
                    yield from commit.apply(name, list(batch), batch)
        if changed.tail_from is not None and (KEY_BUCKET, changed.tail_from) < self._place:
            for batch in batches(pin, KEY_BUCKET, changed.tail_from):
                yield from commit.apply(KEY_BUCKET, list(batch), batch, APPEND_FILL)

    def _go_on(self, commit: Commit, pin: Pin) -> Generator[None]:
        """Copy one commit's worth of data from the copy position on."""
        copied = 0
        for name in pin.buckets():
            reached, key = self._place
            if name < reached:
                continue
            commit.create_bucket(name)
            self._place = (name, key if name == reached else b"")
            yield from self._fetched()
            for keys, values, size in _runs(pin, *self._place):
                if copied >= COMMIT_BYTES or (copied and self._changed.count >= CHANGES_MAX):
                    return
                yield from commit.append(name, keys, values)
                copied += size
                self._place = (name, keys[-1] + b"\0")
                yield from self._fetched()
            self._place = (name + b"\0", b"")
        self._place = _END

    def _fetched(self) -> Generator[None]:
        """Wait until the next batch is paged in."""
        name, key = self._place
        while (paging := self._backend.paging) is not None and not paging.has_after(name, key, BATCH_ITEMS):
            yield

    async def _paced(self, copy: Database, commit: Commit, steps: Generator[None]) -> None:
        loop = asyncio.get_running_loop()
        begun = loop.time()
        for _ in steps:
            if (paging := self._backend.paging) is not None:
                await paging.rest()
            if loop.time() - begun < SLICE_SECONDS:
                continue
            if commit.unwritten_bytes >= WRITE_BYTES:
                await in_thread(self._executor, partial(copy.write, commit.take(), write_back=True))
            passed = loop.time()
            await asyncio.sleep(0)
            if loop.time() - passed > BUSY_SECONDS:
                await asyncio.sleep(PAUSE_SECONDS)
            self._check()
            begun = loop.time()

    async def _exchange(self, copy: Database) -> None:
        """Switch to the complete, durable copy. Its rename is the point of no return."""
        try:
            await in_thread(self._executor, partial(self._rename, copy))
        except (OSError, DatabaseLocked) as error:
            if self._took_the_place:  # a crash might bring back the old one, so neither may be written
                self._backend.fail(error)
            raise
        finally:
            if self._is_usable:
                copy.packed_bytes = max(copy.size_in_use_bytes - self._removed_bytes, copy.packed_bytes)
                self._backend.exchange(copy)

    def _rename(self, copy: Database) -> None:
        """Durably give the copy and its checksums their final names. This blocks."""
        files, path = self._files, self._source.path
        self._source.close_checksums()
        copy.close_checksums()
        rename_over(files, self._path, path)
        self._took_the_place = True
        copy.renamed(path)
        if is_stale(files, copy.fd):
            copy.reopen()
        self._is_usable = True
        files.rename(self._path + ".sum", path + ".sum")
        files.fsync_dir(path.rpartition("/")[0] or ".")
        remove_replaced(files, self._path, path)


def defragment_now(
    files: Files, backend: Backend, reached: Callable[[int], object] = lambda copied: None
) -> None:
    """Defragment an unused database synchronously. Reopen the backend afterwards.

    On DatabaseError or OSError the database is unchanged. `reached` receives the number of bytes copied so
    far, and finally the database's size. The copy has checksums only if the database had them, because they
    tell a start which program has written it.
    """
    path, checksums = backend.path, backend.database.checked_sums
    took = logs.stopwatch()
    before = backend.size_bytes, backend.size_in_use_bytes
    _log.info("defragmenting", {"path": path, **_size_fields(before)})
    directory = path.rpartition("/")[0] or "."
    copy = f"{directory}/{PREFIX}defrag"
    _remove(files, copy)
    _remove(files, copy + ".sum")
    pin = backend.pin()
    try:
        after = _copy_now(files, pin, copy, reached, checksums)
        reached(before[0])
        rename_over(files, copy, path)
    except BaseException:
        _remove(files, copy)
        _remove(files, copy + ".sum")
        raise
    finally:
        pin.close()
    if checksums:
        files.rename(copy + ".sum", path + ".sum")
    files.fsync_dir(directory)
    remove_replaced(files, copy, path)
    _log_finished(path, before, after, took())


def _copy_now(files: Files, pin: Pin, path: str, reached: Callable[[int], object], checksums: bool) -> Sizes:
    """Write the pinned state to a new database in one durable commit."""
    target = Database.open(files, path, checksums=checksums, grow_bytes=0)
    copied = 0
    try:
        commit = target.begin()
        for bucket in pin.buckets():
            commit.create_bucket(bucket)
            for keys, values, size in _runs(pin, bucket):
                for _ in commit.append(bucket, keys, values):
                    pass
                if commit.unwritten_bytes:
                    target.write(commit.take())
                copied += size
                reached(copied)
        target.commit(commit)
        return target.size_bytes, target.size_in_use_bytes
    finally:
        target.close()


def batches(pin: Pin, bucket: bytes, start: bytes) -> Iterator[Batch]:
    """Yield a bucket's rows from `start` on, in order, in non-empty batches."""
    for keys, values, _ in _runs(pin, bucket, start):
        yield dict(zip(keys, values, strict=True))


def _runs(pin: Pin, bucket: bytes, start: bytes = b"") -> Iterator[tuple[list[bytes], list[bytes], int]]:
    """Like `batches`, but yield keys, values and their size in bytes.

    The runs are large enough that few pages at the tree's right edge are written twice.
    """
    run_keys: list[bytes] = []
    run_values: list[bytes] = []
    size = 0
    for keys, values in pin.leaves(bucket, start):
        if keys and keys[0] < start:
            first = bisect_left(keys, start)
            keys, values = keys[first:], values[first:]
        run_keys += keys
        run_values += values
        size += sum(map(len, values))
        if len(run_keys) >= BATCH_ITEMS or size >= BATCH_BYTES:
            yield run_keys, run_values, size + sum(map(len, run_keys))
            run_keys, run_values, size = [], [], 0
    if run_keys:
        yield run_keys, run_values, size + sum(map(len, run_keys))


def _size_fields(sizes: Sizes) -> dict[str, object]:
    """Return the sizes as log fields."""
    size, in_use = sizes
    return {
        "current-db-size-bytes": size,
        "current-db-size": decimal_size(size),
        "current-db-size-in-use-bytes": in_use,
        "current-db-size-in-use": decimal_size(in_use),
    }


def _log_finished(path: str, before: Sizes, after: Sizes, took: str) -> None:
    size_fields = _size_fields(after)
    fields = {
        "path": path,
        "current-db-size-bytes-diff": after[0] - before[0],
        "current-db-size-bytes": size_fields["current-db-size-bytes"],
        "current-db-size": size_fields["current-db-size"],
        "current-db-size-in-use-bytes-diff": after[1] - before[1],
        "current-db-size-in-use-bytes": size_fields["current-db-size-in-use-bytes"],
        "current-db-size-in-use": size_fields["current-db-size-in-use"],
        "took": took,
    }
    _log.info("finished defragmenting directory", fields)


def _remove(files: Files, path: str) -> None:
    if files.exists(path):
        files.unlink(path)
