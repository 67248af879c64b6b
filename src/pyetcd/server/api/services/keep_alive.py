"""Serves keep-alive streams: the client names a lease, and the answer gives the lease's new time to live.

`member/leasing/renewals.py` decides each renewal. These rules hold on a stream:

* A renewal begins when it arrives, whatever the earlier ones wait for. In etcd it waits for their answers, so
  a stream at a follower renews only one lease in each round trip.
* The answers keep the order of the requests, and so does an error, which ends the stream.
* Some clients match answers by ID, and give a lease up that gets none for a whole TTL. For them alone,
  a renewal that waits long holds up no answer, except a later TTL of 0 for its own lease. Nor does it hold
  up an error: they repeat their unanswered renewals on a new stream.
* A client counts a TTL from its answer. So a renewal whose answer was held up is repeated first. For clients
  that match by ID, so is one that got a 0, because its ID may have been granted again.
* When the client closes its side, the stream answers all its requests and then ends.
* A stream whose client does not read renews nothing.

Two bounds hold for all streams together. Each stream may have as many renewals under way as there is still
room for, so none can take all of it. And if too many requests are unanswered, the longest queues are closed.

Renewals that wait for the leader's disk get only a quarter of the room, so that all others keep moving. Any
further one has extended its lease like them, but is then put off: it begins again when a wait has ended.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, Protocol

from google.protobuf.message import DecodeError

from pyetcd._native import Meta
from pyetcd.base import logs
from pyetcd.member.client_requests.clients import MATCHING_LEASES, classify
from pyetcd.member.leasing.renewals import STALE_SECONDS, Renewals
from pyetcd.member.member import Member
from pyetcd.proto import errors, strict
from pyetcd.proto.errors import INTERNAL, OK, RESOURCE_EXHAUSTED, UNKNOWN, EtcdError
from pyetcd.proto.rpc_pb2 import LeaseKeepAliveRequest
from pyetcd.proto.splice import field_varint
from pyetcd.server.api.admission import LeaderAdmission
from pyetcd.server.api.services.watch import MALFORMED
from pyetcd.server.port.dispatch import Outbox

BACKLOG_BYTES = 1 << 20  # unsent answers beyond which a stream renews nothing more until they are read
# Go's client repeats each unanswered renewal twice a second. This lets 20,000 leases wait for 6 s, in 32 MiB.
UNANSWERED_MAX = 1 << 18
SLICE = 1024  # renewals that a stream begins and answers in one step: a few milliseconds
OVERTAKE_SECONDS: Final = STALE_SECONDS / 2  # between two looks at whether answers are held up
OVERRUN = "etcdserver: too many unanswered requests on a keep-alive stream"

_UNDECIDED: Final = -1  # in place of a TTL
_DONE: Final = EtcdError(OK, "")  # only read, never raised

Later = Callable[[float, Callable[[], None]], object]

_log = logs.get("api")


class Wire(Protocol):
    def send_many(self, messages: Sequence[tuple[int, bytes]]) -> list[int]: ...


class Scheduler(Protocol):
    def call_soon(self, callback: Callable[[], object], /) -> object: ...


class Finisher(Protocol):
    def finish(self, call: int, code: int, message: str) -> None: ...


class KeepAlives:
    """What a member's streams share. It sends their responses of a turn in one call to the wire."""

    def __init__(self, server: Wire, loop: Scheduler, clock: Callable[[], float], call_later: Later) -> None:
        self.loop = loop
        self.call_later = call_later
        self.clock = clock
        self.open: dict[int, KeepAlive] = {}  # by call
        self.unanswered = 0  # requests of the open streams
        self.under_way = 0  # renewals that have begun and are not decided, also of closed streams
        self._server = server
        self._streams: list[KeepAlive] = []
        self._messages: list[tuple[int, bytes]] = []

    def close_longest(self) -> None:
        """End the streams with at least half as many unanswered requests as the one that has most."""
        most = max(stream.unanswered for stream in self.open.values())
        for stream in [stream for stream in self.open.values() if 2 * stream.unanswered >= most]:
            _log.warn("closing a keep-alive stream with too many requests", {"call": stream.call})
            stream.end(EtcdError(RESOURCE_EXHAUSTED, OVERRUN))

    def use_room(self) -> None:
        """Let all streams begin the renewals for which there is room now."""
        for stream in list(self.open.values()):
            stream.go_on()

    def add(self, stream: KeepAlive, body: bytes) -> None:
        if not self._messages:
            self.loop.call_soon(self.flush)
        self._streams.append(stream)
        self._messages.append((stream.call, body))

    def flush(self) -> None:
        if not self._messages:
            return
        streams, self._streams = self._streams, []
        messages, self._messages = self._messages, []
        backlogs = self._server.send_many(messages)
        if max(backlogs) > BACKLOG_BYTES:
            for stream, backlog in zip(streams, backlogs, strict=True):
                if backlog > BACKLOG_BYTES:
                    stream.is_full = True


