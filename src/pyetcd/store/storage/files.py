"""The file system interface. No other storage code calls the operating system for files.

Everything in `storage` goes through a `Files`. Tests can therefore count, cut, reorder and fail disk
operations, and the simulator can run the production code.

Rules that hold here:

* Open files are plain descriptors (`int`), because the native `Appender` writes to the same ones.
* A short write is continued. A short read means that the file has ended.
* Errors are Python's own `OSError`. None is translated or swallowed.
* A path is absent only if the system says so. One that cannot be examined may hold somebody's data.
* Data is durable only after `fdatasync` or `fsync`. A new, renamed or removed name is durable only after
  `fsync_dir`.
* As in etcd, only the owner can read new files (0600) and directories (0700).
"""

from __future__ import annotations

import errno
import fcntl
import os
import stat
import struct
import sys
from collections.abc import Mapping, Sequence
from typing import NamedTuple, Protocol

from pyetcd._native import Map, fallocate, write_back
from pyetcd.store.storage import linux_cache

FILE_MODE = 0o600
DIRECTORY_MODE = 0o700

_READ_BYTES = 64 << 10
_PIPE_BYTES_MAX = 64 << 20
# preadv/pwritev take at most IOV_MAX buffers a call; 1024 on Linux.
_MAX_PARTS = 1024
# struct flock on 64-bit Linux: type, whence, start, length (0: to the end), pid (0 for OFD locks).
_OFD_WRITE_LOCK = struct.pack("hhqqi4x", fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0)

Data = bytes | bytearray | memoryview


class Volume(NamedTuple):
    """A file system. `free_bytes` leaves out the space that is reserved for root."""

    device: int
    free_bytes: int


class Files(Protocol):
    """The available file operations. `OsFiles` is the real implementation."""

    def open(
        self,
        path: str,
        *,
        write: bool = False,
        create: bool = False,
        exclusive: bool = False,
        truncate: bool = False,
    ) -> int:
        """Open a file and return its descriptor. `create` and `truncate` imply `write`; `exclusive` fails
        with FileExistsError when the name is taken."""

    def close(self, fd: int) -> None: ...

    def pread(self, fd: int, length: int, offset: int) -> bytes:
        """Read `length` bytes at `offset`. The result is shorter only at the end of the file."""

    def pwrite(self, fd: int, data: Data, offset: int) -> None: ...

    def pwritev(self, fd: int, parts: Sequence[Data], offset: int) -> None:
        """Write `parts` one after the other from `offset` on."""

    def size(self, fd: int) -> int: ...

    def truncate(self, fd: int, length: int) -> None:
        """Set the file's length. Added bytes read as zeros and take no space yet."""

    def preallocate(self, fd: int, length: int) -> None:
        """Reserve space for the first `length` bytes, and make the file at least that long.

        A full disk raises ENOSPC here. On a file system that cannot reserve space, only the length is set.
        """

    def fdatasync(self, fd: int) -> None: ...

    def fsync(self, fd: int) -> None: ...

    def write_back(self, fd: int, offset: int, length: int) -> None:
        """Advise the system to start writing this range to disk. The call does not wait."""

    def mmap(self, fd: int, length: int) -> Map:
        """Map the first `length` bytes, shared and read-only.

        Raise ValueError if the file is shorter, because a page beyond its end would kill the process with
        SIGBUS.
        """

    def lock(self, fd: int) -> bool:
        """Try to take the WAL's exclusive lock (an open file description lock) without waiting.

        Return False if it is taken. Closing the descriptor releases it.
        """

    def flock(self, fd: int, *, shared: bool = False) -> bool:
        """Try to take the database's lock (flock, as in bbolt) without waiting. Return False if taken."""

    def funlock(self, fd: int) -> None:
        """Release the flock now. A mapping of the file would keep it even after `fd` is closed."""

    def read(self, path: str) -> bytes:
        """Read a small file completely. A pipe is read once, and later calls return the same bytes."""

    def exists(self, path: str) -> bool:
        """Whether the name is taken, even by a dangling link. Raise OSError if that cannot be told."""

    def is_dir(self, path: str) -> bool:
        """Whether `path` leads to a directory. Raise OSError if that cannot be told."""

    def is_at(self, fd: int, path: str) -> bool:
        """Whether `path` leads to this open file. Raise OSError if that cannot be told."""

    def file_size(self, path: str) -> int: ...

    def mode(self, path: str) -> int:
        """The permission bits."""

    def listdir(self, path: str) -> list[str]:
        """Names in a directory, sorted."""

    def mkdir(self, path: str, *, parents: bool = False) -> None:
        """Create a directory. With `parents`, also create its ancestors and accept existing ones."""

    def rename(self, old: str, new: str) -> None:
        """Rename; an existing file of the new name is replaced in one step."""

    def unlink(self, path: str) -> None: ...

    def rmdir(self, path: str) -> None:
        """Remove an empty directory."""

    def fsync_dir(self, path: str) -> None:
        """Make what was created, renamed and removed in this directory durable."""


