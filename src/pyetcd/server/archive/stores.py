"""The interface to an archive's storage, and its implementation for a directory.

All calls block, possibly for ever, so a member makes them in threads. The simulator replaces this seam.
"""

from __future__ import annotations

import errno
import os
import secrets
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Final, Protocol

from pyetcd.server.archive.errors import ArchiveError, Missing, Protected, Taken
from pyetcd.store.storage.files import OsFiles

_NO_HARD_LINKS: Final = (errno.EPERM, errno.EOPNOTSUPP, errno.ENOSYS)


class ObjectStore(Protocol):
    """Immutable objects whose names are paths. Every failure is an ArchiveError.

    Unavailable means that the same call may succeed later.
    """

    def create(self, name: str, parts: Sequence[bytes]) -> None:
        """Store an object durably. Of several callers with one name, all but one get Taken.

        So may that one, if a request was repeated because its answer was lost.
        """

    def read(self, name: str, limit: int | None = None) -> tuple[bytes, int]:
        """Return an object, or its first `limit` bytes, and its whole size. Raises Missing and Cold."""

    def folders(self) -> list[str]:
        """Return the names of the top-level folders."""

    def sizes(self, folder: str) -> dict[str, int]:
        """Return the size of each object in a folder, by its full name."""

    def delete(self, name: str) -> None:
        """Remove an object if it exists. Raises Protected."""


def open_store(location: str, *, may_create: bool) -> ObjectStore:
    """Return the store for a directory or a bucket's address, without accessing it."""
    if location.startswith(("s3://", "az://", "gs://")):
        try:
            from pyetcd.server.archive.buckets import Bucket
        except ImportError as error:
            raise ArchiveError(f"an archive in a bucket needs pyetcd's extra `buckets`: {error}") from None
        return Bucket(location)
    if not location or "://" in location:
        raise ArchiveError(
            "an archive's location must be the path of a directory, "
            "or s3://BUCKET/PREFIX, az://CONTAINER/PREFIX or gs://BUCKET/PREFIX"
        )
    return Directory(location, may_create)


def _is_absent(path: str) -> bool:
    """Return whether the system says "no such file". Unlike `os.path.exists`, raise any other OSError."""
    try:
        os.stat(path)
    except FileNotFoundError:
        return True
    return False


def _is_mount_point(path: str) -> bool:
    """Return whether a directory is on another device than its parent. Raises OSError."""
    return os.stat(path).st_dev != os.stat(os.path.dirname(os.path.realpath(path, strict=True))).st_dev


class Directory:
    """A store in a directory.

    With `may_create`, the first use creates the directory. If it disappears later, it is not created again:
    its file system was probably unmounted, and the archive would fill the disk below. For the same reason,
    a directory that was a mount point must remain one.
    """

    def __init__(self, path: str, may_create: bool) -> None:
        self._root = os.path.abspath(path)
        self._may_create = may_create
        self._was_mounted = False
        self._files = OsFiles()

    @contextmanager
    def _access(self, verb: str, name: str) -> Iterator[str]:
        """Check the root directory, yield a name's path, and turn OSError into ArchiveError."""
        path = os.path.join(self._root, name).rstrip("/")
        try:
            if self._may_create and _is_absent(self._root):
                self._files.mkdir(self._root, parents=True)
                self._files.fsync_dir(os.path.dirname(self._root))
            self._may_create = False
            if _is_mount_point(self._root):
                self._was_mounted = True
            elif self._was_mounted:
                raise ArchiveError(f"{self._root} is no longer mounted")
            yield path
        except OSError as error:
            raise ArchiveError(f"cannot {verb} {path}: {error.strerror}") from None

    def create(self, name: str, parts: Sequence[bytes]) -> None:
        with self._access("write", name) as path:
            folder = os.path.dirname(path)
            self._make_folder(folder)
            try:
                self._publish(path, parts)
            except FileExistsError:
                raise Taken(f"{name} exists") from None
            self._files.fsync_dir(folder)

    def _make_folder(self, folder: str) -> None:
        """Create a folder and its parents below the root, durably."""
        if folder != self._root and _is_absent(folder):
            self._make_folder(os.path.dirname(folder))
            with suppress(FileExistsError):
                self._files.mkdir(folder)
            self._files.fsync_dir(os.path.dirname(folder))

    def _publish(self, path: str, parts: Sequence[bytes]) -> None:
        """Name a complete file with a hard link, which unlike a rename never replaces another file."""
        temporary = f"{path}.{secrets.token_hex(8)}.tmp"
        self._write(temporary, parts)
        try:
            os.link(temporary, path)
        except OSError as error:
            if error.errno not in _NO_HARD_LINKS:
                raise
            self._write(path, parts)  # readers recognise an incomplete object by its length
        finally:
            os.unlink(temporary)

    def _write(self, path: str, parts: Sequence[bytes]) -> None:
        """Create and sync a file. Remove it again if that fails."""
        fd = self._files.open(path, create=True, exclusive=True)
        try:
            self._files.pwritev(fd, parts, 0)
            self._files.fsync(fd)
        except OSError:
            os.unlink(path)
            raise
        finally:
            self._files.close(fd)

    def read(self, name: str, limit: int | None = None) -> tuple[bytes, int]:
        with self._access("read", name) as path:
            try:
                with open(path, "rb") as file:
                    return file.read(limit), os.fstat(file.fileno()).st_size
            except FileNotFoundError:
                raise Missing(f"{name} is missing") from None

    def folders(self) -> list[str]:
        with self._access("list", ""), os.scandir(self._root) as entries:
            return [entry.name for entry in entries if entry.is_dir()]

    def sizes(self, folder: str) -> dict[str, int]:
        found = {}
        with self._access("list", folder) as path, suppress(FileNotFoundError), os.scandir(path) as entries:
            for entry in entries:
                with suppress(FileNotFoundError):
                    found[f"{folder}/{entry.name}"] = entry.stat().st_size
        return found

    def delete(self, name: str) -> None:
        with self._access("remove", name) as path, suppress(FileNotFoundError):
            try:
                os.unlink(path)
            except (PermissionError, IsADirectoryError) as error:
                raise Protected(f"cannot remove {path}: {error.strerror}") from None
