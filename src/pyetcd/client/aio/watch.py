"""A watch that resumes after failures, without losing or repeating an event.

The server sends all events of a revision in one message. The watch remembers the first revision that it has
not received, and starts each new stream there. It works only while its reader waits, and keeps all state in
attributes, so a timeout or a cancellation may interrupt it at any wait. A slow reader holds back its own
stream and no other.

While its keys are quiet, the watch asks for the server's progress. Otherwise its revision would age, and a
reconnect after a compaction would fail although no event was missed.
"""

from __future__ import annotations

from collections import deque
from time import monotonic
from typing import Literal, Self

from pyetcd.client import codec, errors, policy
from pyetcd.client.aio import runtime
from pyetcd.client.aio.connection import Connection
from pyetcd.client.arguments import to_choice, to_integer, to_wait
from pyetcd.client.log import logger
from pyetcd.client.results import Event
from pyetcd.net.dialing import Deadline
from pyetcd.proto import retries
from pyetcd.proto.errors import COMPACTED, OK, OUT_OF_RANGE, UNAVAILABLE

WATCH = "/etcdserverpb.Watch/Watch"
RANGE = policy.Rpc("KV/Range", repeatable=True)
STATUS = policy.Rpc(policy.STATUS, policy.RESPONDS, repeatable=True)
PROGRESS_SECONDS = 5.0
WAIT_SECONDS = 0.25


def reports_progress_in_order(version: str) -> bool:
    """Return whether requested progress is safe. On older servers it can overtake events."""
    release = tuple(int(part) for part in version.partition("-")[0].split(".") if part.isdecimal())
    return release >= (3, 5, 13) or (3, 4, 31) <= release < (3, 5)


class _Subscription:
    """One stream of a watch, to one member."""

    def __init__(self, connection: Connection, token: str, request: bytes) -> None:
        self._connection = connection
        self.token = token
        self.endpoint = connection.balancer.current
        self.stream = runtime.Stream(self.endpoint.channel(), WATCH, retries.metadata(token, has_leader=True))
        self.stream.send(request)
        self.endpoint.watch_streams[id(self)] = self.stream
        self.created = False
        self._opened_at = self._heard_at = self._asked_at = monotonic()
        self._look_at = self._opened_at + connection.balancer.step_seconds  # when to look at the member next
        self._may_ask_progress: bool | None = None

    async def receive(self, seconds: float) -> policy.Reply | None:
        """Return the next reply, or None after at most `seconds`. Check on the member while it is silent."""
        reply = await self.stream.receive(min(seconds, max(0.0, self._look_at - monotonic())))
        now, balancer = monotonic(), self._connection.balancer
        if reply is not None:
            self._heard_at = self._asked_at = now
            self._look_at = now + balancer.step_seconds
            return reply
        if max(self.endpoint.failed_at.values(), default=self._opened_at) > self._opened_at:
            return policy.failure("the member has stopped serving")
        self._look_at = now + balancer.watch_over(self.endpoint, self._heard_at)
        if self.created and now - self._asked_at >= PROGRESS_SECONDS:
            self._asked_at = now
            if self._may_ask_progress is None:
                runtime.spawn(self._check_version, "pyetcd-version")
            elif self._may_ask_progress:
                self.stream.send(codec.PROGRESS_REQUEST)
        return None

    async def _check_version(self) -> None:
        from pyetcd.proto import lite

        deadline = self._connection.deadline()
        reply = await self._connection.send(self.endpoint, STATUS, b"", self.token, deadline)
        if policy.is_healthy(reply):
            version = lite.decode("etcdserverpb.StatusResponse", reply[1] or b"").text("version")
            self._may_ask_progress = reports_progress_in_order(version)


