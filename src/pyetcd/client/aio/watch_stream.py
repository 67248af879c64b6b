"""Carries many watches on one stream, because a member may limit the streams of a connection.

A background pump owns each stream. Readers leave orders for it, and it sorts the responses into their
subscriptions' buffers (`client.unread`). The pump never waits for a reader: it ends a subscription whose
buffer is full, and that watch subscribes again when it has caught up. A stream ends with its last watch.

A client needs a further stream for each new token or connection, and after an unanswered request for
progress. That answer names no watch, so a watch that joined later would take it for its own and skip events.

A watch that loses its stream resumes from the last revision that it is known to have passed. If that were
old, a compaction would fail the watch although it has missed nothing. So the pump asks for progress while
any watch is quiet, whether it is read or not, and gives up a stream to make room only after a fresh answer.

If a stream ends for the sake of another watch, the pump moves its subscriptions to the newest stream, with
their buffers, because their readers may be away for long. They start at the revision that they have passed,
since the next one may lie in the future. If anything is amiss there, the reader subscribes again by itself.

One request can end the stream for all its watches. So one that may be too large is first tried on a stream of
its own. If one has exceeded a rate limit, all move, and from then on keep to half of that rate. Moves
that no reader waits for are then deferred until nothing else is to be sent.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from contextlib import suppress
from time import monotonic
from weakref import WeakValueDictionary

from pyetcd.client import codec, errors, policy, unread
from pyetcd.client.aio import runtime
from pyetcd.client.aio.balancer import NEVER
from pyetcd.client.aio.connection import Connection
from pyetcd.net.dialing import Deadline
from pyetcd.proto import retries
from pyetcd.proto.errors import CANCELED_CODE, OK, RESOURCE_EXHAUSTED, UNAVAILABLE, UNIMPLEMENTED
from pyetcd.proto.namespace import remove_prefix

WATCH = "/etcdserverpb.Watch/Watch"
STATUS = policy.Rpc(policy.STATUS, policy.RESPONDS, repeatable=True)
STREAMS_MAX = 8  # of one endpoint
STREAMS_WITHOUT_PROGRESS_MAX = 16  # the same, with those whose watches risk a compaction if they move
CREATIONS_MAX = 256  # unanswered ones on a stream
SAFE_REQUEST_BYTES = 500 << 10  # a member takes 512 KiB more than its --max-request-bytes
TRIAL_ID = 1 << 40  # takes more bytes than the ID on a shared stream will
PROGRESS_SECONDS = 5.0
ANSWER_SECONDS = 0.1  # how long a request for progress may delay a new watch
LEAVING_SECONDS = 1.0  # after this, an evicted stream takes earlier requests for progress as lost
IDLE_SECONDS = 1.0  # how soon a pump notices watches that were garbage-collected
_REFUSED_STATUS_SECONDS = 60.0  # before the version is asked for again
TOO_LARGE = "message larger than max"

MOVED = errors.EtcdError("the watch must subscribe again", CANCELED_CODE)
"""Ends a subscription that has not failed."""


def reports_progress_in_order(version: str) -> bool:
    """Return whether requested progress is safe. On older servers it can overtake events."""
    release = tuple(int(part) for part in version.partition("-")[0].split(".") if part.isdecimal())
    return release >= (3, 5, 13) or (3, 4, 31) <= release < (3, 5)


class Subscription:
    """One watch's place on a stream."""

    def __init__(self, connection: Connection, token: str, request: bytes, start_revision: int) -> None:
        self.request = request
        self.resume_at = start_revision  # no earlier event is still to come
        self.cluster_id: int | None = None  # until a member has created it
        self.has_moved = self.was_refused = self.is_awaited = False
        self.watch_id: int | None = None  # while the member has it
        self.is_closed = self.wants_progress = False
        self.end: errors.EtcdError | None = None
        self.heard_at = monotonic()
        self.bell = runtime.Bell()
        self._on_news: Callable[[], None] = lambda: None  # for a reader that does not wait for the bell
        if len(request) > max(SAFE_REQUEST_BYTES, connection.balancer.current.watch_request_bytes):
            self.stream = _started(WatchStream(connection, token, is_trial=True))
        else:
            self.stream = _stream_for(connection, token)
        self.buffer = unread.Buffer(connection.unread)

    def put(self, response: codec.WatchResponse, *, wake: bool = True) -> None:
        if response.canceled or response.compact_revision:
            pass
        elif response.created:
            self.cluster_id, self.resume_at = response.cluster_id, self.resume_at or response.revision
        else:
            self.resume_at = max(self.resume_at, response.passed_revision)
        self.buffer.put(response)
        if wake:
            self.bell.ring()
            self._on_news()

    @property
    def can_move(self) -> bool:
        return self.cluster_id is not None and self.resume_at > 0 and not (self.end or self.buffer.is_cut)

    def give_up(self) -> None:
        """Leave it to the reader to subscribe again."""
        self.end = MOVED
        self.bell.ring()
        self._on_news()

    async def receive(self, seconds: float) -> codec.WatchResponse | errors.EtcdError | None:
        """Return the next response, or why none will follow, or None after at most `seconds`."""
        if news := self._take():
            return news
        if self.stream.reactor is not runtime.current_reactor():
            return MOVED
        self.is_awaited = True  # first: the pump sees either this or the call to `hurry`
        try:
            if self.has_moved and self.watch_id is None:
                self.stream.hurry(self)
            await self.bell.receive(seconds)
        finally:
            self.is_awaited = False
        return self._take()

    def _take(self) -> codec.WatchResponse | errors.EtcdError | None:
        end = MOVED if self.buffer.is_cut else self.end or self.stream.end  # first: it follows all responses
        return self.buffer.take() or end

    def request_progress(self) -> None:
        self.wants_progress = True
        self.stream.request_progress()

    def close(self, *, wake: bool = True) -> None:
        """Leave the stream. Without `wake`, this is safe in a finalizer, which may run in any thread."""
        self.is_closed = True
        self.buffer.close()
        self.stream.order(self, wake=wake)
        if wake:
            self.bell.ring()


