"""Tells how many bytes are missing for a second copy of a member's data.

A member ends if its log cannot grow, so every estimate leaves space for one more log segment. A volume whose
size is unknown counts as large enough.
"""

from __future__ import annotations

import os
from typing import NamedTuple

from pyetcd.base.gotext import decimal_size
from pyetcd.store.storage.files import Files, OsFiles, Volume
from pyetcd.store.storage.wal.segments import SEGMENT_BYTES

MARGIN_SEGMENTS = 1
NEW_LOG_SEGMENTS = 2  # the first one, and the preallocated next one


class FreeSpace(NamedTuple):
    """The volumes of the database and of the log, which may be the same."""

    data: Volume | None = None
    wal: Volume | None = None

    def missing_for_defragmentation(self, database_bytes: int) -> int:
        margin_bytes = MARGIN_SEGMENTS * SEGMENT_BYTES if self._is_shared else 0
        return _missing(self.data, database_bytes + margin_bytes)

    def missing_for_healing(self, database_bytes: int) -> int:
        """Count a new database and a new log, because the old files stay."""
        log_bytes = (NEW_LOG_SEGMENTS + MARGIN_SEGMENTS) * SEGMENT_BYTES
        if self._is_shared:
            return _missing(self.data, database_bytes + log_bytes)
        return _missing(self.data, database_bytes) + _missing(self.wal, log_bytes)

    @property
    def _is_shared(self) -> bool:
        return self.data is not None and self.wal is not None and self.data.device == self.wal.device


def measure(files: Files, data_directory: str, wal_directory: str) -> FreeSpace:
    """Ask the file systems, which blocks. A directory need not exist yet."""
    if not isinstance(files, OsFiles):
        return FreeSpace()
    return FreeSpace(_volume_of(files, data_directory), _volume_of(files, wal_directory))


def more_space(missing_bytes: int) -> str:
    """Word the missing space for the log."""
    return f"{missing_bytes} bytes ({decimal_size(missing_bytes)}) more free space"


def _volume_of(files: OsFiles, path: str) -> Volume | None:
    try:
        while path and not files.exists(path):
            path = os.path.dirname(path)
        return files.volume(path or ".")
    except OSError:
        return None


def _missing(volume: Volume | None, needed_bytes: int) -> int:
    return 0 if volume is None else max(needed_bytes - volume.free_bytes, 0)
