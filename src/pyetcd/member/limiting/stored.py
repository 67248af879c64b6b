"""Reads the limits from their keys.

Comparing the keys' revisions finds every change, whether an entry, a snapshot or a restore has brought it,
and costs a write nothing.
"""

from __future__ import annotations

from pyetcd.base import logs
from pyetcd.base.gotext import quote
from pyetcd.proto.limits import RESERVED, RESERVED_END, Limit, LimitError, decode
from pyetcd.proto.splice import view
from pyetcd.store.mvcc.answer import Job
from pyetcd.store.mvcc.store import Store

LIMITS_MAX = 10_000  # bounds the work of each look, and the series of a metric
SLICE_KEYS = 64  # about 1 ms

_log = logs.get("member")


class StoredLimits:
    """`valid` has the limits by their keys, as of the last `read`."""

    def __init__(self, store: Store) -> None:
        self.valid: dict[bytes, Limit] = {}
        self._store = store
        self._revisions: dict[bytes, int] = {}

    @property
    def ignored(self) -> int:
        """The number of keys that are no limit, or lie beyond LIMITS_MAX."""
        surplus = max(self._store.index.keys.count(RESERVED, RESERVED_END) - LIMITS_MAX, 0)
        return len(self._revisions) - len(self.valid) + surplus

    def have_changed(self) -> bool:
        return self._store.index.now(self._keys()) != list(self._revisions.values())

    def _keys(self) -> list[bytes]:
        live = self._store.index.keys
        return live.slice(RESERVED, None, min(live.count(RESERVED, RESERVED_END), LIMITS_MAX))

    def read(self) -> Job[None]:
        """Read the keys that have changed. Nothing is noted unless the job gets to its end."""
        keys = self._keys()
        revisions = dict(zip(keys, self._store.index.now(keys), strict=True))
        changed = [key for key, revision in revisions.items() if self._revisions.get(key) != revision]
        valid = {key: limit for key, limit in self.valid.items() if key in revisions}
        for count, key in enumerate(changed, 1):
            valid.pop(key, None)
            for record in (yield from self._store.latest_records([key])):
                found = view(record)
                try:
                    valid[key] = decode(key, record[found.value_start : found.value_end], found.lease)
                except LimitError as error:  # it came through Go etcd, or through another release
                    _log.warn("ignored an invalid limit", {"key": quote(key)[1:-1], "error": str(error)})
            if count % SLICE_KEYS == 0:
                yield
        self.valid, self._revisions = valid, revisions
