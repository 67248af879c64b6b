"""Looks up the existing keys of a lease, for checking that a user may access all of them.

A lease can have millions of keys, but a user has few ranges. So the check does not walk the keys. After it
finds a permitted range, it skips to the first key after that range.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection

from pyetcd.base.containers.key_list import KeyList


class Existing:
    """The `keys` that are also `live`. A lease still lists deleted keys until a large deletion settles."""

    __slots__ = ("_few", "_live", "_many")

    def __init__(self, keys: Collection[bytes], live: KeyList | None) -> None:
        """If `live` is None, all keys exist."""
        self._live = live
        self._many = keys if isinstance(keys, KeyList) else None
        self._few = sorted(keys) if self._many is None else []

    def first_from(self, start: bytes) -> bytes | None:
        """Return the first existing key at or after `start`."""
        key = self._next(start)
        live = self._live
        while live is not None and key is not None and key not in live:
            behind = live.first_from(key)  # all between the two are gone
            key = None if behind is None else self._next(behind)
        return key

    def _next(self, start: bytes) -> bytes | None:
        if self._many is not None:
            return self._many.first_from(start)
        at = bisect_left(self._few, start)
        return self._few[at] if at < len(self._few) else None
