"""Opens a database file, reads its states and commits new ones.

A **state** is everything that one meta page reaches. `Database.state` is the latest durable state. A `Pin`
keeps a state readable during later commits. Its pages are not reused until it is closed, so a long-lived pin
makes the file grow (`pinned_pages` counts those pages). A pin that *gives way* is closed instead, before it
makes the file grow beyond a commit's `size_max`.

A `Commit` builds the next state in three phases, so that the loop never blocks:

* `apply` and `finish` build pages on the loop, in small steps.
* `Database.write` and `Database.make_durable` only call the operating system, and may run in a thread.
* `Database.install` makes the result the current state, on the loop again.

Only one commit runs at a time. If a phase fails, the file still holds the old state, and no further commit
may follow.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Executor
from contextlib import suppress
from dataclasses import replace
from traceback import clear_frames
from typing import NamedTuple

from pyetcd._native import sums_of
from pyetcd.store.storage.bolt import meta as metas
from pyetcd.store.storage.bolt import page
from pyetcd.store.storage.bolt.checksums import SumFile, SumWrites
from pyetcd.store.storage.bolt.errors import (
    CHANGED,
    DatabaseCorrupt,
    DatabaseError,
    DatabaseLocked,
    NotADatabase,
)
from pyetcd.store.storage.bolt.free_pages import FreePages, erased
from pyetcd.store.storage.bolt.meta import NO_FREELIST, Meta
from pyetcd.store.storage.bolt.rewrite import (
    APPEND_FILL,
    SPLIT_FILL,
    LeafDraft,
    Steps,
    items_bytes,
    merge_leaf,
    rewrite_tree,
    write_root,
)
from pyetcd.store.storage.bolt.tree import EMPTY_BUCKET, Bucket, Leaf, Pages
from pyetcd.store.storage.bolt.walk import Advance, RowReader, Walk
from pyetcd.store.storage.files import Files, named
from pyetcd.store.storage.page_cache import match_disk

PAGE_SIZE = 4096
GROW_BYTES = 16 << 20  # the file grows by this much more than needed (bbolt's AllocSize)
_PORTION = 4096  # changes merged in one step, about 1 ms; one request may bring 200,000 deletes
_FIRST_PAGES = 4  # of a new database: two meta pages, an empty freelist, an empty root

NewPages = list[tuple[int, bytes]]


class State(NamedTuple):
    """Everything that one meta page reaches. `above` lists the bucket tree's page runs as (first, count)."""

    meta: Meta
    buckets: dict[bytes, Bucket]
    above: list[tuple[int, int]]

    @property
    def size_bytes(self) -> int:
        return self.meta.high_water * self.meta.page_size


