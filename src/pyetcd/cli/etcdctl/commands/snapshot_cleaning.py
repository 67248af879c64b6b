"""Removes from a saved snapshot the values that were compacted away, which a Go member sends along.

They lie in free pages, and in the rows that a running compaction has not reached yet. The compaction stays
marked as unfinished, so a restored member completes it as it would after a crash.
"""

from __future__ import annotations

import hashlib
from contextlib import closing
from itertools import batched
from typing import Final

from pyetcd.store.mvcc.record import key_of
from pyetcd.store.mvcc.revision import main_of, parse_bucket_key
from pyetcd.store.storage import schema
from pyetcd.store.storage.bolt import Database, DatabaseError, Pin
from pyetcd.store.storage.files import Files

READ_PAGES: Final = 256
COMMIT_ROWS: Final = 20_000  # each commit reuses the pages that the one before has freed


class Unexamined(Exception):
    """The file is damaged, or cannot be mapped. It is unchanged, because it may be the last copy."""


def clean(files: Files, path: str, fd: int) -> None:
    """Clean a snapshot and renew its hash. `fd` is open for writing it, and the caller syncs that.

    Raises Unexamined. After an OSError the file is no valid snapshot.
    """
    try:
        with closing(_open(files, path, read_only=True)) as database, closing(database.pin()) as pin:
            compacted = _compacted_rows(pin)
            if not compacted and not _has_filled_free_page(database):
                return
    except (DatabaseError, OSError, ValueError, IndexError) as error:
        raise Unexamined(str(error)) from None
    with closing(_open(files, path, read_only=False)) as database:
        for rows in batched(compacted, COMMIT_ROWS, strict=False):
            commit = database.begin()
            for _ in commit.apply(schema.KEY, rows, dict.fromkeys(rows)):
                pass
            database.commit(commit)
        with closing(database.pin()) as pin:
            _overwrite(files, fd, pin)


def _open(files: Files, path: str, *, read_only: bool) -> Database:
    return Database.open(files, path, read_only=read_only, checksums=False, sync=False, grow_bytes=0)


def _compacted_rows(pin: Pin) -> list[bytes]:
    """Return in order the rows below an unfinished compaction that a later row up to it has replaced."""
    scheduled = pin.get(schema.META, schema.SCHEDULED_COMPACT) or b""
    if scheduled <= (pin.get(schema.META, schema.FINISHED_COMPACT) or b""):
        return []
    revision = main_of(parse_bucket_key(scheduled))
    latest: dict[bytes, bytes] = {}  # the row of each key
    replaced = []
    for row, record in (pair for leaf in pin.leaves(schema.KEY) for pair in zip(*leaf, strict=True)):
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
