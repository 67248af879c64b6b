"""RangeStream answers one range in many messages.

Messages are sized as in etcd (server/etcdserver/v3_server.go). The first holds up to 10 keys. The key count
doubles after a message below half the request size limit, and halves after one above twice the limit. The
first message fixes the revision. Only the last has a header, `more` and `count`. `count` covers the whole
range from the start key.

etcd refuses a sort order, but takes a sort target without one, and then sorts each message separately. Here
the whole range is sorted first. A stream holds that order until its client has read all, so one of more than
`SORTED_KEYS_MAX` keys is refused like a sort order.

A message ends early if its connection has no room for more, at about `LIGHT_BYTES`. So no stream waits for
others, and one that is not read costs little.

A stream may be slow, so it pins its revision only while it sorts. If a compaction overtakes it, it fails with
COMPACTED, as in etcd.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import NamedTuple

from pyetcd.base.containers.fair_queue import LIGHT_BYTES
from pyetcd.proto import errors
from pyetcd.proto.errors import UNIMPLEMENTED, EtcdError
from pyetcd.proto.rpc_pb2 import RangeRequest
from pyetcd.proto.splice import varint
from pyetcd.store.mvcc.answer import Job
from pyetcd.store.mvcc.large_records import LARGE_BYTES
from pyetcd.store.mvcc.ranges import KEY, MAX_INT64, Parts, choose, kvs, resolve, upper_end
from pyetcd.store.mvcc.reader import SLICE_KEYS, Reader
from pyetcd.store.mvcc.record import MORE
from pyetcd.store.mvcc.revision import bound_of, whole_main

FIRST_LIMIT = 10
NEGATIVE_LIMIT = 1 << 15  # the same for a negative limit, for which etcd sends one message of any size
MESSAGE_BYTES_MAX = 16 << 20  # a message ends early at this size, where large values follow small ones
SORTED_KEYS_MAX = 100_000  # their order takes about as much memory as a stream's unsent messages


class StreamMessage(NamedTuple):
    """One RangeResponse. `revision` is that of its header, 0 for a message without one (all but the last)."""

    revision: int
    body: Parts
    size: int  # of body, bytes


type Stream = Generator[StreamMessage | None]
"""Yields a message when it is complete, and None between slices."""


def range_stream(
    reader: Reader,
    request: RangeRequest,
    current: int,
    target_bytes: int,
    has_room: Callable[[int], bool],
) -> Stream:
    """Answer `request` at its revision, or at `current`. `target_bytes`: the request size limit.

    `has_room(more)` says whether an unfinished message of that size may be kept.
    Raises COMPACTED or FUTURE_REVISION, at the start or when a compaction comes in between.
    """
    reading = _Reading(reader, request, current, target_bytes, has_room)
    if request.count_only:
        last = yield from reading.last_message([], 0, request.key)
        yield last
        return
    if request.sort_target != KEY and request.range_end:
        yield from _sorted(reader, request, reading, target_bytes)
        return
    total_limit = request.limit if request.limit > 0 else MAX_INT64
    limit = NEGATIVE_LIMIT if request.limit < 0 else min(FIRST_LIMIT, total_limit)
    sent = 0
    rows = _Rows(reader, request.key, _end_of(request), reading.bound, total_limit + 1)
    while True:
        while rows.slice_is_needed(limit):
            reading.check_revision()
            if not rows.read_slice() or len(rows.revisions) > SLICE_KEYS:
                yield None
        parts, taken = yield from reading.fill(rows.revisions, min(limit, len(rows.revisions)))
        last_key = rows.take(taken)
        sent += taken
        if not rows.revisions:
            last = yield from reading.last_message(parts, sent, None)
            yield last
            return
        if sent == total_limit:
            last = yield from reading.last_message([*parts, MORE], sent, last_key + b"\0")
            yield last
            return
        size = sum(map(len, parts))
        yield StreamMessage(0, parts, size)
        response_bytes = size + len(varint(current)) + len(varint(taken + 1)) + 6
        limit = min(_next_limit(taken, response_bytes, target_bytes), total_limit - sent)


class _Reading:
    """Reads the records of one stream at its revision. The arguments are those of `range_stream`."""

    def __init__(
        self,
        reader: Reader,
        request: RangeRequest,
        current: int,
        target_bytes: int,
        has_room: Callable[[int], bool],
    ) -> None:
        self._revision = resolve(request.revision, current, reader.compact_revision)
        self.bound = bound_of(self._revision)
        self._reader = reader
        self._request = request
        self._current = current
        self._target_bytes = target_bytes
        self._has_room = has_room

    def check_revision(self) -> None:
        if self._revision < self._reader.compact_revision:
            raise errors.COMPACTED

    def fill(self, revisions: list[int], wanted: int) -> Job[tuple[Parts, int]]:
        """Read up to `wanted` records for one message, and return them encoded, with their number."""
        reader, request, has_room = self._reader, self._request, self._has_room
        parts: Parts = []
        taken = size = 0
        while taken < wanted and size < MESSAGE_BYTES_MAX:
            is_short = not has_room(size + self._target_bytes)
            if is_short and size >= LIGHT_BYTES:
                break
            if taken and not is_short:
                yield
            some = revisions[taken : min(taken + SLICE_KEYS, wanted)]
            del some[_few(reader, some) if is_short else reader.index.large.slice_end(some, 0) :]
            while self._revision >= reader.compact_revision and not reader.has(some):
                yield
            self.check_revision()
            records = kvs(request, reader.records(some))
            parts += records
            size += reader.keep(records)
            taken += len(some)
        reader.kept_bytes -= size  # the wire counts the message from here on
        return parts, taken

    def last_message(self, parts: Parts, count: int, rest: bytes | None) -> Job[StreamMessage]:
        """End the stream with `parts`. The keys from `rest` on are added to `count`."""
        if rest is not None:
            counting = self._reader.count(rest, _end_of(self._request), self.bound)
            count += yield from _unpinned(counting, self._revision, self._reader)
        if count:
            parts.append(b"\x20" + varint(count))
        return StreamMessage(self._current, parts, sum(map(len, parts)))


def _sorted(reader: Reader, request: RangeRequest, reading: _Reading, target_bytes: int) -> Stream:
    """Answer a range of several keys in the ascending order of its sort target."""
    with reader.pins.at(whole_main(reading.bound), "a range"):
        if not 0 < request.limit <= SORTED_KEYS_MAX:
            count = yield from reader.count(request.key, _end_of(request), reading.bound)
            if count > SORTED_KEYS_MAX:
                why = f"RangeStream does not support custom sort orders for more than {SORTED_KEYS_MAX} keys"
                raise EtcdError(UNIMPLEMENTED, why)
        chosen = yield from choose(reader, request, reading.bound)
    sent, limit = 0, FIRST_LIMIT
    while True:
        revisions = chosen.revisions.read(sent, sent + limit)
        parts, taken = yield from reading.fill(revisions, len(revisions))
        sent += taken
        if sent == len(chosen.revisions):
            break
        size = sum(map(len, parts))
        yield StreamMessage(0, parts, size)
        limit = min(_next_limit(taken, size, target_bytes), SLICE_KEYS)
    if chosen.more:
        parts.append(MORE)
    last = yield from reading.last_message(parts, chosen.total, None)
    yield last


class _Rows:
    """Rows read ahead: one more than a message takes, to know whether it is the last."""

    __slots__ = ("_exhausted", "_keys", "_rows", "revisions")

    def __init__(self, reader: Reader, start: bytes, end: bytes | None, bound: int, limit: int) -> None:
        self._rows = reader.rows(start, end, bound, limit, pages_in=False)
        self._keys: list[bytes] = []
        self.revisions: list[int] = []
        self._exhausted = False

    def slice_is_needed(self, limit: int) -> bool:
        return not self._exhausted and len(self.revisions) <= limit

    def read_slice(self) -> bool:
        """Read one slice ahead. Return False if no rows are available yet."""
        found = next(self._rows, None)
        if found is None:
            self._exhausted = True
            return True
        self._keys += found[0]
        self.revisions += found[1]
        return bool(found[0])

    def take(self, count: int) -> bytes:
        """Remove the first `count` rows, and return their last key."""
        last_key = self._keys[count - 1] if count else b""
        del self.revisions[:count], self._keys[:count]
        return last_key


def _few(reader: Reader, revisions: list[int]) -> int:
    """How many of these records may reach `LIGHT_BYTES`."""
    count = size = 0
    while count < len(revisions) and size < LIGHT_BYTES:
        size += reader.index.large.size_of(revisions[count]) or LARGE_BYTES
        count += 1
    return count


def _end_of(request: RangeRequest) -> bytes | None:
    return upper_end(request.range_end) if request.range_end else request.key + b"\0"


def _unpinned(job: Generator[None, None, int], revision: int, reader: Reader) -> Generator[None, None, int]:
    """Run a count that a compaction may overtake."""
    while True:
        try:
            next(job)
        except StopIteration as stop:
            count: int = stop.value
            return count
        yield None
        if revision < reader.compact_revision:
            raise errors.COMPACTED


def _next_limit(limit: int, last_bytes: int, target_bytes: int) -> int:
    if last_bytes < target_bytes // 2:
        return limit * 2
    if last_bytes > target_bytes * 2:
        return max(limit // 2, 1)
    return limit