class WatchStream:
    """One stream to one member, and its pump. A trial only finds out whether its one request is too large."""

    def __init__(self, connection: Connection, token: str, *, is_trial: bool = False) -> None:
        self.token = token
        self.endpoint = connection.balancer.current
        self.reactor = runtime.current_reactor()
        self.end: errors.EtcdError | None = None
        self.ended_at = 0.0
        self.takes_more = True
        self._connection = connection
        self._channel = self.endpoint.channel()
        self._stream = runtime.Stream(self._channel, WATCH, retries.metadata(token, has_leader=True))
        self._orders: deque[Subscription] = deque()  # to create, or to cancel if closed
        self._waiting: deque[Subscription] = deque()
        self._deferred: dict[Subscription, None] = {}  # an ordered set
        self._hurried: deque[Subscription] = deque()
        self._creating: dict[int, Subscription] = {}  # by the ID that we have asked for
        self._created: dict[int, Subscription] = {}
        self._moving: list[Subscription] = []  # to the newest stream
        self._unsent: deque[bytes] = deque()
        self._pause = Deadline(0)
        self._is_trial = is_trial
        # A server that chooses IDs starts at 0, so it never picks the one that we ask for.
        self._last_id = TRIAL_ID if is_trial else 0
        # Go's gRPC proxy chooses its own IDs and answers out of order, so it gets one creation at a time.
        self._takes_our_ids = False
        self._was_used = self._wants_progress = False
        self._unanswered_progress = 0
        self._answer = Deadline(0)  # to the oldest open request for progress
        self._leaving: Deadline | None = None
        self._has_asked_to_leave = self._may_leave = False
        self._progress_is_safe: bool | None = None
        self._checked_at = NEVER  # when the server's version was asked for
        self._refusal = Deadline()  # how long a member's refusal to tell its version counts
        self._opened_at = self._refreshed_at = monotonic()
        self._acknowledged_at = self._opened_at  # or when no creation was last waiting for that
        self.endpoint.watch_streams[id(self)] = self._stream

    @property
    def size(self) -> int:
        return sum(map(len, (self._orders, self._waiting, self._deferred, self._creating, self._created)))

    def order(self, subscription: Subscription, *, wake: bool = True) -> None:
        self._orders.append(subscription)
        if wake:
            self._stream.interrupt()

    def hurry(self, subscription: Subscription) -> None:
        """Defer its move no longer."""
        self._hurried.append(subscription)

    def leave(self) -> None:
        """Move its watches at once, if waiting would not tell their progress."""
        if not self._may_report_progress:
            self._may_leave = True
            self._stream.interrupt()

    def evict(self) -> None:
        """Bring all its watches up to date, and move them. A stream that learns no progress stays."""
        if self._leaving is None:
            self.takes_more, self._leaving = False, Deadline(LEAVING_SECONDS)
            self._stream.interrupt()

    def request_progress(self) -> None:
        self._wants_progress = True
        self._stream.interrupt()

    def _hasten_progress(self, subscription: Subscription) -> bool:
        """Request progress if that is safe, or else have the pump find out. Return False if none can come."""
        if self._progress_is_safe:
            subscription.request_progress()
        else:
            subscription.heard_at = self._refreshed_at = NEVER
            self._stream.interrupt()
        return self._may_report_progress

    @property
    def _may_report_progress(self) -> bool:
        """The gRPC proxies, which choose their own IDs, ignore requests for progress."""
        return self._takes_our_ids and self._progress_is_safe is not False and bool(self._created)

    def _refresh_progress(self) -> None:
        """Request progress for all its watches if that is safe, and one is quiet or all must leave."""
        if self._refusal.passed():
            self._progress_is_safe, self._refusal = None, Deadline()
        now, must_leave = monotonic(), self._leaving is not None and not self._has_asked_to_leave
        if not self._may_report_progress or not (must_leave or now - self._refreshed_at >= PROGRESS_SECONDS):
            return
        self._refreshed_at = now
        if self._leaving or any(now - each.heard_at >= PROGRESS_SECONDS for each in self._created.values()):
            if self._progress_is_safe:
                self._wants_progress, self._has_asked_to_leave = True, self._leaving is not None
            elif now - self._checked_at >= PROGRESS_SECONDS:
                self._checked_at = now
                with suppress(RuntimeError):  # no thread can start
                    runtime.spawn(self._check_version, "pyetcd-version")

    async def _check_version(self) -> None:
        try:
            self._progress_is_safe = reports_progress_in_order(await self._version())
        except errors.Unavailable:
            return
        except errors.EtcdError:
            self._progress_is_safe, self._refusal = False, Deadline(_REFUSED_STATUS_SECONDS)
        self._refreshed_at = NEVER
        self._stream.interrupt()

    async def _version(self) -> str:
        """Ask the stream's member for its version. The stream's own token may have expired long ago."""
        from pyetcd.proto import lite

        connection, deadline = self._connection, self._connection.deadline()
        for _ in range(2):
            token = await connection.token(deadline)
            response, code, text, _ = await connection.send(self.endpoint, STATUS, b"", token, deadline)
            if response is not None:
                return lite.decode("etcdserverpb.StatusResponse", response).text("version")
            if not (policy.is_transient(code, text) or connection.refresh_credentials(token, text)):
                raise errors.from_status(code, text)
        raise errors.Unavailable(text, UNAVAILABLE)

    async def pump(self) -> None:
        end = MOVED
        try:
            end = await self._serve()
            self.takes_more = False
            self._stream.close()
            is_throttled = bool(policy.allowed_rate(end.message))
            if end is MOVED or is_throttled:
                self._moving += [each for each in self._subscriptions() if each.can_move]
            if self._moving and is_throttled:
                await runtime.sleep(self.endpoint.watch_pause_seconds)
            await self._move()
        finally:
            self.takes_more, self.ended_at, self.end = False, monotonic(), end
            self._stream.close()
            subscriptions = self._subscriptions()
            for subscription in subscriptions:
                subscription.bell.ring()
            self._waiting, self._creating, self._created, self._moving = deque(), {}, {}, []
            self._deferred = {}
        for subscription in subscriptions:  # not if the event loop is ending, because this may start tasks
            subscription._on_news()

    def _subscriptions(self) -> list[Subscription]:
        pending = *self._orders.copy(), *self._waiting, *self._deferred, *self._moving
        return [*self._created.values(), *self._creating.values(), *pending]

    async def _move(self) -> None:
        connection = self._connection
        with suppress(errors.EtcdError, RuntimeError):  # the login fails, or no thread can start
            for subscription in self._moving:
                if subscription.stream is self and subscription.can_move:
                    connection.check_open()
                    stream = _stream_for(connection, await connection.token(connection.deadline()))
                    if stream is not self:
                        subscription.watch_id, subscription.has_moved = None, True
                        subscription.stream = stream
                        stream.order(subscription)
                        subscription._on_news()
        for subscription in self._moving:
            if subscription.stream is self:
                subscription.give_up()
        self._moving = []

    async def _serve(self) -> errors.EtcdError:
        """Sort responses, and check on the member while it is silent. Return why the stream ends."""
        balancer, heard_at = self._connection.balancer, self._opened_at
        while True:
            self._take_orders()
            self._refresh_progress()
            if end := self._check_creations():
                return end
            self._send()
            if self._moving:
                await self._move()
            # Whoever has opened the stream may be interrupted before it orders its watch.
            expects_first = not self._was_used and monotonic() - self._opened_at < IDLE_SECONDS
            if self._may_leave or not (self.size or expects_first):
                return MOVED
            self._connection._renew_refused_token(self.endpoint)
            seconds = min(balancer.watch_over(self.endpoint, heard_at), IDLE_SECONDS)
            if self.endpoint.watch_pause_seconds and (self._unsent or (self._deferred and not self._waiting)):
                seconds = self._pause.cap(seconds)
            if self._waiting and self._unanswered_progress and self._has_room_to_create():
                seconds = self._answer.cap(seconds)
            reply = await self._stream.receive(seconds)
            if reply is None:
                if max(self.endpoint.failed_at.values(), default=self._opened_at) > self._opened_at:
                    return self._failure(UNAVAILABLE, "the member has stopped serving")
                is_silent = monotonic() - heard_at >= balancer.step_seconds
                if is_silent and balancer.has_replaced(self.endpoint, self._channel):
                    return MOVED
            elif reply.message is None:
                return self._failure(reply.code, reply.text)
            else:
                heard_at, self.endpoint.has_answered = monotonic(), True
                response = remove_prefix(self._connection.config.namespace, WATCH, reply.message)
                self._sort(codec.WatchResponse(response))

    def _check_creations(self) -> errors.EtcdError | None:
        """Return why the stream must end, if its member passes the probes but creates no watch."""
        connection, now = self._connection, monotonic()
        if not self._creating or (self._unsent and self.endpoint.watch_pause_seconds):
            self._acknowledged_at = now
        waited_seconds = now - self._acknowledged_at
        if waited_seconds > connection.config.timeout + connection.config.dial_timeout:
            return self._failure(UNAVAILABLE, "the member has not created the watch in time")
        if waited_seconds > connection.balancer.step_seconds:
            if self.token == connection._held_token:
                return errors.Unavailable(f"{self.endpoint.url} does not answer the token", UNAVAILABLE)
            connection._suspect_token(self.endpoint, self.token)
        return None

    def _failure(self, code: int, text: str) -> errors.EtcdError:
        if code in (OK, UNIMPLEMENTED) or policy.is_transient(code, text):
            self._connection.balancer.leave(self.endpoint, text, self._channel)
        elif TOO_LARGE in text and self._creating:
            largest = max(self._creating.values(), key=lambda subscription: len(subscription.request))
            largest.end = errors.from_status(code, text)
            if not self._is_trial:  # the address now leads to a member with a lower limit
                self.endpoint.watch_request_bytes = 0
            return MOVED
        elif code != RESOURCE_EXHAUSTED or TOO_LARGE in text:
            return errors.from_status(code, text)
        elif rate := policy.allowed_rate(text):
            self.endpoint.watch_pause_seconds = 2 / rate
        return errors.Unavailable(f"{self.endpoint.url}: {self.endpoint.explain(text)}", UNAVAILABLE)

    def _take_orders(self) -> None:
        while self._orders:
            subscription = self._orders.popleft()
            if subscription.is_closed:
                self._deferred.pop(subscription, None)
                self._cancel(subscription)
            elif subscription.has_moved and self.endpoint.watch_pause_seconds and not subscription.is_awaited:
                self._deferred[subscription] = None
            else:
                self._waiting.append(subscription)
            self._was_used = True
        while self._hurried:
            self._stop_deferring(self._hurried.popleft())
        if self._deferred and not (self._waiting or self._unsent) and self._pause.passed():
            self._stop_deferring(next(iter(self._deferred)))

    def _stop_deferring(self, subscription: Subscription) -> None:
        if subscription in self._deferred:
            del self._deferred[subscription]
            self._waiting.append(subscription)

    def _has_room_to_create(self) -> bool:
        return len(self._creating) < (CREATIONS_MAX if self._takes_our_ids else 1)

    def _send(self) -> None:
        while self._waiting and self._has_room_to_create():
            if self._unanswered_progress and not self._answer.passed():
                break
            subscription = self._waiting.popleft()
            if self._unanswered_progress:
                self.takes_more = False
                self._moving += [subscription, *self._deferred]  # two busy streams would double the rate
                self._deferred = {}
            elif not subscription.is_closed:
                self._last_id += 1
                self._creating[self._last_id] = subscription
                request = subscription.request
                if subscription.has_moved:
                    request = codec.with_start_revision(request, subscription.resume_at)
                self._unsent.append(codec.with_watch_id(request, self._last_id))
        if self._wants_progress:
            self._wants_progress = False
            if not self._unanswered_progress:
                self._answer = Deadline(ANSWER_SECONDS)
            self._unanswered_progress += 1
            self._unsent.append(codec.PROGRESS_REQUEST)
        while self._unsent and self._pause.passed():
            self._pause = Deadline(self.endpoint.watch_pause_seconds)
            if not self._stream.send(self._unsent[0]):
                break
            self._unsent.popleft()

    def _sort(self, response: codec.WatchResponse) -> None:
        if response.created:
            self._acknowledge(response)
        elif response.watch_id == codec.EVERY_WATCH:
            self._share_progress(response)
        elif subscription := self._created.get(response.watch_id):
            if subscription.has_moved and response.compact_revision:  # the next revision may still be there
                self._dismiss(subscription)
                return
            subscription.heard_at = monotonic()
            subscription.put(response)
            # Go keeps a compacted watcher, and then reports no progress.
            if subscription.buffer.is_cut or response.canceled or response.compact_revision:
                self._cancel(subscription)

    def _acknowledge(self, response: codec.WatchResponse) -> None:
        is_ours = response.watch_id in self._creating
        self._takes_our_ids |= is_ours
        self._acknowledged_at = monotonic()
        # A refusal names no watch, and comes in the order of the requests.
        asked_id = response.watch_id if is_ours else next(iter(self._creating), 0)
        if subscription := self._creating.pop(asked_id, None):
            if not response.canceled:
                subscription.watch_id = response.watch_id
                self._created[response.watch_id] = subscription
            if self._is_trial and not response.canceled:
                self.endpoint.watch_request_bytes = max(
                    self.endpoint.watch_request_bytes, len(subscription.request)
                )
                self._dismiss(subscription)
                return
            if subscription.has_moved:
                self._take_in(subscription, response)
            else:
                subscription.put(response)
            if subscription.is_closed:
                self._cancel(subscription)

    def _take_in(self, subscription: Subscription, created: codec.WatchResponse) -> None:
        """Handle the answer to a move, which the reader never sees."""
        if created.canceled and self._connection.config.user and not subscription.was_refused:
            self._connection.discard_token(self.token)  # it may have expired
            self._moving.append(subscription)
        elif (
            created.canceled
            or created.cluster_id != subscription.cluster_id
            or created.revision < subscription.resume_at
        ):
            self._dismiss(subscription)
        else:
            self._wants_progress |= subscription.wants_progress
        subscription.was_refused = created.canceled

    def _share_progress(self, response: codec.WatchResponse) -> None:
        self._unanswered_progress -= 1
        if self._leaving and self._has_asked_to_leave:
            self._may_leave = not self._unanswered_progress or self._leaving.passed()
        for subscription in self._created.values():
            if subscription.wants_progress:
                subscription.wants_progress = False
                subscription.put(response)
            elif self._progress_is_safe:
                subscription.put(response, wake=False)

    def _cancel(self, subscription: Subscription) -> None:
        if subscription.stream is not self:  # it was closed during its move
            return
        watch_id, subscription.watch_id = subscription.watch_id, None
        if watch_id is not None:
            del self._created[watch_id]
            self._unsent.append(codec.watch_cancellation(watch_id))

    def _dismiss(self, subscription: Subscription) -> None:
        self._cancel(subscription)
        subscription.give_up()


