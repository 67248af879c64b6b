"""Executes Txn in three phases: compare, check and execute. DeleteRange shares the last phase.

A transaction first determines its path. All compares on the path, nested ones included, see the state before
the transaction. The whole path is then checked before anything is written (etcd's
server/etcdserver/txn/txn.go).

The check also covers three failures that etcd meets only during execution, where they crash every member:

* an operation without a request;
* a put with ignore_value or ignore_lease whose key an earlier operation of the transaction deleted;
* a lease that no longer exists.

`txn_answer` assembles the response. With a `LeftOut`, records that find no room are read by a job, which may
leave them out. That changes nothing that the transaction writes.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Final

from pyetcd.proto import errors
from pyetcd.proto.plain_put import PlainPuts, PlainUpdate
from pyetcd.proto.rpc_pb2 import (
    Compare,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from pyetcd.proto.splice import varint, view
from pyetcd.store.mvcc.answer import Answer, Applied, Job, Unfinished, Work, started
from pyetcd.store.mvcc.left_out import LeftOut, read_into
from pyetcd.store.mvcc.listing import Listing, Selection
from pyetcd.store.mvcc.packed_revisions import PackedRevisions
from pyetcd.store.mvcc.ranges import Parts, Ranges, resolve, run_at_once, upper_end
from pyetcd.store.mvcc.reader import Reader
from pyetcd.store.mvcc.record import COUNT_ONE, KVS, PREV_KV, PREV_KVS, Heads, value_of
from pyetcd.store.mvcc.revision import bound_of, main_of, whole_main
from pyetcd.store.mvcc.seams import LeaseBook
from pyetcd.store.mvcc.txn_answer import (
    DELETE_TAG,
    EMPTY_HEADER,
    PUT_TAG,
    RANGE_TAG,
    TXN_TAG,
    Pieces,
    answer_of,
    answer_of_puts,
)
from pyetcd.store.mvcc.txn_compare import MOD, missing_holds, record_holds, satisfies
from pyetcd.store.mvcc.writer import AT_ONCE_KEYS, Writer

DELETED_ONE: Final = b"\x10\x01"  # DeleteRangeResponse.deleted = 1
BRANCHES_PRIME: Final = 65521  # the largest of 16 bits
AT_ONCE_SLICES = 4
STEP_BYTES = 1 << 20  # once a step has read this much, further conditions and ranges follow in later ones


class Path:
    """The operations of the branch that a transaction takes. A nested transaction is a nested path."""

    __slots__ = ("compared", "operations", "succeeded")

    def __init__(self, succeeded: bool, compared: int) -> None:
        self.succeeded = succeeded
        self.compared = compared  # the number of conditions evaluated, including nested ones
        self.operations: list[RangeRequest | PutRequest | DeleteRangeRequest | Path] = []


type Body = Parts | Job[Parts]


class Transactions:
    """Executes transactions and deletions on one store."""

    def __init__(self, writer: Writer, reader: Reader, ranges: Ranges, leases: LeaseBook) -> None:
        self._writer = writer
        self._reader = reader
        self._ranges = ranges
        self._leases = leases
        # These follow etcd's counting. Reading a condition or a previous value counts as a range. Any request
        # with more than one operation counts as a transaction. The conditions of a writing transaction count
        # as a separate one.
        self.transactions = 0
        self.range_operations = 0
        self.last_branches = 0  # of the last writing transaction (see `_with_branch`)
        self._step_began = 0  # the reader's `cost_bytes` when the current step began
        self._header_revision = 0
        self._header_bytes = b""

    def inherit_from(self, before: Transactions) -> None:
        """Take over the counters of the previous instance."""
        self.transactions, self.range_operations = before.transactions, before.range_operations

    def write(self, request: TxnRequest, answered: bool, left_out: LeftOut | None) -> Applied:
        """Apply a transaction. Raises EtcdError with nothing changed.

        If `answered` is false, no client is waiting and the ranges are skipped.
        """
        self._step_began = self._reader.cost_bytes
        steps = self._write_steps(request, answered, left_out)
        applied = _at_once(steps)
        return Unfinished(steps) if applied is None else applied

    def update(self, request: PlainUpdate, answered: bool, left_out: LeftOut | None) -> Applied:
        """Do what `write` does with the same request, counts included, without protobuf objects."""
        writer, put = self._writer, request.put
        number = self._reader.revision_of(put.key, writer.bound)
        self.range_operations += 1
        pieces = Pieces(main_of(number) == request.mod_revision)
        self.last_branches = _with_branch(1, pieces.succeeded)
        body: Body = []
        if pieces.succeeded:
            if put.lease and not self._leases.exists(put.lease):
                raise errors.LEASE_NOT_FOUND
            writer.put(put.key, put.value, put.lease)
            writer.end()
            if answered:
                pieces.pieces.append((PUT_TAG, self._header(writer.revision), body))
        elif request.else_get and answered:
            self.range_operations += 1
            if number:
                record = self._reader.record(number)
                if left_out is None or left_out.keeps_now(len(record)):
                    body = [KVS(len(record)), record, COUNT_ONE]
                else:
                    body = self._record_later([], KVS, put.key, [COUNT_ONE], left_out)
            pieces.pieces.append((RANGE_TAG, self._header(writer.revision), body))
        return answer_of(writer.revision, pieces, left_out)

    def puts(self, request: PlainPuts) -> Answer:
        """Do what `write` does with the same request, counts included, without protobuf objects."""
        writer, puts = self._writer, request.puts
        self.last_branches = _with_branch(1, True)
        for put in puts:
            if put.lease and not self._leases.exists(put.lease):
                raise errors.LEASE_NOT_FOUND
        for put in puts:
            writer.put(put.key, put.value, put.lease)
        if len(puts) > 1:
            self.transactions += 1
        writer.end()
        return answer_of_puts(writer.revision, self._header(writer.revision), len(puts))

    def _write_steps(
        self, request: TxnRequest, answered: bool, left_out: LeftOut | None
    ) -> Generator[None, None, Answer | Job[Answer]]:
        return self._write((yield from self._path(request, self._writer.bound)), answered, left_out)

    def _write(self, path: Path, answered: bool, left_out: LeftOut | None) -> Answer | Job[Answer]:
        before = self._operations()
        self.range_operations += path.compared
        try:
            self._check(path, [])
        finally:
            self._count_transaction(before)
        before = self._operations()
        self.last_branches = 1
        pieces = self._execute(path, None, answered, left_out)
        self._count_transaction(before)
        self._writer.end()
        return answer_of(self._writer.revision, pieces, left_out)

    def _operations(self) -> int:
        return self.range_operations + self._writer.puts + self._writer.deletes

    def _count_transaction(self, operations_before: int) -> None:
        if self._operations() - operations_before > 1:
            self.transactions += 1

    def read(self, request: TxnRequest, left_out: LeftOut | None) -> Work:
        """Answer a read-only transaction, all of it at the current revision."""
        self._step_began = self._reader.cost_bytes
        job = self._read_steps(request, left_out)
        answer = _at_once(job)
        return job if answer is None else answer

    def _read_steps(self, request: TxnRequest, left_out: LeftOut | None) -> Job[Answer]:
        revision = self._writer.revision
        with self._reader.pins.at(revision, "a transaction"):
            path = yield from self._path(request, bound_of(revision))
            before = self._operations()
            self.range_operations += path.compared
            try:
                self._check(path, [])
                pieces = self._execute(path, revision, True, left_out)
            finally:
                self._count_transaction(before)
            work = answer_of(revision, pieces, left_out)
            return work if isinstance(work, Answer) else (yield from work)

    @property
    def _is_step_full(self) -> bool:
        """After a pause this also counts the reads of others, which only causes further pauses."""
        return self._reader.cost_bytes - self._step_began >= STEP_BYTES

    # Compare

    def _path(self, request: TxnRequest, bound: int) -> Job[Path]:
        succeeded = True
        compared = 0
        for compare in request.compare[:]:  # iterating the container itself ends in a costly IndexError
            compared += 1
            if compare.range_end:
                succeeded = yield from self._range_holds(compare, bound)
            else:
                if self._is_step_full:
                    yield
                succeeded = self._holds(compare, bound)
            if not succeeded:
                break
        path = Path(succeeded, compared)
        for operation in (request.success if succeeded else request.failure)[:]:
            request_within = _request_of(operation)
            if isinstance(request_within, TxnRequest):
                inner = yield from self._path(request_within, bound)
                path.compared += inner.compared
                path.operations.append(inner)
            else:
                path.operations.append(request_within)
        return path

    def _holds(self, compare: Compare, bound: int) -> bool:
        revision = self._reader.revision_of(compare.key, bound)
        if not revision:
            return missing_holds(compare)
        if compare.target == MOD:
            return satisfies(compare.result, main_of(revision), compare.mod_revision)
        return record_holds(compare, self._reader.record(revision))

    def _range_holds(self, compare: Compare, bound: int) -> Job[bool]:
        """Return whether every key in the range satisfies the condition."""
        empty = True
        for keys, revisions in self._reader.rows(compare.key, upper_end(compare.range_end), bound):
            if keys:
                empty = False
                if not all(record_holds(compare, record) for record in self._reader.records(revisions)):
                    return False
            yield
        return missing_holds(compare) if empty else True

    # Check

    def _check(self, path: Path, deleted: list[DeleteRangeRequest]) -> None:
        """Raise the error that executing `path` would meet. `deleted` lists the earlier deletions."""
        for operation in path.operations:
            if isinstance(operation, PutRequest):
                self.check_put(operation)
                if deleted and (operation.ignore_value or operation.ignore_lease):
                    _check_not_deleted(operation.key, deleted)
            elif isinstance(operation, RangeRequest):
                self._check_revision(operation.revision)
            elif isinstance(operation, DeleteRangeRequest):
                deleted.append(operation)
            else:
                self._check(operation, deleted)

    def _check_revision(self, revision: int) -> None:
        """Check a range's revision. Unlike in `resolve`, a negative one is compacted once any is."""
        if revision > self._writer.revision:
            raise errors.FUTURE_REVISION
        if revision and revision < self._reader.compact_revision:
            raise errors.COMPACTED

    def check_put(self, request: PutRequest) -> None:
        """Raise LEASE_NOT_FOUND, or KEY_NOT_FOUND if the put reuses a missing key's value or lease."""
        if request.lease and not self._leases.exists(request.lease):
            raise errors.LEASE_NOT_FOUND
        if request.prev_kv or request.ignore_value or request.ignore_lease:
            self.range_operations += 1
        if request.ignore_value or request.ignore_lease:
            record = self._reader.record_at(request.key, self._writer.bound)
            if record is None:
                raise errors.KEY_NOT_FOUND
            if request.ignore_lease:
                lease = view(record).lease
                if lease and lease != self._leases.lease_of(request.key) and not self._leases.exists(lease):
                    raise errors.LEASE_NOT_FOUND

    # Execute

    def _execute(self, path: Path, read_at: int | None, answered: bool, left_out: LeftOut | None) -> Pieces:
        """Execute a checked path. `read_at` is the revision of a read-only transaction, otherwise None."""
        pieces = Pieces(path.succeeded)
        if read_at is None:
            self.last_branches = _with_branch(self.last_branches, path.succeeded)
        for operation in path.operations:
            body: Parts | Job[Parts] | Pieces
            if isinstance(operation, PutRequest):
                tag, body = PUT_TAG, self._put_body(operation, answered, left_out)
            elif isinstance(operation, RangeRequest):
                tag, body = RANGE_TAG, self._range_body(operation, read_at, left_out) if answered else []
            elif isinstance(operation, DeleteRangeRequest):
                tag, body = DELETE_TAG, self._delete_body(operation, answered, left_out)
            else:
                inner = self._execute(operation, read_at, answered, left_out)
                pieces.pieces.append((TXN_TAG, EMPTY_HEADER, inner))
                continue
            header = self._header(self._writer.seen_revision if read_at is None else read_at)
            pieces.pieces.append((tag, header, body))
        return pieces

    def _header(self, revision: int) -> bytes:
        """Field 1 of an inner response: a ResponseHeader with nothing but the revision."""
        if revision != self._header_revision:
            number = varint(revision)
            self._header_revision = revision
            self._header_bytes = b"\x0a%b\x18%b" % (varint(len(number) + 1), number)
        return self._header_bytes

    def _range_body(self, request: RangeRequest, read_at: int | None, left_out: LeftOut | None) -> Body:
        self.range_operations += 1
        if read_at is None:
            seen, bound = self._writer.seen_revision, self._writer.bound
        else:
            seen, bound = read_at, bound_of(read_at)
        revision = resolve(request.revision, seen, self._reader.compact_revision)
        if revision != seen:
            bound = bound_of(revision)
        if self._is_step_full:
            return self._ranges.body_later(request, bound, left_out)
        return self._ranges.body_within(request, bound, left_out, read_at is None)

    def put(self, request: PutRequest, left_out: LeftOut | None) -> Body:
        """Check and write a put with flags, and return the PutResponse without its header.

        etcd counts such a put as a transaction. Raises LEASE_NOT_FOUND or KEY_NOT_FOUND with nothing changed.
        """
        self.check_put(request)
        self.transactions += 1
        return self._put_over(request, True, left_out)

    def _put_body(self, request: PutRequest, answered: bool, left_out: LeftOut | None) -> Body:
        """Write a checked put, and return the PutResponse without its header."""
        if not (request.prev_kv or request.ignore_value or request.ignore_lease):
            self._writer.put(request.key, request.value, request.lease)
            return []
        self.range_operations += 1
        return self._put_over(request, answered, left_out)

    def _put_over(self, request: PutRequest, answered: bool, left_out: LeftOut | None) -> Body:
        """Like `_put_body`, for a put that depends on the key's current record."""
        writer = self._writer
        value, lease = request.value, request.lease
        body: Body = []
        record = self._reader.record_at(request.key, writer.bound)
        if record is not None:
            if request.ignore_value:
                value = value_of(record)
            if request.ignore_lease:
                lease = view(record).lease
            if request.prev_kv and answered:
                if left_out is None or left_out.keeps_now(len(record)):
                    body = PREV_KV.pack([record])
                else:
                    body = self._record_later([], PREV_KV, request.key, [], left_out)
        writer.put(request.key, value, lease)
        return body

    def _delete_body(self, request: DeleteRangeRequest, answered: bool, left_out: LeftOut | None) -> Body:
        """Execute a deletion, and return the DeleteRangeResponse without its header."""
        writer = self._writer
        before = writer.bound
        key = request.key
        if request.prev_kv:
            self.range_operations += 1
        lists = request.prev_kv and answered
        if not request.range_end:
            body: Body = [DELETED_ONE]
            record = self._reader.record_at(key, before) if lists else None
            if record is not None:
                if left_out is None or left_out.keeps_now(len(record)):
                    body = [DELETED_ONE, *PREV_KVS.pack([record])]
                else:
                    body = self._record_later([DELETED_ONE], PREV_KVS, key, [], left_out)
            return body if writer.delete(key) else []
        end = upper_end(request.range_end)
        count = writer.delete_range(key, end)
        if not count:
            return []
        if not lists:
            return [b"\x10" + varint(count)]
        if count <= AT_ONCE_KEYS and not self._is_step_full:
            kept = self._reader.kept_bytes
            body = run_at_once(self._previous(key, end, before, count, None))  # it may have to wait for pages
            if not isinstance(body, list):
                body.close()
            elif left_out is None or left_out.keeps_now(self._reader.kept_bytes - kept):
                return body
            self._reader.kept_bytes = kept
        return started(self._previous(key, end, before, count, left_out))

    def delete(self, request: DeleteRangeRequest, left_out: LeftOut | None) -> Body:
        """Like `_delete_body`, for a deletion outside a transaction."""
        self._step_began = self._reader.cost_bytes
        return self._delete_body(request, True, left_out)

    def _previous(
        self, start: bytes, end: bytes | None, bound: int, count: int, left_out: LeftOut | None
    ) -> Job[Parts]:
        """Encode the response to a deletion of `count` keys with prev_kv. It has their records at `bound`."""
        reader = self._reader
        with reader.pins.at(whole_main(bound), "a deletion that lists its keys"):
            yield
            parts = [b"\x10" + varint(count)]
            yield from read_into(parts, Listing(reader, start, end, bound, count, False, PREV_KVS), left_out)
            return parts

    def _record_later(
        self, before: Parts, heads: Heads, key: bytes, after: Parts, left_out: LeftOut
    ) -> Job[Parts]:
        """Return a job that encodes the record that `key` has now, between the other parts of a response."""
        reader, bound = self._reader, self._writer.bound
        listing = Selection(
            reader, bound, PackedRevisions([reader.revision_of(key, bound)]), [], False, heads
        )
        return started(_between(before, listing, after, left_out))


