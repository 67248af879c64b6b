"""The Election service. Candidates queue up, the first one leads, and its key holds the proclaimed value."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from pyetcd._native import FAILURES, Meta
from pyetcd.proto import errors, strict
from pyetcd.proto.election_pb2 import (
    CampaignRequest,
    CampaignResponse,
    LeaderKey,
    LeaderRequest,
    LeaderResponse,
    ProclaimRequest,
    ResignRequest,
)
from pyetcd.proto.errors import UNKNOWN, EtcdError
from pyetcd.proto.kv_pb2 import Event, KeyValue
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, PutRequest, RequestOp
from pyetcd.server.api.admission import LeaderAdmission
from pyetcd.server.api.local_client import LocalClient
from pyetcd.server.api.locks import lock_queue
from pyetcd.server.api.locks.lock_keys import LockKeys
from pyetcd.server.port.dispatch import AsyncUnary, Body, OpenStream, Outbox
from pyetcd.server.port.one_request import OneRequest

NOT_LEADER = "election: not leader"
NO_LEADER = "election: no leader"
MISSING_LEADER_KEY = '"leader" field must be provided'
BACKLOG_BYTES = 1 << 20  # unsent bytes beyond which an observer waits for its client


class Election:
    """v3electionpb.Election."""

    def __init__(
        self, client: LocalClient, lock_keys: LockKeys, outbox: Outbox, admission: LeaderAdmission
    ) -> None:
        self._client = client
        self._lock_keys = lock_keys
        self._outbox = outbox
        self._admission = admission
        self.coroutines: Mapping[str, AsyncUnary] = {
            "/v3electionpb.Election/Campaign": self.campaign,
            "/v3electionpb.Election/Proclaim": self.proclaim,
            "/v3electionpb.Election/Leader": self.leader,
            "/v3electionpb.Election/Resign": self.resign,
        }
        self.streams: Mapping[str, OpenStream] = {"/v3electionpb.Election/Observe": self.observe}

    async def campaign(self, call: int, payload: bytes, meta: Meta) -> Body:
        request = strict.parse(CampaignRequest, payload)
        client = self._client.on_behalf_of(meta)
        try:
            lease = await lock_queue.session(client, request.lease)
            turn = await self._lock_keys.turn(client, request.name, lease, request.value)
        except EtcdError as error:
            raise lock_queue.as_told(error) from None
        if turn.came is None:  # etcd reports a victory even then, to this caller and to its successor
            raise EtcdError(UNKNOWN, NOT_LEADER)
        won = LeaderKey(name=request.name, key=turn.key, rev=turn.created, lease=lease)
        return [client.header(turn.asked), CampaignResponse(leader=won).SerializeToString()]

    async def proclaim(self, call: int, payload: bytes, meta: Meta) -> Body:
        request = strict.parse(ProclaimRequest, payload)
        if not request.HasField("leader"):
            raise EtcdError(UNKNOWN, MISSING_LEADER_KEY)
        client = self._client.on_behalf_of(meta)
        try:
            lease = await lock_queue.session(client, request.leader.lease)
            return client.header(await self._proclaim(client, request.leader, lease, request.value))
        except EtcdError as error:
            raise lock_queue.as_told(error) from None

    async def leader(self, call: int, payload: bytes, meta: Meta) -> Body:
        request = strict.parse(LeaderRequest, payload)
        try:
            client = self._client.on_behalf_of(meta)
            found = await client.get(lock_queue.first_in(lock_queue.prefix_of(request.name)))
        except EtcdError as error:
            raise lock_queue.as_told(error) from None
        if not found.kvs:
            raise EtcdError(UNKNOWN, NO_LEADER)
        return _encode_leader(self._client, found.header.revision, found.kvs[0])

    async def resign(self, call: int, payload: bytes, meta: Meta) -> Body:
        request = strict.parse(ResignRequest, payload)
        if not request.HasField("leader"):
            raise EtcdError(UNKNOWN, MISSING_LEADER_KEY)
        client = self._client.on_behalf_of(meta)
        try:
            await lock_queue.session(client, request.leader.lease)  # unused, but etcd grants one too
            return client.header(await self._resign(client, request.leader))
        except EtcdError as error:
            raise lock_queue.as_told(error) from None

    def observe(self, call: int, meta: Meta) -> Observer:
        observer = Observer(self._client.on_behalf_of(meta), self._outbox, self._admission, call)
        self._admission.admit(call, meta, observer.end)
        return observer

    async def _proclaim(self, client: LocalClient, leader: LeaderKey, lease: int, value: bytes) -> int:
        """Store the new value and return its revision. Raises NOT_LEADER."""
        put = RequestOp(request_put=PutRequest(key=leader.key, value=value, lease=lease))
        done = await client.txn(lock_queue.only_if(lock_queue.created_at(leader.key, leader.rev), put))
        if not done.succeeded:
            raise EtcdError(UNKNOWN, NOT_LEADER)
        return done.header.revision

    async def _resign(self, client: LocalClient, leader: LeaderKey) -> int:
        """Delete the leader's key if it still exists, and return the resulting revision."""
        delete = RequestOp(request_delete_range=DeleteRangeRequest(key=leader.key))
        done = await client.txn(lock_queue.only_if(lock_queue.created_at(leader.key, leader.rev), delete))
        return done.header.revision


