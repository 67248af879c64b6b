"""The KV service decodes and checks requests, hands them to the member, and encodes the answers.

Writes go through the raft log. Range and read-only Txn are answered from the store; a linearizable one first
waits until this member has applied every acknowledged write. A small read is answered in the turn in which it
arrives. A read of many keys runs as a job, and a large list is sent in pieces. If the turn has read enough, a
read waits for its connection's turn. A response's size shows only by reading it. So one that finds no room is
dropped, and read again by a job that waits for memory. The same holds for the records that a write returns.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Final

from google.protobuf.message import DecodeError

from pyetcd._native import FAILURES, Meta
from pyetcd.base.containers.fair_queue import FREE_BYTES, LIGHT_BYTES, SMALL_BYTES
from pyetcd.base.runtime.compiler_hints import mypyc_attr
from pyetcd.member.applying.quota import cost_of, put_cost, txn_cost
from pyetcd.member.flow.response_budget import RoomOf
from pyetcd.member.member import Member
from pyetcd.member.requests import Done
from pyetcd.proto import deep, errors, strict
from pyetcd.proto.plain_put import PlainGet, Request, plain_get, plain_put, plain_puts, plain_update
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest
from pyetcd.server.api.services.pending_operations import FREE_OPERATIONS, PendingOperations
from pyetcd.server.api.services.range_stream import RangeStream
from pyetcd.server.api.services.reply_in_pieces import ReplyInPieces
from pyetcd.server.port.dispatch import Body, OpenStream, Outbox, Unary
from pyetcd.store.auth.caller import NOBODY, Caller
from pyetcd.store.mvcc import checks
from pyetcd.store.mvcc.answer import Answer, Job, Work
from pyetcd.store.mvcc.left_out import LeftOut

PUT: Final = InternalRaftRequest.PUT_FIELD_NUMBER
DELETE_RANGE: Final = InternalRaftRequest.DELETE_RANGE_FIELD_NUMBER
TXN: Final = InternalRaftRequest.TXN_FIELD_NUMBER
COMPACTION: Final = InternalRaftRequest.COMPACTION_FIELD_NUMBER

# With no more than this beside the key and the range end, Go's parser and ours agree.
OVERHEAD_BYTES_MAX: Final = strict.SHORTEST - 1


@mypyc_attr(free_list_len=1)
class Read:
    """One Range or read-only Txn under way. It may wait, then reads, and ends in `_succeed` or `_fail`."""

    def __init__(
        self,
        member: Member,
        outbox: Outbox,
        call: int,
        request: PlainGet | RangeRequest | TxnRequest,
        meta: Meta,
    ) -> None:
        self._member = member
        self._outbox = outbox
        self._call = call
        self._request = request
        self._meta = meta
        self._asked = member.times.clock()
        self._begun = 0.0  # when the wait ended
        self._has_waited = False
        self._caller: Caller | None = None  # None: anonymous, or authentication is off
        self._left_out: LeftOut | None = None

    def start(self, serializable: bool) -> None:
        if serializable or self._member.reads_are_current:
            self._begun = self._asked
            self._read_in_turn()
        else:
            self._member.when_current(self._after_wait, self._fail, self._call, self._meta)

    def _after_wait(self) -> None:
        self._has_waited = True
        self._begun = self._member.times.clock()
        self._read_in_turn()

    def _read_in_turn(self) -> None:
        member = self._member
        if member.responses.admits(self._meta):
            self._read()
        else:
            request = self._request
            is_one = isinstance(request, PlainGet) or (
                isinstance(request, RangeRequest) and not request.range_end
            )
            member.jobs.in_turn(self._read, self._fail, self._meta, self._call, is_one)

    def _read(self) -> None:
        member, meta = self._member, self._meta
        kept = member.store.kept_bytes
        try:
            work = self._begin_reading(is_first=True)
        except FAILURES as error:
            self._fail(error)
            return
        if isinstance(work, Answer):
            size = 0
            for part in work.body:
                size += len(part)
            if size <= FREE_BYTES or member.responses.has_room(meta, 0, size <= SMALL_BYTES):
                self._succeed(work)
            else:
                self._read_later(size <= SMALL_BYTES, 0)
            return
        kept = member.store.kept_bytes - kept
        is_light = kept <= LIGHT_BYTES and not member.responses.keeps_much(meta)
        if is_light or member.responses.has_room(meta, kept):
            is_whole = self._left_out is None or isinstance(self._request, TxnRequest)
            member.jobs.start(
                work,
                self._after_job,
                self._fail,
                call=self._call,
                meta=meta,
                kept_bytes=kept,
                queues=is_whole,
            )
        else:
            work.close()
            self._read_later(False, kept)

    def _begin_reading(self, is_first: bool) -> Work:
        member, request = self._member, self._request
        store = member.store
        cost = store.cost_bytes
        if member.auth.enabled:
            self._check_permission()
        if is_first:
            member.samples.read(self._meta, self._caller, request)
        if isinstance(request, PlainGet):  # compiled, only a check for one of our classes is cheap
            work = store.range(request)
        elif isinstance(request, TxnRequest):
            self._left_out = LeftOut(RoomOf(member.responses, self._meta))
            work = store.txn_read(request, self._left_out)
        else:
            if request.range_end:
                self._left_out = LeftOut(RoomOf(member.responses, self._meta))
            work = store.range(request, self._left_out)
        member.responses.spend(store.cost_bytes - cost)
        return work

    def _read_later(self, is_small: bool, wanted_bytes: int) -> None:
        job, call, meta = self._read_again(), self._call, self._meta
        self._member.jobs.start(
            job,
            self._after_job,
            self._fail,
            call=call,
            meta=meta,
            is_small=is_small,
            wanted_bytes=wanted_bytes,
        )

    def _read_again(self) -> Job[Answer]:
        work = self._begin_reading(is_first=False)
        if isinstance(work, Answer):
            return work
        return (yield from work)

    def _check_permission(self) -> None:
        member, request = self._member, self._request
        self._caller = member.identity.caller(self._meta)
        if isinstance(request, PlainGet):
            member.auth.check_read(self._caller or NOBODY, request.key, b"")
        elif isinstance(request, RangeRequest):
            member.auth.check_read(self._caller or NOBODY, request.key, request.range_end)
        else:
            member.checks.txn(self._caller or NOBODY, request)
        if self._is_outdated():  # a member that is ahead of this one has signed the token
            raise errors.AUTH_OLD_REVISION

    def _is_outdated(self) -> bool:
        return self._caller is not None and self._caller.revision not in (0, self._member.auth.revision)

    def _after_job(self, answer: Answer) -> None:
        # The wire counts replies only after the turn, so many jobs would otherwise find the same room.
        self._member.responses.spend(sum(map(len, answer.body)))
        if self._is_outdated():  # permissions have changed while the job ran
            self._fail(errors.AUTH_OLD_REVISION())
        elif not self._fails_since_auth_enable():
            self._succeed(answer)

    def _fails_since_auth_enable(self) -> bool:
        """Check a read that began before `auth enable`, which raises no revision. Return if it has failed."""
        if self._caller is not None or not self._member.auth.enabled:
            return False
        try:
            self._check_permission()
        except FAILURES as error:
            self._fail(error)
            return True
        return False

    def _succeed(self, answer: Answer) -> None:
        member, left_out = self._member, self._left_out
        times = member.times
        ended = times.clock()
        is_txn = not isinstance(self._request, PlainGet) and isinstance(self._request, TxnRequest)
        if is_txn or ended - self._asked >= times.told_seconds:
            left_out_bytes = 0 if left_out is None else left_out.size_bytes
            times.read(self._message(), self._asked, self._begun, answer, None, left_out_bytes)
        elif self._has_waited:  # quick ranges are counted in bulk, which is cheaper
            times.waited(self._asked, self._begun, ended)
        else:
            times.ranged(ended - self._asked)
        if left_out is None or not left_out.size_bytes:
            self._outbox.reply_to_read(self._call, [member.header(answer.revision), *answer.body])
        else:
            ReplyInPieces(member, self._outbox, self._call, self._meta, answer, left_out).begin()

    def _message(self) -> RangeRequest | TxnRequest:
        return self._request.message() if isinstance(self._request, PlainGet) else self._request

    def _fail(self, error: Exception) -> None:
        if self._left_out is not None:
            self._left_out.close()
        self._member.times.read(self._message(), self._asked, self._begun, None, error)
        self._outbox.fail(self._call, error)


@mypyc_attr(free_list_len=1)
class Write:
    """One write under way whose answer may have records."""

    def __init__(self, member: Member, outbox: Outbox, meta: Meta) -> None:
        self._member = member
        self._outbox = outbox
        self._meta = meta
        self._left_out = LeftOut(RoomOf(member.responses, meta))
        self.pending: PendingOperations | None = None  # if that counts its operations

    def propose(self, kind: int, payload: bytes, request: Request, call: int, cost: int) -> None:
        self._member.writes.propose(
            kind, payload, request, self._finish, call, cost, self._meta, self._left_out
        )

    def _finish(self, call: int, answer: Answer | None, error: Exception | None) -> None:
        member, left_out = self._member, self._left_out
        if self.pending is not None:
            self.pending.leave(call)
        if answer is None:
            assert error is not None, "a request ends with an answer or an error"
            left_out.close()
            self._outbox.fail(call, error)
        elif left_out.size_bytes:
            ReplyInPieces(
                member, self._outbox, call, self._meta, answer, left_out, answers_write=True
            ).begin()
        else:
            if left_out.kept_bytes > FREE_BYTES:
                member.responses.spend(left_out.kept_bytes)
            self._outbox.reply(call, member.encode(answer))


class KV:
    """etcdserverpb.KV."""

    def __init__(self, member: Member, outbox: Outbox) -> None:
        self._member = member
        self._store = member.store
        self._writes = member.writes
        self._max_txn_ops = member.config.max_txn_ops
        self._outbox = outbox
        self._done: Done[int] = self._finish
        self._pending = PendingOperations(outbox, member.responses.size_bytes // 4, member.turn.soon)
        self.unary: Mapping[str, Unary] = {
            "/etcdserverpb.KV/Range": self.range,
            "/etcdserverpb.KV/Put": self.put,
            "/etcdserverpb.KV/DeleteRange": self.delete_range,
            "/etcdserverpb.KV/Txn": self.txn,
            "/etcdserverpb.KV/Compact": self.compact,
        }
        self.streams: Mapping[str, OpenStream] = {"/etcdserverpb.KV/RangeStream": self.range_stream}

    # Reads

    def range(self, call: int, payload: bytes, meta: Meta) -> Body | None:
        plain = plain_get(payload)
        if plain is not None:
            Read(self._member, self._outbox, call, plain, meta).start(plain.serializable)
            return None
        try:
            request = RangeRequest.FromString(payload)
        except DecodeError:
            request = strict.again(RangeRequest, payload)
        if len(payload) > len(request.key) + len(request.range_end) + OVERHEAD_BYTES_MAX:
            strict.check(request, payload)
        checks.check_range(request)
        Read(self._member, self._outbox, call, request, meta).start(request.serializable)
        return None

    def range_stream(self, call: int, meta: Meta) -> RangeStream:
        return RangeStream(self._member, self._outbox, call, meta)

    # Writes

    def put(self, call: int, payload: bytes, meta: Meta) -> Body | None:
        plain = plain_put(payload, 0, len(payload))
        if plain is not None and plain.key:
            self._writes.propose(PUT, payload, plain, self._done, call, put_cost(plain), meta)
            return None
        request, payload = strict.parse_logged(PutRequest, payload)
        checks.check_put(request)
        Write(self._member, self._outbox, meta).propose(PUT, payload, request, call, put_cost(request))
        return None

    def delete_range(self, call: int, payload: bytes, meta: Meta) -> Body | None:
        request, payload = strict.parse_logged(DeleteRangeRequest, payload)
        checks.check_delete_range(request)
        Write(self._member, self._outbox, meta).propose(DELETE_RANGE, payload, request, call, 0)
        return None

    def txn(self, call: int, payload: bytes, meta: Meta) -> Body | None:
        update = plain_update(payload, 0, len(payload))
        if update is not None and self._max_txn_ops > 0:
            Write(self._member, self._outbox, meta).propose(TXN, payload, update, call, put_cost(update.put))
            return None
        puts = plain_puts(payload, 0, len(payload))
        if puts is not None and len(puts.puts) <= self._max_txn_ops:
            cost = cost_of(puts) if self._member.quota.is_nearly_full() else 0
            self._writes.propose(TXN, payload, puts, self._done, call, cost, meta)
            return None
        try:
            request = deep.txn_request(payload)
        except DecodeError:
            payload = strict.canonical(TxnRequest, payload)
            request = deep.txn_request(payload)
        payload = strict.loggable(request, payload)
        operations = checks.check_txn(request, self._max_txn_ops)
        if checks.is_read_only(request):
            Read(self._member, self._outbox, call, request, meta).start(checks.is_serializable(request))
            return None
        if operations > self._max_txn_ops:
            self._check_copies(request, meta)
        payload = deep.loggable(request, payload)
        write = Write(self._member, self._outbox, meta)
        if operations <= FREE_OPERATIONS:
            self._propose_txn(write, payload, request, call)
        else:
            write.pending = self._pending
            propose = partial(self._propose_txn, write, payload, request, call)
            if self._pending.enter(call, meta.connection, operations, propose):
                self._member.flow_reasons.waits.note("memory for responses", meta)
        return None

    def _propose_txn(self, write: Write, payload: bytes, request: TxnRequest, call: int) -> None:
        cost = txn_cost(request) if self._member.quota.is_nearly_full() else 0
        write.propose(TXN, payload, request, call, cost)

    def _check_copies(self, request: TxnRequest, meta: Meta) -> None:
        """Refuse nested transactions that would copy more values than one without nesting can.

        All members copy them in one step and keep them until their commit. Once the entry is in the log, it
        is too late to refuse.
        """
        member = self._member
        limit = self._max_txn_ops * member.config.max_receive_bytes
        if checks.copied_bytes(request, self._store.record_bytes) > limit:
            if member.auth.enabled:  # only who may write these keys learns of their size
                member.checks.txn(member.identity.caller(meta) or NOBODY, request)
            raise errors.REQUEST_TOO_LARGE

    def compact(self, call: int, payload: bytes, meta: Meta) -> Body | None:
        request, payload = strict.parse_logged(CompactionRequest, payload)
        done = self._compacted if request.physical else self._done
        self._writes.propose(COMPACTION, payload, request, done, call, meta=meta)
        return None

    def _compacted(self, call: int, answer: Answer | None, error: Exception | None) -> None:
        """Answer a physical compaction once it, or the earlier one that covers it, is complete on disk."""
        if answer is not None:
            body = answer.body
            self._member.upkeep.after_compaction(
                lambda: self._finish(call, Answer(self._store.revision, body), None)
            )
        elif isinstance(error, errors.COMPACTED):
            self._member.upkeep.after_compaction(lambda: self._finish(call, None, error))
        else:
            self._finish(call, None, error)

    def _finish(self, call: int, answer: Answer | None, error: Exception | None) -> None:
        if answer is not None:
            self._outbox.reply(call, self._member.encode(answer))
        else:
            assert error is not None, "a request ends with an answer or an error"
            self._outbox.fail(call, error)
