"""A watch that resumes after failures, without losing or repeating an event.

The server sends all events of a revision in one message. The watch remembers the first revision that it has
not received, and starts each new subscription there. It works only while its reader waits, and keeps all
state in attributes, so a timeout or a cancellation may interrupt it at any wait.

While its keys are quiet, its stream asks for the server's progress, which keeps that revision recent. A
server reports no progress on a stream where any watch starts in the future. So such a watch subscribes from
now on, and drops the early events.
"""

from __future__ import annotations

from collections import deque
from time import monotonic
from typing import Literal, NoReturn, Self

from pyetcd.client import causes, codec, errors, forks, policy
from pyetcd.client.aio import runtime
from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.owned import Finally, Owned, drops_on_error
from pyetcd.client.aio.turns import Turn
from pyetcd.client.aio.watch_stream import MOVED, Subscription
from pyetcd.client.arguments import to_choice, to_integer, to_wait
from pyetcd.client.deadlines import CancellableDeadline
from pyetcd.client.log import logger
from pyetcd.client.results import Event
from pyetcd.net.dialing import Deadline
from pyetcd.proto import namespace, retries
from pyetcd.proto.errors import COMPACTED, OUT_OF_RANGE, UNAVAILABLE

RANGE = policy.Rpc("KV/Range", repeatable=True)
WAIT_SECONDS = 5.0  # long, because thousands of readers may wait
COMPACTED_SECONDS = 1.0  # how long after creating a watch a server may take to report it as compacted


