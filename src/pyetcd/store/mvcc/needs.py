"""Lists the records that a request reads within the single step that executes it.

If the database does not fit into memory, these records must be paged in first (see `Store.waits_for`). Ranges
of many keys are read in slices and do their own paging.
"""

from __future__ import annotations

from collections.abc import Iterator

from pyetcd.proto.plain_put import PlainPut, PlainPuts, PlainUpdate, Request
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest
from pyetcd.store.mvcc.ranges import upper_end
from pyetcd.store.mvcc.reader import Reader
from pyetcd.store.mvcc.revision import bound_of
from pyetcd.store.mvcc.txn_compare import MOD
from pyetcd.store.mvcc.writer import AT_ONCE_KEYS, Writer


def needs(reader: Reader, writer: Writer, request: Request) -> list[int]:
    """Return the revision numbers of the records that `request` would read now."""
    return [revision for revision in _needs(reader, writer, request) if revision]


def _needs(reader: Reader, writer: Writer, request: Request) -> Iterator[int]:
    bound = writer.bound
    if isinstance(request, RangeRequest):
        if not request.range_end and not request.count_only:
            at = bound_of(request.revision) if request.revision > 0 else bound
            yield reader.index.at(request.key, min(at, bound))
    elif isinstance(request, PutRequest | PlainPut):
        if _has_flags(request) or writer.reads_to_replace(request.key):
            yield reader.index.at(request.key, bound)
    elif isinstance(request, PlainUpdate):
        if request.else_get or writer.reads_to_replace(request.put.key):
            yield reader.index.at(request.put.key, bound)
    elif isinstance(request, PlainPuts):
        for put in request.puts:
            yield from _needs(reader, writer, put)
    elif isinstance(request, DeleteRangeRequest):
        if not request.range_end:
            yield reader.index.at(request.key, bound)  # watchers may want it
        elif request.prev_kv:
            end = upper_end(request.range_end)
            yield from reader.index.walk(request.key, end, bound, AT_ONCE_KEYS)[1]
    elif isinstance(request, TxnRequest):
        for compare in request.compare:
            if not compare.range_end and compare.target != MOD:
                yield reader.index.at(compare.key, bound)
        for operation in (*request.success, *request.failure):
            kind = operation.WhichOneof("request")
            if kind is not None:
                yield from _needs(reader, writer, getattr(operation, kind))


def _has_flags(put: PutRequest | PlainPut) -> bool:
    return isinstance(put, PutRequest) and (put.prev_kv or put.ignore_value or put.ignore_lease)
