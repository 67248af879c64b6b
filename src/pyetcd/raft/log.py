"""Presents the stable log (`Storage`) and its unstable tail as one log, and tracks three indexes in it.

    first ... applied ... applying ... committed ... last

A quorum holds the entries up to `committed`. The caller has received those up to `applying`, and has applied
those up to `applied`. None of the three ever decreases.

`max_applying` limits the bytes handed out but not yet applied. At that limit, no more entries are handed out
until the caller catches up.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pyetcd.raft.errors import Compacted, InvariantBroken, StorageError, Unavailable
from pyetcd.raft.logger import Logger
from pyetcd.raft.storage import MemoryStorage, Storage
from pyetcd.raft.types import NO_LIMIT, Entry, Snapshot, encoded_size, limit_size
from pyetcd.raft.unstable import Unstable


class RaftLog:
    __slots__ = (
        "_applying_size",
        "_logger",
        "_paused",
        "applied",
        "applying",
        "committed",
        "max_applying_bytes",
        "storage",
        "unstable",
    )

    def __init__(self, storage: Storage, logger: Logger, max_applying: int = NO_LIMIT) -> None:
        self.storage: MemoryStorage | Storage = storage
        self.unstable = Unstable(storage.last_index() + 1, logger)
        self.committed = self.applying = self.applied = storage.first_index() - 1
        self._logger = logger
        self.max_applying_bytes = max_applying
        self._applying_size = 0  # bytes handed out and not yet applied
        self._paused = False

    def __str__(self) -> str:
        u = self.unstable
        return (
            f"committed={self.committed}, applied={self.applied}, applying={self.applying}, "
            f"unstable.offset={u.offset}, unstable.offsetInProgress={u.in_progress}, "
            f"len(unstable.Entries)={len(u.entries)}"
        )

    # Reading

    def first_index(self) -> int:
        if self.unstable.snapshot is not None:
            return self.unstable.snapshot.index + 1
        return self.storage.first_index()

    def last_index(self) -> int:
        unstable = self.unstable
        if unstable.entries:  # the common case; this runs seven times per batch
            return unstable.offset + len(unstable.entries) - 1
        return unstable.snapshot.index if unstable.snapshot is not None else self.storage.last_index()

    def term(self, index: int) -> int:
        """The term of an entry from first_index() - 1 to last_index(). Raises Compacted or Unavailable."""
        found = self.unstable.term(index)
        if found is not None:
            return found
        if index + 1 < self.first_index():
            raise Compacted
        if index > self.last_index():
            raise Unavailable
        return self.storage.term(index)

    def term_or_zero(self, index: int) -> int:
        try:
            return self.term(index)
        except Compacted, Unavailable:
            return 0

    def last_term(self) -> int:
        return self.term(self.last_index())

    def matches(self, index: int, term: int) -> bool:
        """Whether the entry at `index` is here and of `term`."""
        if index > self.last_index():  # entries from the leader are usually new
            return False
        try:
            return self.term(index) == term
        except Compacted, Unavailable:
            return False

    def is_up_to_date(self, index: int, term: int) -> bool:
        """Whether a log ending in (index, term) has at least what ours has (Raft paper, section 5.4.1)."""
        ours = self.last_term()
        return term > ours or (term == ours and index >= self.last_index())

    def entries_from(self, index: int, max_bytes: int) -> list[Entry]:
        """Entries from `index` to the end, cut at `max_bytes`. Raises Compacted."""
        last = self.last_index()
        return [] if index > last else self.slice(index, last + 1, max_bytes)

    def slice(self, lo: int, hi: int, max_bytes: int = NO_LIMIT) -> list[Entry]:
        """Entries `lo` to `hi - 1`, cut at `max_bytes` but at least one. Raises Compacted."""
        self._check_bounds(lo, hi)
        if lo == hi:
            return []
        u = self.unstable
        if lo >= u.offset:
            return limit_size(u.slice(lo, hi), max_bytes)
        cut = min(hi, u.offset)
        try:
            found = self.storage.entries(lo, cut, max_bytes)
        except Unavailable:
            raise InvariantBroken(f"entries[{lo}:{cut}) is unavailable from storage") from None
        if hi <= u.offset or len(found) < cut - lo:
            return found
        return self._extend(found, hi, max_bytes)

    def _extend(self, stable: list[Entry], hi: int, max_bytes: int) -> list[Entry]:
        """Extend `stable`, which ends where the unstable entries begin, as far as `max_bytes` allows."""
        room = max_bytes - encoded_size(stable)
        if room <= 0:
            return stable
        more = limit_size(self.unstable.slice(self.unstable.offset, hi), room)
        if len(more) == 1 and more[0].size > room:
            return stable  # the result already has its one guaranteed entry
        return stable + more

    def _check_bounds(self, lo: int, hi: int) -> None:
        if lo > hi:
            raise InvariantBroken(f"invalid slice {lo} > {hi}")
        if lo < self.first_index():
            raise Compacted
        if hi > self.last_index() + 1:
            raise InvariantBroken(f"slice[{lo},{hi}) out of bound [{self.first_index()},{self.last_index()}]")

    def scan(self, lo: int, hi: int, page_bytes: int) -> Iterator[Entry]:
        """Yield entries `lo` to `hi - 1`, reading them in pages to bound memory."""
        while lo < hi:
            page = self.slice(lo, hi, page_bytes)
            if not page:
                raise InvariantBroken(f"got 0 entries in [{lo}, {hi})")
            yield from page
            lo += len(page)

    def snapshot(self) -> Snapshot:
        """The latest snapshot. Raises SnapshotTemporarilyUnavailable."""
        return self.unstable.snapshot if self.unstable.snapshot is not None else self.storage.snapshot()

    # Writing

    def append(self, entries: list[Entry]) -> int:
        """Append entries, replacing any from their first index on. Return the new last index."""
        if entries:
            after = entries[0].index - 1
            if after < self.committed:
                raise InvariantBroken(f"after({after}) is out of range [committed({self.committed})]")
            self.unstable.append(entries)
        return self.last_index()

    def append_after(
        self, prev_index: int, prev_term: int, entries: Sequence[Entry], commit: int
    ) -> int | None:
        """Append the new entries of a leader's message, and advance the commit index.

        Returns the index of the last of them, or None if the logs do not match at `prev_index`.
        """
        if not self.matches(prev_index, prev_term):
            return None
        last_new = prev_index + len(entries)
        conflict = self.find_conflict(entries)
        if conflict:
            if conflict <= self.committed:
                raise InvariantBroken(
                    f"entry {conflict} conflict with committed entry [committed({self.committed})]"
                )
            self.append(list(entries[conflict - prev_index - 1 :]))
        self.commit_to(min(commit, last_new))
        return last_new

    def find_conflict(self, entries: Sequence[Entry]) -> int:
        """Index of the first entry that we do not have, or have in another term; 0 if we have all."""
        for entry in entries:
            if not self.matches(entry.index, entry.term):
                if entry.index <= self.last_index():
                    self._logger.info(
                        f"found conflict at index {entry.index} [existing term: "
                        f"{self.term_or_zero(entry.index)}, "
                        f"conflicting term: {entry.term}]"
                    )
                return entry.index
        return 0

    def find_conflict_by_term(self, index: int, term: int) -> tuple[int, int]:
        """Estimate where our log matches another log, given one (index, term) of that log.

        Terms never decrease along a log, so none of our entries above `term` can match. Return our last index
        up to `index` with at most that term, together with our term there (0 if unknown).
        """
        while index > 0:
            try:
                ours = self.term(index)
            except Compacted, Unavailable:
                return index, 0
            if ours <= term:
                return index, ours
            index -= 1
        return 0, 0

    def commit_to(self, index: int) -> None:
        """Advance the commit index to `index`. A lower index is ignored."""
        if index <= self.committed:
            return
        if index > self.last_index():
            raise InvariantBroken(
                f"tocommit({index}) is out of range [lastIndex({self.last_index()})]. "
                "Was the raft log corrupted, truncated, or lost?"
            )
        self.committed = index

    def maybe_commit(self, index: int, term: int) -> bool:
        """Advance the commit index if the entry at `index` is of `term`. Entries of earlier terms are
        committed only along with such an entry (Raft paper, section 5.4.2)."""
        if index > self.committed and term and self.matches(index, term):
            self.commit_to(index)
            return True
        return False

    def restore(self, snapshot: Snapshot) -> None:
        self._logger.info(
            f"log [{self}] starts to restore snapshot [index: {snapshot.index}, term: {snapshot.term}]"
        )
        self.committed = snapshot.index
        self.unstable.restore(snapshot)

    # Applying

    def max_appliable(self, allow_unstable: bool) -> int:
        """How far entries may be applied: what is committed, and on our own disk unless `allow_unstable`."""
        stable = self.unstable.offset - 1
        return self.committed if allow_unstable or self.committed < stable else stable

    def has_next_committed(self, allow_unstable: bool) -> bool:
        """Whether entries are ready to apply. A pending snapshot must be applied first."""
        return (
            not self._paused
            and self.unstable.snapshot is None
            and self.applying < self.max_appliable(allow_unstable)
        )

    def next_committed(self, allow_unstable: bool) -> list[Entry]:
        """Entries to apply now, as many as the bound on unapplied bytes allows."""
        last = self.max_appliable(allow_unstable)
        if self.applying >= last or self._paused or self.unstable.snapshot is not None:
            return []
        room = self.max_applying_bytes - self._applying_size
        try:
            return self.slice(self.applying + 1, last + 1, room)
        except StorageError as error:
            raise InvariantBroken(f"unexpected error when getting unapplied entries ({error})") from error

    def accept_applying(self, index: int, size: int, allow_unstable: bool) -> None:
        """Record that entries up to `index`, of `size` bytes, have been handed out."""
        if index > self.committed:
            raise InvariantBroken(
                f"applying({index}) is out of range [prevApplying({self.applying}), "
                f"committed({self.committed})]"
            )
        self.applying = index
        self._applying_size += size
        # Handing out less than there was means that the next entry did not fit.
        self._paused = self._applying_size >= self.max_applying_bytes or index < self.max_appliable(
            allow_unstable
        )

    def applied_to(self, index: int, size: int) -> None:
        """Record that entries up to `index` are applied, and release their `size` bytes from the limit."""
        if not self.applied <= index <= self.committed:
            raise InvariantBroken(
                f"applied({index}) is out of range [prevApplied({self.applied}), committed({self.committed})]"
            )
        self.applied = index
        self.applying = max(self.applying, index)
        self._applying_size = max(self._applying_size - size, 0)
        self._paused = self._applying_size >= self.max_applying_bytes
