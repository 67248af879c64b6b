"""A client inside the member's process: it writes through the log, reads linearizably and watches.

The lock and election services are built on it, as etcd's are on its in-process client. Its requests bypass
the wire and the dispatcher, and do not appear in the gRPC metrics.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial

from pyetcd._native import FAILURES, Meta
from pyetcd.member import abandoned_lock_keys
from pyetcd.member.applying.quota import txn_cost
from pyetcd.member.client_requests.holder import Holder
from pyetcd.member.member import Member
from pyetcd.member.peer.lock_key_release import Release
from pyetcd.proto import errors
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import (
    DeleteRangeRequest,
    LeaseGrantRequest,
    RangeRequest,
    RangeResponse,
    TxnRequest,
    TxnResponse,
    WatchResponse,
)
from pyetcd.server.api.reviews import Reviews
from pyetcd.server.port.local_calls import Body, LocalCalls
from pyetcd.store.auth.caller import NOBODY
from pyetcd.store.mvcc import checks
from pyetcd.store.mvcc.answer import Answer
from pyetcd.store.mvcc.watch.group import Shape, Watcher
from pyetcd.store.mvcc.watch.hub import AUTO_ID, WatchHub

TXN = InternalRaftRequest.TXN_FIELD_NUMBER
DELETE_RANGE = InternalRaftRequest.DELETE_RANGE_FIELD_NUMBER
GRANT = InternalRaftRequest.LEASE_GRANT_FIELD_NUMBER


class LocalClient:
    """Use it only on the loop. Its methods raise the EtcdError that a remote client would get."""

    def __init__(
        self, member: Member, hub: WatchHub, local: LocalCalls, reviews: Reviews, meta: Meta | None = None
    ) -> None:
        """`meta` belongs to the call on whose behalf the client acts."""
        self.meta = meta
        self._member = member
        self._hub = hub
        self._local = local
        self._reviews = reviews
        self._holder = Holder(member.identity, meta)
        self._own_key = b""

    def on_behalf_of(self, meta: Meta) -> LocalClient:
        """Return a client with the permissions of the caller that `meta` identifies."""
        return LocalClient(self._member, self._hub, self._local, self._reviews, meta)

    def require_write(self, key: bytes) -> None:
        """Let reads and watches fail from now on unless the caller may write `key`."""
        self._own_key = key

    def _check_read(self, key: bytes, end: bytes) -> None:
        auth = self._member.auth
        if auth.enabled and not self._holder.is_known:
            caller = None if self.meta is None else self._member.identity.caller(self.meta)
            auth.check_read(caller or NOBODY, key, end)
        self._holder.check_read(key, end)
        if self._own_key:
            self._holder.check_write(self._own_key)

    def header(self, revision: int) -> bytes:
        """The encoded header field of an answer."""
        return self._member.header(revision)

    @property
    def inquiries(self) -> dict[bytes, int]:
        """See `member/applying/inquiries.py`."""
        return self._member.inquiries.counts

    async def txn(self, request: TxnRequest) -> TxnResponse:
        """Run a transaction. The response header holds only the revision."""
        member = self._member
        checks.check_txn(request, member.config.max_txn_ops)
        cost = txn_cost(request) if member.quota.is_nearly_full() else 0
        payload = request.SerializeToString()
        return _txn_response(await member.writes.request(TXN, payload, request, cost, self.meta))

    async def release(self, key: bytes, created: int, written: int) -> None:
        """Release a lock key for which no applied entry shows a retry. See `abandoned_lock_keys`."""
        member = self._member
        await abandoned_lock_keys.release(member, Release(key, created, written, member.applied_index))

    async def delete(self, key: bytes) -> int:
        """Delete a key if it exists, and return the resulting revision."""
        request = DeleteRangeRequest(key=key)
        checks.check_delete_range(request)
        payload = request.SerializeToString()
        return (await self._member.writes.request(DELETE_RANGE, payload, request, meta=self.meta)).revision

    async def grant(self, ttl: int) -> int:
        """Grant a lease of `ttl` seconds and return its ID."""
        request = LeaseGrantRequest(ID=self._member.new_lease_id(), TTL=ttl)
        if self.meta is not None:
            self._member.identity.require(self.meta)
        await self._member.writes.request(GRANT, request.SerializeToString(), request, meta=self.meta)
        return request.ID

    async def get(self, request: RangeRequest) -> RangeResponse:
        """Read linearizably. The response header holds only the revision."""
        checks.check_range(request)
        member = self._member
        times = member.times
        asked, begun = times.clock(), 0.0
        try:
            if not member.reads_are_current:
                await member.read_barrier()
            begun = times.clock()
            self._check_read(request.key, request.range_end)
            work = member.store.range(request)
            answer = work if isinstance(work, Answer) else await member.jobs.run(work)
        except FAILURES as error:
            times.read(request, asked, begun, None, error)
            raise
        times.read(request, asked, begun, answer, None)
        response = RangeResponse.FromString(b"".join(answer.body))
        response.header.revision = answer.revision
        return response

    def watch(self, key: bytes, end: bytes | None, revision: int) -> LocalWatch:
        """Watch a key, or the range [key, end), from `revision` on. The caller must close the watch."""
        check = partial(self._check_read, key, end or b"")
        check()
        return LocalWatch(self._hub, self._local, self._reviews, check, Shape(key, end), revision)


def _txn_response(answer: Answer) -> TxnResponse:
    response = TxnResponse.FromString(b"".join(answer.body))
    response.header.revision = answer.revision
    return response


class LocalWatch:
    """One watcher and its unread responses. The hub bounds them as it does for a slow client."""

    def __init__(
        self,
        hub: WatchHub,
        local: LocalCalls,
        reviews: Reviews,
        check: Callable[[], None],
        shape: Shape,
        revision: int,
    ) -> None:
        """`check` raises EtcdError once the watch has lost its right."""
        self._reviews = reviews
        self._check = check
        self._hub = hub
        self._local = local
        self._responses: deque[bytes] = deque()
        self._unread_bytes = 0
        self._news = asyncio.Event()
        self._call = local.open(self)
        self._stream = hub.open(self._call)
        reviews.open[self._call] = self
        hub.create(self._stream, AUTO_ID, shape, revision)

    def sent(self, body: Body) -> int:
        """Queue a response from the hub."""
        response = body if isinstance(body, bytes) else b"".join(body)
        self._responses.append(response)
        self._unread_bytes += len(response)
        self._news.set()
        return self._unread_bytes

    def sent_part(self, body: Body, message_bytes: int) -> int:
        raise AssertionError("a watch inside this process has no budget, so its messages are whole")

    def replied(self, body: Body) -> None:
        """Never called: a watch is not a unary call."""

    def ended(self, code: int, message: str) -> None:
        """Never called: the hub does not end local streams."""

    def may_hear(self, watcher: Watcher) -> bool:
        """`next` checks before it passes anything on."""
        return True

    def review(self) -> Iterator[None]:
        try:
            self._check()
        except FAILURES:
            self._news.set()
        yield

    async def next(self) -> WatchResponse:
        """The next response with events. Raises COMPACTED, or the error of `check`."""
        while True:
            self._check()
            if not self._responses:
                self._news.clear()
                await self._news.wait()
                continue
            data = self._responses.popleft()
            self._unread_bytes -= len(data)
            if not self._responses:
                self._hub.writable(self._stream)
            response = WatchResponse.FromString(data)
            if response.canceled:
                raise errors.COMPACTED
            if response.events:
                return response

    def close(self) -> None:
        self._reviews.open.pop(self._call, None)
        self._hub.close(self._stream)
        self._local.close(self._call, errors.OK)
