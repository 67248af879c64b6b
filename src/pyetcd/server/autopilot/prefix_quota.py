"""Follows how much a prefix with a `--prefix-quota` holds.

Each put counts as soon as this member applies it, whichever member has admitted it. One that is admitted here
counts from then on. Deletions show only in the next measurement.
"""

from __future__ import annotations

from collections.abc import Mapping

from pyetcd.proto.splice import view
from pyetcd.store.mvcc.answer import Job
from pyetcd.store.mvcc.store import Store

STEP_KEYS = 32  # their values may be large


class PrefixQuota:
    """One prefix. Sizes are those of live keys and values."""

    def __init__(self, prefix: bytes, limit_bytes: int) -> None:
        self.prefix = prefix
        self.limit_bytes = limit_bytes
        self.held_bytes = 0
        self.admitted_bytes = 0  # the sum of `_admitted`
        self.has_refused = False  # since the last measurement began
        self._admitted: dict[bytes, int] = {}  # the growth of each key whose put is not applied yet
        self._measured_to = b""  # the running measurement has read the keys before this one
        self._measured_bytes = 0

    def forbids(self, growth: int) -> bool:
        return self.held_bytes + self.admitted_bytes + growth > self.limit_bytes

    def note_admitted(self, growths: Mapping[bytes, int]) -> None:
        for key, growth in growths.items():
            more = growth - self._admitted.get(key, 0)
            if more > 0:
                self._admitted[key] = growth
                self.admitted_bytes += more

    def note_applied(self, key: bytes, growth: int) -> None:
        self.admitted_bytes -= self._admitted.pop(key, 0)
        self.held_bytes += growth
        if key < self._measured_to:
            self._measured_bytes += growth

    def measure(self, store: Store) -> Job[None]:
        """Add up the prefix anew. Puts admitted before then no longer count, because some never apply."""
        earlier = list(self._admitted)
        self.has_refused = False
        self._measured_to, self._measured_bytes = self.prefix, 0
        while keys := [
            key for key in store.keys_from(self._measured_to, STEP_KEYS) if key.startswith(self.prefix)
        ]:
            records = yield from store.latest_records(keys)
            self._measured_bytes += sum(map(key_and_value_bytes, records))
            self._measured_to = keys[-1] + b"\0"
            del records  # a job that waits must not hold them
            yield
        self.held_bytes = self._measured_bytes
        for key in earlier:
            self.admitted_bytes -= self._admitted.pop(key, 0)


def key_and_value_bytes(record: bytes) -> int:
    """Return the size of a record's key and value, or 0 for an empty one."""
    found = view(record)
    return found.key_end - found.key_start + found.value_end - found.value_start