class AsyncWatch(Owned):
    """An iterator over the changes of some keys, in revision order.

    It reconnects for as long as it takes, and ends only when it or its client is closed. If it cannot go on
    without a gap, it raises: `Compacted`, `PermissionDenied`, `FutureRevision` if the cluster was restored
    to an earlier state, or `ClusterChanged`.
    """

    _subscription: Subscription | None = None

    def __init__(
        self,
        connection: Connection,
        span: tuple[bytes, bytes],
        start_revision: int,
        previous: bool = False,
        only: Literal["put", "delete"] | None = None,
    ) -> None:
        self._connection = connection
        self._span = span
        self._previous = previous
        self._omit = None if only is None else to_choice(only, "only", ("delete", "put"))
        self._next_revision = to_integer(start_revision, "start_revision")
        self._cluster_revision = 0  # the highest that a member has reported; 0 until the watch has started
        self._cluster_id = 0
        self._events: deque[Event] = deque()
        self._first_revision = 0  # earlier events are dropped: too early, or repeated after a move
        self._is_from_now = self._is_served = False
        self._readers: list[Turn] = []
        self._closed = False
        self._error: errors.EtcdError | None = None
        self._failures = 0
        self._problem = retries.TOO_LATE
        self._retry = Deadline(0)
        self._warning = Deadline()
        self._token_is_fresh = False
        super().__init__()

    def __del__(self) -> None:
        if self._subscription is not None:
            self._subscription.close(wake=False)
            self._subscription = None  # a generator that is collected with it may still read on

    def __reduce__(self) -> NoReturn:
        raise TypeError("cannot pickle a watch: pass the client and the watch's revision")

    @property
    def revision(self) -> int:
        """The revision up to which all events have been returned. A new watch can start at the next one."""
        return max(0, (self._events[0].revision if self._events else self._next_revision) - 1)

    @property
    def connected(self) -> bool:
        """Whether a member was serving the watch when it was last read."""
        forks.notice()
        return self._is_served and self._subscription is not None

    @property
    def closed(self) -> bool:
        """Whether the watch or its client has been closed."""
        return self._closed

    def request_progress(self) -> None:
        """Ask the server to bring `revision` up to date. The reply is handled when the watch is next read.

        Before etcd 3.4.31 and 3.5.13 the reply can overtake events, and a reconnect would then skip them.
        """
        if self.connected and (subscription := self._subscription) is not None:
            subscription.request_progress()

    async def next(self, timeout: float | None = None) -> Event | None:
        """Return the next event, or None after `timeout` seconds or once the watch is closed."""
        events = await self._take(timeout, 1)
        return events[0] if events else None

    async def batch(self, timeout: float | None = None) -> list[Event]:
        """Like `next`, but return all events that arrived together. A batch never splits a revision."""
        return await self._take(timeout, None)

    @drops_on_error
    async def close(self) -> None:
        """End the watch. This also wakes a reader that is waiting for an event."""
        self._close()

    def _close(self) -> None:
        forks.notice()
        self._note_use()
        self._closed = True
        self._unsubscribe()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        event = await self.next()
        if event is None:
            raise StopAsyncIteration
        return event

    async def _leave_block(self, *, has_raised: bool) -> None:
        await self.close()

    def _drop(self) -> None:
        forks.notice()
        if self._cluster_revision:  # otherwise its start can be tried again
            self._closed = True
        self._unsubscribe()

    async def _start(self) -> Self:
        return self if self._cluster_revision else await self._open()

    @drops_on_error
    async def _open(self) -> Self:
        await self._wait_until_created()
        return self

    async def _wait_until_created(self) -> None:
        self._note_use()
        if self._cluster_revision or self._closed:
            return
        self._connection.adopt(self)
        deadline = self._start_deadline()
        while not (self._cluster_revision or self._closed):
            if deadline.passed():
                self._unsubscribe()
                raise errors.Unavailable(f"etcd is unavailable: {self._problem}", UNAVAILABLE)
            await self._advance(deadline)

    def _start_deadline(self) -> Deadline:
        return self._connection.deadline()

    async def _take(self, timeout: float | None, count: int | None) -> list[Event]:
        forks.notice()
        deadline, turn = Deadline(to_wait(timeout)), Turn(self._readers)
        with Finally(turn.leave):
            if not await turn.wait(deadline):
                return []
            await self._wait_until_created()
            while not (self._events or self._closed):
                if not await self._advance(deadline) and deadline.passed():
                    return []
            return [] if self._closed else [self._events.popleft() for _ in range(count or len(self._events))]

    async def _advance(self, deadline: Deadline) -> bool:
        """Take one step towards the next event. Return whether a message has arrived."""
        if self._error is not None:
            raise self._error
        try:
            subscription = self._subscription or await self._subscribe(deadline)
            if subscription is not None and not self._closed:
                news = await subscription.receive(deadline.cap(WAIT_SECONDS))
                if not self._closed:
                    return await self._handle(subscription, news)
            self._unsubscribe()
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

    async def _subscribe(self, deadline: Deadline) -> Subscription | None:
        if pause := self._retry.left():
            await runtime.sleep(deadline.cap(pause))
            return None
        self._connection.check_open()
        self._connection.follow_members()
        return self._replace_subscription(await self._connection.token(self._call_deadline()))

    def _call_deadline(self) -> Deadline:
        return CancellableDeadline(self._connection.config.timeout, lambda: self._closed)

    def _replace_subscription(self, token: str, *, from_now: bool = False) -> Subscription:
        start = 0 if from_now else self._next_revision
        request = codec.watch_request(*self._span, start, self._omit, self._previous)
        request = namespace.add_prefix(self._connection.config.namespace, namespace.WATCH, request)
        former = self._subscription

        def close_former() -> None:
            if former is not None:
                former.close()

        subscription = Subscription(self._connection, token, request, start)
        with Finally(close_former):  # last, so that the stream stays open
            self._subscription, self._is_served = subscription, False
            self._first_revision, self._is_from_now = self._next_revision, from_now
            self._join(subscription)
        return subscription

    def _join(self, subscription: Subscription) -> None:
        subscription.stream.order(subscription)

    def _unsubscribe(self) -> None:
        if (subscription := self._subscription) is not None:
            subscription.close()
            if self._subscription is subscription:  # closing it has woken the reader
                self._subscription = None

    def _back_off(self, problem: str, seconds_ago: float = 0.0) -> None:
        """Pause from the moment of the failure, or a reader of many watches would pause for each in turn."""
        self._unsubscribe()
        if not self._failures:
            self._warning = self._connection.deadline()
        elif self._warning.passed():
            self._warning = Deadline()
            logger().warning("the watch of %r is still reconnecting: %s", self._span[0], problem)
        self._failures += 1
        self._problem, self._token_is_fresh = problem, False
        pause = policy.backoff(self._failures, len(self._connection.balancer.endpoints))
        self._retry = Deadline(pause - seconds_ago)

    async def _handle(
        self, subscription: Subscription, news: codec.WatchResponse | errors.EtcdError | None
    ) -> bool:
        if news is None:
            return False
        if isinstance(news, errors.EtcdError):
            self._ended(subscription, news)
        elif oldest := news.compact_revision:
            raise self._compacted(oldest)
        elif news.canceled:
            self._ended(subscription, errors.from_cancel_reason(news.cancel_reason))
        elif news.created:
            await self._begin(subscription, news)
        else:
            self._record(news)
        return isinstance(news, codec.WatchResponse)

    async def _begin(self, subscription: Subscription, created: codec.WatchResponse) -> None:
        try:
            if self._cluster_id and created.cluster_id not in (0, self._cluster_id):  # a proxy may send 0
                raise await self._other_cluster(subscription, created)
            if created.revision < self._cluster_revision:
                await self._check_for_restore()
        except BaseException:
            self._unsubscribe()  # the next subscription repeats the checks
            raise
        self._cluster_id = self._cluster_id or created.cluster_id
        starts_in_future = 0 < created.revision < self._next_revision
        if starts_in_future != self._is_from_now:
            self._replace_subscription(subscription.stream.token, from_now=starts_in_future)
            return
        self._is_served, self._failures, self._token_is_fresh = True, 0, False
        self._first_revision = self._next_revision = self._next_revision or created.revision + 1
        self._cluster_revision = max(self._cluster_revision, created.revision, 1)

    def _record(self, response: codec.WatchResponse) -> None:
        events = response.events
        if not events:
            self._next_revision = max(self._next_revision, response.revision + 1)
        elif events[-1].revision >= self._first_revision:
            if events[0].revision < self._first_revision:
                events = [event for event in events if event.revision >= self._first_revision]
            self._first_revision = self._next_revision = events[-1].revision + 1
            self._events += events
        self._cluster_revision = max(self._cluster_revision, response.revision)

    def _compacted(self, oldest: int) -> errors.Compacted:
        cause = f"the watch needs revision {self._next_revision}, but can only go on from {oldest}"
        return errors.Compacted(f"{COMPACTED.message}: {cause}", revision=oldest)

    async def _other_cluster(
        self, subscription: Subscription, created: codec.WatchResponse
    ) -> errors.EtcdError:
        """Return the error to raise. A restore with `--mark-compacted` asks watches to list again."""
        deadline, news = Deadline(COMPACTED_SECONDS), None
        while news is None and created.revision > self._next_revision and not deadline.passed():
            news = await subscription.receive(deadline.cap(WAIT_SECONDS))
        if isinstance(news, codec.WatchResponse) and news.compact_revision:
            return self._compacted(news.compact_revision)
        url, ids = subscription.stream.endpoint.url, f"{created.cluster_id:x}, not {self._cluster_id:x}"
        cause = f"{url} now serves cluster {ids}: it was restored or replaced, or the endpoints mix clusters"
        return errors.ClusterChanged(cause, OUT_OF_RANGE)

    def _ended(self, subscription: Subscription, error: errors.EtcdError) -> None:
        """Prepare a new subscription, or raise `error` if that would fail too."""
        connection, stream, token = self._connection, subscription.stream, subscription.stream.token
        if error is MOVED:
            self._unsubscribe()
        elif policy.is_transient(error.code, error.message) or connection.refresh_credentials(
            token, error.message
        ):
            self._back_off(error.message, monotonic() - stream.ended_at if error is stream.end else 0.0)
        elif connection.config.user and not self._token_is_fresh:
            # Older servers report an expired token as "permission denied".
            connection.discard_token(token)
            self._token_is_fresh = True
            self._unsubscribe()
        else:
            own = errors.from_status(error.code, error.message)  # a stream's watches all get `error`
            raise causes.of_refusal(own, connection.config, "Watch", subscription.request)

    async def _check_for_restore(self) -> None:
        """Raise if the whole cluster, not just one lagging member, is behind what the watch has seen."""
        response = await self._connection.call(RANGE, codec.span(self._span[0], b""), self._call_deadline())
        revision = codec.range_result(response).revision
        if revision < self._cluster_revision:
            cause = f"the cluster went back from revision {self._cluster_revision} to {revision}"
            raise errors.FutureRevision(f"{cause}: it was restored or replaced", OUT_OF_RANGE)

    def _abandon(self) -> None:
        self._closed = True

    async def _shut_down(self, deadline: Deadline) -> None:
        await self.close()

    def _after_fork(self) -> None:
        self._subscription, self._readers = None, []
