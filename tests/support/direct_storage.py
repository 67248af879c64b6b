"""Writes the log and closes the database for tests that run without a log thread or a loop."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.files import Files
from pyetcd.store.storage.wal import SEGMENT_BYTES, Replay, Wal
from pyetcd.store.storage.wal.log import AppenderLike


class DirectAppender:
    """Writes and syncs at once."""

    def __init__(self, files: Files) -> None:
        self._files = files
        self._sequence = 0

    def append(self, fd: int, offset: int, data: bytes | Sequence[bytes], sync: bool = True) -> int:
        self._files.pwrite(fd, data if isinstance(data, bytes) else b"".join(data), offset)
        if sync:
            self._files.fdatasync(fd)
        self._sequence += 1
        return self._sequence

    def completed(self) -> int:
        return self._sequence


def open_wal(files: Files, directory: str, appender: AppenderLike, **options: Any) -> tuple[Wal, Replay[Any]]:
    """Call `Wal.open`. By default, it accepts any log, syncs, and uses neither an executor nor marks."""
    usual: dict[str, Any] = {"executor": None, "segment_bytes": SEGMENT_BYTES, "fsync": True, "secret": b""}
    return Wal.open(files, directory, appender, **{"accept": lambda replay: None, **usual, **options})


def close_now(backend: Backend) -> None:
    """Commit, unless the backend has failed, and close its file."""
    if backend.failure is None:
        backend.commit_now()
    backend._database.close()
