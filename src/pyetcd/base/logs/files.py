"""Appends to log files, and optionally rotates them by size.

A plain log file is as readable as the umask allows, so that log shippers can read it. A rotated or private
file is created for its owner only. Rotation preserves a mode or owner that was changed later.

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

_FOR_ALL: Final = 0o666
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

    def __init__(self, path: str, rotation: Rotation | None, *, private: bool = False) -> None:
        self._path = path
        self._rotation = rotation
        self._limit_bytes = rotation.max_megabytes << 20 if rotation is not None else 0
        self._gzip: subprocess.Popen[bytes] | None = None
        if rotation is not None and not private:  # an audit log must not miss its volume unnoticed
            _make_folder(path)
        self._fd = _open(path, _FOR_ALL if rotation is None and not private else _FOR_ITS_OWNER)
        self._size_bytes = os.fstat(self._fd).st_size
        self._is_torn = False  # a full disk took only part of the last line
        if rotation is not None:
            self._tidy(rotation)

    def write(self, level: int, line: bytes) -> bool:
        return self.write_all(line)

    def write_all(self, data: bytes) -> bool:
        """Append whole lines. Return False if they were not written completely."""
        if (
            self._rotation is not None
            and self._size_bytes + len(data) > self._limit_bytes
            and self._size_bytes
        ):
            self._rotate(self._rotation)
        if self._is_torn and self._size_bytes:
            data = b"\n" + data
        try:
            written = os.write(self._fd, data)
        except OSError:
            return False
        self._size_bytes += written
        self._is_torn = written < len(data) and not data[:written].endswith(b"\n")
        return written == len(data)

    def takes(self, line: bytes) -> bool:
        return True

    def close(self) -> None:
        os.close(self._fd)
        if self._gzip is not None:
            self._gzip.wait()

    def _rotate(self, rotation: Rotation) -> None:
        old = None
        with suppress(OSError):  # some file systems cannot examine a file that was renamed or removed
            old = os.fstat(self._fd)
        try:
            _make_folder(self._path)
            with suppress(FileNotFoundError):  # somebody has removed the file
                os.rename(self._path, self._backup_name(rotation))
            fd = _open(self._path, _FOR_ITS_OWNER)
        except OSError:
            return  # keep writing to the old file rather than losing lines
        if old is not None:
            _inherit(fd, old)
        os.close(self._fd)
        self._fd = fd
        self._size_bytes = 0
        self._tidy(rotation)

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


def _make_folder(path: str) -> None:
    """Create the missing folders above a file."""
    os.makedirs(os.path.dirname(path) or ".", 0o755, exist_ok=True)


def _open(path: str, mode: int) -> int:
    return os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, mode)


def _inherit(fd: int, old: os.stat_result) -> None:
    try:
        os.fchown(fd, old.st_uid, old.st_gid)
        os.fchmod(fd, old.st_mode & 0o777)
    except OSError:
        pass  # only the owner or root may do this, and logging must go on
