"""Makes committed entries wait while the database has no room for them, in memory or below its quota.

A member that catches up gets the writes of minutes within seconds. The others have had time to commit those,
and to finish each compaction before they needed its pages. So the next entry waits:

* while the write buffer is overfull;
* while compactions are under way, and the writes since the first of them could take more than half of the
  room that was then left below the quota. That holds for the pages in use, and for the file, which also grows
  if its free pages are too scattered. A file that is mostly free needs only one run that is long enough.

A compaction may in turn wait for slow clients. So while an entry waits for one, `Store.is_compaction_awaited`
cuts their time short (`server/api/services/slow_readers.py`).

An entry never waits at the leader that has proposed it, where the gates of writes have bounded it. So a
database that is really full raises its alarm as promptly as in etcd.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Final

from pyetcd.base import logs
from pyetcd.member.applying.state import ReplicatedState
from pyetcd.raft import Entry, Node
from pyetcd.store.storage.backend import BackendFailed

PAGE_FACTOR: Final = 2  # records may leave half of their pages empty

_log = logs.get("member")


class Room:
    """`after_compaction` is that of `Upkeep`. `wake` schedules a turn, in which the entry is asked anew."""

    def __init__(
        self,
        state: ReplicatedState,
        node: Node,
        quota_bytes: int | None,
        after_compaction: Callable[[Callable[[], None]], None],
        spawn: Callable[[Coroutine[None, None, None]], None],
        wake: Callable[[], None],
    ) -> None:
        self._backend = state.backend
        self._store = state.store
        self._alarms = state.alarms
        self._node = node
        self._quota_bytes = quota_bytes or 0
        self._after_compaction = after_compaction
        self._spawn = spawn
        self._wake = wake
        self._freed_revision = -1  # the last compaction whose pages are free
        self._logged_revision = -1  # the last one for which a wait was logged
        self._is_compacting = False
        self._used_bytes_max = 0  # while it is, with `_size_bytes_max`
        self._size_bytes_max = 0
        self._awaits_commit = False

    def admits(self, entry: Entry) -> bool:
        """Return whether the next entry may be applied now."""
        backend = self._backend
        if not backend.full and self._store.compact_revision == self._freed_revision:
            return True
        if self._node.is_leader and entry.term == self._node.term:
            return True
        if not backend.is_overfull and not self._outruns_compactions(len(entry.data)):
            return True
        if backend.uncommitted_bytes and not self._awaits_commit:
            self._awaits_commit = True
            self._spawn(self._wake_after_commit())
        return False

    def _outruns_compactions(self, entry_bytes: int) -> bool:
        backend = self._backend
        can_avert_alarm = backend.size_bytes < self._quota_bytes and not self._alarms.no_space
        if not can_avert_alarm or self._store.compact_revision == self._freed_revision:
            return False
        used_bytes = backend.size_in_use_bytes - backend.pinned_size_bytes
        if not self._is_compacting:
            self._is_compacting = True
            self._used_bytes_max = (used_bytes + backend.uncommitted_bytes + self._quota_bytes) // 2
            self._size_bytes_max = (backend.size_bytes + self._quota_bytes) // 2
            self._await_compactions()
        wanted_bytes = PAGE_FACTOR * (backend.uncommitted_bytes + entry_bytes)
        if used_bytes + wanted_bytes <= self._used_bytes_max and self._file_takes(wanted_bytes):
            return False
        if not backend.uncommitted_bytes:  # else their commit may end the wait
            self._store.is_compaction_awaited = True
        if self._logged_revision != self._store.compact_revision:
            self._logged_revision = self._store.compact_revision
            fields = {"compact-revision": self._logged_revision, "current-db-size-bytes": backend.size_bytes}
            _log.info("applying waits for a compaction, because the database is near its quota", fields)
        return True

    def _file_takes(self, wanted_bytes: int) -> bool:
        backend = self._backend
        if backend.size_bytes + wanted_bytes <= self._size_bytes_max:
            return True
        database = backend.database
        is_mostly_free = 2 * backend.size_in_use_bytes < backend.size_bytes
        return is_mostly_free and database.free.has_run(wanted_bytes // database.pages.page_size + 1)

    def _await_compactions(self) -> None:
        self._after_compaction(partial(self._compacted, self._store.compact_revision))

    def _compacted(self, revision: int) -> None:
        """Note that the compactions up to `revision` have freed their pages."""
        self._freed_revision = revision
        self._store.is_compaction_awaited = False
        if revision == self._store.compact_revision:
            self._is_compacting = False
        else:
            self._await_compactions()
        self._wake()

    async def _wake_after_commit(self) -> None:
        with suppress(BackendFailed):  # the backend has ended the member
            await self._backend.commit()
            self._awaits_commit = False
            self._wake()
