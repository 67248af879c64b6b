"""A start finds the end of the log quickly, although most of a segment is preallocated zeros."""

from __future__ import annotations

import os
import time
from pathlib import Path

from pyetcd.storage.files import OsFiles
from pyetcd.storage.wal.segments import SEGMENT_BYTES
from pyetcd.storage.wal.tail import end_of_data


def test_the_zeros_of_a_segment_cost_next_to_nothing(tmp_path: Path) -> None:
    with (tmp_path / "segment").open("w+b") as segment:
        os.posix_fallocate(segment.fileno(), 0, SEGMENT_BYTES)
        os.pwrite(segment.fileno(), b"\0x\0", 5000)
        began = time.process_time()
        assert end_of_data(OsFiles(), segment.fileno(), 100) == 5002
        assert end_of_data(OsFiles(), segment.fileno(), 5002) == 5002
        assert time.process_time() - began < 0.4, "one look took 0.6 s when it was at each byte"
