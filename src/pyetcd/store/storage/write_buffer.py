"""Holds the uncommitted writes of a backend. Reads look here first.

Nearly all writes append a revision to the bucket `key`, after every existing key. They go into `tail`, a dict
that is sorted because it is filled in order. A bulk append arrives as `Rows`.

All other puts and deletes go into one `Changes` per bucket, where None means a deletion.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Generator
from typing import Final, Protocol

KEY_BUCKET: Final = b"key"

Row = tuple[bytes, bytes]


class Rows(Protocol):
    """Many immutable rows that are appended at once. Each row is built on demand."""

    def __len__(self) -> int: ...
    @property
    def first_key(self) -> bytes: ...
    @property
    def last_key(self) -> bytes: ...
    def get(self, key: bytes) -> bytes | None: ...
    def between(self, start: bytes, end: bytes | None, limit: int) -> list[Row]:
        """Return the rows in [start, end), in order, at most `limit` (0 means all)."""

    def drop(self) -> Generator[None]:
        """Free the source data in slices, after the rows were committed."""


class Changes:
    """The puts and deletes of one bucket. The keys are sorted on demand."""

    __slots__ = ("_keys", "_sorted", "values")

    def __init__(self) -> None:
        self.values: dict[bytes, bytes | None] = {}
        self._keys: list[bytes] = []
        self._sorted = True

    def set(self, key: bytes, value: bytes | None) -> None:
        if key not in self.values:
            keys = self._keys
            if keys and key < keys[-1]:
                self._sorted = False
            keys.append(key)
        self.values[key] = value

    def copy(self) -> Changes:
        twin = Changes()
        twin.values, twin._keys, twin._sorted = self.values.copy(), self._keys.copy(), self._sorted
        return twin

    def keys(self) -> list[bytes]:
        """All changed keys in order; not to be modified."""
        if not self._sorted:
            self._keys.sort()
            self._sorted = True
        return self._keys

    def between(self, start: bytes, end: bytes | None, limit: int) -> list[bytes]:
        """The changed keys in [start, end), at most `limit` (0: all)."""
        keys = self.keys()
        first = bisect_left(keys, start)
        last = len(keys) if end is None else bisect_left(keys, end, first)
        return keys[first : min(last, first + limit) if limit else last]


class WriteBuffer:
    """One generation of writes."""

    __slots__ = ("_tail_keys", "changes", "rows", "tail")

    def __init__(self) -> None:
        self.tail: dict[bytes, bytes] = {}
        self.rows: list[Rows] = []
        self.changes: dict[bytes, Changes] = {}
        self._tail_keys: list[bytes] = []

    def __bool__(self) -> bool:
        return bool(self.tail or self.changes or self.rows)

    def copy(self) -> WriteBuffer:
        twin = WriteBuffer()
        twin.tail, twin.rows = self.tail.copy(), self.rows.copy()
        twin.changes = {name: changes.copy() for name, changes in self.changes.items()}
        return twin

    def change(self, bucket: bytes, key: bytes, value: bytes | None) -> None:
        changes = self.changes.get(bucket)
        if changes is None:
            changes = self.changes[bucket] = Changes()
        changes.set(key, value)

    def drop_from_tail(self, key: bytes) -> None:
        """Remove a key from the tail, if it is there."""
        if self.tail.pop(key, None) is not None:
            self._tail_keys = []

    def tail_keys(self) -> list[bytes]:
        """The appended keys in order; not to be modified."""
        keys = self._tail_keys
        if len(keys) != len(self.tail):
            if keys and len(keys) < len(self.tail):
                # Collect only the keys appended since the last call, working backwards.
                fresh = []
                for key in reversed(self.tail):
                    if key == keys[-1]:
                        break
                    fresh.append(key)
                keys += reversed(fresh)
            else:
                keys = self._tail_keys = list(self.tail)
        return keys

    def tail_between(self, start: bytes, end: bytes | None, limit: int) -> list[Row]:
        """Return the appended rows in [start, end), at most `limit` (0 means all)."""
        tail = self.tail
        keys = self.tail_keys()
        first = bisect_left(keys, start)
        last = len(keys) if end is None else bisect_left(keys, end, first)
        if limit:
            last = min(last, first + limit)
        found = [(key, tail[key]) for key in keys[first:last]]
        if self.rows:
            for rows in self.rows:
                found += rows.between(start, end, limit)
            found.sort()
            if limit:
                del found[limit:]
        return found