class Observer(OneRequest[LeaderRequest]):
    """An Observe stream: reports each leader and the values it proclaims."""

    def __init__(self, client: LocalClient, outbox: Outbox, admission: LeaderAdmission, call: int) -> None:
        self._client = client
        self._outbox = outbox
        self._admission = admission
        self._call = call
        self._task: asyncio.Task[None] | None = None
        self._writable = asyncio.Event()

    def parse(self, payload: bytes) -> LeaderRequest:
        return strict.parse(LeaderRequest, payload)

    def begin(self, request: LeaderRequest) -> None:
        self._task = asyncio.get_running_loop().create_task(self._run(lock_queue.prefix_of(request.name)))

    def end(self, error: Exception) -> None:
        """End the stream with an error."""
        self.on_cancel()
        self._outbox.fail(self._call, error)

    def on_cancel(self) -> None:
        self._admission.forget(self._call)
        if self._task is not None:
            self._task.cancel()
            self._task = None  # its traceback will hold this stream

    def on_writable(self) -> None:
        self._writable.set()

    async def _run(self, prefix: bytes) -> None:
        try:
            while True:
                await self._tell_of_one(prefix)
        except EtcdError:  # etcd ends the stream with OK in this case
            self._admission.forget(self._call)
            self._outbox.finish(self._call, errors.OK, "")
        except FAILURES as error:
            self.end(error)

    async def _tell_of_one(self, prefix: bytes) -> None:
        """Report the current leader, or wait for the next, and follow it until its key is deleted."""
        found = await self._client.get(lock_queue.first_in(prefix))
        if found.kvs:
            revision, leader = found.header.revision, found.kvs[0]
        else:
            leader = await lock_queue.until_put(self._client, prefix, found.header.revision)
            revision = leader.mod_revision
        await self._tell(revision, leader)
        watch = self._client.watch(leader.key, None, revision + 1)
        try:
            while True:
                response = await watch.next()
                for event in response.events:
                    if event.type == Event.DELETE:
                        return
                    await self._tell(response.header.revision, event.kv)
        finally:
            watch.close()

    async def _tell(self, revision: int, leader: KeyValue) -> None:
        """Send one message, and return when there is room for more."""
        self._writable.clear()
        message = _encode_leader(self._client, revision, leader)
        backlog = self._outbox.server.send_many([(self._call, message)])[0]
        if backlog < 0 or backlog > BACKLOG_BYTES:
            await self._writable.wait()


def _encode_leader(client: LocalClient, revision: int, leader: KeyValue) -> list[bytes]:
    return [client.header(revision), LeaderResponse(kv=leader).SerializeToString()]
