"""Imitates how shared folders treat open files. They see descriptors, but not memory maps."""

from __future__ import annotations

import errno
import os
from pathlib import Path

from tests.support.recording_files import RecordingFiles


class SharedFolder(RecordingFiles):
    """Knows the current name of each open file."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self._paths: dict[int, str] = {}
        self._renamed: set[int] = set()

    def open(self, path: str, **how: bool) -> int:
        fd = super().open(path, **how)
        self._paths[fd] = path
        return fd

    def close(self, fd: int) -> None:
        del self._paths[fd]
        self._renamed.discard(fd)
        super().close(fd)

    def rename(self, old: str, new: str) -> None:
        super().rename(old, new)
        for fd, path in list(self._paths.items()):
            if path == old:
                self._paths[fd] = new
                self._renamed.add(fd)


class SmbShare(SharedFolder):
    """A rename onto an open file fails, and deletes that file, as with Linux 6.1 and Samba 4.17."""

    def rename(self, old: str, new: str) -> None:
        if new in self._paths.values():
            self.unlink(new)
            raise OSError(errno.EACCES, os.strerror(errno.EACCES), old)
        super().rename(old, new)


class WindowsFolder(SharedFolder):
    """The size of a file that was renamed while open can be neither read nor changed."""

    def size(self, fd: int) -> int:
        self._look_up(fd)
        return super().size(fd)

    def truncate(self, fd: int, length: int) -> None:
        self._look_up(fd)
        super().truncate(fd, length)

    def _look_up(self, fd: int) -> None:
        if fd in self._renamed:
            raise OSError(errno.ENOENT, os.strerror(errno.ENOENT))
