"""Ends a member whose files are no longer where its next start would look for them.

Writes and syncs to an open file go on succeeding after it has been deleted, renamed or hidden by a mount. The
member would then acknowledge entries and cast votes that a restart forgets. So once a second a thread checks
that the paths of the database and of the current log segment still lead to the open files. Any loss of a
directory above them shows there too.

Rules that hold here:

* Only two misses in a row count, and a path that cannot be examined is no miss.
* The database is not judged while a defragmentation or a snapshot replaces it.
* Older segments are not watched. The next snapshot makes them obsolete, and etcd serves on without them.
* The operator may be making room for a restore, so the process does not exit at once (`await_restore`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from pyetcd.base import logs
from pyetcd.member.bootstrap.opening import Opened
from pyetcd.store.cluster.datadir import DataDir, Incomplete, overview
from pyetcd.store.storage import wal
from pyetcd.store.storage.files import Files

POLL_SECONDS = 1.0
RESTORE_SECONDS = 30.0  # Go etcd takes up to this long to miss its files

_log = logs.get("member")


class FilesLost(Incomplete):
    """A file was taken from a running member. What is at its path now may be sound, or another member's."""

    def __init__(self, path: str) -> None:
        super().__init__(
            f"{path} was deleted, moved, replaced or mounted over while the member ran, so a restart would "
            "forget what it acknowledges. If the files were only moved or hidden, put them back and start "
            "it again. Otherwise replace the member (etcdctl member replace), or restore a snapshot if the "
            "others have no quorum"
        )


class _File(NamedTuple):
    fd: int
    path: str


class FileWatch:
    """Watches one member's files. `on_failure` ends the member."""

    def __init__(self, opened: Opened, on_failure: Callable[[BaseException], None]) -> None:
        self._opened = opened
        self._on_failure = on_failure

    async def run(self) -> None:
        loop, was_missing = asyncio.get_running_loop(), False
        while True:
            await asyncio.sleep(POLL_SECONDS)
            gone = await loop.run_in_executor(self._opened.executor, self._first_gone, self._watched())
            if gone is None or gone not in self._watched():  # the member went on while the thread looked
                was_missing = False
            elif was_missing:
                self._on_failure(FilesLost(gone.path))
                return
            else:
                was_missing = True

    def fail(self, error: BaseException) -> None:
        """End the member for any error. A busy one may trip over the loss before `run` has seen it."""
        is_of_a_path = isinstance(error, FileNotFoundError | NotADirectoryError)
        gone = self._first_gone(self._watched()) if is_of_a_path else None  # blocking is harmless now
        self._on_failure(error if gone is None else FilesLost(gone.path))

    def _watched(self) -> list[_File]:
        segment, backend = self._opened.wal.named_segment, self._opened.backend
        log, database = _File(segment.fd, segment.path), _File(backend.database.fd, backend.path)
        return [log] if backend.exchanging.locked() else [log, database]

    def _first_gone(self, watched: list[_File]) -> _File | None:
        for file in watched:
            with suppress(OSError):  # if the disk has failed, the next write says so
                if not self._opened.files.is_at(file.fd, file.path):
                    return file
        return None


async def await_restore(files: Files, data_dir: DataDir, stop: asyncio.Event) -> None:
    """Wait until a log and a database are back and at rest, `stop` is set, or `RESTORE_SECONDS` are over.

    A start without them could found an empty cluster, and would leave files that make a restore fail. Call
    this when the member has closed its ports, so that a person can start another at once.
    """
    fields = {"data-dir": data_dir.path, "timeout": logs.duration(RESTORE_SECONDS)}
    _log.warn("waiting for the files to be put back or restored", fields)
    for _ in range(round(RESTORE_SECONDS / POLL_SECONDS)):
        before = _contents(files, data_dir)
        with suppress(TimeoutError):
            await asyncio.wait_for(stop.wait(), POLL_SECONDS)
        if stop.is_set() or (before is not None and before == _contents(files, data_dir)):
            return


def _contents(files: Files, data_dir: DataDir) -> object:
    """Return the directory's `overview`, or None if it lacks a log or a database."""
    try:
        is_whole = files.exists(data_dir.database) and wal.exists(files, data_dir.wal)
        return overview(files, data_dir) if is_whole else None
    except wal.WalError, OSError:
        return None
