"""Makes a file read as it would after a reboot, so that a start trusts only what is on the disk.

When Linux fails to write a page, it marks the page clean, and goes on serving it from its cache. Later syncs
succeed without writing it. The next process cannot tell: its predecessor may have been killed before the
write failed, and any program may have taken the one report of the error. So every start does this.

Only files that are changed in place need it: the log's last segment, the database and its checksums. A marker
counts by its name, and every other file gets its name only after a successful sync.
"""

from __future__ import annotations

from pyetcd.base import logs
from pyetcd.store.storage.files import Files, OsFiles, named

_log = logs.get("storage")


def match_disk(files: Files, fd: int, path: str, length: int | None = None) -> None:
    """Sync a file that nobody writes, and drop it from the cache, or only its first `length` bytes.

    Raise OSError if the disk still fails, or if the cache keeps something that the disk lacks.
    """
    try:
        try:
            files.fdatasync(fd)
        except OSError as error:  # it may be the report of an old failure
            _log.warn("an earlier write has not reached the disk", {"path": path, "error": error})
            files.fdatasync(fd)
            length = None
        if isinstance(files, OsFiles):
            files.forget_unwritten(path, files.size(fd) if length is None else length)
    except OSError as error:
        raise named(error, path) from None
