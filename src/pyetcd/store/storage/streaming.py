"""Writes a large file from start to end. The disk works meanwhile, so the final sync is short."""

from __future__ import annotations

from pyetcd.store.storage.files import Files

WRITE_BACK_BYTES = 4 << 20


class StreamedFile:
    """Appends to an empty file. The caller opens, syncs and closes it."""

    def __init__(self, files: Files, fd: int) -> None:
        self.size = 0
        self._files = files
        self._fd = fd
        self._written_back = 0  # bytes that the disk was asked to write

    def write(self, data: bytes) -> None:
        self._files.pwrite(self._fd, data, self.size)
        self.size += len(data)
        if self.size - self._written_back >= WRITE_BACK_BYTES:
            self._files.write_back(self._fd, self._written_back, self.size - self._written_back)
            self._written_back = self.size
