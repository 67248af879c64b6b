"""Lets watchers of the same token and range share one watch on the cluster.

A broadcast is one such upstream watch with its receivers. A new watcher joins a broadcast that has not passed
its start revision, or else gets a new one. A broadcast that catches up with another hands its receivers over
and ends. A popular broadcast does not, because moving many receivers costs more than it saves.

These are etcd's rules (server/proxy/grpcproxy/watch_broadcast*.go), with three differences:

* etcd shares a watch among all users. The cluster could then end it for none of them, or only for all.
* etcd takes a broadcast's position from the header revision, which runs ahead of the events while a watch
  catches up. We take it from the events.
* Receivers are never handed back to a broadcast that replays history. If it does so for a slow client, new
  watchers that are ahead of it stay away too.

A replay has an upstream stream of its own. On a shared one, other events would wait behind the history, even
after the watch is cancelled.

Receivers do not notice that a watch is reopened, unless the cluster has been restored or replaced meanwhile.
Then the broadcast ends, and each client learns of that when it resumes, as it would without the proxy.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol

from pyetcd.proto.namespace import prefixed_span
from pyetcd.proto.rpc_pb2 import (
    RangeRequest,
    RangeResponse,
    ResponseHeader,
    WatchCreateRequest,
    WatchResponse,
)
from pyetcd.server.proxy.cache import Span
from pyetcd.server.proxy.calls import CallContext, Kv
from pyetcd.server.proxy.kv import RANGE
from pyetcd.server.proxy.watch_line import WatchLine
from pyetcd.server.proxy.watch_news import News

POPULAR: Final = 5  # a broadcast with at least this many receivers does not hand them over
# Further replays share a stream, because a member may limit their number. Half are reserved for slow clients.
_SEPARATE_MAX: Final = 16
_RESTORED: Final = "the cluster may have been restored or replaced"


class Receiver(Protocol):
    """A consumer of a broadcast. `next_revision` is the first revision it has not seen, or 0 for "now"."""

    next_revision: int

    def tell(self, news: News) -> None: ...

    def tell_created(self) -> None:
        """Confirm that the receiver has joined an existing watch, starting at its own revision."""

    def end(self, reason: str) -> None:
        """Report that the watch has ended for good."""


class Broadcast:
    """One upstream watch and its receivers."""

    def __init__(
        self, ranges: BroadcastsByRange, span: Span, token: str, line: WatchLine, next_revision: int
    ) -> None:
        self._ranges = ranges
        self.topic = token, span
        self.span = span
        self.line = line
        self.next_revision = next_revision
        self.responses = 0
        self.receivers: dict[Receiver, None] = {}
        self.number = 0
        self.is_slow = False  # it was opened for a receiver that had fallen behind
        self._created_at = 0  # the cluster's revision
        self._cluster_id = 0
        self._highest_revision = 0  # in any header

    def creation(self) -> WatchCreateRequest:
        key, end = self._ranges.within(self.span)
        return WatchCreateRequest(
            key=key,
            range_end=end,
            start_revision=self.next_revision,
            progress_notify=True,
            prev_kv=True,
        )

    def on_response(self, response: WatchResponse) -> None:
        if response.created and self.responses and not response.canceled:
            self._end_if_restored(response.header)
            return
        news = News(response, self._ranges.namespace)
        self._highest_revision = max(self._highest_revision, news.revision)
        if news.created:
            self._cluster_id = response.header.cluster_id
            self._created_at = news.revision
        if news.last_revision:
            self.next_revision = news.last_revision + 1
        elif self.next_revision == 0 or news.is_progress:
            self.next_revision = news.revision + 1
        self.responses += 1
        if news.events:
            self._ranges.seen(news)
        for receiver in list(self.receivers):
            receiver.tell(news)
        if self.receivers:
            self._ranges.events_shared += len(self.receivers) - 1
        if news.canceled:
            self._ranges.gone(self)
        else:
            self._ranges.coalesce(self)
            if self._is_live:
                self._ranges.share_line(self)

    def _end_if_restored(self, reopened: ResponseHeader) -> None:
        """End a reopened watch if its cluster is another one, or has gone back to an earlier revision."""
        seen = self._highest_revision

        def answered(answer: bytes | None, code: int, text: str) -> None:
            if answer is None or RangeResponse.FromString(answer).header.revision < seen:
                self._cancel(_RESTORED)

        if self._cluster_id and reopened.cluster_id not in (0, self._cluster_id):  # another proxy may send 0
            self._cancel(_RESTORED)
        elif reopened.revision < seen:  # only a linearizable read tells this from a member that lags
            token, (key, _) = self.topic
            count = RangeRequest(key=key or b"\0", count_only=True)
            self._ranges.kv.begin(RANGE, count.SerializeToString(), CallContext(token), answered)

    def _cancel(self, reason: str) -> None:
        """Act as if the cluster had refused to reopen the watch."""
        if self.receivers:
            self.on_response(WatchResponse(created=True, canceled=True, cancel_reason=reason))

    def lost(self, reason: str) -> None:
        for receiver in list(self.receivers):
            receiver.end(reason)
        self._ranges.gone(self)

    def takes(self, receiver: Receiver) -> bool:
        """Return whether the receiver can join without missing an event.

        A broadcast that does not know its revision yet takes only receivers that also start "now".
        """
        if self.next_revision > receiver.next_revision:
            return False
        if self.is_slow and self.would_delay(receiver.next_revision):
            return False
        return self.next_revision != 0 or receiver.next_revision == 0

    def would_delay(self, revision: int) -> bool:
        """Return whether the broadcast may have history to replay before it reaches `revision`."""
        return not self._is_live and self.next_revision < revision

    @property
    def _is_live(self) -> bool:
        return self.responses > 0 and self.next_revision > self._created_at


class BroadcastsByRange:
    """All broadcasts, by token and range. `seen` is called for each response that has events."""

    def __init__(
        self, open_line: Callable[[str], WatchLine], kv: Kv, namespace: bytes, seen: Callable[[News], None]
    ) -> None:
        self.kv = kv
        self._open_line = open_line
        self.namespace = namespace
        self.seen = seen
        self._broadcasts: dict[tuple[str, Span], list[Broadcast]] = {}
        self._of: dict[Receiver, Broadcast] = {}
        self._separate: dict[Broadcast, str] = {}  # those with a line of their own, and their tokens
        self.events_shared = 0

    @property
    def watchers_shared(self) -> int:
        """The number of watchers that need no upstream watch of their own."""
        return len(self._of) - sum(map(len, self._broadcasts.values()))

    def within(self, span: Span) -> Span:
        """Return the range with the namespace prefix added."""
        return prefixed_span(self.namespace, *span)

    def add(
        self, receiver: Receiver, span: Span, token: str, *, is_behind: bool = False, is_slow: bool = False
    ) -> None:
        """Subscribe the receiver to the range, starting at its next revision.

        `is_behind` says that this revision lies in the past, and `is_slow` that the receiver was paused.
        """
        broadcasts = self._broadcasts.setdefault((token, span), [])
        for broadcast in broadcasts:
            if broadcast.takes(receiver):
                broadcast.receivers[receiver] = None
                self._of[receiver] = broadcast
                if broadcast.responses:
                    receiver.tell_created()
                return
        broadcast = Broadcast(self, span, token, self._open_line(token), receiver.next_revision)
        broadcast.is_slow = is_slow
        limit = _SEPARATE_MAX if is_slow else _SEPARATE_MAX // 2
        if (is_behind or is_slow) and len(self._separate) < limit:
            broadcast.line = broadcast.line.separate()
            self._separate[broadcast] = token
        broadcasts.append(broadcast)
        broadcast.receivers[receiver] = None
        self._of[receiver] = broadcast
        broadcast.number = broadcast.line.add(broadcast)

    def share_line(self, broadcast: Broadcast) -> None:
        """Move a broadcast to its token's shared line, unless it is there."""
        if broadcast not in self._separate:
            return
        # The token may have expired, and a client that has kept up must not lose its stream for that.
        if broadcast.is_slow or not self._separate[broadcast]:
            broadcast.line.close()
            broadcast.line = self._open_line(self._separate.pop(broadcast))
            broadcast.number = broadcast.line.add(broadcast)

    def remove(self, receiver: Receiver) -> None:
        """Unsubscribe the receiver, and end its broadcast if it was the last."""
        broadcast = self._of.pop(receiver, None)
        if broadcast is None:
            return
        del broadcast.receivers[receiver]
        if not broadcast.receivers:
            self._end(broadcast)

    def gone(self, broadcast: Broadcast) -> None:
        """Forget a broadcast whose upstream watch has ended."""
        for receiver in broadcast.receivers:
            self._of.pop(receiver, None)
        broadcast.receivers.clear()
        self._end(broadcast)

    def coalesce(self, broadcast: Broadcast) -> None:
        """Move the broadcast's receivers to another broadcast if they miss no event there."""
        if not 0 < len(broadcast.receivers) < POPULAR:
            return
        for other in self._broadcasts[broadcast.topic]:
            if other is broadcast or not other.responses or broadcast.next_revision < other.next_revision:
                continue
            if other.would_delay(broadcast.next_revision):
                continue
            for receiver in broadcast.receivers:
                other.receivers[receiver] = None
                self._of[receiver] = other
            broadcast.receivers.clear()
            self._end(broadcast)
            return

    def _end(self, broadcast: Broadcast) -> None:
        self._separate.pop(broadcast, None)
        broadcast.line.remove(broadcast.number)
        broadcasts = self._broadcasts.get(broadcast.topic, [])
        if broadcast in broadcasts:
            broadcasts.remove(broadcast)
        if not broadcasts:
            self._broadcasts.pop(broadcast.topic, None)
