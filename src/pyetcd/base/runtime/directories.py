"""Makes the name of a file durable that a tool has saved wherever its user asked."""

from __future__ import annotations

import errno
import os


def sync_parent(path: str) -> None:
    """Sync the directory of `path` where that is possible. Raises OSError if the disk fails.

    A drop folder for backups may be unreadable, and some network file systems cannot sync a directory.
    """
    try:
        directory = os.open(os.path.dirname(path) or ".", os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(directory)
        finally:
            os.close(directory)
    except OSError as error:
        if error.errno not in (errno.EACCES, errno.EINVAL, errno.ENOTSUP):
            raise
