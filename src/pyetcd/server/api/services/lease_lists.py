"""Builds the responses that list the keys of a lease, or all leases, within the memory for responses."""

from __future__ import annotations

from typing import Final

from pyetcd._native import Meta, delimited
from pyetcd.base.containers.fair_queue import LIGHT_BYTES
from pyetcd.member.client_requests.holder import Holder
from pyetcd.member.flow.response_budget import RoomOf
from pyetcd.member.member import Member
from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import LeaseTimeToLiveResponse
from pyetcd.proto.splice import field_varint
from pyetcd.server.api.services.reply_in_pieces import ReplyInPieces
from pyetcd.server.port.dispatch import Outbox
from pyetcd.store.auth.caller import Caller
from pyetcd.store.mvcc.answer import Answer, Job
from pyetcd.store.mvcc.left_out import LeftOut
from pyetcd.store.mvcc.listing import REFERENCE_BYTES
from pyetcd.store.mvcc.record import Heads

SLICE: Final = 1000  # keys or leases listed in one step: about 1 ms
SORTED_LEASE_BYTES: Final = 100  # while the leases are sorted by their expiry
KEYS: Final = Heads(b"\x2a")  # LeaseTimeToLiveResponse.keys


class LeaseList:
    """One call that asks for such a list."""

    def __init__(self, member: Member, outbox: Outbox, call: int, meta: Meta) -> None:
        self._member = member
        self._outbox = outbox
        self._call = call
        self._meta = meta
        self._room = RoomOf(member.responses, meta)
        self._left_out = LeftOut(self._room)

    def send_keys(self, response: LeaseTimeToLiveResponse, holder: Holder) -> None:
        """Answer with `response`, and the keys that its lease has in this member's state."""
        self._start(self._with_keys(response, holder))

    def send_leases(self, caller: Caller | None) -> None:
        """Answer with all leases. The caller must be allowed to read all their keys."""
        self._start(self._leases(caller))

    def _with_keys(self, response: LeaseTimeToLiveResponse, holder: Holder) -> Job[Answer]:
        store = self._member.store
        lease = self._member.leases.lessor.lookup(response.ID)
        if lease is None:
            return Answer(
                store.revision, [LeaseTimeToLiveResponse(ID=response.ID, TTL=-1).SerializeToString()]
            )
        yield from store.settle()
        revision = store.revision
        keys: list[bytes] = []
        size = 0
        for part in lease.in_slices(SLICE):
            holder.check_keys(part)  # keys and rights may change between two slices
            keys += part
            size += sum([KEYS.packed_size(len(key)) for key in part])
            store.count_as_kept(REFERENCE_BYTES * len(part))
            if len(part) == SLICE:
                yield
        body = [response.SerializeToString()]
        if not keys or (size <= LIGHT_BYTES and self._room.takes_now(size)):
            body += KEYS.pack(keys)
        else:
            self._left_out.add_keys(len(body), KEYS, keys, size)
        return Answer(revision, body)

    def _leases(self, caller: Caller | None) -> Job[Answer]:
        member = self._member
        lessor, revision = member.leases.lessor, member.auth.revision
        member.store.count_as_kept(SORTED_LEASE_BYTES * len(lessor))
        ids = yield from lessor.ids_by_expiry()
        body = []
        for start in range(0, len(ids), SLICE):
            if caller is not None:
                for lease_id in ids[start : start + SLICE]:
                    member.checks.read_lease(caller, lease_id)
            part = [field_varint(1, lease_id) for lease_id in ids[start : start + SLICE]]
            body.append(delimited(b"\x12", part))  # LeaseLeasesResponse.leases
            if len(ids) > SLICE:
                yield
        if member.auth.enabled and (caller is None or revision != member.auth.revision):
            raise errors.AUTH_OLD_REVISION
        return Answer(member.store.revision, body)

    def _start(self, job: Job[Answer]) -> None:
        """Run `job`, which waits for room. Its first step does so only if the connection keeps much."""
        store, budget = self._member.store, self._member.responses
        if budget.keeps_much(self._meta) and not budget.has_room(self._meta):
            self._member.jobs.start(job, self._reply, self._fail, call=self._call, meta=self._meta)
            return
        kept = store.kept_bytes
        try:
            next(job)
        except StopIteration as stop:
            self._reply(stop.value)
        else:
            kept = store.kept_bytes - kept
            self._member.jobs.start(
                job, self._reply, self._fail, call=self._call, meta=self._meta, kept_bytes=kept
            )

    def _reply(self, answer: Answer) -> None:
        member = self._member
        member.responses.spend(sum(map(len, answer.body)))
        if self._left_out.size_bytes:
            ReplyInPieces(member, self._outbox, self._call, self._meta, answer, self._left_out).begin()
        else:
            self._outbox.reply_to_read(self._call, [member.header(answer.revision), *answer.body])

    def _fail(self, error: Exception) -> None:
        self._outbox.fail(self._call, error)
