"""The Lease service. Grants and revocations go through the log, and the lessor answers the other requests.
Keep-alive streams are in `keep_alive`.
"""

from __future__ import annotations

from collections.abc import Generator, Mapping
from functools import partial
from typing import Final, TypeAlias

from pyetcd._native import FAILURES, Meta, delimited
from pyetcd.api.dispatch import Body, OpenStream, Outbox, Unary
from pyetcd.api.leadership import Leadership
from pyetcd.api.services.keep_alive import KeepAlive, KeepAlives
from pyetcd.auth.caller import Caller
from pyetcd.lease.lease import NO_LEASE, Lease
from pyetcd.member.applying.quota import LEASE_COST
from pyetcd.member.member import Member
from pyetcd.member.requests import Done
from pyetcd.mvcc.answer import Answer, Job
from pyetcd.proto import errors, strict
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import (
    LeaseGrantRequest,
    LeaseLeasesRequest,
    LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
)
from pyetcd.proto.splice import field_varint

GRANT: Final = InternalRaftRequest.LEASE_GRANT_FIELD_NUMBER
REVOKE: Final = InternalRaftRequest.LEASE_REVOKE_FIELD_NUMBER

SLICE = 1000  # keys or leases listed in one step: about 1 ms

Work: TypeAlias = Answer | Generator[None, None, Answer]