class AsyncWatch(runtime.Startable):
    """An iterator over the changes of some keys, in revision order.

    It reconnects for as long as it takes, and ends only when it or its client is closed. If it cannot go on
    without a gap, it raises: `Compacted`, `PermissionDenied`, or `FutureRevision` if the cluster was restored
    to an earlier state.
    """

    def __init__(
        self,
        connection: Connection,
        span: tuple[bytes, bytes],
        start_revision: int = 0,
        previous: bool = False,
        only: Literal["put", "delete"] | None = None,
    ) -> None:
        self._connection = connection
        self._span = span
        self._previous = previous
        self._omit = None if only is None else to_choice(only, "only", ("delete", "put"))
        self._next_revision = to_integer(start_revision, "start_revision")
        self._cluster_revision = 0  # the highest that a member has reported; 0 until the watch has started
        self._events: deque[Event] = deque()
        self._subscription: _Subscription | None = None
        self._reading = runtime.Mutex()
        self._closed = False
        self._error: errors.EtcdError | None = None
        self._failures = 0
        self._problem = retries.TOO_LATE
        self._retry = Deadline(0)
        self._warning = Deadline()
        self._token_is_fresh = False
        super().__init__()

    @property
    def revision(self) -> int:
        """The revision up to which all events have been returned. A new watch can start at the next one."""
        return max(0, (self._events[0].revision if self._events else self._next_revision) - 1)

    @property
    def connected(self) -> bool:
        """Whether a member was serving the watch when it was last read."""
        subscription = self._subscription
        return subscription is not None and subscription.created

    @property
    def closed(self) -> bool:
        return self._closed

    def request_progress(self) -> None:
        """Ask the server to bring `revision` up to date. The reply is handled when the watch is next read.

        Before etcd 3.4.31 and 3.5.13 the reply can overtake events, and a reconnect would then skip them.
        """
        if (subscription := self._subscription) is not None and subscription.created:
            subscription.stream.send(codec.PROGRESS_REQUEST)

    async def next(self, timeout: float | None = None) -> Event | None:
        """Return the next event, or None after `timeout` seconds or once the watch is closed."""
        events = await self._take(timeout, 1)
        return events[0] if events else None

    async def batch(self, timeout: float | None = None) -> list[Event]:
        """Like `next`, but return all events that arrived together. A batch never splits a revision."""
        return await self._take(timeout, None)

    async def close(self) -> None:
        """End the watch. This also wakes a reader that is waiting for an event."""
        self._closed = True
        self._unsubscribe()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        event = await self.next()
        if event is None:
            raise StopAsyncIteration
        return event

    async def __aenter__(self) -> Self:
        return await self._start()

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    async def _start(self) -> Self:
        if self._cluster_revision or self._closed:
            return self
        self._connection.adopt(self)
        deadline = self._connection.deadline()
        while not (self._cluster_revision or self._closed):
            if deadline.passed():
                self._unsubscribe()
                raise errors.Unavailable(f"etcd is unavailable: {self._problem}", UNAVAILABLE)
            await self._advance(deadline)
        return self

    async def _take(self, timeout: float | None, count: int | None) -> list[Event]:
        deadline, reading = Deadline(to_wait(timeout)), self._reading
        if not await reading.acquire(deadline.left()):
            return []
        try:
            await self._start()
            while not (self._events or self._closed):
                if not await self._advance(deadline) and deadline.passed():
                    return []
            return [] if self._closed else [self._events.popleft() for _ in range(count or len(self._events))]
        finally:
            reading.release()

    async def _advance(self, deadline: Deadline) -> bool:
        """Take one step towards the next event. Return whether a message has arrived."""
        if self._error is not None:
            raise self._error
        try:
            subscription = self._subscription or await self._subscribe(deadline)
            reply = await subscription.receive(deadline.cap(WAIT_SECONDS)) if subscription else None
            if self._closed:
                self._unsubscribe()
            elif subscription is not None and reply is not None:
                await self._handle(subscription, reply)
                return reply[1] is not None
        except errors.Unavailable as error:
            self._back_off(error.message)
        except errors.EtcdError as error:
            self._unsubscribe()
            if not self._closed:
                self._error = error
                raise
        except BaseException as error:
            if not runtime.is_cancellation(error):
                self._unsubscribe()  # a signal handler may have raised while a message was being handled
            raise
        return False

    async def _subscribe(self, deadline: Deadline) -> _Subscription | None:
        if pause := self._retry.left():
            await runtime.sleep(deadline.cap(pause))
            return None
        self._connection.check_open()
        token = await self._connection.token(self._connection.deadline())
        request = codec.watch_request(*self._span, self._next_revision, self._omit, self._previous)
        self._subscription = _Subscription(self._connection, token, request)
        return self._subscription

    def _unsubscribe(self) -> None:
        subscription, self._subscription = self._subscription, None
        if subscription is not None:
            subscription.stream.close()

    def _back_off(self, problem: str) -> None:
        self._unsubscribe()
        if not self._failures:
            self._warning = self._connection.deadline()
        elif self._warning.passed():
            self._warning = Deadline()
            logger().warning("the watch of %r is still reconnecting: %s", self._span[0], problem)
        self._failures += 1
        self._problem, self._token_is_fresh = problem, False
        self._retry = Deadline(policy.backoff(self._failures, len(self._connection.balancer.endpoints)))

    async def _handle(self, subscription: _Subscription, reply: policy.Reply) -> None:
        _, message, code, text, _ = reply
        if message is None:
            self._ended(subscription, errors.from_status(code, text))
            return
        response = codec.WatchResponse(message)
        if oldest := response.compact_revision:
            cause = f"the watch needs revision {self._next_revision}, but can only go on from {oldest}"
            raise errors.Compacted(f"{COMPACTED.message}: {cause}", revision=oldest)
        if response.canceled:
            self._ended(subscription, errors.from_cancel_reason(response.cancel_reason))
            return
        if response.created:
            if response.revision < self._cluster_revision:
                await self._check_for_restore()
            subscription.created, self._failures, self._token_is_fresh = True, 0, False
            self._next_revision = self._next_revision or response.revision + 1
        elif response.events:
            self._next_revision = response.events[-1].revision + 1
            self._events += response.events
        else:
            self._next_revision = max(self._next_revision, response.revision + 1)
        self._cluster_revision = max(self._cluster_revision, response.revision, 1)

    def _ended(self, subscription: _Subscription, error: errors.EtcdError) -> None:
        """Prepare a new stream, or raise `error` if that would fail too."""
        connection = self._connection
        if error.code == OK or policy.is_transient(error.code, error.message):
            connection.balancer.leave(subscription.endpoint, error.message)
            self._back_off(f"{subscription.endpoint.url}: {error}")
        elif connection.refresh_credentials(subscription.token, error.message):
            self._back_off(error.message)
        elif connection.config.user and not self._token_is_fresh:
            # Older servers report an expired token as "permission denied".
            connection.discard_token(subscription.token)
            self._token_is_fresh = True
            self._unsubscribe()
        else:
            raise error

    async def _check_for_restore(self) -> None:
        """Raise if the whole cluster, not just one lagging member, is behind what the watch has seen."""
        connection = self._connection
        try:
            response = await connection.call(RANGE, codec.span(self._span[0], b""), connection.deadline())
        except BaseException:
            self._unsubscribe()  # the next stream repeats the check
            raise
        revision = codec.range_result(response).revision
        if revision < self._cluster_revision:
            cause = f"the cluster went back from revision {self._cluster_revision} to {revision}"
            raise errors.FutureRevision(f"{cause}: it was restored or replaced", OUT_OF_RANGE)

    def _abandon(self) -> None:
        self._closed = True

    async def _shut_down(self, deadline: Deadline) -> None:
        await self.close()

    def _after_fork(self) -> None:
        self._subscription, self._reading = None, runtime.Mutex()
