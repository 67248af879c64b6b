"""Serves keep-alive streams: the client names a lease, and the answer gives the lease's new time to live.

`member/leasing/renewals.py` decides each renewal. This module keeps the stream in order, as etcd does:

* Leases are renewed in the order of the requests. A renewal that has to wait holds up those behind it.
* When the client closes its side, the stream answers all its requests and then ends.
* A stream whose client does not read renews nothing, and is cut off when too many requests wait.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, Final, Protocol

from google.protobuf.message import DecodeError

from pyetcd import logs
from pyetcd._native import Meta
from pyetcd.api.dispatch import Outbox
from pyetcd.api.leadership import Leadership
from pyetcd.api.services.watch import MALFORMED
from pyetcd.member.leasing.renewals import Renewals
from pyetcd.member.member import Member
from pyetcd.proto import errors, strict
from pyetcd.proto.errors import INTERNAL, OK, RESOURCE_EXHAUSTED, UNKNOWN, EtcdError
from pyetcd.proto.rpc_pb2 import LeaseKeepAliveRequest
from pyetcd.proto.splice import field_varint

BACKLOG_BYTES = 1 << 20  # unsent answers beyond which a stream renews nothing more until they are read
WAITING_MAX = 16_384  # renewals asked for on one stream while it is held up
OVERRUN = "etcdserver: too many requests on a keep-alive stream whose answers are not read"

_DONE: Final = EtcdError(OK, "")  # only read, never raised

_log = logs.get("api")


class Wire(Protocol):
    def send_many(self, messages: Sequence[tuple[int, bytes]]) -> list[int]: ...


class Scheduler(Protocol):
    def call_soon(self, callback: Callable[[], object], /) -> object: ...


class Finisher(Protocol):
    def finish(self, call: int, code: int, message: str) -> None: ...


class Answers:
    """Collects a turn's keep-alive responses and sends them in one call to the wire."""

    def __init__(self, server: Wire, loop: Scheduler) -> None:
        self._server = server
        self._loop = loop
        self._streams: list[KeepAlive] = []
        self._messages: list[tuple[int, bytes]] = []

    def add(self, stream: KeepAlive, body: bytes) -> None:
        if not self._messages:
            self._loop.call_soon(self.flush)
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


class KeepAlive:
    """One open stream."""

    __slots__ = (
        "_answers",
        "_end",
        "_is_going",
        "_is_held",
        "_is_open",
        "_leadership",
        "_member",
        "_on_closed",
        "_outbox",
        "_renewals",
        "_waiting",
        "call",
        "is_full",
        "meta",
    )

    def __init__(
        self,
        member: Member | Any,
        outbox: Outbox | Finisher,
        answers: Answers,
        leadership: Leadership,
        call: int,
        meta: Meta,
        on_closed: Callable[[int], object] = lambda call: None,
    ) -> None:
        self.call = call
        self.meta = meta
        self.is_full = False  # the client does not read
        self._member = member
        self._renewals: Renewals = member.renewals
        self._outbox = outbox
        self._answers = answers
        self._leadership = leadership
        self._on_closed = on_closed
        self._waiting: deque[int] = deque()  # leases to be renewed behind the one that holds the stream up
        self._is_held = False
        self._is_going = False
        self._is_open = True
        self._end: EtcdError | None = None  # the final status, sent once all renewals are answered

    @property
    def is_waiting(self) -> bool:
        """Whether a renewal waits for its answer."""
        return self._is_held

    # Stream events

    def on_message(self, payload: bytes) -> None:
        if self._end is not None or not self._is_open:
            return
        try:
            lease_id = strict.parse(LeaseKeepAliveRequest, payload).ID
        except DecodeError:
            self._end_behind(EtcdError(INTERNAL, MALFORMED))
            return
        if not self._is_held and not self.is_full:
            self._renew(lease_id)
        elif len(self._waiting) < WAITING_MAX:
            self._waiting.append(lease_id)
            self._count_queued(lease_id)
        else:
            _log.warn("closing a keep-alive stream with too many requests", {"call": self.call})
            self.end(EtcdError(RESOURCE_EXHAUSTED, OVERRUN))

    def on_half_close(self) -> None:
        self._end_behind(_DONE)

    def on_cancel(self) -> None:
        self._is_open = False
        self._waiting.clear()
        self._leadership.forget(self.call)
        self._on_closed(self.call)

    def on_writable(self) -> None:
        self.is_full = False
        self._go_on()

    def end(self, error: EtcdError) -> None:
        """Flush the pending responses and finish the stream."""
        if self._is_open:
            self.on_cancel()
            self._answers.flush()
            self._outbox.finish(self.call, error.code, error.message)

    def _end_behind(self, error: EtcdError) -> None:
        """Finish the stream once all its requests are answered."""
        if self._end is None:
            self._end = error
            self._go_on()

    # Renewals, one after the other

    def _go_on(self) -> None:
        """Process the queued renewals until one has to wait."""
        if self._is_going:  # re-entered by a renewal that finished at once
            return
        self._is_going = True
        while self._waiting and not self._is_held and not self.is_full:
            self._renew(self._waiting.popleft())
        self._is_going = False
        if self._end is not None and not self._is_held and not self._waiting:
            self.end(self._end)

    def _renew(self, lease_id: int) -> None:
        self._is_held = True
        self._renewals.renew(lease_id, self)

    def _count_queued(self, lease_id: int) -> None:
        """Let a renewal that queues at the leader count from now, unless the client does not read."""
        lessor = self._member.leases.lessor
        if lessor.is_primary and not self.is_full and self._refusal(lease_id) is None:
            lessor.extend(lease_id)

    def _refusal(self, lease_id: int) -> EtcdError | None:
        """Return why the client may not renew a lease. That needs write permission for all its keys."""
        member = self._member
        if member.auth.enabled:
            try:
                caller = member.identity.caller(self.meta)
                if caller is None:
                    raise errors.USER_EMPTY
                member.checks.write_lease(caller, lease_id)
            except EtcdError as error:
                return error
        return None

    # As a `renewals.Requester`

    def may_renew(self, lease_id: int) -> bool:
        if self._is_open and (refusal := self._refusal(lease_id)) is not None:
            self.end(refusal)
        return self._is_open

    def renewed(self, lease_id: int, ttl_seconds: int) -> None:
        if not self._is_open:
            return
        header = self._member.header(self._member.store.revision)
        self._answers.add(self, b"%b%b%b" % (header, field_varint(2, lease_id), field_varint(3, ttl_seconds)))
        self._is_held = False
        if self._waiting or self._end is not None:
            self._go_on()

    def not_primary(self, lease_id: int, retry: Callable[[], None]) -> None:
        def refused(error: Exception) -> None:
            if isinstance(error, errors.LEASE_NOT_FOUND):
                self.renewed(lease_id, 0)
            else:
                self.failed(error)

        self._member.leader_leases.renew(lease_id, retry, lambda ttl: self.renewed(lease_id, ttl), refused)

    def failed(self, error: Exception) -> None:
        self.end(error if isinstance(error, EtcdError) else EtcdError(UNKNOWN, str(error)))