class Leases:
    """etcdserverpb.Lease."""

    def __init__(self, member: Member, outbox: Outbox, leadership: Leadership) -> None:
        self._member = member
        self._leases = member.leases
        self._outbox = outbox
        self._streams = KeepAlives(outbox.server, outbox, member.leases.clock)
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
        caller = None
        if auth.enabled:
            caller = self._member.identity.caller(meta)
            if caller is None:
                raise errors.USER_EMPTY
            if request.keys:
                self._member.checks.read_lease(caller, request.ID)
        self._ask_primary(call, meta, request, caller, revision)
        return None

    def _ask_primary(
        self, call: int, meta: Meta, request: LeaseTimeToLiveRequest, caller: Caller | None, revision: int
    ) -> None:
        """Get a time to live from the leader, which may be this member. `revision` is the auth store's."""
        leases = self._leases
        fail = partial(self._outbox.fail, call)
        look = partial(self._look_up, call, meta, request, caller, revision)
        local = partial(leases.when_applied, look, fail)
        if not leases.lessor.is_primary:
            on_answer = partial(self._relay, call, request, revision)
            on_error = partial(self._relay_error, call, request)
            self._member.leader_leases.time_to_live(request.ID, request.keys, local, on_answer, on_error)
        else:  # a leader that is cut off lacks its successor's grants and renewals
            self._member.when_current(local, fail)

    def _is_outdated(self, request: LeaseTimeToLiveRequest, auth_revision: int) -> bool:
        auth = self._member.auth
        return request.keys and auth.enabled and auth_revision != auth.revision

    def _look_up(
        self,
        call: int,
        meta: Meta,
        request: LeaseTimeToLiveRequest,
        caller: Caller | None,
        auth_revision: int,
    ) -> None:
        if not self._leases.lessor.is_primary and self._member.config.feature("SeamlessFailover"):
            self._ask_primary(call, meta, request, caller, auth_revision)  # it was demoted during the wait
            return
        try:
            if self._is_outdated(request, auth_revision):
                raise errors.AUTH_OLD_REVISION
            if caller is not None and request.keys:  # more keys may have been attached since
                self._member.checks.read_lease(caller, request.ID)
            self._answer(call, meta, self._time_to_live(request))
        except FAILURES as error:
            self._outbox.fail(call, error)

    def _relay(
        self,
        call: int,
        request: LeaseTimeToLiveRequest,
        auth_revision: int,
        response: LeaseTimeToLiveResponse,
    ) -> None:
        """Answer with the leader's response."""
        if self._is_outdated(request, auth_revision):
            self._outbox.fail(call, errors.AUTH_OLD_REVISION())
        else:
            self._finish(call, self._with_revision(response), None)

    def _relay_error(self, call: int, request: LeaseTimeToLiveRequest, error: Exception) -> None:
        if isinstance(error, errors.LEASE_NOT_FOUND):
            response = LeaseTimeToLiveResponse(ID=request.ID, TTL=-1)
            self._finish(call, self._with_revision(response), None)
        else:
            self._outbox.fail(call, error)

    def _time_to_live(self, request: LeaseTimeToLiveRequest) -> Work:
        lessor = self._leases.lessor
        lease = lessor.lookup(request.ID)
        if lease is None:
            return self._with_revision(LeaseTimeToLiveResponse(ID=request.ID, TTL=-1))
        if not lessor.is_primary:  # just demoted, so the remaining TTL is no longer known here
            raise errors.LEADER_CHANGED
        response = LeaseTimeToLiveResponse(
            ID=lease.id, TTL=int(lessor.remaining_seconds(lease)), grantedTTL=lease.ttl_seconds
        )
        if not request.keys:
            return self._with_revision(response)
        return _at_once(self._with_keys(response, lease))

    def _with_keys(self, response: LeaseTimeToLiveResponse, lease: Lease) -> Job[Answer]:
        """Add the attached keys to the response, in slices."""
        store = self._member.store
        body = [response.SerializeToString()]
        yield from store.settle()
        revision = store.revision
        for part in lease.in_slices(SLICE):
            body.append(LeaseTimeToLiveResponse(keys=part).SerializeToString())
            if len(part) == SLICE:
                yield
        return Answer(revision, body)

    def leases(self, call: int, payload: bytes, meta: Meta) -> Body | None:
        strict.parse(LeaseLeasesRequest, payload)
        caller = None
        if self._member.auth.enabled:
            caller = self._member.identity.caller(meta)
            if caller is None:
                raise errors.USER_EMPTY
        self._answer(call, meta, _at_once(self._list(caller)))
        return None

    def _list(self, caller: Caller | None) -> Job[Answer]:
        """List all leases. The caller must be allowed to read all their keys."""
        auth, checks = self._member.auth, self._member.checks
        revision = auth.revision
        ids = yield from self._leases.lessor.ids_by_expiry()
        body = []
        for start in range(0, len(ids), SLICE):
            if caller is not None:
                for lease_id in ids[start : start + SLICE]:
                    checks.read_lease(caller, lease_id)
            part = [field_varint(1, lease_id) for lease_id in ids[start : start + SLICE]]
            body.append(delimited(b"\x12", part))  # LeaseLeasesResponse.leases
            if len(ids) > SLICE:
                yield
        if caller is not None and revision != auth.revision:
            raise errors.AUTH_OLD_REVISION
        return Answer(self._member.store.revision, body)

    def _with_revision(self, response: LeaseTimeToLiveResponse) -> Answer:
        return Answer(self._member.store.revision, (response.SerializeToString(),))

    def _answer(self, call: int, meta: Meta, work: Work) -> None:
        if isinstance(work, Answer):
            self._finish(call, work, None)
            return
        self._member.jobs.start(
            work,
            lambda answer: self._finish(call, answer, None),
            lambda error: self._outbox.fail(call, error),
            call=call,
            meta=meta,
        )

    # Streams

    def keep_alive(self, call: int, meta: Meta) -> KeepAlive:
        stream = KeepAlive(self._member, self._outbox, self._streams, self._leadership, call, meta)
        self._leadership.admit(call, meta, stream.end)
        self._streams.open[call] = stream
        return stream

    def open_streams(self) -> list[KeepAlive]:
        return list(self._streams.open.values())


def _at_once(job: Job[Answer]) -> Work:
    """Run one step of the job. Return its answer if it has finished, otherwise the job."""
    try:
        next(job)
    except StopIteration as stop:
        answer: Answer = stop.value
        return answer
    return job
