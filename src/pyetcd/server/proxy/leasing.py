"""`--experimental-leasing-prefix`: answers linearizable reads locally for the keys that this proxy holds.

The protocol is that of clientv3's leasing package, so our proxies and etcd's can share a prefix.
`leased_keys` describes it. Rules:

* Reading a single key acquires it, unless the key has a lease of its own, another proxy holds it, or it was
  revoked recently.
* A write is conditional on no other proxy holding its keys. If one does, it is asked to release them and the
  write is retried. A write with an unknown outcome is not retried.
* Any write other than a plain put or single-key delete releases the key.
* The deletion of a range leaves the leasing keys in place (see `sparing`).
* Reads with a token go to the cluster, so one user's data never reaches another.
* No key is held longer than the session's lease lives.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Final

from google.protobuf.message import DecodeError

from pyetcd.base import logs
from pyetcd.proto import strict
from pyetcd.proto.errors import DEADLINE_EXCEEDED_CODE, INTERNAL, RESOURCE_EXHAUSTED, EtcdError
from pyetcd.proto.key_ranges import prefix_end
from pyetcd.proto.namespace import prefixed_span
from pyetcd.proto.retries import TOO_LATE
from pyetcd.proto.rpc_pb2 import (
    Compare,
    DeleteRangeRequest,
    LeaseGrantRequest,
    LeaseGrantResponse,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
)
from pyetcd.server.proxy.broadcasts import BroadcastsByRange
from pyetcd.server.proxy.cache import Span
from pyetcd.server.proxy.calls import ENDED, NOBODY, CallContext, Done, Handle, Kv, ask
from pyetcd.server.proxy.keeper import Keeper
from pyetcd.server.proxy.kv import COMPACT, DELETE_RANGE, PUT, RANGE, TXN, written
from pyetcd.server.proxy.leased_keys import REVOKE, HeldKey, LeasedKeys
from pyetcd.server.proxy.members import GRANT
from pyetcd.server.proxy.sparing import rejoin, sparing
from pyetcd.server.proxy.upstream import Upstream, status_text

TTL_SECONDS: Final = 60
RETRY_SECONDS: Final = 1.0
TASKS_MAX: Final = 10_000

_log = logs.get("proxy")


class _Running:
    """The handle of a call that runs as a task."""

    def __init__(self, task: asyncio.Task[None]) -> None:
        self._task = task

    def cancel(self) -> None:
        self._task.cancel()


class LeasingKv:
    """The leasing layer in front of `kv`. It works only while `hold` runs."""

    def __init__(self, upstream: Upstream, kv: Kv, ranges: BroadcastsByRange, prefix: bytes) -> None:
        self._upstream = upstream
        self._loop = upstream.loop
        self._kv = kv
        self._ranges = ranges
        self._prefix = prefix
        self._span: Span = (prefix, prefix_end(prefix))
        self._lease = 0
        self._keys: LeasedKeys | None = None
        self._ready = asyncio.Event()
        self._broken = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()

    def begin(self, path: str, payload: bytes, caller: CallContext, done: Done) -> Handle:
        if path == COMPACT:
            return self._kv.begin(path, payload, caller, done)
        if path == RANGE:
            request = strict.parse(RangeRequest, payload)
            held = self._keys.get(request.key) if self._keys is not None else None
            if caller.token or not _is_plain(request) or self._keys is None:
                return self._kv.begin(path, payload, caller, done)
            if held is not None and not held.writers:
                done(held.read(request), 0, "")
                return ENDED
            if held is None and (request.serializable or not self._keys.may_hold(request.key)):
                return self._kv.begin(path, payload, caller, done)
            return self._start(self._get(request, payload, caller), caller, done)
        if path == PUT:
            put = strict.parse(PutRequest, payload)
            return self._start(self._put(put, caller), caller, done)
        if path == DELETE_RANGE:
            deletion = strict.parse(DeleteRangeRequest, payload)
            return self._start(self._delete(deletion, caller), caller, done)
        return self._start(self._txn(strict.parse(TxnRequest, payload), payload, caller), caller, done)

    async def hold(self) -> None:
        """Maintain a session until cancelled, replacing it when it is lost."""
        while True:
            try:
                lease = await self._open()
            except EtcdError as error:
                fields = {"error": status_text(error.code, error.message)}
                _log.warn("failed to create a session for leasing", fields)
            else:
                lost = self._loop.create_task(Keeper(self._upstream, lease, TTL_SECONDS).lost())
                broken = self._loop.create_task(self._broken.wait())
                try:
                    await asyncio.wait((lost, broken), return_when=asyncio.FIRST_COMPLETED)
                finally:
                    lost.cancel()
                    broken.cancel()
                    self._close()
                _log.warn("the session for leasing is lost; creating a new one")
            await asyncio.sleep(RETRY_SECONDS)

    async def _open(self) -> int:
        grant = LeaseGrantRequest(TTL=TTL_SECONDS).SerializeToString()
        granted = await ask(
            lambda done: self._upstream.begin(GRANT, grant, NOBODY, done), LeaseGrantResponse, self._loop
        )
        count = RangeRequest(key=self._span[0], range_end=self._span[1], count_only=True).SerializeToString()
        now = await ask(lambda done: self._kv.begin(RANGE, count, NOBODY, done), RangeResponse, self._loop)
        self._broken.clear()
        self._lease = granted.ID
        revision = now.header.revision + 1
        self._keys = LeasedKeys(
            self._prefix, self._lease, revision, self._loop, self._asked, self._broken.set
        )
        self._ranges.add(self._keys, self._span, "")
        self._ready.set()
        return self._lease

    def _close(self) -> None:
        self._ready.clear()
        if self._keys is not None:
            self._ranges.remove(self._keys)
            self._keys = None

    async def _session(self) -> LeasedKeys:
        while self._keys is None:
            await self._ready.wait()
        return self._keys

    def _start(self, work: Coroutine[None, None, bytes], caller: CallContext, done: Done) -> Handle:
        if len(self._tasks) >= TASKS_MAX:
            work.close()
            done(None, RESOURCE_EXHAUSTED, "grpc-proxy: too many calls wait for leases")
            return ENDED
        task = self._loop.create_task(self._finish(work, caller, done))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return _Running(task)

    async def _finish(self, work: Coroutine[None, None, bytes], caller: CallContext, done: Done) -> None:
        try:
            async with asyncio.timeout_at(caller.deadline):
                answer = await work
        except EtcdError as error:
            done(None, error.code, error.message)
        except TimeoutError:
            done(None, DEADLINE_EXCEEDED_CODE, TOO_LATE)
        except DecodeError as error:
            done(None, INTERNAL, str(error))
        else:
            done(answer, 0, "")

    async def _get(self, request: RangeRequest, payload: bytes, caller: CallContext) -> bytes:
        keys = await self._session()
        held = keys.get(request.key)
        while held is not None and held.writers:
            await held.free.wait()
            held = keys.get(request.key)
        if held is not None and keys is self._keys:
            return held.read(request)
        txn = TxnRequest(
            compare=[
                self._unleased(request.key, 1),
                Compare(target=Compare.LEASE, result=Compare.EQUAL, key=request.key, lease=0),
            ]
        )
        read, own = RangeRequest(key=request.key), self._prefix + request.key
        txn.success.add().request_range.CopyFrom(read)
        txn.success.add().request_put.CopyFrom(PutRequest(key=own, lease=self._lease))
        txn.failure.add().request_range.CopyFrom(read)
        txn.failure.add().request_range.CopyFrom(RangeRequest(key=own))
        answer = await self._commit(txn, caller)
        found = answer.responses[0].response_range
        found.header.CopyFrom(answer.header)
        held = HeldKey(found, answer.header.revision)
        is_ours = answer.succeeded
        if not is_ours:
            owners = answer.responses[1].response_range.kvs
            is_ours = bool(owners) and owners[0].lease == self._lease and owners[0].value != REVOKE
        cached = held.read(request)
        if is_ours and keys is self._keys:
            keys.add(request.key, held)
        return cached

    async def _put(self, request: PutRequest, caller: CallContext) -> bytes:
        operation = RequestOp(request_put=request)
        is_plain = not (request.lease or request.ignore_lease or request.ignore_value)

        def wrote(held: HeldKey, answer: TxnResponse) -> bool:
            if is_plain:
                held.put(request.key, request.value, answer.header)
            return is_plain

        answer = await self._write_one(request.key, operation, caller, wrote)
        response = answer.responses[0].response_put
        response.header.CopyFrom(answer.header)
        return response.SerializeToString()

    async def _delete(self, request: DeleteRangeRequest, caller: CallContext) -> bytes:
        operation = RequestOp(request_delete_range=request)
        if request.range_end:
            answer = await self._write_many([operation], [(request.key, request.range_end)], caller)
        else:

            def wrote(held: HeldKey, answer: TxnResponse) -> bool:
                held.delete(answer.header)
                return True

            answer = await self._write_one(request.key, operation, caller, wrote)
        response = answer.responses[0].response_delete_range
        response.header.CopyFrom(answer.header)
        return response.SerializeToString()

    async def _txn(self, request: TxnRequest, payload: bytes, caller: CallContext) -> bytes:
        spans = list(written((*request.success, *request.failure)))
        if not spans:
            answer = await ask(
                lambda done: self._kv.begin(TXN, payload, caller, done), TxnResponse, self._loop
            )
            return answer.SerializeToString()
        answer = await self._write_many([RequestOp(request_txn=request)], spans, caller)
        response = answer.responses[0].response_txn
        response.header.CopyFrom(answer.header)
        return response.SerializeToString()

    async def _write_one(
        self,
        key: bytes,
        operation: RequestOp,
        caller: CallContext,
        wrote: Callable[[HeldKey, TxnResponse], bool],
    ) -> TxnResponse:
        """Write one key. `wrote` updates the cached copy, or returns False if it cannot."""
        while True:
            keys = await self._session()
            waiter = keys.wait(key)
            held = keys.get(key)
            if held is not None:
                held.writers += 1
                held.free.clear()
            try:
                txn = TxnRequest(compare=[self._unleased(key, keys.revision(key) + 1)], success=[operation])
                revoke = PutRequest(key=self._prefix + key, value=REVOKE, ignore_lease=True)
                txn.failure.add().request_put.CopyFrom(revoke)
                answer = await self._commit(txn, caller)
                if answer.succeeded:
                    if held is not None and not wrote(held, answer):
                        self._let_go(keys, key, held)
                    return answer
                await waiter.after(answer.header.revision)
            except BaseException:
                if held is not None:
                    self._let_go(keys, key, held)  # the key's state is now unknown
                raise
            finally:
                keys.wait_no_more(key, waiter)
                if held is not None:
                    held.writers -= 1
                    if not held.writers:
                        held.free.set()

    async def _write_many(
        self, operations: list[RequestOp], spans: list[Span], caller: CallContext
    ) -> TxnResponse:
        """Write to several ranges, after all holders, including this proxy, have released their keys."""
        while True:
            keys = await self._session()
            for key, end in spans:
                for each in keys.within(key, end) if end else [key]:
                    held = keys.get(each)
                    if held is not None:
                        self._let_go(keys, each, held)
            txn = TxnRequest(success=sparing(operations, self._span))
            for key, end in spans:
                owned = self._leasing_span(key, end)
                txn.compare.append(self._unleased(key, 1, owned[1]))
                txn.failure.add().request_range.CopyFrom(RangeRequest(key=owned[0], range_end=owned[1]))
            answer = await self._commit(txn, caller)
            if answer.succeeded:
                rejoin(operations, answer.responses)
                return answer
            held_by = {kv.key for response in answer.responses for kv in response.response_range.kvs}
            for leasing_key in sorted(held_by):
                await self._take(keys, leasing_key[len(self._prefix) :], caller)

    async def _take(self, keys: LeasedKeys, key: bytes, caller: CallContext) -> None:
        """Ask the key's holder to release it, and wait until it has."""
        waiter = keys.wait(key)
        try:
            revoke = PutRequest(key=self._prefix + key, value=REVOKE, ignore_lease=True)
            txn = TxnRequest(compare=[self._unleased(key, 1)])
            txn.failure.add().request_put.CopyFrom(revoke)
            answer = await self._commit(txn, caller)
            if not answer.succeeded:
                await waiter.after(answer.header.revision)
        finally:
            keys.wait_no_more(key, waiter)

    def _let_go(self, keys: LeasedKeys, key: bytes, held: HeldKey) -> None:
        """Release a key voluntarily."""
        keys.drop(key, held.revision)
        self._asked(key, held.revision + 1)

    def _asked(self, key: bytes, revision: int) -> None:
        """Delete our leasing key in the background, if it was created before `revision`."""
        if len(self._tasks) < 2 * TASKS_MAX:
            task = self._loop.create_task(self._rescind(key, revision))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _rescind(self, key: bytes, revision: int) -> None:
        txn = TxnRequest(compare=[self._unleased(key, revision)])
        own = Compare(target=Compare.LEASE, result=Compare.EQUAL, key=self._prefix + key, lease=self._lease)
        txn.compare.append(own)
        deletion = DeleteRangeRequest(key=self._prefix + key)
        txn.success.add().request_delete_range.CopyFrom(deletion)
        keys = self._keys
        while keys is not None and keys is self._keys:
            try:
                await self._commit(txn, NOBODY)
                return
            except EtcdError:
                await asyncio.sleep(RETRY_SECONDS)

    def _unleased(self, key: bytes, revision: int, end: bytes = b"") -> Compare:
        """Build a Compare that holds unless the key was leased at `revision` or later."""
        return Compare(
            target=Compare.CREATE,
            result=Compare.LESS,
            key=self._prefix + key,
            range_end=end,
            create_revision=revision,
        )

    def _leasing_span(self, key: bytes, end: bytes) -> Span:
        return prefixed_span(self._prefix, key, end)

    async def _commit(self, txn: TxnRequest, caller: CallContext) -> TxnResponse:
        payload = txn.SerializeToString()
        return await ask(lambda done: self._kv.begin(TXN, payload, caller, done), TxnResponse, self._loop)


def _is_plain(request: RangeRequest) -> bool:
    """Return whether the request reads a single key at the latest revision."""
    return bool(request.key) and not request.range_end and request.revision <= 0
