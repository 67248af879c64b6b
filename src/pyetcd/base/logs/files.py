"""Appends to log files, and optionally rotates them by size.

A file is created for its owner only, because logs name keys and users. If it is rotated, renamed or deleted,
the next line creates a new one at its path, with the mode and the owner that the old one had by then.

Rotation follows lumberjack, the library that etcd uses. Before a line would exceed the size limit, the file
is renamed to `name-2026-11-24T00-00-00.000.ext`. Backups beyond a number or an age are removed. With
`compress`, a subprocess turns a backup into `….gz` in the background. A full or missing disk loses lines
but never ends the process.
"""

from __future__ import annotations

import os
import sys
import time
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    import subprocess

_FOR_ITS_OWNER: Final = 0o600
_DAY_SECONDS: Final = 86_400
_STAMP: Final = "%Y-%m-%dT%H-%M-%S"
_STAMP_LENGTH: Final = len("2026-11-24T00-00-00.000")
# A bare system has no gzip program.
_GZIP: Final = """
import gzip, os, shutil, sys
path = sys.argv[1]
os.umask(0o077)
with open(path, "rb") as plain, gzip.open(f"{path}.gz", "wb", 6) as packed:
    shutil.copyfileobj(plain, packed)
    status = os.fstat(plain.fileno())
shutil.copystat(path, f"{path}.gz")
os.unlink(path)
os.chown(f"{path}.gz", status.st_uid, status.st_gid)
"""


class Rotation(NamedTuple):
    """The rotation settings. An age or backup count of 0 means no limit."""

    max_megabytes: int = 100
    max_age_days: int = 0
    max_backups: int = 0
    local_time: bool = False
    compress: bool = False


class File:
    """A sink that writes to a file. The constructor raises OSError if it cannot open the file."""

    def __init__(self, path: str, rotation: Rotation | None, *, makes_folder: bool = False) -> None:
        # A program with an embedded member may change its directory.
        self._path = path if os.path.isabs(path) else os.path.join(os.getcwd(), path)
        self._rotation = rotation
        self._makes_folder = makes_folder
        self._gzip: subprocess.Popen[bytes] | None = None
        self._fd = self._open(path)
        self._is_torn = False  # a full disk took only part of the last line
        if rotation is not None:
            self._tidy(rotation)

    def write(self, level: int, line: bytes) -> bool:
        return self.write_all(line)

    def write_all(self, data: bytes) -> bool:
        """Append whole lines. Return False if they were not written completely."""
        try:
            size_bytes, rotation = self._follow_path(), self._rotation
            if rotation is not None and size_bytes and size_bytes + len(data) > rotation.max_megabytes << 20:
                size_bytes = self._rotate(rotation)
            if self._is_torn and size_bytes:
                data = b"\n" + data
            written = os.write(self._fd, data)
        except OSError:
            return False
        self._is_torn = written < len(data) and not data[:written].endswith(b"\n")
        return written == len(data)

    def takes(self, line: bytes) -> bool:
        return True

    def close(self) -> None:
        os.close(self._fd)
        if self._gzip is not None:
            self._gzip.wait()

    def _open(self, path: str) -> int:
        if self._makes_folder:
            os.makedirs(os.path.dirname(path) or ".", 0o755, exist_ok=True)
        return os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, _FOR_ITS_OWNER)

    def _follow_path(self) -> int:
        """Open the path anew if it no longer leads to the open file. Return the size of the file to write to.

        If the path cannot be opened, a renamed file still takes the lines. For a deleted one, raise OSError.
        """
        named = held = None
        with suppress(OSError):
            named = os.stat(self._path)
        with suppress(OSError):  # some file systems cannot examine a file that was renamed or removed
            held = os.fstat(self._fd)
        if named is not None and held is not None and os.path.samestat(named, held):
            return held.st_size
        try:
            fd = self._open(self._path)
        except OSError:
            if held is None or not held.st_nlink:
                raise
            return held.st_size
        if named is None and held is not None:
            _inherit(fd, held)
        old, self._fd = self._fd, fd
        os.close(old)
        return 0 if named is None else named.st_size

    def _rotate(self, rotation: Rotation) -> int:
        """Return what `_follow_path` does. A file that cannot be renamed grows, rather than losing lines."""
        with suppress(OSError):
            os.rename(self._path, self._backup_name(rotation))
        size_bytes = self._follow_path()
        if not size_bytes:
            self._tidy(rotation)
        return size_bytes

    def _backup_name(self, rotation: Rotation) -> str:
        now = time.time()
        when = time.localtime(now) if rotation.local_time else time.gmtime(now)
        stamp = f"{time.strftime(_STAMP, when)}.{int(now * 1000) % 1000:03d}"
        stem, extension = os.path.splitext(self._path)
        return f"{stem}-{stamp}{extension}"

    def _backups(self) -> list[tuple[str, str]]:
        """Return `(stamp, path)` for each rotated file, oldest first."""
        folder, name = os.path.split(self._path)
        stem, extension = os.path.splitext(name)
        found: list[tuple[str, str]] = []
        for entry in os.listdir(folder or "."):
            bare = entry.removesuffix(".gz")
            stamp = bare[len(stem) + 1 : len(bare) - len(extension)]
            if bare == f"{stem}-{stamp}{extension}" and len(stamp) == _STAMP_LENGTH:
                found.append((stamp, os.path.join(folder, entry)))
        return sorted(found)

    def _tidy(self, rotation: Rotation) -> None:
        try:
            backups = self._backups()
            excess = len(backups) - rotation.max_backups if rotation.max_backups else 0
            oldest = time.strftime(_STAMP, time.gmtime(time.time() - rotation.max_age_days * _DAY_SECONDS))
            for number, (stamp, path) in enumerate(backups):
                if number < excess or (rotation.max_age_days and stamp < oldest):
                    os.unlink(path)
                elif rotation.compress and not path.endswith(".gz"):
                    self._compress(path)
        except OSError:
            pass

    def _compress(self, path: str) -> None:
        if self._gzip is not None and self._gzip.poll() is None:
            return  # one at a time; the next rotation comes back to this file
        import subprocess

        self._gzip = subprocess.Popen(
            [sys.executable, "-ISc", _GZIP, path],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )


def _inherit(fd: int, old: os.stat_result) -> None:
    try:
        os.fchown(fd, old.st_uid, old.st_gid)
        os.fchmod(fd, old.st_mode & 0o777)
    except OSError:
        pass  # only the owner or root may do this, and logging must go on