class _Renewal:
    """A request that is not answered yet; fulfils `renewals.Requester`."""

    __slots__ = ("_stream", "decided_at", "error", "lease_id", "ttl_seconds")

    def __init__(self, stream: KeepAlive, lease_id: int) -> None:
        self._stream = stream
        self.lease_id = lease_id
        self.ttl_seconds = _UNDECIDED
        self.error: EtcdError | None = None
        self.decided_at = 0.0

    def may_renew(self, lease_id: int) -> bool:
        refusal = self._stream.refusal(lease_id)
        if refusal is not None:
            self.failed(refusal)
        return refusal is None

    def may_wait(self) -> bool:
        return self._stream.lets_wait(self)

    def renewed(self, lease_id: int, ttl_seconds: int) -> None:
        self._decide(ttl_seconds)

    def not_primary(self, lease_id: int, retry: Callable[[], None]) -> None:
        self._stream.member.leader_leases.renew(lease_id, retry, self._decide, self.failed, self.may_wait)

    def failed(self, error: Exception) -> None:
        if not isinstance(error, errors.LEASE_NOT_FOUND):
            told = error if isinstance(error, EtcdError) else EtcdError(UNKNOWN, str(error))
            self.error = EtcdError(told.code, told.message)  # its traceback may hold this renewal
        self._decide(0)

    def is_stale(self, at: float) -> bool:
        """Return whether it has a TTL, even of 0, that is too old to be sent at this loop time."""
        return self.ttl_seconds != _UNDECIDED and self.error is None and self.decided_at + STALE_SECONDS < at

    def _decide(self, ttl_seconds: int) -> None:
        self.ttl_seconds = ttl_seconds
        self._stream.decided(self)


