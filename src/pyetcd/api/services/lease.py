"""The Lease service. Grants and revocations go through the log, and the lessor answers the other requests.
Keep-alive streams are in `keep_alive`, and the lists of keys and leases in `lease_lists`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from functools import partial
from typing import Final

from pyetcd._native import FAILURES, Meta
from pyetcd.api.dispatch import Body, OpenStream, Outbox, Unary
from pyetcd.api.leadership import Leadership
from pyetcd.api.services.keep_alive import KeepAlive, KeepAlives
from pyetcd.api.services.lease_lists import LeaseList
from pyetcd.auth.caller import NOBODY
from pyetcd.lease.lease import NO_LEASE
from pyetcd.member.applying.quota import LEASE_COST
from pyetcd.member.client_requests.holder import Holder
from pyetcd.member.member import Member
from pyetcd.member.requests import Done
from pyetcd.mvcc.answer import Answer
from pyetcd.proto import errors, strict
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import (
    LeaseGrantRequest,
    LeaseLeasesRequest,
    LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
)

GRANT: Final = InternalRaftRequest.LEASE_GRANT_FIELD_NUMBER
REVOKE: Final = InternalRaftRequest.LEASE_REVOKE_FIELD_NUMBER


class Leases:
    """etcdserverpb.Lease."""

    def __init__(
        self, member: Member, outbox: Outbox, leadership: Leadership, loop: asyncio.AbstractEventLoop
    ) -> None:
        self._member = member
        self._leases = member.leases
        self._outbox = outbox
        self._streams = KeepAlives(outbox.server, outbox, loop.time, loop.call_later)
        member.leader_leases.whenever_capacity_grows(self._streams.use_room)
        self._leadership = leadership
        self._done: Done[int] = self._finish
        self.unary: Mapping[str, Unary] = {
            "/etcdserverpb.Lease/LeaseGrant": self.grant,
            "/etcdserverpb.Lease/LeaseRevoke": self.revoke,
            "/etcdserverpb.Lease/LeaseTimeToLive": self.time_to_live,
            "/etcdserverpb.Lease/LeaseLeases": self.leases,
        }
        self.streams: Mapping[str, OpenStream] = {"/etcdserverpb.Lease/LeaseKeepAlive": self.keep_alive}

    # Through the log

    def grant(self, call: int, payload: bytes, meta: Meta) -> Body | None:
        request, payload = strict.parse_logged(LeaseGrantRequest, payload)
        min_ttl = self._leases.lessor.min_ttl
        if request.ID == NO_LEASE or min_ttl > request.TTL:
            request.ID = request.ID or self._member.new_lease_id()
            request.TTL = max(request.TTL, min_ttl)  # the client is told this, and the leader's may be less
            payload = request.SerializeToString()
        self._member.writes.propose(GRANT, payload, request, self._done, call, LEASE_COST, meta)
        return None

    def revoke(self, call: int, payload: bytes, meta: Meta) -> Body | None:
        request, payload = strict.parse_logged(LeaseRevokeRequest, payload)
        self._member.identity.require(meta)
        self._member.writes.propose(REVOKE, payload, request, self._done, call, meta=meta)
        return None

    def _finish(self, call: int, answer: Answer | None, error: Exception | None) -> None:
        if answer is not None:
            self._outbox.reply(call, self._member.encode(answer))
        else:
            assert error is not None, "a request ends with an answer or an error"
            self._outbox.fail(call, error)

    # Answered by the lessor

    def time_to_live(self, call: int, payload: bytes, meta: Meta) -> Body | None:
        request = strict.parse(LeaseTimeToLiveRequest, payload)
        auth = self._member.auth
        revision = auth.revision
        holder = Holder(self._member.identity, meta)
        holder.check_login()
        if auth.enabled and request.keys:
            self._member.checks.read_lease(self._member.identity.caller(meta) or NOBODY, request.ID)
        self._ask_primary(call, meta, request, holder, revision)
        return None

    def _ask_primary(
        self, call: int, meta: Meta, request: LeaseTimeToLiveRequest, holder: Holder, revision: int
    ) -> None:
        """Get a time to live from the leader, which may be this member. `revision` is the auth store's."""
        leases = self._leases
        fail = partial(self._outbox.fail, call)
        look = partial(self._look_up, call, meta, request, holder, revision)
        local = partial(leases.when_applied, look, fail)
        if not leases.lessor.is_primary:
            on_answer = partial(self._relay, call, meta, request, holder, revision)
            on_error = partial(self._relay_error, call, request)
            self._member.leader_leases.time_to_live(request.ID, False, local, on_answer, on_error)
        else:  # a leader that is cut off lacks its successor's grants and renewals
            self._member.when_current(local, fail)

    def _look_up(
        self,
        call: int,
        meta: Meta,
        request: LeaseTimeToLiveRequest,
        holder: Holder,
        auth_revision: int,
    ) -> None:
        if not self._leases.lessor.is_primary and self._member.config.feature("SeamlessFailover"):
            self._ask_primary(call, meta, request, holder, auth_revision)  # it was demoted during the wait
            return
        try:
            response = self._time_to_live(request.ID)
        except FAILURES as error:
            self._outbox.fail(call, error)
        else:
            self._answer(call, meta, request, holder, auth_revision, response)

    def _relay(
        self,
        call: int,
        meta: Meta,
        request: LeaseTimeToLiveRequest,
        holder: Holder,
        auth_revision: int,
        response: LeaseTimeToLiveResponse,
    ) -> None:
        """Answer with the leader's response. It could send the keys only whole, so they come from here."""
        answer = partial(self._answer, call, meta, request, holder, auth_revision, response)
        if request.keys:
            self._member.when_current(answer, partial(self._outbox.fail, call))
        else:
            answer()

    def _answer(
        self,
        call: int,
        meta: Meta,
        request: LeaseTimeToLiveRequest,
        holder: Holder,
        auth_revision: int,
        response: LeaseTimeToLiveResponse,
    ) -> None:
        auth = self._member.auth
        try:
            caller = holder.caller()
            if not request.keys:
                self._finish(call, self._with_revision(response), None)
                return
            if auth.enabled and auth_revision != auth.revision:
                raise errors.AUTH_OLD_REVISION
            self._member.checks.read_lease(caller, request.ID)  # more keys may have been attached since
            LeaseList(self._member, self._outbox, call, meta).send_keys(response, holder)
        except FAILURES as error:
            self._outbox.fail(call, error)

    def _relay_error(self, call: int, request: LeaseTimeToLiveRequest, error: Exception) -> None:
        if isinstance(error, errors.LEASE_NOT_FOUND):
            response = LeaseTimeToLiveResponse(ID=request.ID, TTL=-1)
            self._finish(call, self._with_revision(response), None)
        else:
            self._outbox.fail(call, error)

    def _time_to_live(self, lease_id: int) -> LeaseTimeToLiveResponse:
        lessor = self._leases.lessor
        lease = lessor.lookup(lease_id)
        if lease is None:
            return LeaseTimeToLiveResponse(ID=lease_id, TTL=-1)
        if not lessor.is_primary:  # just demoted, so the remaining TTL is no longer known here
            raise errors.LEADER_CHANGED
        return LeaseTimeToLiveResponse(
            ID=lease.id, TTL=int(lessor.remaining_seconds(lease)), grantedTTL=lease.ttl_seconds
        )

    def leases(self, call: int, payload: bytes, meta: Meta) -> Body | None:
        strict.parse(LeaseLeasesRequest, payload)
        identity = self._member.identity
        identity.require(meta)
        LeaseList(self._member, self._outbox, call, meta).send_leases(identity.caller(meta))
        return None

    def _with_revision(self, response: LeaseTimeToLiveResponse) -> Answer:
        return Answer(self._member.store.revision, (response.SerializeToString(),))

    # Streams

    def keep_alive(self, call: int, meta: Meta) -> KeepAlive:
        stream = KeepAlive(self._member, self._outbox, self._streams, self._leadership, call, meta)
        self._leadership.admit(call, meta, stream.end)
        self._streams.open[call] = stream
        return stream

    def open_streams(self) -> list[KeepAlive]:
        return list(self._streams.open.values())
