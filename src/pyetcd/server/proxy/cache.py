"""Caches Range responses in order to answer serializable reads.

A response at the latest revision is dropped when a key in its range is written through this proxy, or when
one of the proxy's watches sees such a key change. Other writes go unnoticed, and so do changes of users and
roles. So every response expires `LIFE_SECONDS` after its request was sent.

The cache is bounded by entries, as in etcd, and also by bytes. It evicts the least recently used entry. The
caller's token is part of the cache key, because users have different permissions.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from typing import Final

from pyetcd.proto.rpc_pb2 import RangeRequest

ENTRIES_MAX: Final = 2048
BYTES_MAX: Final = 64 << 20
ENTRY_BYTES_MAX: Final = 4 << 20
LIFE_SECONDS: Final = 1.0

Key = tuple[str, bytes]  # token, request
Span = tuple[bytes, bytes]


class RangeCache:
    """An LRU cache of encoded responses. `hits` and `misses` count the lookups so far."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self.clock = clock
        self._answers: OrderedDict[Key, tuple[bytes, Span | None, float]] = OrderedDict()
        self._by_key: dict[bytes, set[Key]] = {}
        self._by_span: dict[Span, set[Key]] = {}
        self._bytes = 0
        self._compacted = -1
        self._written = 0
        self.hits = 0
        self.misses = 0

    def __len__(self) -> int:
        return len(self._answers)

    def get(self, request: RangeRequest, token: str) -> bytes | None:
        """Return the cached response, or None."""
        key = _key(request, token)
        if 0 < request.revision < self._compacted:
            self._remove(key)  # the cluster must answer, because a restore can bring the revision back
        known = self._answers.get(key)
        if known is None or known[2] <= self.clock():
            self._remove(key)
            self.misses += 1
            return None
        self.hits += 1
        self._answers.move_to_end(key)
        return known[0]

    def add(self, request: RangeRequest, token: str, answer: bytes, revision: int, asked_at: float) -> None:
        """Cache a response whose header has `revision`, unless a later write or compaction is known."""
        at_latest = request.revision <= 0
        if len(answer) > ENTRY_BYTES_MAX:
            return
        if at_latest and revision < self._written:
            return
        if not at_latest and request.revision <= self._compacted:
            return
        key = _key(request, token)
        self._remove(key)
        span = (request.key, request.range_end) if at_latest else None
        self._answers[key] = (answer, span, asked_at + LIFE_SECONDS)
        self._bytes += len(answer)
        if span is not None:
            if request.range_end:
                self._by_span.setdefault(span, set()).add(key)
            else:
                self._by_key.setdefault(span[0], set()).add(key)
        while len(self._answers) > ENTRIES_MAX or self._bytes > BYTES_MAX:
            self._remove(next(iter(self._answers)))

    def invalidate(self, key: bytes, end: bytes = b"", revision: int = 0) -> None:
        """Drop the responses that overlap a changing range. `revision` is that of the change, if known."""
        self._written = max(self._written, revision)
        if not self._answers:
            return
        spans = [span for span in self._by_span if _meet(span, (key, end))]
        gone = [each for span in spans for each in self._by_span[span]]
        if end:
            for single in [single for single in self._by_key if _meet((single, b""), (key, end))]:
                gone += self._by_key[single]
        else:
            gone += self._by_key.get(key, ())
        for each in gone:
            self._remove(each)

    def compact(self, revision: int) -> None:
        self._compacted = max(self._compacted, revision)

    def _remove(self, key: Key) -> None:
        known = self._answers.pop(key, None)
        if known is None:
            return
        answer, span, _ = known
        self._bytes -= len(answer)
        if span is None:
            return
        if span[1]:
            keys = self._by_span[span]
            keys.discard(key)
            if not keys:
                del self._by_span[span]
        else:
            keys = self._by_key[span[0]]
            keys.discard(key)
            if not keys:
                del self._by_key[span[0]]


def _key(request: RangeRequest, token: str) -> Key:
    """Return the cache key, which ignores whether the request was serializable."""
    if request.serializable:
        return token, request.SerializeToString(deterministic=True)
    copy = RangeRequest()
    copy.CopyFrom(request)
    copy.serializable = True
    return token, copy.SerializeToString(deterministic=True)


def _meet(one: Span, other: Span) -> bool:
    """Return whether two ranges overlap. An empty end means one key, and `\\0` means no upper bound."""
    return _begins_before(one, other) and _begins_before(other, one)


def _begins_before(one: Span, other: Span) -> bool:
    """Return whether `one` begins before `other` ends."""
    key, end = other
    if not end:
        return one[0] <= key
    return end == b"\0" or one[0] < end
