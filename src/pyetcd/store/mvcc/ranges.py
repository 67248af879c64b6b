"""Answers a RangeRequest, with all its options, as encoded bytes.

The steps follow etcd's order (server/etcdserver/txn/range.go):

* The limit applies during the read only in key order and without a revision filter. Otherwise the whole
  range is read, filtered, sorted and then truncated.
* A sort target without a sort order means ascending. etcd then sorts only the first limit + 1 keys.
* `count` is the number of keys in the range at the revision, regardless of filters and limit.
* `more` is set only if a positive limit truncated the result.
* keys_only omits only the values, as in etcd 3.6. etcd 3.7 also omits the leases, which identify locks,
  unless the sort target is VALUE.

A range is one generator. Its first slices run immediately, so a small range never becomes a job. If its
caller can send the response in pieces, a large range leaves its records out (see `left_out`).
"""

from __future__ import annotations

from typing import Final, NamedTuple

from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import RangeRequest
from pyetcd.proto.splice import varint, view
from pyetcd.store.mvcc.answer import Answer, Job, Work, started
from pyetcd.store.mvcc.left_out import LeftOut, read_into
from pyetcd.store.mvcc.listing import Listing, Selection
from pyetcd.store.mvcc.packed_revisions import PackedRevisions
from pyetcd.store.mvcc.reader import MAX_ROWS, SLICE_KEYS, Reader
from pyetcd.store.mvcc.record import COUNT_ONE, KVS, MORE
from pyetcd.store.mvcc.revision import main_of, whole_main
from pyetcd.store.mvcc.sorting import ROW_BYTES, SortedRows, TopRows
from pyetcd.store.mvcc.value_order import by_value

AT_ONCE_SLICES = 4  # 1,024 keys or 2 MiB, about 3 ms
SHORT_BYTES = 64 << 10
TOP_ROWS = 1024  # up to this limit only the best rows so far are held while sorting
OPERATION_BYTES: Final = 1 << 10  # of a transaction's read, from its execution until it is answered
MAX_INT64: Final = (1 << 63) - 1

type Parts = list[bytes]
type Row = tuple[bytes | int, int]
"""Sort key and revision number."""

NONE, ASCEND, DESCEND = 0, 1, 2
KEY, VERSION, CREATE, MOD, VALUE = 0, 1, 2, 3, 4


def upper_end(range_end: bytes) -> bytes | None:
    """The exclusive end of a range of more than one key: None for "from key on" ("\\0")."""
    return None if range_end == b"\0" else range_end


def default_order(request: RangeRequest) -> bool:
    """Whether the request has no sort order, or that of the keys."""
    return request.sort_order == NONE or (request.sort_target == KEY and request.sort_order == ASCEND)


def has_filters(request: RangeRequest) -> bool:
    return bool(
        request.min_mod_revision
        or request.max_mod_revision
        or request.min_create_revision
        or request.max_create_revision
    )


def resolve(revision: int, current: int, compacted: int) -> int:
    """The main revision a request reads at. Raises COMPACTED or FUTURE_REVISION if the request names one.

    A transaction's `current` is pinned, so it can be read even if a compaction has passed it meanwhile.
    """
    if revision <= 0:
        return current
    if revision > current:
        raise errors.FUTURE_REVISION
    if revision < compacted:
        raise errors.COMPACTED
    return revision


def run_at_once(job: Job[Parts], slices: int | None = None) -> Parts | Job[Parts]:
    """Run the first `slices`. Return the result if the job ended, otherwise the started job."""
    try:
        for _ in range(AT_ONCE_SLICES if slices is None else slices):
            next(job)
    except StopIteration as stop:
        parts: Parts = stop.value
        return parts
    return job


def as_answer(revision: int, work: Parts | Job[Parts]) -> Work:
    if isinstance(work, list):
        return Answer(revision, work)
    return _answer_later(revision, work)


def _answer_later(revision: int, job: Job[Parts]) -> Job[Answer]:
    parts = yield from job
    return Answer(revision, parts)


class Chosen(NamedTuple):
    """The rows of a response in their order. `keys` is empty unless the response needs no records."""

    revisions: PackedRevisions
    keys: list[bytes]
    more: bool
    total: int


