"""Removes from a saved snapshot the values that were compacted away, which a Go member sends along.

They lie in free pages, and in the rows that a running compaction has not reached yet. The compaction stays
marked as unfinished, so a restored member completes it as it would after a crash.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from contextlib import ExitStack, closing
from itertools import batched
from typing import Final

from pyetcd.proto.splice import view
from pyetcd.store.mvcc.record import key_of
from pyetcd.store.mvcc.revision import TOMBSTONE, main_of, parse_bucket_key
from pyetcd.store.storage import schema
from pyetcd.store.storage.bolt import Database, DatabaseError, Pin
from pyetcd.store.storage.files import Files

READ_PAGES: Final = 256
COMMIT_ROWS: Final = 20_000  # each commit reuses the pages that the one before has freed


class Unexamined(Exception):
    """The file is damaged, or cannot be opened. It is unchanged, because it may be the last copy."""


def clean(files: Files, path: str) -> None:
    """Clean a snapshot and renew its hash. The caller syncs it.

    Raises Unexamined. After an OSError the file is no valid snapshot.
    """
    with ExitStack() as opened:
        try:
            if not files.exists(path):  # `Database.open` would put an empty database in its place
                raise Unexamined("the file was removed")
            database = Database.open(files, path, checksums=False, sync=False, grow_bytes=0)
            opened.callback(database.close)
            with closing(database.pin()) as pin:
                finished = _revision_at(pin, schema.FINISHED_COMPACT)
                scheduled = _revision_at(pin, schema.SCHEDULED_COMPACT)
                compacted = _compacted_rows(pin, scheduled) if scheduled > finished else []
                if not compacted and not _has_filled_free_page(database):
                    return
                _check_records(pin, max(finished, scheduled))
        except (DatabaseError, OSError, ValueError, IndexError) as error:
            raise Unexamined(str(error)) from None
        for rows in batched(compacted, COMMIT_ROWS, strict=False):
            commit = database.begin()
            for _ in commit.apply(schema.KEY, rows, dict.fromkeys(rows)):
                pass
            database.commit(commit)
        with closing(database.pin()) as pin:
            _overwrite(files, database.fd, pin)  # on SMB, only the descriptor that holds the lock may write


def _revision_at(pin: Pin, name: bytes) -> int:
    stored = pin.get(schema.META, name)
    return 0 if stored is None else main_of(parse_bucket_key(stored))


def _rows(pin: Pin) -> Iterator[tuple[bytes, bytes]]:
    return (pair for leaf in pin.leaves(schema.KEY) for pair in zip(*leaf, strict=True))


def _check_records(pin: Pin, compacted: int) -> None:
    """Raise ValueError if a record is damaged or lost, because a free page may hold its only sound copy.

    Unlike `etcdutl check`, this keeps nothing for each key, so a backup job needs no more memory.
    """
    latest = max(compacted, 1)
    for row, record in _rows(pin):
        number = parse_bucket_key(row)
        main = main_of(number)
        if record:  # a restore that raises the revision writes an empty one
            if view(record).mod_revision != main and not number & TOMBSTONE:
                raise ValueError(f"a record of revision {main} has another mod revision")
            if main > latest + 1:
                raise ValueError(f"revision {latest + 1} is missing")
        latest = max(latest, main)


def _compacted_rows(pin: Pin, revision: int) -> list[bytes]:
    """Return in order the rows below a compaction's `revision` that a later row up to it has replaced."""
    latest: dict[bytes, bytes] = {}  # the row of each key
    replaced = []
    for row, record in _rows(pin):
        main, key = main_of(parse_bucket_key(row)), key_of(record)
        if main > revision:
            break
        if key in latest:
            replaced.append(latest.pop(key))
        if main < revision:  # a watch may still ask for all events of the revision itself
            latest[key] = row
    return sorted(replaced)


def _has_filled_free_page(database: Database) -> bool:
    size = database.pages.page_size
    zeros, free = bytes(size), database.free.marks
    return any(database.pages.map.read(page * size, size) != zeros for page in range(len(free)) if free[page])


def _overwrite(files: Files, fd: int, pin: Pin) -> None:
    """Replace the file by the pin's image, whose free pages are empty, and by the hash of that."""
    digest, step = hashlib.sha256(), READ_PAGES * pin.pages.page_size
    for offset in range(0, pin.size, step):
        data = pin.read(offset, step)
        digest.update(data)
        if data != pin.pages.map.read(offset, len(data)):
            files.pwrite(fd, data, offset)
    files.pwrite(fd, digest.digest(), pin.size)
    files.truncate(fd, pin.size + digest.digest_size)
