"""The proxy's Watch service: serves the watchers on client streams from shared broadcasts.

Rules:

* The proxy checks a client's permission first, by counting the range with the client's token. Later requests
  on the same stream wait for that check.
* Each stream numbers its watchers from 0 and ignores requested IDs, as etcd's proxy does.
* A watcher whose stream is full is paused: it leaves its broadcast, and subscribes again at the same event
  when the client has caught up. So the backlog stays in the cluster, and no upstream stream ever waits.
* A stream that the proxy cannot serve ends with Unavailable, after which clients resume their watches.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from pyetcd._native import Meta
from pyetcd.base import logs
from pyetcd.proto.errors import CANCELED_CODE, COMPACTED, NO_LEADER, UNAVAILABLE, EtcdError
from pyetcd.proto.rpc_pb2 import RangeRequest, RangeResponse, ResponseHeader, WatchCreateRequest, WatchRequest
from pyetcd.server.port.dispatch import Outbox
from pyetcd.server.proxy.broadcasts import BroadcastsByRange
from pyetcd.server.proxy.calls import CallContext, Handle, Kv
from pyetcd.server.proxy.kv import RANGE
from pyetcd.server.proxy.leadership import LeaderWatch, wants_leader
from pyetcd.server.proxy.upstream import status_text
from pyetcd.server.proxy.watch_news import NO_WATCH_ID, News, encoded_header, filters_of, message

UNSENT_BYTES_MAX: Final = 16 << 20  # a stream with more is full, until its client has read nearly all
WAITING_MAX: Final = 10_000  # queued requests per stream
_UNREAD_REPLIES_MAX: Final = 100_000  # to create and cancel requests, on a full stream
EMPTY_HEADER: Final = b"\x0a\x00"
SLOW: Final = "failed to put a watch response on the watcher's proxy stream channel,err is timeout"

_log = logs.get("proxy")


class ProxyWatcher:
    """One watcher of a client."""

    def __init__(
        self, stream: WatchStream, number: int, request: WatchCreateRequest, header: ResponseHeader
    ) -> None:
        """`header` is the cluster's at the time of the request. It shows a resuming client a restore."""
        self._stream = stream
        self._first_header = header
        self.number = number
        self.span = (request.key, request.range_end)
        self.next_revision = request.start_revision
        self._progress = request.progress_notify
        self._previous = request.prev_kv
        self._filters = filters_of(request)
        self._is_created = False
        self.last_header = EMPTY_HEADER

    def tell(self, news: News) -> None:
        if news.created and news.canceled and self._is_created:
            # The token has ended, or the cluster was restored. Only the client can deal with either.
            self._stream.end(UNAVAILABLE, f"grpc-proxy: the watch must be opened again: {news.reason}")
            return
        if news.is_progress:
            self._stream.mark_served(self)
            if self._stream.is_full or not self._progress:
                return
        if news.events and self.next_revision > news.revision:
            return
        if self.next_revision == 0:
            self.next_revision = news.revision + 1
        events = b""
        if news.last_revision >= self.next_revision:
            events = news.form(self._previous, self._filters, self.next_revision)
            if events and self._stream.is_full:
                # The revisions since its last event may be compacted, although it has missed nothing.
                self.next_revision = max(self.next_revision, news.events[0].kv.mod_revision)
                self._stream.pause(self, len(events))
                return
            self.next_revision = news.last_revision + 1
        if not (events or news.is_progress or news.created or news.canceled or news.compact_revision):
            return
        if news.created and self._is_created and not news.canceled:
            return
        self.last_header = news.header
        self._is_created = self._is_created or news.created
        self._stream.send(
            message(
                news.header,
                self.number,
                created=news.created,
                canceled=news.canceled,
                compact_revision=news.compact_revision,
                reason=news.reason,
                events=events,
            )
        )
        if news.canceled:
            self._stream.forget(self)
        elif events:
            self._stream.mark_served(self)

    def tell_created(self) -> None:
        if self._is_created:
            return
        self._is_created = True
        self._stream.send(message(encoded_header(self._first_header), self.number, created=True))

    def end(self, reason: str) -> None:
        created = not self._is_created
        self._stream.send(
            message(self.last_header, self.number, created=created, canceled=True, reason=reason)
        )
        self._stream.forget(self)