class Ranges:
    """Answers ranges over one reader."""

    def __init__(self, reader: Reader) -> None:
        self._reader = reader

    def body(self, request: RangeRequest, bound: int, left_out: LeftOut | None = None) -> Parts | Job[Parts]:
        """Encode the RangeResponse, without its header, for the state at `bound`."""
        if not request.range_end:
            return self._single(request, bound)
        return run_at_once(self._range(request, bound, left_out))

    def body_within(
        self, request: RangeRequest, bound: int, left_out: LeftOut | None, is_write: bool
    ) -> Parts | Job[Parts]:
        """Like `body`, for an operation of a transaction. Unless it ends at once, it starts over later.

        So the lists that a transaction leaves out follow each other in order. A write does not wait for room,
        but its job does, so it also starts over if it is longer than `SHORT_BYTES` or has no room.
        """
        kept = self._reader.kept_bytes
        body = self.body(request, bound)
        size = self._reader.kept_bytes - kept
        is_short = size <= SHORT_BYTES or not request.range_end
        if not isinstance(body, list):
            body.close()
        elif not is_write or (is_short and (left_out is None or left_out.keeps_now(size))):
            return body
        self._reader.kept_bytes = kept
        return self.body_later(request, bound, left_out)

    def body_later(self, request: RangeRequest, bound: int, left_out: LeftOut | None) -> Job[Parts]:
        """Like `body`, but read nothing in this step."""
        self._reader.kept_bytes += OPERATION_BYTES
        return started(self._later(request, bound, left_out))

    def _later(self, request: RangeRequest, bound: int, left_out: LeftOut | None) -> Job[Parts]:
        reader = self._reader
        with reader.pins.at(whole_main(bound), "a range"):
            yield
            yield  # the operation before this one may have filled the slice
            if request.range_end:
                return (yield from self._range(request, bound, left_out))
            while (revision := reader.revision_of(request.key, bound)) and not reader.has([revision]):
                yield
            if not revision or request.count_only:
                return self._single(request, bound)
            parts: Parts = []
            if not has_filters(request) or _passes(request, reader.records([revision])[0]):
                listing = Selection(reader, bound, PackedRevisions([revision]), [], request.keys_only)
                yield from read_into(parts, listing, left_out)
            return [*parts, COUNT_ONE]

    def _single(self, request: RangeRequest, bound: int) -> Parts:
        revision = self._reader.revision_of(request.key, bound)
        if not revision:
            return []
        if request.count_only:
            return [COUNT_ONE]
        records = self._reader.records([revision])
        if has_filters(request) and not _passes(request, records[0]):
            return [COUNT_ONE]
        parts = kvs(request, records)
        self._reader.keep(parts)
        return [*parts, COUNT_ONE]

    def _range(self, request: RangeRequest, bound: int, left_out: LeftOut | None) -> Job[Parts]:
        reader = self._reader
        with reader.pins.at(whole_main(bound), "a range"):
            if request.count_only:
                count = yield from reader.count(request.key, upper_end(request.range_end), bound)
                return [b"\x20" + varint(count)] if count else []
            if default_order(request) and request.sort_target == KEY and not has_filters(request):
                return (yield from self._plain(request, bound, left_out))
            last = yield from self._last(request, bound, left_out)
            if last is not None:
                return last
            return (yield from self._selected(request, bound, left_out))

    def _plain(self, request: RangeRequest, bound: int, left_out: LeftOut | None) -> Job[Parts]:
        """Answer a range in key order, holding only the records of the response."""
        reader = self._reader
        start, end, limit = request.key, upper_end(request.range_end), request.limit
        total = reader.known_count(start, end, bound)
        if total is None and limit > 0:
            total = yield from reader.count(start, end, bound)
        wanted = MAX_ROWS if total is None else min(limit, total) if limit > 0 else total
        parts: Parts = []
        listing = Listing(reader, start, end, bound, wanted, request.keys_only)
        yield from read_into(parts, listing, left_out)
        found = listing.found
        if total is None:
            total = found
        elif found < total:
            parts.append(MORE)
            reader.keep_count(listing.last + b"\0", end, bound, total - found)
        if total:
            parts.append(b"\x20" + varint(total))
        return parts

    def _last(self, request: RangeRequest, bound: int, left_out: LeftOut | None) -> Job[Parts | None]:
        """Answer a request for the last few current keys without reading the keys before them.

        Return None for any other request.
        """
        index = self._reader.index
        limit = request.limit
        if (
            request.sort_target != KEY
            or not 0 < limit <= SLICE_KEYS
            or bound < index.top
            or has_filters(request)
        ):
            return None
        start, end = request.key, upper_end(request.range_end)
        total = index.keys.count(start, end)
        keys = index.keys.slice_last(start, end, min(limit, total))
        keys.reverse()
        parts: Parts = []
        listing = Selection(self._reader, bound, PackedRevisions(index.now(keys)), keys, request.keys_only)
        yield from read_into(parts, listing, left_out)
        if limit < total:
            parts.append(MORE)
        if total:
            parts.append(b"\x20" + varint(total))
        return parts

    def _selected(self, request: RangeRequest, bound: int, left_out: LeftOut | None) -> Job[Parts]:
        """Answer any range: read, filter, sort and truncate."""
        chosen = yield from choose(self._reader, request, bound)
        parts: Parts = []
        listing = Selection(self._reader, bound, chosen.revisions, chosen.keys, request.keys_only)
        yield from read_into(parts, listing, left_out)
        if chosen.more:
            parts.append(MORE)
        if chosen.total:
            parts.append(b"\x20" + varint(chosen.total))
        return parts