class KeepAlive:
    """One open stream."""

    __slots__ = (
        "_admission",
        "_end",
        "_held_until",
        "_is_going",
        "_is_open",
        "_is_watching",
        "_outbox",
        "_put_off",
        "_renewals",
        "_shared",
        "_unanswered",
        "_unbegun",
        "_under_way",
        "_waiter",
        "call",
        "is_full",
        "member",
        "meta",
    )

    def __init__(
        self,
        member: Member | Any,
        outbox: Outbox | Finisher,
        shared: KeepAlives,
        admission: LeaderAdmission,
        call: int,
        meta: Meta,
    ) -> None:
        self.call = call
        self.meta = meta
        self.member = member
        self.is_full = False  # the client does not read
        self._renewals: Renewals = member.renewals
        self._outbox = outbox
        self._shared = shared
        self._admission = admission
        self._unanswered: deque[_Renewal] = deque()  # in the order of the requests
        self._unbegun: deque[_Renewal] = (
            deque()
        )  # those of them that wait for room, or for the client to read
        self._put_off: deque[_Renewal] = deque()  # those that need room to wait for the leader's disk
        self._waiter: _Renewal | None = None  # the one that may wait without such room
        self._under_way = 0
        self._held_until = 0.0  # the loop time before which the next answer could not have left
        self._is_going = False
        self._is_open = True
        self._is_watching = False  # for answers that are held up
        self._end: EtcdError | None = None  # the final status, sent once all renewals are answered

    @property
    def unanswered(self) -> int:
        return len(self._unanswered)

    @property
    def is_waiting(self) -> bool:
        """Whether a renewal waits for its outcome."""
        return self._under_way > 0

    # Stream events

    def on_message(self, payload: bytes) -> None:
        if self._end is not None or not self._is_open:
            return
        try:
            lease_id = strict.parse(LeaseKeepAliveRequest, payload).ID
        except DecodeError:
            self._end_behind(EtcdError(INTERNAL, MALFORMED))
            return
        if self._unanswered or self.is_full or not self._answer_at_once(lease_id):
            self._queue(_Renewal(self, lease_id))

    def on_half_close(self) -> None:
        self._end_behind(_DONE)

    def on_cancel(self) -> None:
        self._is_open = False
        self._shared.unanswered -= len(self._unanswered)
        self._shared.open.pop(self.call, None)
        self._unanswered.clear()
        self._unbegun.clear()
        self._put_off.clear()
        self._admission.forget(self.call)

    def on_writable(self) -> None:
        self.is_full = False
        self._held_until = self._shared.clock()
        self.go_on()

    def end(self, error: EtcdError) -> None:
        """Flush the pending responses and finish the stream."""
        if self._is_open:
            self.on_cancel()
            self._shared.flush()
            self._outbox.finish(self.call, error.code, error.message)

    def _end_behind(self, error: EtcdError) -> None:
        """Finish the stream once all its requests are answered."""
        if self._end is None:
            self._end = error
            self.go_on()

    # For its renewals

    def refusal(self, lease_id: int) -> EtcdError | None:
        """Return why the client may not renew a lease. That needs write permission for all its keys."""
        if not self._is_open:
            return _DONE
        member = self.member
        if member.auth.enabled:
            try:
                caller = member.identity.caller(self.meta)
                if caller is None:
                    raise errors.USER_EMPTY
                member.auth.check_exists(caller)
                member.checks.write_lease(caller, lease_id)
            except EtcdError as error:
                return error
        return None

    def lets_wait(self, renewal: _Renewal) -> bool:
        """Return whether a renewal may wait for the leader's disk, and put it off if not.

        One of each stream always may, so that its queue moves whatever other streams wait for.
        """
        if self._waiter is None:
            self._waiter = renewal
        if renewal is self._waiter or self._room_to_wait() >= 0:
            return True
        self._put_off.append(renewal)
        self._free_room()
        return False

    def decided(self, renewal: _Renewal) -> None:
        """Note that a renewal has its outcome."""
        renewal.decided_at = self._shared.clock()
        if renewal is self._waiter:
            self._waiter = None
        self._free_room()

    def _room_to_wait(self) -> int:
        capacity: int = self.member.leader_leases.capacity
        return capacity // 4 - self._shared.under_way

    def _free_room(self) -> None:
        self._under_way -= 1
        self._shared.under_way -= 1
        self.go_on()

    # The queue

    def _answer_at_once(self, lease_id: int) -> bool:
        """Answer a request that needs no place in the queue, as most do at the leader. Return if it was."""
        if not self._renewals.is_primary:
            return False
        refusal = self.refusal(lease_id)
        if refusal is not None:
            self.end(refusal)
            return True
        ttl_seconds = self._renewals.renew_without_waiting(lease_id)
        if ttl_seconds:
            self._answer(lease_id, ttl_seconds)
        return ttl_seconds > 0

    def _queue(self, renewal: _Renewal) -> None:
        self._unanswered.append(renewal)
        self._unbegun.append(renewal)
        self._shared.unanswered += 1
        self.go_on()
        if self._shared.unanswered > UNANSWERED_MAX:
            self._shared.close_longest()

    def go_on(self) -> None:
        """Begin and answer renewals until both have to wait, in slices."""
        if self._is_going:  # re-entered by a renewal that was decided at once, or between two slices
            return
        self._is_going = True
        for _ in range(SLICE):
            has_begun = self._begin_next()
            if not self._answer_next() and not has_begun:
                break
        else:
            self._shared.loop.call_soon(self._next_slice)
            return
        self._is_going = False
        if self._end is not None and not self._unanswered:
            self.end(self._end)
        elif len(self._unanswered) > 1 and not self._is_watching and not self.is_full:
            self._is_watching = True
            self._shared.call_later(OVERTAKE_SECONDS, partial(self._overtake, self._unanswered[-1]))

    def _next_slice(self) -> None:
        self._is_going = False
        self.go_on()

    def _begin_next(self) -> bool:
        """Begin a renewal if one may. Return whether it has."""
        queue, shared = self._unbegun or self._put_off, self._shared
        if not queue or self.is_full:
            return False
        if self._under_way and self._under_way >= self.member.leader_leases.capacity - shared.under_way:
            return False
        if queue is self._put_off:
            if self._waiter is None:
                self._waiter = queue[0]
            elif self._room_to_wait() <= 0:
                return False
        self._under_way += 1
        shared.under_way += 1
        renewal = queue.popleft()
        self._renewals.renew(renewal.lease_id, renewal)
        return True

    def _answer_next(self) -> bool:
        """Deal with the outcome of the oldest request. Return False if that has to wait."""
        if not self._unanswered or self.is_full:
            return False
        renewal = self._unanswered[0]
        if renewal.ttl_seconds == _UNDECIDED:
            return False
        if renewal.error is not None:
            self.end(renewal.error)
        elif renewal.decided_at + STALE_SECONDS < self._held_until and (
            renewal.ttl_seconds or self._matches_by_id()
        ):
            self._repeat_held()
        else:
            self._unanswered.popleft()
            self._shared.unanswered -= 1
            self._held_until = max(self._held_until, renewal.decided_at)
            self._answer(renewal.lease_id, renewal.ttl_seconds)
        return True

    def _matches_by_id(self) -> bool:
        return classify(self.meta, self.call) in MATCHING_LEASES

    def _overtake(self, watched: _Renewal) -> None:
        """Send the answers out of order if `watched` is still unanswered, and the client can take them."""
        if not self._matches_by_id():
            return  # it still counts as watching, so that no further timer is set
        self._is_watching = False
        if not self.is_full and watched in self._unanswered:
            self._answer_decided()
        self.go_on()

    def _answer_decided(self) -> None:
        """Answer the renewals that have a TTL, or repeat them if that is too old. Then end at any error.

        A lease's end stays behind its earlier renewals, because their confirmation would seem to revive it.
        """
        now = self._shared.clock()
        waiting: deque[_Renewal] = deque()
        waiting_ids: set[int] = set()
        for renewal in self._unanswered:
            ends_too_soon = renewal.ttl_seconds == 0 and renewal.lease_id in waiting_ids
            if renewal.is_stale(now) and not ends_too_soon:
                renewal.ttl_seconds = _UNDECIDED
                self._unbegun.append(renewal)
            if renewal.ttl_seconds == _UNDECIDED or renewal.error is not None or ends_too_soon:
                waiting.append(renewal)
                waiting_ids.add(renewal.lease_id)
            else:
                self._shared.unanswered -= 1
                self._answer(renewal.lease_id, renewal.ttl_seconds)
        self._unanswered = waiting
        for renewal in waiting:
            if renewal.error is not None:
                self.end(renewal.error)
                return

    def _repeat_held(self) -> None:
        """Begin all renewals again that have succeeded and are not answered.

        A 0 takes longer, so repeating it can make the others stale once more. It is repeated only if it is
        stale, and its client would take it for the end of a later lease with that ID.
        """
        repeats_ends = self._matches_by_id()
        for renewal in reversed(self._unanswered):
            if renewal.ttl_seconds > 0 or (repeats_ends and renewal.is_stale(self._held_until)):
                renewal.ttl_seconds = _UNDECIDED
                self._unbegun.appendleft(renewal)

    def _answer(self, lease_id: int, ttl_seconds: int) -> None:
        header = self.member.header(self.member.store.revision)
        self._shared.add(self, b"%b%b%b" % (header, field_varint(2, lease_id), field_varint(3, ttl_seconds)))
