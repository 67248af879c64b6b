"""KV.RangeStream: one range in many messages, no faster than the client reads.

Go's client never repeats such a call, so a stranded member cannot turn it away. When a list of Kubernetes'
keys is about to time out there, it ends with Unimplemented instead. Kubernetes' storage library then lists
with Range, which does move on. Other programs would see that error, so their calls time out as in etcd.
"""

from __future__ import annotations

import asyncio
from functools import partial

from pyetcd._native import Meta
from pyetcd.member.client_requests.clients import Client, classify
from pyetcd.member.client_requests.holder import Holder
from pyetcd.member.flow.jobs import Job, JobHandle
from pyetcd.member.member import Member
from pyetcd.proto import errors, strict
from pyetcd.proto.errors import UNIMPLEMENTED, EtcdError
from pyetcd.proto.rpc_pb2 import RangeRequest
from pyetcd.proto.splice import varint
from pyetcd.server.port.dispatch import Outbox
from pyetcd.server.port.one_request import OneRequest
from pyetcd.store.auth.caller import NOBODY
from pyetcd.store.mvcc import checks
from pyetcd.store.mvcc.record import MORE
from pyetcd.store.mvcc.stream import Stream, StreamMessage

BACKLOG_BYTES = 1 << 20  # unsent bytes beyond which reading waits for the client
AHEAD_BYTES = 4 << 20  # the same while memory is plentiful; etcd is two messages ahead
_KUBERNETES_PREFIX = b"/registry/"
FALLBACK_SECONDS = 0.5  # of the call's time, left for its client to use Range
_RANGE_RESPONSE = b"\x0a"  # field 1 of RangeStreamResponse


class RangeStream(OneRequest[RangeRequest]):
    """One open stream: a request comes in, messages go out until the range is done."""

    def __init__(self, member: Member, outbox: Outbox, call: int, meta: Meta) -> None:
        self._meta = meta
        self._holder = Holder(member.identity, meta)
        self._span = b"", b""
        self._member = member
        self._outbox = outbox
        self._call = call
        self._stream: Stream | None = None
        self._running: JobHandle | None = None
        self._is_cancelled = False
        self._timer: asyncio.TimerHandle | None = None  # set while it waits for its read index
        self._times = member.times
        self._begun = 0.0  # when the reading of the next message began, loop time

    def parse(self, payload: bytes) -> RangeRequest:
        return strict.parse(RangeRequest, payload)

    def begin(self, request: RangeRequest) -> None:
        checks.check_range_stream(request)
        if request.serializable:
            self._read_from_store(request)
        else:
            self._start_timer(request.key)
            self._member.when_current(lambda: self._read_from_store(request), self._fail)

    def _start_timer(self, key: bytes) -> None:
        if key.startswith(_KUBERNETES_PREFIX) and classify(self._meta, self._call) is Client.GO:
            seconds = self._member.config.request_timeout_seconds
            if self._meta.timeout_seconds is not None:
                seconds = min(seconds, self._meta.timeout_seconds)
            seconds -= min(FALLBACK_SECONDS, seconds / 2)
            self._timer = asyncio.get_running_loop().call_later(seconds, self._give_up_if_stranded)

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _give_up_if_stranded(self) -> None:
        cause = self._member.stranding.cause
        if cause is not None:
            self.on_cancel()
            text = f"RangeStream is not served while this member is stranded: {cause.value}; use Range"
            self._fail(EtcdError(UNIMPLEMENTED, text))

    def _read_from_store(self, request: RangeRequest) -> None:
        self._stop_timer()
        if self._is_cancelled:
            return
        auth, caller = self._member.auth, None
        self._span = request.key, request.range_end
        if auth.enabled:
            try:
                caller = self._member.identity.caller(self._meta)
                auth.check_read(caller or NOBODY, request.key, request.range_end)
                self._holder.check_login()  # identifies the user while the token is valid
            except EtcdError as error:
                self._fail(error)
                return
        self._member.samples.read(self._meta, caller, request)
        member = self._member
        has_room = partial(member.responses.has_room, self._meta)
        self._stream = member.store.range_stream(request, member.config.max_request_bytes, has_room)
        self._resume(queues=True)

    def _resume(self, queues: bool) -> None:
        if self._stream is not None and self._running is None:
            self._begun = self._times.clock()
            job, meta = self._read(self._stream), self._meta
            self._running = self._member.jobs.start(job, self._paused, self._fail, meta=meta, queues=queues)

    def _read(self, stream: Stream) -> Job[bool]:
        """Send until the range is done (True) or the client is behind (False)."""
        for message in stream:
            if message is not None:
                self._holder.check_read(*self._span)
                self._note_range(message)
                head = self._member.header(message.revision) if message.revision else b""
                size = len(head) + message.size
                body = [_RANGE_RESPONSE + varint(size), head, *message.body]
                backlog = self._outbox.server.send_many([(self._call, body)])[0]
                if backlog < 0:  # the client has gone
                    return True
                if backlog > (
                    AHEAD_BYTES if self._member.responses.has_plenty(self._meta) else BACKLOG_BYTES
                ):
                    return False
            yield
        return True

    def _note_range(self, message: StreamMessage) -> None:
        """Record range durations. etcd counts each message as a range, and counting the rest as another."""
        now = self._times.clock()
        ranges = 2 if MORE in message.body else 1
        self._times.range_duration.cell("true").observe((now - self._begun) / ranges, ranges)
        self._begun = now

    def _paused(self, done: bool) -> None:
        self._running = None
        if done:
            self._stream = None
            self._outbox.finish(self._call, errors.OK, "")

    def _fail(self, error: Exception) -> None:
        self._stop_timer()
        if self._stream is not None:
            self._times.range_duration.cell("false").observe(self._times.clock() - self._begun)
        self._running = self._stream = None
        self._outbox.fail(self._call, error)

    def on_cancel(self) -> None:
        self._is_cancelled = True
        self._stop_timer()
        if self._running is not None:
            self._running.cancel()
        self._running = self._stream = None

    def on_writable(self) -> None:
        self._resume(queues=False)