class Database:
    """One open file, locked. Everything but `write` and `make_durable` is called from one thread."""

    def __init__(
        self,
        files: Files,
        path: str,
        fd: int,
        sums: SumFile | None,
        read_only: bool,
        sync: bool,
        grow_bytes: int,
        rest: Callable[[], object] | None = None,
        advance: Advance | None = None,
        reader: RowReader | None = None,
    ) -> None:
        self.path = path
        self.read_only = read_only
        self.sync = sync  # whether commits sync; it may be turned on before the last commit
        self._files = files
        self._fd = fd
        self._is_closed = False
        self._closer: Executor | None = None
        self._sums = sums
        self._grow_bytes = grow_bytes
        self._file_size = files.size(fd)
        first = _choose_meta(files, fd, path, self._file_size)
        view = files.mmap(fd, self._file_size)
        self.pages = Pages(path, first.page_size, view)
        known = sums.load(first) if sums is not None else None
        walk = Walk(path, view, first, known, rest, advance, reader)
        buckets, above = walk.run(first)
        self.state = State(first, buckets, above)
        self.free = FreePages(walk.used)
        self.checked_sums = known is not None  # whether the pages were compared to sums written with them
        self.size_in_use_bytes = 0
        # An estimate of the size after a defragmentation. It follows the items, whereas a page stays in use
        # until it is nearly empty. What the file held when it was opened is unknown, and counts as nothing.
        self.packed_bytes = 0
        self.giving_way: list[Pin] = []  # the open pins that do, the oldest first
        self._bucket_values: dict[bytes, tuple[Bucket, bytes]] = {}
        self._count_size()
        if sums is not None:
            sums.start(walk.sums, known is not None)
            self.pages.sums = sums.sums

    @classmethod
    def open(
        cls,
        files: Files,
        path: str,
        *,
        read_only: bool = False,
        checksums: bool = True,
        sync: bool = True,
        grow_bytes: int | None = None,
        rest: Callable[[], object] | None = None,
        advance: Advance | None = None,
        reader: RowReader | None = None,
    ) -> Database:
        """Open the file, or create it unless `read_only`, and verify every page in use.

        Raises DatabaseLocked, NotADatabase, DatabaseCorrupt or OSError. A writer locks out all others, and a
        reader locks out writers.

        `checksums` maintains `<path>.sum`. Turning `sync` off skips every fsync, which is unsafe. The file
        grows by `grow_bytes` more than needed. When opening in a thread, pass `rest`: it is called
        periodically to let other threads run. `advance` is told the progress, and `reader` is given its rows.
        """
        fd = files.open(path, write=not read_only, create=not read_only)
        try:
            if not files.flock(fd, shared=read_only):
                raise DatabaseLocked(path)
            if sync and not read_only and files.size(fd):
                _match_disk(files, fd, path)
            if not read_only and _is_unborn(files, fd):
                _create(files, fd, path, sync)
            sums = SumFile(files, path + ".sum") if checksums else None
            grow = GROW_BYTES if grow_bytes is None else grow_bytes
            return cls(files, path, fd, sums, read_only, sync, grow, rest, advance, reader)
        except BaseException as error:
            files.close(fd)
            clear_frames(error.__traceback__)  # they hold the map, and a caller may keep the error
            if isinstance(error, OSError):
                named(error, path)
            raise

    @property
    def fd(self) -> int:
        return self._fd

    @property
    def size_bytes(self) -> int:
        """The size as etcd reports it: pages up to the high water mark, not the length of the file."""
        return self.state.size_bytes

    @property
    def pinned_pages(self) -> int:
        """Pages kept back only because a pin may still read them."""
        return self.free.pending_count

    def _count_size(self) -> None:
        self.size_in_use_bytes = self.state.size_bytes - self.free.count * self.state.meta.page_size

    def pin(self, gives_way: bool = False) -> Pin:
        pin = Pin(self)
        if gives_way:
            self.giving_way.append(pin)
        return pin

    def avoid_growth(self, pages: int, size_max: int) -> bool:
        """Close a pin that gives way, if only pinned pages make `pages` more exceed `size_max`.

        Return whether one was closed.
        """
        if not self.giving_way or not self.free.are_pending_for(self.giving_way[0].txid):
            return False
        excess = len(self.free) + pages - size_max // self.state.meta.page_size
        if not 0 < excess <= self.free.pending_count:
            return False
        oldest = self.giving_way[0]
        oldest.has_given_way = True
        oldest.close()
        return True

    def unpin(self, txid: int) -> None:
        """Record that a pin of this transaction was closed."""
        self.free.remove_reader(txid)
        self._count_size()
        self._release_if_unused()

    # Committing

    def begin(self) -> Commit:
        if self.read_only:
            raise DatabaseError(self.path, f"{self.path}: opened for reading only")
        return Commit(self, self._sums)

    def bucket_value(self, name: bytes, bucket: Bucket) -> bytes:
        """Encode a bucket for the tree of buckets. Most stay the same from one commit to the next."""
        known = self._bucket_values.get(name)
        if known is None or known[0] is not bucket:
            known = self._bucket_values[name] = bucket, _bucket_value(bucket)
        return known[1]

    def commit(self, commit: Commit) -> None:
        """Finish, write and install in one go, for tools and tests."""
        for _ in commit.finish():
            pass
        self.make_durable(commit)
        self.install(commit)

    def write(self, pages: NewPages, write_back: bool = False) -> None:
        """Write sorted new pages without syncing. Any thread may call this.

        `write_back` asks the system to start writing them to disk immediately.
        """
        try:
            self._write(pages)
            if write_back:
                size = self.state.meta.page_size
                first, last = pages[0][0], pages[-1][0]
                self._files.write_back(self._fd, first * size, (last - first) * size + len(pages[-1][1]))
        except OSError as error:
            raise named(error, self.path) from None

    def _write(self, pages: NewPages) -> None:
        size = self.state.meta.page_size
        last_id, last_data = pages[-1]
        self._grow_file(last_id * size + len(last_data))
        start = end = 0
        group: list[bytes] = []
        for page_id, data in pages:
            offset = page_id * size
            if offset != end and group:
                self._files.pwritev(self._fd, group, start)
                group = []
            if not group:
                start = offset
            group.append(data)
            end = offset + len(data)
        self._files.pwritev(self._fd, group, start)

    def read_written(self, page_id: int) -> bytes:
        """Read back a page that the current commit has already written."""
        size = self.state.meta.page_size
        _, _, _, overflow = page.header.unpack(self._files.pread(self._fd, page.HEADER_SIZE, page_id * size))
        data = self._files.pread(self._fd, (overflow + 1) * size, page_id * size)
        for at in range(overflow + 1):
            self.pages.verify(page_id + at, data[at * size : (at + 1) * size])
        return data

    def make_durable(self, commit: Commit) -> None:
        """Write and sync the remaining pages of a finished commit, then its meta page.

        Any thread may call this. After an OSError the commit does not count, and the file still holds the
        previous state.
        """
        for step in self.durable_steps():
            step(commit)

    def durable_steps(self) -> list[Callable[[Commit], None]]:
        """Return the parts of `make_durable`, in order. Each syncs once, so a slow disk shows progress."""
        return [self._write_rest, self._sync_pages, self._write_meta]

    def _write_rest(self, commit: Commit) -> None:
        pages = commit.take()
        if pages:
            self.write(pages)
        if commit.sum_writes is not None:
            assert self._sums is not None
            self._sums.write(commit.sum_writes, self.sync)

    def _sync_pages(self, commit: Commit) -> None:
        try:
            self._grow_file(commit.state.size_bytes)  # its last pages may be free and unwritten
            if self.sync:
                self._files.fdatasync(self._fd)
        except OSError as error:
            raise named(error, self.path) from None

    def _write_meta(self, commit: Commit) -> None:
        new = commit.state.meta
        try:
            self._files.pwrite(self._fd, metas.encode(new), new.txid % 2 * new.page_size)
            if self.sync:
                self._files.fdatasync(self._fd)
        except OSError as error:
            raise named(error, self.path) from None

    def install(self, commit: Commit) -> None:
        """Make a durable commit the current state."""
        if len(self.pages.map) < self._file_size:
            # Growing keeps the touched pages mapped. A new map would cost another page fault of 1 to 10 us
            # for every page.
            self.pages.map.grow(self._file_size)
        self.state = commit.state
        self.free.committed(commit.state.meta.txid)
        self._count_size()
        packed = self.packed_bytes + commit.added_bytes - commit.removed_bytes
        self.packed_bytes = max(0, min(packed, self.size_in_use_bytes))

    def _grow_file(self, needed: int) -> None:
        if needed > self._file_size:
            self._files.truncate(self._fd, needed + self._grow_bytes)
            self._file_size = needed + self._grow_bytes

    def renamed(self, path: str) -> None:
        """Record that the file and its checksum file were renamed."""
        self.path = self.pages.path = path
        if self._sums is not None:
            self._sums.path = path + ".sum"

    def reopen(self) -> None:
        """Close, open and map a writable file that nobody reads. After an error it stays closed."""
        self.close()
        fd = self._files.open(self.path, write=True)
        try:
            if not self._files.flock(fd):
                raise DatabaseLocked(self.path)
            self.pages.map = self._files.mmap(fd, self._file_size)
        except BaseException:
            self._files.close(fd)
            raise
        self._fd = fd
        self._is_closed = False

    def close_checksums(self) -> None:
        """Close the checksum file, so that it can be replaced. The next commit opens it again."""
        if self._sums is not None:
            self._sums.close()

    def close(self, executor: Executor | None = None) -> None:
        """Close the file and release its lock. Open pins stay readable, and the last one unmaps it.

        On the loop, pass an `executor` for a file that has been deleted. Its last descriptor frees its space,
        which takes a third of a second per gigabyte, and for ever on a frozen file system.
        """
        if self._is_closed:
            return
        self._is_closed = True
        self._closer = executor
        self._files.funlock(self._fd)
        if executor is None:
            self._files.close(self._fd)
        self.close_checksums()
        self._release_if_unused()

    def _release_if_unused(self) -> None:
        if not self._is_closed or self.free.readers:
            return
        self.pages.close()  # first, because the map has a descriptor too
        if self._closer is not None:
            with suppress(RuntimeError):  # the member has stopped before the last pin was closed
                self._closer.submit(self._files.close, self._fd)


