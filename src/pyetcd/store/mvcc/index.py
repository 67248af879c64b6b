"""The key index maps each key to its current and past revisions.

The index stores little. Sizes are bytes per key at a million keys, without the key itself:

* `live` maps each existing key to its latest revision number (74 B). A key has one entry however often it is
  updated. Create revision and version come from the stored record, or from `origins`.
* `keys` holds the live keys in order (8 B). A range is a slice, and a count is a difference of two positions.
* `history` holds older revisions, only for keys that have any since the last compaction (see `past`). The
  last revision of a dead key is its tombstone.
* `dead` holds the keys that have only history, in order.
* `births_and_deaths` corrects counts at older revisions.
* `large` holds the sizes of large records.
* `records` counts the revisions in `live` and `history`.

Rules that hold here:

* Revisions are numbers as defined in `revision`. `top` is the highest one in the index.
* A key is either in `live` and `keys`, or in `history` and `dead`. The history of a live key has no revision
  after the live one.
* A key of a pending deletion is the exception (see `deletion`): it is still in `live` but no longer in
  `keys`. Settle a key before looking it up in `live`, unless it came from `keys`.
* A key's state at a bound never changes until that bound is compacted. A reader can therefore pause between
  two keys and continue after other writes.
* No step costs more than a few microseconds per thousand keys in the index (see `base.containers`).
"""

from __future__ import annotations

from collections.abc import Callable, Generator

from pyetcd._native import sharded_values
from pyetcd.base.containers.key_list import Block, KeyList
from pyetcd.base.containers.shards import Shards, part_of
from pyetcd.store.mvcc.births_and_deaths import BirthsAndDeaths
from pyetcd.store.mvcc.large_records import LargeRecords
from pyetcd.store.mvcc.origins import Origins
from pyetcd.store.mvcc.past import WIDTH, Past, count_from, first, latest, place_of, push
from pyetcd.store.mvcc.revision import SHIFT, TOMBSTONE, bound_of


