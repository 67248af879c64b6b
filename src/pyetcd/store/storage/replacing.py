"""Replaces a database that is still open, even on a file system that refuses to rename onto an open file.

SMB shares refuse that. etcd closes its database first, and serves nothing until the last reader has finished.
We move the open file aside instead, as `db.replaced`. A crash may then leave no `db`, and the next start puts
the old file back. Everywhere else a replacement is one atomic rename.
"""

from __future__ import annotations

import errno
import os
from contextlib import suppress

from pyetcd.base import logs
from pyetcd.store.storage.bolt import DatabaseLocked
from pyetcd.store.storage.files import Files

_IN_USE = (errno.EACCES, errno.EPERM, errno.EBUSY, errno.ETXTBSY, errno.EEXIST)

_log = logs.get("storage")


def rename_over(files: Files, new: str, path: str) -> None:
    """Rename `new` to `path`. Then sync the directory, and call `remove_replaced`.

    After an OSError, the old file is still the one that a start uses.
    """
    if not files.exists(path) or _can_rename_onto_open_file(files, path):
        files.rename(new, path)
        return
    files.rename(path, _aside(path))
    try:
        files.fsync_dir(os.path.dirname(path) or ".")
        files.rename(new, path)
    except OSError:
        files.rename(_aside(path), path)
        raise


def remove_replaced(files: Files, new: str, path: str) -> None:
    """Remove the file that `rename_over` has moved aside, if any. If that fails, the next start does it."""
    # A deleted file keeps its name until it is closed, and a backup may read it beyond the next replacement.
    unique = f"{path}.tmp.before.{os.path.basename(new)}"
    try:
        if files.exists(_aside(path)):
            files.rename(_aside(path), unique)
            files.unlink(unique)
    except OSError as error:
        _log.warn("failed to remove the replaced database", {"error": error})


def put_back(files: Files, path: str) -> None:
    """Undo a `rename_over` that a crash has interrupted. Raise DatabaseLocked if it is still under way."""
    if not files.exists(_aside(path)):
        return
    fd = files.open(_aside(path), write=True)
    try:
        if not files.flock(fd):
            raise DatabaseLocked(path)
        if not files.exists(path):
            _log.warn("putting back a database whose replacement was interrupted", {"path": _aside(path)})
            files.rename(_aside(path), path)
        files.fsync_dir(os.path.dirname(path))
    finally:
        files.close(fd)


def way_back(files: Files, path: str) -> str:
    """Return the remedy for a missing or outdated database if the old one still lies aside, or else "".

    Go etcd does not know that file, and its failed start leaves an empty database, which stops `put_back`.
    """
    if not files.exists(_aside(path)):
        return ""
    return f"A replacement of the database was interrupted. Rename {_aside(path)} to {path}, and try again."


def _aside(path: str) -> str:
    return path + ".replaced"


def _can_rename_onto_open_file(files: Files, path: str) -> bool:
    """Try it on two empty files beside `path`.

    The database must not be used for that: when the server refuses, Linux's SMB client deletes the target.
    """
    source, target = f"{path}.tmp.source", f"{path}.tmp.target"
    fd = files.open(target, create=True)
    try:
        files.close(files.open(source, create=True))
        try:
            files.rename(source, target)
        except OSError as error:
            files.unlink(source)
            if error.errno not in _IN_USE:
                raise
            return False
        return True
    finally:
        files.close(fd)
        with suppress(FileNotFoundError):
            files.unlink(target)
