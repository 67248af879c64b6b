"""A start finds the end of the log quickly, although most of a segment is preallocated zeros."""

from __future__ import annotations

import os
from pathlib import Path

from pyetcd.store.storage.files import OsFiles
from pyetcd.store.storage.wal.segments import SEGMENT_BYTES
from pyetcd.store.storage.wal.tail import end_of_data


def test_the_zeros_of_a_segment_cost_next_to_nothing(tmp_path: Path) -> None:
    scanned: list[int] = []

    class Block(bytes):
        def rstrip(self, zeros: bytes) -> bytes:
            scanned.append(len(self))
            return super().rstrip(zeros)

    class CountingFiles(OsFiles):
        def pread(self, fd: int, size: int, offset: int) -> bytes:
            return Block(super().pread(fd, size, offset))

    with (tmp_path / "segment").open("w+b") as segment:
        os.posix_fallocate(segment.fileno(), 0, SEGMENT_BYTES)
        os.pwrite(segment.fileno(), b"\0x\0", 5000)
        assert end_of_data(CountingFiles(), segment.fileno(), 100) == 5002
        assert end_of_data(CountingFiles(), segment.fileno(), 5002) == 5002
    assert 0 < sum(scanned) < SEGMENT_BYTES / 10, "blocks of zeros are not scanned byte by byte"
