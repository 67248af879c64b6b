"""Stores a database received from another member: writes it, syncs it, verifies it, and then renames it.

As in etcd, the final name `<index>.snap.db` in the snapshot directory means that the file is complete. Until
then the name begins with `tmp`, and the next start removes such files.

The first page gives the database's length. Data that is not a database, or exceeds that length, is refused at
once and cannot fill the disk. Every call here blocks on the disk.
"""

from __future__ import annotations

from contextlib import closing

from pyetcd.base import logs
from pyetcd.store.storage import schema
from pyetcd.store.storage.bolt import Database, DatabaseError, meta
from pyetcd.store.storage.failed_steps import logged
from pyetcd.store.storage.files import Files, named
from pyetcd.store.storage.streaming import StreamedFile
from pyetcd.store.storage.threads import rest

_log = logs.get("storage")


class NotTheSnapshot(Exception):
    """The received data is not the expected database."""


class ReceivedDatabase:
    """A database that is being received."""

    def __init__(self, files: Files, directory: str, index: int, attempt: int) -> None:
        """`index` is the snapshot's index, which the database must match.

        `attempt` must be unique, because an earlier attempt at the same snapshot may still be cleaning up.
        """
        self.path = f"{directory}/{index:016x}.snap.db"
        self._files = files
        self._directory = directory
        self._index = index
        self._head = b""  # the start of the first meta page
        self._expected_bytes = 0  # the expected size in bytes, once known
        self._unfinished = f"{directory}/tmp{index:016x}-{attempt}.snap.db"
        fd = files.open(self._unfinished, create=True, truncate=True)
        self._fd: int | None = fd
        self._file = StreamedFile(files, fd)

    @property
    def size(self) -> int:
        return self._file.size

    def write(self, chunk: bytes) -> None:
        """Append a chunk. If this raises NotTheSnapshot, call `drop`."""
        assert self._fd is not None, "the end has been written"
        self._check_size(chunk)
        try:
            self._file.write(chunk)
        except OSError as error:
            raise named(error, self._unfinished) from None

    def _check_size(self, chunk: bytes) -> None:
        if not self._expected_bytes:
            self._head += chunk[: meta.SIZE - len(self._head)]
            if len(self._head) < meta.SIZE:
                return
            first = meta.decode(self._head)
            if isinstance(first, str):
                raise NotTheSnapshot(f"the received file is not a database: {first}")
            self._expected_bytes = first.high_water * first.page_size
        if self.size + len(chunk) > self._expected_bytes:
            raise NotTheSnapshot(f"more than the {self._expected_bytes} bytes that the database has")

    def sync(self) -> None:
        """Sync and close the file."""
        assert self._fd is not None, "the end has been written"
        self._files.fsync(self._fd)
        self._files.close(self._fd)
        self._fd = None

    def verify(self) -> None:
        """Raise NotTheSnapshot unless the file is an intact database at the snapshot's index."""
        assert self._fd is None, "sync first"
        try:
            path = self._unfinished
            database = Database.open(self._files, path, read_only=True, checksums=False, rest=rest)
            try:
                with closing(database.pin()) as pinned:
                    index, _ = schema.position(pinned)
            finally:
                database.close()
        except DatabaseError as error:
            raise NotTheSnapshot(str(error)) from None
        if index != self._index:
            raise NotTheSnapshot(f"the database is of index {index}, the snapshot of {self._index}")

    def rename(self) -> None:
        """Durably rename the verified file."""
        self._files.rename(self._unfinished, self.path)
        message = "failed to fsync snap directory after saving database snapshot"
        with logged(_log.warn, message, {"path": self.path}):
            self._files.fsync_dir(self._directory)

    def drop(self) -> None:
        """Remove an incomplete or invalid file."""
        if self._fd is not None:
            self._files.close(self._fd)
            self._fd = None
        if self._files.exists(self._unfinished):
            self._files.unlink(self._unfinished)