class Commit:
    """The next state of a database while it is built."""

    def __init__(self, database: Database, sums: SumFile | None, free: FreePages | None = None) -> None:
        """`free` allocates its pages, instead of the database."""
        self.pages = database.pages
        self.state = database.state
        self.sum_writes: SumWrites | None = None
        self.unwritten_bytes = 0  # of pages built and not taken yet
        self.page_count = 0
        self.added_bytes = 0  # of items in leaves
        self.removed_bytes = 0
        self.size_max = 0  # if not 0, the size for which pins give way
        self._database = database
        self._free = database.free if free is None else free
        self._sums = sums
        self._txid = database.state.meta.txid + 1
        self._buckets = dict(database.state.buckets)
        self._new: dict[int, bytes] = {}
        self._written: set[int] = set()
        self._noted: list[tuple[int, int]] | None = None

    # Sink, for rewrite

    def branch(self, page_id: int) -> tuple[list[bytes], Sequence[int]] | None:
        if page_id not in self._written:
            return self.pages.branch(page_id)
        kind, count, data, _ = self.read(page_id)
        if kind != page.BRANCH:
            return None
        keys, children = page.decode_branch(data, count)
        return keys[1:], children

    def read(self, page_id: int) -> tuple[int, int, bytes, int]:
        if page_id not in self._written:
            return self.pages.read(page_id)
        # Rare: the next portion of a large batch, or a node left with one child that joins nodes just built.
        data = self._new.get(page_id) or self._database.read_written(page_id)
        _, kind, count, overflow = page.header.unpack_from(data)
        return kind, count, data, overflow

    def allocate(self, pages: int) -> int:
        start = self._free.allocate(pages, self._txid)
        while not start and self.size_max and self._database.avoid_growth(pages, self.size_max):
            start = self._free.allocate(pages, self._txid)
        start = start or self._free.grow(pages, self._txid)
        self.pages.forget(start)
        return start

    def write(self, page_id: int, data: bytes) -> None:
        size = self.pages.page_size
        self._new[page_id] = data
        self._written.add(page_id)
        self.unwritten_bytes += len(data)
        self.page_count += len(data) // size
        if self._sums is not None:
            self._sums.set(page_id, sums_of(data, size))
        if self._noted is not None:
            self._noted.append((page_id, len(data) // size))

    def free(self, page_id: int, pages: int) -> None:
        if page_id not in self._written:
            self._free.free(page_id, pages)
            return
        # No state has these pages, so this commit can use them again. Otherwise each portion that is appended
        # would leave a copy of the last leaf behind.
        self._written.remove(page_id)
        self.unwritten_bytes -= len(self._new.pop(page_id, b""))
        self._free.take_back(page_id, pages)

    def resized(self, change_bytes: int) -> None:
        if change_bytes > 0:
            self.added_bytes += change_bytes
        else:
            self.removed_bytes -= change_bytes

    # Building

    def create_bucket(self, name: bytes) -> None:
        """Make an empty bucket where there is none of this name."""
        self._buckets.setdefault(name, EMPTY_BUCKET)

    def apply(
        self,
        name: bytes,
        keys: Sequence[bytes],
        values: Mapping[bytes, bytes | None],
        fill: float = SPLIT_FILL,
    ) -> Steps:
        """Apply puts and deletes (value None) to a bucket, creating it if needed.

        `keys` must be ascending and distinct. `fill` is the fraction to which split pages are filled.
        """
        self._buckets.setdefault(name, EMPTY_BUCKET)
        for first in range(0, len(keys), _PORTION):
            portion = keys[first : first + _PORTION]
            yield from self._apply(name, portion, [values[key] for key in portion], fill)

    def append(self, name: bytes, keys: list[bytes], values: list[bytes]) -> Steps:
        """Like `apply`, for a few hundred rows that mostly follow the bucket's last key."""
        self._buckets.setdefault(name, EMPTY_BUCKET)
        return self._apply(name, keys, values, APPEND_FILL)

    def _apply(
        self, name: bytes, keys: Sequence[bytes], values: Sequence[bytes | None], fill: float
    ) -> Steps:
        bucket = self._buckets[name]
        if bucket.inline is not None:
            old = bucket.inline
            draft = merge_leaf(old.keys, old.values, None, keys, values)
            self.resized(items_bytes(draft.keys, draft.values) - items_bytes(old.keys, old.values))
        else:
            root = yield from rewrite_tree(self, bucket.root, keys, values, fill)
            if not isinstance(root, LeafDraft):
                page_id = root if isinstance(root, int) else (yield from write_root(self, root, fill))
                self._buckets[name] = Bucket(page_id, bucket.sequence)
                return
            draft = root
        if draft.flags is None and page.HEADER_SIZE + sum(draft.item_sizes()) <= self.pages.page_size // 4:
            # As bbolt: a bucket of at most a quarter page lies inline in its parent.
            self._buckets[name] = Bucket(0, bucket.sequence, Leaf(draft.keys, draft.values))
        else:
            page_id = yield from write_root(self, draft, fill)
            self._buckets[name] = Bucket(page_id, bucket.sequence)

    def finish(self) -> Steps:
        """Write the tree of buckets and make the meta page. Then the commit can be made durable."""
        for start, pages in self.state.above:
            self._free.free(start, pages)
        names = sorted(self._buckets)
        values = [self._database.bucket_value(name, self._buckets[name]) for name in names]
        above: list[tuple[int, int]] = []
        self._noted = above
        root = yield from write_root(
            self, LeafDraft(names, values, [page.BUCKET] * len(names), False), SPLIT_FILL
        )
        meta = self._meta(root, None)
        if self._sums is not None:
            self.sum_writes = self._sums.commit(meta)
            meta = self._meta(root, self.sum_writes.seal)
        self.state = State(meta, self._buckets, above)

    def _meta(self, root: int, seal: int | None) -> Meta:
        old, high_water = self.state.meta, len(self._free)
        return Meta(old.page_size, root, old.sequence, NO_FREELIST, high_water, self._txid, old.flags, seal)

    def take(self) -> NewPages:
        """The pages built since the last call; the caller writes them."""
        pages, self._new = self._new, {}
        self.unwritten_bytes = 0
        return sorted(pages.items())


class Pin:
    """A state that stays readable until `close`.

    `read` returns a file image of exactly this state, like bbolt's Tx.WriteTo, verified against the
    checksums. Its unused pages are zeros, because in the file they hold values that were compacted away. Any
    thread may call it, but only one at a time.
    """

    def __init__(self, database: Database) -> None:
        self._database = database
        self.pages = database.pages
        self.state = database.state
        self.has_given_way = False  # if so it is closed, and a read that was under way may be wrong
        self._closed = False
        database.free.add_reader(self.state.meta.txid)
        first = replace(self.state.meta, seal=None)
        second = replace(first, txid=max(first.txid - 1, 0))
        self._metas = metas.encode(first, 0) + metas.encode(second, 1)
        self._unreached = database.free.unreached()

    @property
    def txid(self) -> int:
        return self.state.meta.txid

    @property
    def size(self) -> int:
        """Bytes of the file image."""
        return self.state.size_bytes

    def read(self, offset: int, length: int) -> bytes:
        """Read up to `length` bytes of the file image from a page-aligned `offset`.

        Raise DatabaseCorrupt if a page in use fails its checksum.
        """
        assert not self._closed, "a closed pin cannot be read"
        assert offset % self.pages.page_size == 0, "pages are proved whole"
        end = min(offset + length, self.size)
        head = self._metas[offset:end]
        begin = offset + len(head)
        data = self.pages.map.read(begin, end - begin)
        if self.pages.sums is not None:
            self._verify_pages(begin, data)
        return head + erased(data, begin // self.pages.page_size, self.pages.page_size, self._unreached)

    def _verify_pages(self, begin: int, data: bytes) -> None:
        """Verify the checksums of the pages in `data`. Unused pages may hold anything."""
        pages = self.pages
        size = pages.page_size
        sums = pages.sums
        assert sums is not None
        for page_id, found in enumerate(sums_of(data, size)[: len(data) // size], begin // size):
            if not self._unreached[page_id] and sums[page_id] != found:
                if self._closed:  # by a cancelled caller, so a commit may have reused the page
                    raise ValueError("the pin was closed during the read")
                raise pages.corrupt(page_id, CHANGED)

    def buckets(self) -> list[bytes]:
        """Return the bucket names in order."""
        return sorted(self.state.buckets)

    def get(self, bucket: bytes, key: bytes) -> bytes | None:
        found = self.state.buckets.get(bucket)
        return None if found is None else self.pages.get(found, key)

    def scan(
        self, bucket: bytes, start: bytes = b"", end: bytes | None = None, limit: int = 0, bytes_max: int = 0
    ) -> list[tuple[bytes, bytes]]:
        """As `Backend.scan`."""
        assert not self._closed, "a closed pin cannot be read"
        found = self.state.buckets.get(bucket)
        return [] if found is None else self.pages.scan(found, start, end, limit, bytes_max)

    def scan_joined(self, bucket: bytes, start: bytes, limit: int) -> tuple[bytes, bytes]:
        """As `Pages.scan_joined`, for a bucket that exists."""
        assert not self._closed, "a closed pin cannot be read"
        return self.pages.scan_joined(self.state.buckets[bucket], start, limit)

    def leaves(self, bucket: bytes, start: bytes = b"") -> Iterator[tuple[Sequence[bytes], Sequence[bytes]]]:
        """Yield a bucket's keys and values leaf by leaf, starting at the leaf of `start`."""
        found = self.state.buckets.get(bucket)
        return iter(()) if found is None else self.pages.leaves(found, start)

    def close(self) -> None:
        """Release the pinned pages. A second call does nothing."""
        if not self._closed:
            self._closed = True
            if self in self._database.giving_way:
                self._database.giving_way.remove(self)
            self._database.unpin(self.txid)


def _bucket_value(bucket: Bucket) -> bytes:
    value = page.bucket_header.pack(bucket.root, bucket.sequence)
    if bucket.inline is None:
        return value
    return value + page.encode_leaf(0, bucket.inline.keys, bucket.inline.values, None, 0)


def _match_disk(files: Files, fd: int, path: str) -> None:
    """Leave nothing that an interrupted or failed commit has written only to the page cache.

    A meta page is written after its pages are synced, so those may stay cached. That keeps a restart quick.
    """
    match_disk(files, fd, path, 2 * PAGE_SIZE)
    if files.exists(path + ".sum"):
        sums = files.open(path + ".sum")
        try:
            match_disk(files, sums, path + ".sum")
        finally:
            files.close(sums)
    files.fsync_dir(path.rpartition("/")[0] or ".")


def _choose_meta(files: Files, fd: int, path: str, file_size: int) -> Meta:
    """The valid meta page with the higher transaction id."""
    first = metas.decode(files.pread(fd, metas.SIZE, 0))
    found: list[Meta] = [] if isinstance(first, str) else [first]
    if isinstance(first, str):
        # The offset of the second meta page depends on the page size, which is unknown here. Try every size,
        # as bbolt does.
        sizes = [1 << n for n in range(10, 25) if 1 << n < file_size]
    else:
        sizes = [first.page_size]
    for size in sizes:
        second = metas.decode(files.pread(fd, metas.SIZE, size))
        if not isinstance(second, str) and second.page_size == size:
            found.append(second)
    if not found:
        raise NotADatabase(path, first if isinstance(first, str) else "")
    best = max(found, key=lambda each: each.txid)
    needed = best.high_water * best.page_size
    if file_size < needed:
        missing = file_size // best.page_size
        reason = f"the file is truncated: it ends at byte {file_size}, but the database has {needed} bytes"
        raise DatabaseCorrupt(path, missing, best.page_size, reason)
    return best


def _first_pages() -> list[bytes]:
    """An empty database as bbolt makes one: metas, freelist, root."""
    empty = [page.header.pack(2, page.FREELIST, 0, 0), page.header.pack(3, page.LEAF, 0, 0)]
    first = [metas.encode(Meta(PAGE_SIZE, 3, 0, 2, _FIRST_PAGES, txid)) for txid in (0, 1)]
    return first + [each.ljust(PAGE_SIZE, b"\0") for each in empty]


def _create(files: Files, fd: int, path: str, sync: bool) -> None:
    """Create an empty database. The meta pages come last, so `_is_unborn` recognises a crash."""
    pages = _first_pages()
    files.truncate(fd, _FIRST_PAGES * PAGE_SIZE)
    files.pwritev(fd, pages[2:], 2 * PAGE_SIZE)
    if sync:
        files.fsync(fd)
        files.fsync_dir(path.rpartition("/")[0] or ".")
    files.pwritev(fd, pages[:2], 0)
    if sync:
        files.fsync(fd)


_SECTOR = 512  # a crash truncates at sector boundaries, and a good database also begins with zeros


def _is_unborn(files: Files, fd: int) -> bool:
    """Whether the file is new, or its creation was cut short: nothing was ever stored in it."""
    size = files.size(fd)
    if size > _FIRST_PAGES * PAGE_SIZE or size % _SECTOR:
        return False
    head = files.pread(fd, 2 * PAGE_SIZE, 0)
    if not any(head):
        return True
    readable = any(not isinstance(metas.decode(head[at : at + metas.SIZE]), str) for at in (0, PAGE_SIZE))
    if readable or size != _FIRST_PAGES * PAGE_SIZE:
        return False
    return files.pread(fd, 2 * PAGE_SIZE, 2 * PAGE_SIZE) == b"".join(_first_pages()[2:])