def _with_branch(branches: int, succeeded: bool) -> int:
    """Append a bit to the branches of a transaction and its nested ones, which begin as 1."""
    return (2 * branches + int(succeeded)) % BRANCHES_PRIME


def _between(parts: Parts, listing: Listing, after: Parts, left_out: LeftOut) -> Job[Parts]:
    with listing.reader.pins.at(whole_main(listing.bound), "a write that returns a value"):
        yield
        yield  # the operation before this one may have filled the slice
        yield from left_out.read(listing, parts)
        return parts + after


def _check_not_deleted(key: bytes, deleted: list[DeleteRangeRequest]) -> None:
    for deletion in deleted:
        if not deletion.range_end:
            gone = key == deletion.key
        else:
            end = upper_end(deletion.range_end)
            gone = key >= deletion.key and (end is None or key < end)
        if gone:
            raise errors.KEY_NOT_FOUND


def _request_of(operation: RequestOp) -> PutRequest | RangeRequest | DeleteRangeRequest | TxnRequest:
    kind = operation.WhichOneof("request")
    if kind is None:
        raise errors.KEY_NOT_FOUND
    request: PutRequest | RangeRequest | DeleteRangeRequest | TxnRequest = getattr(operation, kind)
    return request


def _at_once[Result](steps: Generator[None, None, Result]) -> Result | None:
    """Run a few slices. Return the result, or None if the job needs more."""
    try:
        for _ in range(AT_ONCE_SLICES):
            next(steps)
    except StopIteration as stop:
        result: Result = stop.value
        return result
    return None
