"""Serves a follower from the log on disk when it needs entries that have left the cache.

The segments that `--max-wals` keeps reach much further back than the cache. The follower sees ordinary
appends. Only committed entries are read, so what was read stays valid if the leadership changes meanwhile.
A follower gets a snapshot instead:

* if it is new, which means that its log has nothing from any leader;
* if it lags by more than a `--snapshot-catchup-entries` that the user has given;
* if the log that it lacks is larger than the database;
* if that log might not fit below the quota, and the follower does not wait for its compactions, as Go etcd;
* if this member has defragmented since, because the follower would keep a file that may be full. A start
  cannot tell, so it counts as a defragmentation;
* if its entries lie before the marker from which this member has started, or before a received snapshot;
* if a segment has been purged, or cannot be read. Nothing holds a segment back.

These rules are asked anew for each append, so a follower that falls further behind ends with a snapshot.

One piece is read at a time, in the executor. The member keeps at most one for each follower.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field

from pyetcd._native import FAILURES
from pyetcd.base import logs
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.applying.quota import Quota
from pyetcd.member.applying.room import PAGE_FACTOR
from pyetcd.member.bootstrap.opening import Opened
from pyetcd.raft import Compacted, Entry, ProgressState
from pyetcd.raft.types import limit_size
from pyetcd.store.cluster.bootstrap import BOOTSTRAP_TERM
from pyetcd.store.storage import schema
from pyetcd.store.storage.threads import rest
from pyetcd.store.storage.wal.places import Piece, read_piece

REST_EVERY_ENTRIES = 512  # decoding so many takes about a millisecond

_log = logs.get("member")


@dataclass(slots=True)
class _Follower:
    """One that is being served from the disk, with the entries that were last read for it."""

    entries: list[Entry] = field(default_factory=list)
    is_reading: bool = False


class CatchUp:
    """Implements `raft.OlderEntries`. Use it only on the loop. `wake` schedules a turn."""

    def __init__(
        self,
        config: ServerConfig,
        opened: Opened,
        quota: Quota,
        is_paced: Callable[[int], bool],
        spawn: Callable[[Coroutine[None, None, None]], None],
        wake: Callable[[], None],
    ) -> None:
        self.sent_entries = 0
        self._lag_entries_max = config.given_snapshot_catchup_entries
        self._quota = quota
        self._is_paced = is_paced
        self._node = opened.node
        self._cache = opened.storage
        self._places = opened.wal.places
        self._backend = opened.backend
        self._files = opened.files
        self._executor = opened.executor
        self._spawn = spawn
        self._wake = wake
        self._followers: dict[int, _Follower] = {}
        self._reading = asyncio.Lock()
        self._database = opened.backend.database  # as of the last tick
        # The applied index when `_database` last changed, or was opened.
        self._defragmented_index, _ = schema.position(opened.backend)

    def term(self, to: int, index: int) -> int:
        piece = self._places.find(index)
        if piece is None or piece.term <= BOOTSTRAP_TERM or not self._reaches_cache():
            raise Compacted
        if self._lag_entries_max and self._node.applied_index - index > self._lag_entries_max:
            raise Compacted
        missed_bytes, size_bytes = self._places.bytes_from(piece), self._backend.size_bytes
        if missed_bytes > size_bytes or index < self._defragmented_index:
            raise Compacted
        # The follower's file and quota are unknown, so this member's stand for them.
        quota_bytes = self._quota.limit_bytes
        if quota_bytes and not self._is_paced(to) and size_bytes + PAGE_FACTOR * missed_bytes >= quota_bytes:
            raise Compacted
        return piece.term

    def _reaches_cache(self) -> bool:
        """Return whether the entries on disk lead to the one with which raft's own log begins."""
        index = self._cache.first_index() - 1
        return self._places.term(index) == self._cache.term(index)

    def last_index_of(self, term: int) -> int:
        return self._places.last_index_of(term)

    def entries(self, to: int, index: int, max_bytes: int) -> list[Entry]:
        follower = self._followers.get(to)
        if follower is None:
            follower = self._followers[to] = _Follower()
            fields = {"to": f"{to:x}", "next-index": index, "last-index": self._node.last_index}
            _log.info("sending entries from the log on disk", fields)
        held = follower.entries
        if held and held[0].index <= index <= held[-1].index:
            found = limit_size(held[index - held[0].index :], max_bytes)
            self.sent_entries += len(found)
            return found
        if not follower.is_reading:
            piece = self._places.find(index)
            assert piece is not None, "`term` has found the entry before it, and the last one"
            follower.entries, follower.is_reading = [], True
            # Read into the cache, whose beginning moves on meanwhile. The follower would never reach it.
            last_index = min(piece.last_index, self._node.committed_index, self._node.stable_index)
            self._spawn(self._read(to, follower, piece, last_index))
        return []

    def tick(self) -> None:
        """Note a defragmentation, and forget the followers that have reached the cache or take no appends."""
        if self._backend.database is not self._database:
            self._database = self._backend.database
            self._defragmented_index = self._node.applied_index
        for id, follower in list(self._followers.items()):
            progress = self._node.progress().get(id)
            is_served = (
                progress is not None
                and progress.state is ProgressState.StateReplicate
                and progress.match + 1 < self._cache.first_index()
            )
            if not is_served and not follower.is_reading:
                del self._followers[id]

    async def _read(self, to: int, follower: _Follower, piece: Piece, last_index: int) -> None:
        """Read a piece for a follower, and let raft go on with the entries or with a snapshot."""
        try:
            async with self._reading:
                follower.entries = await asyncio.get_running_loop().run_in_executor(
                    self._executor, read_piece, self._files, piece, last_index, _entry
                )
        except FAILURES as error:
            fields = {"to": f"{to:x}", "path": piece.segment.path, "error": str(error)}
            _log.warn("failed to read entries from the log on disk; sending a snapshot instead", fields)
            self._places.forget(piece.segment.path)
        follower.is_reading = False
        self._node.report_older_entries(to)
        self._wake()


def _entry(term: int, index: int, type: int, data: bytes, size: int) -> Entry:
    """Make an entry in the executor, and let the loop run now and then."""
    if index % REST_EVERY_ENTRIES == 0:
        rest()
    return Entry(term, index, type, data, size)