class WatchStream:
    """A client's stream."""

    def __init__(self, service: WatchService, call: int, token: str) -> None:
        self._service = service
        self._call = call
        self._token = token
        self._watchers: dict[int, ProxyWatcher] = {}
        self._next = 0
        self._waiting: deque[WatchRequest] = deque()
        self._asking: Handle | None = None
        self.is_full = False
        self._unread_replies = 0
        # The bytes that each paused watcher could not send. It keeps its position until it has sent them.
        self._paused: dict[ProxyWatcher, int] = {}
        self._resuming: set[ProxyWatcher] = set()  # those of them that have subscribed again

    def on_message(self, payload: bytes) -> None:
        request = WatchRequest.FromString(payload)
        if self._asking is None:
            self._take(request)
        elif len(self._waiting) < WAITING_MAX:
            self._waiting.append(request)
        else:
            raise EtcdError(UNAVAILABLE, "grpc-proxy: too many requests on a watch stream")

    def on_half_close(self) -> None:
        """End the stream, as etcd's proxy does. etcd's server would keep sending events."""
        self.on_cancel()
        self._service.finish(self._call, CANCELED_CODE, "context canceled")

    def on_cancel(self) -> None:
        self._waiting.clear()
        if self._asking is not None:
            self._asking.cancel()
        for watcher in self._watchers.values():
            self._service.ranges.remove(watcher)
        self._watchers.clear()
        self._paused.clear()
        self._service.closed(self)

    def on_writable(self) -> None:
        self.is_full = False
        self._unread_replies = 0
        self._resume()

    def send(self, parts: list[bytes]) -> None:
        if self.is_full:
            self._unread_replies += 1
            if self._unread_replies == _UNREAD_REPLIES_MAX:
                _log.error(SLOW)
                self._service.loop_soon(self.cut_off)
        if self._service.send(self._call, parts) > UNSENT_BYTES_MAX:
            self.is_full = True

    def pause(self, watcher: ProxyWatcher, size: int) -> None:
        """Unsubscribe a watcher until the stream has room for its next `size` bytes."""
        self._service.ranges.remove(watcher)
        self._paused[watcher] = size
        self._resuming.discard(watcher)

    def mark_served(self, watcher: ProxyWatcher) -> None:
        """Take a watcher out of the queue of paused ones, if it is there, and let the next ones resume."""
        if watcher in self._paused:
            del self._paused[watcher]
            self._resuming.discard(watcher)
            if not self._resuming:
                self._service.loop_soon(self._resume)

    def _resume(self) -> None:
        """Subscribe as many paused watchers as will fill the stream. More would read history in vain."""
        room = 0 if self.is_full else UNSENT_BYTES_MAX
        for watcher, size in self._paused.items():
            if room <= 0:
                break
            room -= size
            if watcher not in self._resuming:
                self._resuming.add(watcher)
                self._service.ranges.add(watcher, watcher.span, self._token, is_slow=True)

    def cut_off(self) -> None:
        """End the stream of a client that keeps sending requests, and reads none of the replies."""
        self.end(UNAVAILABLE, "grpc-proxy: watch responses are not read")

    def end(self, code: int, text: str) -> None:
        self.on_cancel()
        self._service.finish(self._call, code, text)

    def forget(self, watcher: ProxyWatcher) -> None:
        """Forget a watcher whose cancellation has been sent."""
        self._watchers.pop(watcher.number, None)
        self.mark_served(watcher)

    def _take(self, request: WatchRequest) -> None:
        kind = request.WhichOneof("request_union")
        if kind == "create_request":
            self._create(request.create_request)
        elif kind == "cancel_request":
            self._cancel(request.cancel_request.watch_id)
        else:
            _log.error("not supported request type by gRPC proxy", {"request": str(request).strip()})

    def _create(self, request: WatchCreateRequest) -> None:
        if request.start_revision < 0:
            self._refuse(COMPACTED.message)
            return
        ended = False

        def answered(answer: bytes | None, code: int, text: str) -> None:
            nonlocal ended
            ended = True
            self._asking = None
            if answer is None:
                self._refuse(status_text(code, text))
            else:
                self._begin(request, RangeResponse.FromString(answer).header)
            if not ended_at_once:
                self._go_on()

        ended_at_once = True
        key, end = (request.key, request.range_end) if request.key else (b"\0", b"\0")
        count = RangeRequest(key=key, range_end=end, serializable=True, count_only=True, limit=1)
        handle = self._service.kv.begin(RANGE, count.SerializeToString(), CallContext(self._token), answered)
        ended_at_once = False
        if not ended:
            self._asking = handle

    def _go_on(self) -> None:
        while self._waiting and self._asking is None:
            self._take(self._waiting.popleft())

    def _begin(self, request: WatchCreateRequest, header: ResponseHeader) -> None:
        key, end = request.key, request.range_end
        if end and end != b"\0" and end <= key:
            self._refuse("")
            return
        watcher = self._watchers[self._next] = ProxyWatcher(self, self._next, request, header)
        self._next += 1
        is_behind = 0 < request.start_revision <= header.revision
        self._service.ranges.add(watcher, watcher.span, self._token, is_behind=is_behind)
        _log.debug("create watcher", {"key": key, "end": end, "watcherId": self._next})

    def _refuse(self, reason: str) -> None:
        self.send(message(EMPTY_HEADER, NO_WATCH_ID, created=True, canceled=True, reason=reason))

    def _cancel(self, number: int) -> None:
        watcher = self._watchers.get(number)
        if watcher is not None:
            self.forget(watcher)
            self._service.ranges.remove(watcher)
            self.send(message(watcher.last_header, number, canceled=True))
        _log.debug("cancel watcher", {"watcherId": number})


class WatchService:
    """Opens the clients' watch streams and holds the state that they share."""

    def __init__(
        self,
        ranges: BroadcastsByRange,
        kv: Kv,
        outbox: Outbox,
        leadership: LeaderWatch,
        loop_soon: Callable[[Callable[[], None]], object],
    ) -> None:
        self.ranges = ranges
        self.kv = kv
        self.finish = outbox.finish
        self.loop_soon = loop_soon
        self._outbox = outbox
        self._leadership = leadership

    def open(self, call: int, meta: Meta) -> WatchStream:
        stream = WatchStream(self, call, meta.token or "")
        if wants_leader(meta):
            if not self._leadership.has_leader:
                raise NO_LEADER
            self._leadership.streams.add(stream)
        return stream

    def send(self, call: int, parts: list[bytes]) -> int:
        return self._outbox.server.send_many([(call, parts)])[0]

    def closed(self, stream: WatchStream) -> None:
        self._leadership.streams.discard(stream)