_newest: WeakValueDictionary[object, WatchStream] = WeakValueDictionary()
_streams: WeakValueDictionary[int, WatchStream] = WeakValueDictionary()


def _stream_for(connection: Connection, token: str) -> WatchStream:
    """Return the stream for a new subscription. A race between threads costs one more stream."""
    endpoint, reactor = connection.balancer.current, runtime.current_reactor()
    key = (endpoint.channel(), token, reactor)
    stream = _newest.get(key)
    if stream is None or not stream.takes_more:
        streams = [each for reference in _streams.valuerefs() if (each := reference()) is not None]
        rivals = [each for each in streams if each.endpoint is endpoint and each.reactor is reactor]
        rivals = sorted(
            (each for each in rivals if each.end is None), key=lambda each: each.size, reverse=True
        )
        stream = _started(WatchStream(connection, token), key)
        for smallest in rivals[STREAMS_MAX - 1 :]:  # last, so that their watches find the new stream
            smallest.evict()
        for smallest in rivals[STREAMS_WITHOUT_PROGRESS_MAX - 1 :]:
            smallest.leave()
    return stream


def _started(stream: WatchStream, key: object = None) -> WatchStream:
    """Start a stream's pump. With a `key`, offer the stream to other watches."""
    try:
        if key is not None:
            _newest[key] = _streams[id(stream)] = stream
        runtime.spawn(stream.pump, "pyetcd-watches")
    except BaseException:  # no thread can start, or the caller is interrupted
        stream.takes_more, stream.end = False, MOVED
        for subscription in stream._orders.copy():
            subscription.give_up()
        raise
    return stream