def choose(reader: Reader, request: RangeRequest, bound: int) -> Job[Chosen]:
    """Filter, sort and truncate the rows of a range of several keys. The caller must pin `bound`."""
    start, end, limit = request.key, upper_end(request.range_end), request.limit
    filtered = has_filters(request)
    total = yield from reader.count(start, end, bound)
    descending = request.sort_order == DESCEND
    rows: TopRows[Row] | SortedRows[Row]
    is_by_value = request.sort_target == VALUE  # its rows only select the keys, and stay in their order
    rows = TopRows(limit, descending) if 0 < limit <= TOP_ROWS and not is_by_value else SortedRows(descending)
    needs_fields = filtered or request.sort_target in (CREATE, VERSION)
    reads_records = needs_fields and not request.keys_only
    for keys, revisions in reader.rows(start, end, bound, MAX_ROWS, pages_in=reads_records):
        if keys:
            records: list[bytes] = []
            if reads_records:
                records = reader.records(revisions)
            elif needs_fields:
                records = yield from reader.without_values(keys, revisions, bound)
            found = _sort_rows(request, keys, revisions, records)
            records = []  # a job that waits must not hold them
            if isinstance(rows, SortedRows) or rows.added < limit:
                reader.kept_bytes += ROW_BYTES * len(found)
            rows.add(found)
        yield
    more = 0 < limit < rows.added
    count = limit if more else rows.added
    left = rows.added if is_by_value else count
    chosen = PackedRevisions([])
    chosen_keys: list[bytes] = []
    while left:
        taken = rows.take(min(left, SLICE_KEYS))
        chosen.add([revision for _, revision in taken])
        if request.keys_only and request.sort_target == KEY:  # such a list needs no records
            chosen_keys += [key for key, _ in taken if isinstance(key, bytes)]
        left -= len(taken)
        yield
    while isinstance(rows, SortedRows) and rows.drop():
        yield
    if is_by_value:
        chosen = yield from by_value(reader, chosen, descending, count)
    return Chosen(chosen, chosen_keys, more, total)


def _sort_rows(
    request: RangeRequest, keys: list[bytes], revisions: list[int], records: list[bytes]
) -> list[Row]:
    """Return (sort key, revision number) for each key that passes the filters.

    `records` is empty if neither a filter nor the sort target needs them. Values are sorted later.
    """
    target, filtered = request.sort_target, has_filters(request)
    if not records:
        if target == KEY:
            return list(zip(keys, revisions, strict=True))
        return [(main_of(revision) if target == MOD else 0, revision) for revision in revisions]
    rows: list[Row] = []
    for key, revision, record in zip(keys, revisions, records, strict=True):
        if filtered and not _passes(request, record):
            continue
        rows.append((0 if target == VALUE else _sort_key(target, key, revision, record), revision))
    return rows


def _sort_key(target: int, key: bytes, revision: int, record: bytes) -> bytes | int:
    """Return the sort key of a row. `target` is a RangeRequest.SortTarget other than VALUE."""
    if target == KEY:
        return key
    if target == MOD:
        return main_of(revision)
    seen = view(record)
    return seen.create_revision if target == CREATE else seen.version


def _passes(request: RangeRequest, record: bytes) -> bool:
    seen = view(record)
    mod, created = seen.mod_revision, seen.create_revision
    if request.max_mod_revision and mod > request.max_mod_revision:
        return False
    if request.min_mod_revision and mod < request.min_mod_revision:
        return False
    if request.max_create_revision and created > request.max_create_revision:
        return False
    return not (request.min_create_revision and created < request.min_create_revision)


def kvs(request: RangeRequest, records: list[bytes]) -> Parts:
    """Field 2, `kvs`, for every record."""
    return KVS.pack_without_values(records) if request.keys_only else KVS.pack(records)
