"""A nameless file that holds the unsent rest of a snapshot. Every call here blocks on the disk."""

from __future__ import annotations

import errno
from array import array
from typing import Final

from pyetcd._native import sums_of
from pyetcd.store.storage.files import Files
from pyetcd.store.storage.streaming import StreamedFile

_BLOCK_BYTES: Final = 1024  # each has a checksum; every size of a page is a multiple of it


class Spool:
    """The pages of a database from the offset `start` to `end`.

    The file loses its name at once, so a crash leaves at most an empty one. The next start removes that if
    `path` is in the snapshot directory, and the name begins with `tmp`.
    """

    def __init__(self, files: Files, path: str, start: int) -> None:
        self._files = files
        self._start = start
        self._sums: array[int] = array("I")
        self._fd = files.open(path, create=True, truncate=True)
        self._file = StreamedFile(files, self._fd)
        try:
            files.unlink(path)
        except OSError:
            self.close()
            raise

    @property
    def end(self) -> int:
        return self._start + self._file.size

    def append(self, pages: bytes) -> None:
        self._file.write(pages)
        self._sums.extend(sums_of(pages, _BLOCK_BYTES))

    def read(self, offset: int, length: int) -> bytes:
        """Read whole pages at an offset of the database. Raise OSError if they have changed on disk."""
        at, length = offset - self._start, min(length, self.end - offset)
        data = self._files.pread(self._fd, length, at)
        written = self._sums[at // _BLOCK_BYTES : (at + length) // _BLOCK_BYTES]
        if sums_of(data, _BLOCK_BYTES) != written.tolist():
            raise OSError(errno.EIO, "the copy of the snapshot has changed on disk")
        return data

    def close(self) -> None:
        self._files.close(self._fd)
