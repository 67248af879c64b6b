"""The Lease service. Grants and revocations go through the log, and the lessor answers the other requests.
Keep-alive streams are in `keep_alive`, and the lists of keys and leases in `lease_lists`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from functools import partial
from typing import Final

from pyetcd._native import FAILURES, Meta
from pyetcd.member.applying.quota import LEASE_COST
from pyetcd.member.client_requests.holder import Holder
from pyetcd.member.member import Member
from pyetcd.member.requests import Done
from pyetcd.proto import errors, strict
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import (
    LeaseGrantRequest,
    LeaseLeasesRequest,
    LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
)
from pyetcd.server.api.admission import LeaderAdmission
from pyetcd.server.api.services.keep_alive import KeepAlive, KeepAlives
from pyetcd.server.api.services.lease_lists import LeaseList
from pyetcd.server.port.dispatch import Body, OpenStream, Outbox, Unary
from pyetcd.store.auth.caller import NOBODY
from pyetcd.store.lease.lease import NO_LEASE
from pyetcd.store.mvcc.answer import Answer

GRANT: Final = InternalRaftRequest.LEASE_GRANT_FIELD_NUMBER
REVOKE: Final = InternalRaftRequest.LEASE_REVOKE_FIELD_NUMBER


class _TimeToLive:
    """One call for a lease's time to live. The leader knows that time, and this member lists the keys."""

    def __init__(
        self, member: Member, outbox: Outbox, call: int, meta: Meta, request: LeaseTimeToLiveRequest
    ) -> None:
        self._member = member
        self._outbox = outbox
        self._call = call
        self._meta = meta
        self._request = request
        self._holder = Holder(member.identity, meta)
        self._auth_revision = member.auth.revision

    def begin(self) -> None:
        """Check the caller and ask the leader, or raise EtcdError."""
        member = self._member
        self._holder.check_login()
        if member.auth.enabled and self._request.keys:
            member.checks.read_lease(member.identity.caller(self._meta) or NOBODY, self._request.ID)
        self._ask_primary()

    def _ask_primary(self) -> None:
        member = self._member
        local = partial(member.leases.when_applied, self._look_up, self._fail)
        if not member.leases.lessor.is_primary:
            member.leader_leases.time_to_live(
                self._request.ID, member.witness(), local, self._relay, self._relay_error
            )
        else:  # a leader that is cut off lacks its successor's grants and renewals
            member.when_current(local, self._fail)

    def _look_up(self) -> None:
        lessor = self._member.leases.lessor
        lease = lessor.lookup(self._request.ID)
        if not lessor.is_primary and self._member.config.feature("SeamlessFailover"):
            self._ask_primary()  # it was demoted during the wait
        elif lease is None:
            self._answer(LeaseTimeToLiveResponse(ID=self._request.ID, TTL=-1))
        elif not lessor.is_primary:  # the remaining TTL is no longer known here
            self._fail(errors.LEADER_CHANGED())
        else:
            seconds = int(lessor.remaining_seconds(lease))
            self._answer(LeaseTimeToLiveResponse(ID=lease.id, TTL=seconds, grantedTTL=lease.ttl_seconds))

    def _relay(self, response: LeaseTimeToLiveResponse) -> None:
        """Answer with the leader's response. It could send the keys only whole, so they come from here."""
        if self._request.keys:
            self._member.when_current(partial(self._answer, response), self._fail)
        else:
            self._answer(response)

    def _relay_error(self, error: Exception) -> None:
        if isinstance(error, errors.LEASE_NOT_FOUND):
            self._reply(LeaseTimeToLiveResponse(ID=self._request.ID, TTL=-1))
        else:
            self._fail(error)

    def _answer(self, response: LeaseTimeToLiveResponse) -> None:
        """Check the caller again, and send the response with the keys that it has asked for."""
        member = self._member
        try:
            caller = self._holder.caller()
            if not self._request.keys:
                self._reply(response)
                return
            if member.auth.enabled and self._auth_revision != member.auth.revision:
                raise errors.AUTH_OLD_REVISION
            member.checks.read_lease(caller, self._request.ID)  # more keys may have been attached since
            LeaseList(member, self._outbox, self._call, self._meta).send_keys(response, self._holder)
        except FAILURES as error:
            self._fail(error)

    def _reply(self, response: LeaseTimeToLiveResponse) -> None:
        answer = Answer(self._member.store.revision, (response.SerializeToString(),))
        self._outbox.reply(self._call, self._member.encode(answer))

    def _fail(self, error: Exception) -> None:
        self._outbox.fail(self._call, error)


class Leases:
    """etcdserverpb.Lease."""

    def __init__(
        self, member: Member, outbox: Outbox, admission: LeaderAdmission, loop: asyncio.AbstractEventLoop
    ) -> None:
        self._member = member
        self._leases = member.leases
        self._outbox = outbox
        self.keep_alives = KeepAlives(outbox.server, outbox, loop.time, loop.call_later)
        self._admission = admission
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
        _TimeToLive(self._member, self._outbox, call, meta, request).begin()
        return None

    def leases(self, call: int, payload: bytes, meta: Meta) -> Body | None:
        strict.parse(LeaseLeasesRequest, payload)
        identity = self._member.identity
        identity.require(meta)
        LeaseList(self._member, self._outbox, call, meta).send_leases(identity.caller(meta))
        return None

    # Streams

    def keep_alive(self, call: int, meta: Meta) -> KeepAlive:
        stream = KeepAlive(self._member, self._outbox, self.keep_alives, self._admission, call, meta)
        self._admission.admit(call, meta, stream.end)
        self.keep_alives.open[call] = stream
        return stream

    def open_streams(self) -> list[KeepAlive]:
        return list(self.keep_alives.open.values())
