"""Prepares the end of a log for a start, which may rely only on what is on the disk."""

from __future__ import annotations

from pyetcd.store.storage.files import Files
from pyetcd.store.storage.page_cache import match_disk
from pyetcd.store.storage.wal.segments import Segment, open_locked


def open_as_on_disk(files: Files, last: Segment) -> None:
    """Open and lock the last segment, and make its name and all that can be read from it durable.

    The earlier ones were synced before it got its name. Close it also after WalLocked or OSError.
    """
    open_locked(files, last)
    match_disk(files, last.fd, last.path)
    files.fsync_dir(last.path.rpartition("/")[0])
