"""Former functions and properties of the store."""

from __future__ import annotations

from collections.abc import Callable, Generator

from pyetcd.mvcc.hash import HashSource, hash_and_revision
from pyetcd.mvcc.past import WIDTH, Past
from pyetcd.mvcc.store import Store


def hash_database(
    database: HashSource, has_after: Callable[[bytes, bytes, int], bool] | None = None
) -> Generator[None, None, int | tuple[int, int]]:
    """Return the database's hash and revision. Without `has_after`, as in the first 0.1.0, only the hash."""
    if has_after is not None:
        return (yield from hash_and_revision(database, has_after))
    crc, _ = yield from hash_and_revision(database, lambda bucket, start, rows: True)
    return crc


def revisions_of(past: Past) -> list[int]:
    """Return all revisions in ascending order."""
    if isinstance(past, int):
        return [past]
    return [int.from_bytes(past[at : at + WIDTH], "big") for at in range(0, len(past), WIDTH)]


def _settled_revision(store: Store) -> int:
    """Return the last revision before the oldest unsettled deletion, or the current revision."""
    pending = store._deletions.pending
    return pending[0].main - 1 if pending else store.revision


settled_revision = property(_settled_revision)
