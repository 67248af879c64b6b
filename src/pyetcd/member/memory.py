"""Estimates where a member's memory is.

Measuring would visit every object. Instead, the parts count their items and bytes, and this module adds what
CPython spends on each. It looks at a bounded sample of keys, so an estimate takes about a millisecond. Memory
that is free but has not gone back to the system belongs to no part.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice
from sys import getsizeof
from typing import Final

from pyetcd.base.metrics import Registry
from pyetcd.member.flow.memory_shares import ENTRY_OBJECT_BYTES
from pyetcd.member.member import Member
from pyetcd.raft.storage import MemoryStorage
from pyetcd.store.mvcc.index import KeyIndex
from pyetcd.store.mvcc.origins import VERSION_MAX
from pyetcd.store.mvcc.past import WIDTH

SAMPLED_KEYS: Final = 256
SAMPLED_VALUES: Final = 2  # at each end of each shard

# Sizes with the allocator's rounding to 16 bytes.
POINTER_BYTES: Final = 8
INT_BYTES: Final = 32
BYTES_BYTES: Final = 40  # besides the content
BYTEARRAY_BYTES: Final = 80  # besides the content
LARGE_RECORD_BYTES: Final = 100


class MemoryParts:
    """The parts of one member. `held` returns the bytes of the requests and of the responses in the wire."""

    def __init__(self, member: Member, held: Callable[[], tuple[int, int]]) -> None:
        self._member = member
        self._held = held

    def export(self, registry: Registry) -> None:
        registry.rows(
            "pyetcd_memory_bytes", "gauge", "Estimated memory of a part of the member.", ("part",)
        ).rows = lambda: [((part,), size) for part, size in self.sizes().items()]

    def sizes(self) -> dict[str, int]:
        """Return the bytes of each part."""
        member = self._member
        requests, responses = self._held()
        # A write is also held as received and as parsed. Its entry counts here until it is in the log.
        requests += 2 * member.pending_bytes + member.consensus.waiting_bytes
        return {
            "index": index_bytes(member.store.index),
            "caches": member.store.cached_bytes + member.backend.database.pages.cached_bytes,
            "log": log_bytes(member.log_cache),
            "requests": requests,
            "responses": responses + member.responses.kept_bytes,
        }


def log_bytes(log: MemoryStorage) -> int:
    return log.size_bytes + ENTRY_OBJECT_BYTES * (log.last_index() + 1 - log.first_index())


def index_bytes(index: KeyIndex) -> int:
    live, with_history, listed = len(index.live), len(index.history), len(index.origins.listed)
    keys = index.keys if len(index.keys) >= len(index.dead) else index.dead
    key_bytes = BYTES_BYTES + _mean(map(len, keys.spread(SAMPLED_KEYS)))
    tables = sum(map(getsizeof, (*index.live.parts, *index.history.parts, *index.origins.listed.parts)))
    pointers = len(index.keys) + len(index.dead) + 2 * index.births_and_deaths.count
    # A key's first update brings a second copy of it, which `history` and `origins` share.
    origins = list(_ends(index.origins.listed.parts))
    updated = listed * _mean(origin & VERSION_MAX > 1 for origin in origins)
    numbers = live * INT_BYTES + listed * _mean(map(getsizeof, origins))
    objects = (live + max(with_history, updated)) * key_bytes + numbers
    others = pointers * POINTER_BYTES + index.large.count * LARGE_RECORD_BYTES
    return round(tables + objects + _past_bytes(index, index.records - live) + others)


def _past_bytes(index: KeyIndex, revisions: int) -> float:
    """The revisions are counted and not sampled, because a single key may have nearly all of them."""
    keys = len(index.history)
    singles = keys * _mean(isinstance(past, int) for past in _ends(index.history.parts))
    return singles * INT_BYTES + (keys - singles) * BYTEARRAY_BYTES + max(revisions - singles, 0) * WIDTH


def _ends[Value](shards: Sequence[dict[bytes, Value]]) -> Iterator[Value]:
    """Yield the oldest and the newest values."""
    for shard in shards:
        yield from islice(shard.values(), SAMPLED_VALUES)
        yield from islice(reversed(shard.values()), SAMPLED_VALUES)


def _mean(numbers: Iterable[int]) -> float:
    found = list(numbers)
    return sum(found) / len(found) if found else 0.0