def named(error: OSError, path: str) -> OSError:
    """Add the file's name to an error from a descriptor call, so that its message shows the name."""
    if error.filename is None:
        error.filename = path
    return error


def is_stale(files: Files, fd: int) -> bool:
    """Whether a file that was renamed while open must be opened again before its size is read or changed.

    A Windows folder under WSL 2 or Docker Desktop still looks for it under its old name. Writes still work.
    """
    try:
        files.size(fd)
    except FileNotFoundError:
        return True
    return False


class OsFiles:
    """The operating system's `Files`. Without open file description locks, the WAL uses flock."""

    # What each pipe has held. A second read would find nothing, or wait for another writer.
    _pipes: Mapping[str, bytes] = {}

    def open(
        self,
        path: str,
        *,
        write: bool = False,
        create: bool = False,
        exclusive: bool = False,
        truncate: bool = False,
    ) -> int:
        flags = os.O_RDWR if write or create or truncate else os.O_RDONLY
        if create:
            flags |= os.O_CREAT
        if exclusive:
            flags |= os.O_EXCL
        if truncate:
            flags |= os.O_TRUNC
        return os.open(path, flags | os.O_CLOEXEC, FILE_MODE)

    def close(self, fd: int) -> None:
        os.close(fd)

    def pread(self, fd: int, length: int, offset: int) -> bytes:
        data = os.pread(fd, length, offset)
        if len(data) == length or not data:
            return data
        parts = [data]
        got = len(data)
        while got < length:
            data = os.pread(fd, length - got, offset + got)
            if not data:
                break
            parts.append(data)
            got += len(data)
        return b"".join(parts)

    def pwrite(self, fd: int, data: Data, offset: int) -> None:
        written = os.pwrite(fd, data, offset)
        while written < len(data):  # a signal or a nearly full disk can cut a write short
            written += os.pwrite(fd, memoryview(data)[written:], offset + written)

    def pwritev(self, fd: int, parts: Sequence[Data], offset: int) -> None:
        for first in range(0, len(parts), _MAX_PARTS):
            group = parts[first : first + _MAX_PARTS]
            total = sum(map(len, group))
            written = os.pwritev(fd, group, offset)
            if written < total:
                self.pwrite(fd, b"".join(group)[written:], offset + written)
            offset += total

    def size(self, fd: int) -> int:
        return os.fstat(fd).st_size

    def truncate(self, fd: int, length: int) -> None:
        os.ftruncate(fd, length)

    def preallocate(self, fd: int, length: int) -> None:
        if length == 0:
            return
        try:
            fallocate(fd, length)
        except OSError as error:
            # NFS before 4.2, ZFS and ext3 cannot reserve space.
            if error.errno not in (errno.EOPNOTSUPP, errno.EINVAL, errno.ENOSYS):
                raise
            if self.size(fd) < length:
                os.ftruncate(fd, length)

    def fdatasync(self, fd: int) -> None:
        if sys.platform == "linux":
            os.fdatasync(fd)
        else:
            _fsync(fd)

    def fsync(self, fd: int) -> None:
        _fsync(fd)

    def write_back(self, fd: int, offset: int, length: int) -> None:
        write_back(fd, offset, length)

    def forget_unwritten(self, path: str, length: int) -> None:
        """Make the first `length` bytes of a synced file read as after a reboot, and all that was never
        written.

        Pages stay in Linux's cache if another process has mapped them. Raise OSError if those first bytes
        then differ from the disk. Other `Files` need not have this.
        """
        if sys.platform == "linux":
            for extent in linux_cache.drop_cached(path, length):
                linux_cache.zero_unreadable(path, extent)
            linux_cache.check_cached(path, length)

    def mmap(self, fd: int, length: int) -> Map:
        return Map(fd, length)

    def lock(self, fd: int) -> bool:
        set_lock = getattr(fcntl, "F_OFD_SETLK", None)
        if set_lock is None or sys.platform != "linux":
            return self.flock(fd)
        try:
            fcntl.fcntl(fd, set_lock, _OFD_WRITE_LOCK)
        except BlockingIOError, PermissionError:
            return False
        except OSError as error:
            # Kernels that emulate Linux, such as gVisor, lack this kind of lock.
            if error.errno != errno.EINVAL:
                raise
            return self.flock(fd)
        return True

    def flock(self, fd: int, *, shared: bool = False) -> bool:
        try:
            fcntl.flock(fd, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        return True

    def funlock(self, fd: int) -> None:
        fcntl.flock(fd, fcntl.LOCK_UN)

    def read(self, path: str) -> bytes:
        if path in self._pipes:
            return self._pipes[path]
        fd = self.open(path)
        try:
            status = os.fstat(fd)
            if stat.S_ISREG(status.st_mode) and status.st_size > 0:
                return self.pread(fd, status.st_size, 0)
            data = _read_to_end(fd)
        finally:
            self.close(fd)
        if stat.S_ISFIFO(status.st_mode):
            self._pipes = {**self._pipes, path: data}
        return data

    def exists(self, path: str) -> bool:
        return _status(path, follow=False) is not None

    def is_dir(self, path: str) -> bool:
        found = _status(path)
        return found is not None and stat.S_ISDIR(found.st_mode)

    def is_at(self, fd: int, path: str) -> bool:
        # Both are asked now, because some file systems keep an inode's number only for a while.
        opened = os.fstat(fd)  # its errors say nothing about the path; see `is_stale`
        found = _status(path)
        return found is not None and os.path.samestat(found, opened)

    def file_size(self, path: str) -> int:
        return os.stat(path).st_size

    def mode(self, path: str) -> int:
        return os.stat(path).st_mode & 0o7777

    def volume(self, path: str) -> Volume | None:
        """Return the file system of `path`, or None if it tells no size. Other `Files` need not have this."""
        found = os.statvfs(path)
        return Volume(os.stat(path).st_dev, found.f_bavail * found.f_frsize) if found.f_blocks else None

    def listdir(self, path: str) -> list[str]:
        return sorted(os.listdir(path))

    def mkdir(self, path: str, *, parents: bool = False) -> None:
        if parents:
            os.makedirs(path, DIRECTORY_MODE, exist_ok=True)
        else:
            os.mkdir(path, DIRECTORY_MODE)

    def rename(self, old: str, new: str) -> None:
        os.rename(old, new)

    def unlink(self, path: str) -> None:
        os.unlink(path)

    def rmdir(self, path: str) -> None:
        os.rmdir(path)

    def fsync_dir(self, path: str) -> None:
        try:
            fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        except PermissionError:
            os.sync()  # the only way to sync a directory that we may write but not list
            return
        try:
            _fsync(fd)
        finally:
            os.close(fd)


def _status(path: str, *, follow: bool = True) -> os.stat_result | None:
    """Return the status of what is at `path`, or None if there is certainly nothing."""
    try:
        return os.stat(path, follow_symlinks=follow)
    except FileNotFoundError, NotADirectoryError:
        return None


def _read_to_end(fd: int) -> bytes:
    """Read a file that does not tell its size, such as a pipe. Raise OSError if it seems endless."""
    data = bytearray()
    while len(data) <= _PIPE_BYTES_MAX:
        piece = os.read(fd, _READ_BYTES)
        if not piece:
            return bytes(data)
        data += piece
    raise OSError(errno.EFBIG, os.strerror(errno.EFBIG))


def _fsync(fd: int) -> None:
    if sys.platform == "darwin":
        fcntl.fcntl(fd, fcntl.F_FULLFSYNC)  # fsync leaves the data in the drive's cache
    else:
        os.fsync(fd)
