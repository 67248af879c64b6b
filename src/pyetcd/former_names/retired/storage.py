"""Former parts of the backend, its schema, its files and the log."""

from __future__ import annotations

from pyetcd._native import Map
from pyetcd.storage.backend import COMMIT_WRITES, Backend
from pyetcd.storage.files import OsFiles
from pyetcd.storage.received import ReceivedDatabase
from pyetcd.storage.wal.replay import Replay
from pyetcd.storage.wal.scan import E

Buffer = bytes | memoryview
FULL_WRITES = 4 * COMMIT_WRITES  # with the default --backend-batch-limit


def grow_map(files: OsFiles, view: Map, length: int) -> None:
    view.grow(length)


def member_key(member: int) -> bytes:
    """Return a member's key in the buckets `members` and `members_removed`."""
    return b"%x" % member


def close_now(backend: Backend) -> None:
    """Commit, unless the backend has failed, and close its file."""
    if backend.failure is None:
        backend.commit_now()
    backend.database.close()


def _pinned_bytes(backend: Backend) -> int:
    """Return the space that open pins keep from reuse."""
    return backend.database.pinned_pages * backend.database.pages.page_size


pinned_bytes = property(_pinned_bytes)


def _keep(received: ReceivedDatabase) -> None:
    """Verify every page and durably rename the file. If this raises NotTheSnapshot, call `drop`."""
    received.verify()
    received.rename()


def locate(replay: Replay[E], index: int) -> tuple[str, int]:
    """Return the file and the offset of the record of the entry at `index`."""
    for span in reversed(replay.spans):
        if span.first <= index < span.first + len(span.offsets):
            return span.path, span.offsets[index - span.first]
    raise IndexError(f"no entry {index} in the log")
