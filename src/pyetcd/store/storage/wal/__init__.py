"""The write-ahead log, in etcd's file format. A member acknowledges an entry only once it is durable here.

* `frames` encodes and decodes the bytes.
* `segments` names and locks the files.
* `scan` reads one segment.
* `tail` distinguishes a torn end from damage.
* `history` decides which entries have been replaced.
* `replay` rebuilds the state from the files.
* `places` finds entries in the files again.
* `log` creates, opens and appends to the log.

Start at `log`.
"""

from pyetcd.store.storage.wal.errors import WalCorrupt, WalError, WalLocked, WalMissing
from pyetcd.store.storage.wal.frames import SECRET_BYTES, EntryLike, HardState, HardStateLike, Marker
from pyetcd.store.storage.wal.log import AppenderLike, LogEntry, Wal
from pyetcd.store.storage.wal.replay import Replay, read_only
from pyetcd.store.storage.wal.segments import SEGMENT_BYTES, exists

__all__ = [
    "SECRET_BYTES",
    "SEGMENT_BYTES",
    "AppenderLike",
    "EntryLike",
    "HardState",
    "HardStateLike",
    "LogEntry",
    "Marker",
    "Replay",
    "Wal",
    "WalCorrupt",
    "WalError",
    "WalLocked",
    "WalMissing",
    "exists",
    "read_only",
]