class KeyIndex:
    """The index of one store. Its callers, not its methods, check for pending deletions."""

    __slots__ = (
        "births_and_deaths",
        "dead",
        "history",
        "keys",
        "large",
        "live",
        "on_size",
        "origins",
        "records",
        "top",
    )

    def __init__(self, top: int = 0) -> None:
        self.live: Shards[bytes, int] = Shards()
        self.history: Shards[bytes, Past] = Shards()
        self.origins = Origins()
        self.large = LargeRecords()
        self.keys = KeyList()
        self.dead = KeyList()
        self.births_and_deaths = BirthsAndDeaths(top)
        self.on_size: Callable[[bytes, int], None] | None = None  # see `Store.watch_sizes`
        self.records = 0
        self.top = top

    # Writing

    def put(self, key: bytes, revision: int, old: int, lease: int = 0) -> None:
        """Record a put (0.5 us, or 1.5 us for a new key).

        `old` is the key's previous revision number, or 0 if the key did not exist.
        """
        self.top = revision
        self.records += 1
        part = part_of(key)
        self.live.parts[part][key] = revision
        history = self.history.parts[part]
        if old:
            push(history, key, old)
            self.origins.update(part, key, revision, old, lease)
            return
        if history and key in history:
            self.dead.remove(key)
            self.origins.listed.pop(key)
        if lease:
            self.origins.create_leased(key, revision, lease)
        self.keys.add(key)
        self.births_and_deaths.add(revision, key)

    def delete(self, key: bytes, tombstone: int) -> int:
        """Record the deletion of a live key, and return its previous revision number (3 us)."""
        self.top = tombstone
        self.keys.remove(key)
        old = self._bury(key, tombstone)
        self.dead.add(key)
        self.births_and_deaths.add(tombstone, key)
        return old

    def _bury(self, key: bytes, tombstone: int) -> int:
        part = part_of(key)
        history = self.history.parts[part]
        old = self.live.parts[part].pop(key)
        push(history, key, old)
        push(history, key, tombstone)
        self.records += 1
        if self.on_size is not None:
            self.on_size(key, 0)
        return old

    def bury_cut(self, keys: list[bytes], tombstones: range) -> None:
        """Settle sorted keys in the index. They have left `self.keys` but are still in `live`."""
        for key, tombstone in zip(keys, tombstones, strict=True):
            self._bury(key, tombstone)
        self.dead.merge(keys)

    # Reading

    def at(self, key: bytes, bound: int) -> int:
        """The revision number `key` had at `bound`; 0 when it did not exist."""
        revision = self.live.get(key)
        if revision is not None and revision <= bound:
            return revision
        return self._past(key, bound)

    def _past(self, key: bytes, bound: int) -> int:
        before = self.history.get(key)
        revision = 0 if before is None else latest(before, bound)
        return 0 if revision & TOMBSTONE else revision

    def now(self, keys: list[bytes]) -> list[int]:
        """The revision numbers of live keys."""
        return sharded_values(self.live.parts, keys)

    def without_values(self, keys: list[bytes], revisions: list[int], bound: int) -> list[bytes | None]:
        """Encode rows of `walk` for a keys-only read. None stands for a record that must be read."""
        origins, history, live = self.origins, self.history, self.live
        return [
            self._former_without_value(key, revisions[at], bound)
            if key in history and live.get(key) != revisions[at]
            else origins.without_value(key, revisions[at])
            for at, key in enumerate(keys)
        ]

    def _former_without_value(self, key: bytes, revision: int, bound: int) -> bytes | None:
        if key not in self.live:
            return None
        return self.origins.former_without_value(
            key, revision, count_from(self.history[key], revision), bound
        )

    def walk(
        self, start: bytes, end: bytes | None, bound: int, limit: int
    ) -> tuple[list[bytes], list[int], bytes | None]:
        """Return the keys of [start, end) that exist at `bound`, in order, and their revision numbers.

        One call examines at most `limit` live and `limit` dead keys. The third result is the key to continue
        from, or None at the end.
        """
        keys = self.keys.slice(start, end, limit)
        after = keys[-1] + b"\0" if len(keys) == limit else None
        if bound >= self.top:
            return keys, self.now(keys), after
        upto = end if after is None else after
        dead = self.dead.slice(start, upto, limit)
        if len(dead) == limit:
            after = dead[-1] + b"\0"
            while keys and keys[-1] >= after:
                keys.pop()
        revisions = self.now(keys)
        if not dead and (not revisions or max(revisions) <= bound):
            return keys, revisions, after
        past = self._past
        found = [
            (key, then)
            for key, now in zip(keys, revisions, strict=True)
            if (then := now if now <= bound else past(key, bound))
        ]
        revived = [(key, then) for key in dead if (then := past(key, bound))]
        if revived:
            found += revived
            found.sort()
        return [key for key, _ in found], [then for _, then in found], after

    def count(self, start: bytes, end: bytes | None, bound: int) -> int | None:
        """Count the keys of [start, end) that exist at `bound`. Return None if that needs a walk."""
        now = self.keys.count(start, end)
        if bound >= self.top:
            return now
        net = self.births_and_deaths.net_since(bound, start, end)
        return None if net is None else now - net

    def cut(self, start: bytes, end: bytes | None, first_tombstone: int) -> Block:
        """Take [start, end) out of the live order at once; the rest of the deletion is settled later."""
        return self._cut(self.keys.cut(start, end), first_tombstone)

    def cut_keys(self, keys: list[bytes], first_tombstone: int) -> Block:
        """Like `cut`, for sorted live keys that need not be adjacent."""
        self.keys.discard_many(keys)
        return self._cut(Block([keys]), first_tombstone)

    def part(self, block: Block, left: KeyList, first_tombstone: int) -> Block:
        """Like `cut`, for the result of `keys.parted`."""
        self.keys = left
        return self._cut(block, first_tombstone)

    def _cut(self, block: Block, first_tombstone: int) -> Block:
        if block.length:
            self.births_and_deaths.add_block(first_tombstone, block)
            self.top = first_tombstone + 2 * (block.length - 1)
        return block

    # Compaction

    def survives_compaction(self, key: bytes, number: int, compact_revision: int) -> bool:
        """Return whether a compaction keeps this record of `key`, and drop the key's obsolete history.

        `number` is the record's revision number. `compact_revision` is a main revision, and the record is
        not newer. Each key keeps its latest record at or before `compact_revision`, unless that is a
        tombstone from before `compact_revision` (etcd's keyIndex.compact).
        """
        bound = bound_of(compact_revision)
        live = self.live.get(key)
        if live is not None and live <= bound:
            self.history.pop(key)
            return number == live
        before = self.history.get(key)
        if before is None:
            return False
        if isinstance(before, bytearray) and (at := place_of(before, bound)) > 0:
            del before[:at]
        kept = first(before)
        if kept > bound:
            return False
        if kept & TOMBSTONE and kept >> SHIFT < compact_revision:
            self._forget_first(key)
            return False
        return kept == number

    def survived(self, key: bytes, number: int, record: bytes) -> None:
        """Take in a record that a compaction keeps."""
        if not self.origins.knows(key) and self.live.get(key) == number:
            self.origins.learn(key, number, record)

    def _forget_first(self, key: bytes) -> None:
        before = self.history[key]
        if isinstance(before, bytearray) and len(before) > WIDTH:
            del before[:WIDTH]
            return
        del self.history[key]
        if key not in self.live:
            self.origins.listed.pop(key)
            self.dead.remove(key)

    def drop(self) -> Generator[None]:
        """Return a job that empties the index in slices. The index must have no readers left."""
        return _dropped(self.keys, self.dead, self.live, self.history, self.origins, self.large)


def _dropped(
    keys: KeyList,
    dead: KeyList,
    live: Shards[bytes, int],
    history: Shards[bytes, Past],
    origins: Origins,
    large: LargeRecords,
) -> Generator[None]:
    yield from keys.drop()
    yield from dead.drop()
    yield from live.drop()
    yield from history.drop()
    yield from origins.listed.drop()
    yield from large.drop()
