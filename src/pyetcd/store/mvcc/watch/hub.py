"""The watch hub tracks every watcher of a member and delivers its events.

Changes arrive through `on_change`, in revision order. The hub buffers them until `flush` at the end of the
turn, so one message can carry many events. A watcher that is behind reads from the backend instead (see
`watch.catchup`). `watch.states` lists a watcher's states and why it moves.

Rules that hold here:

* A watcher gets every matching event from its start revision on, once and in order, until it is canceled.
* A compaction does not cancel a watcher whose client keeps up, however large the changes (see `compaction`).
* A progress notice for revision r follows all events up to r on the same stream.
* Messages, headers and edge cases follow etcd 3.7 (server/etcdserver/api/v3rpc/watch.go and
  storage/mvcc/watch*.go), with two differences. Events of several revisions may share a message, and a
  compaction is reported immediately.
* A slow stream costs at most the wire's backlog plus one message (see `watch.send`). A message for which
  there is no memory is sent in pieces (see `watch.large_messages`).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from itertools import islice
from typing import Final

from sortedcontainers import SortedDict

from pyetcd.proto.splice import field_bytes, field_varint
from pyetcd.store.mvcc.change import Change, Span
from pyetcd.store.mvcc.watch.catchup import CatchUp
from pyetcd.store.mvcc.watch.group import Audience, Shape, Watcher, WatchStream
from pyetcd.store.mvcc.watch.large_messages import LargeEvents, LargeMessages
from pyetcd.store.mvcc.watch.progress import ProgressNotices
from pyetcd.store.mvcc.watch.seams import Chance, Clients, Header, History, Loop, Wire
from pyetcd.store.mvcc.watch.send import Sender, Sent
from pyetcd.store.mvcc.watch.states import (
    CATCHING_UP,
    COMPACTED,
    FUTURE,
    GONE,
    IN_PIECES,
    LIVE,
    QUEUED,
    STALLED,
)

AUTO_ID: Final = 0  # asks the hub to choose an id
NO_ID: Final = -1  # in a response: not about one watcher
GATHER_BYTES = 4 << 20  # buffered events of this size are sent before the end of the turn
LIVE_CHANGES = 512  # a revision with more changes is read from the backend, in slices
LIVE_BYTES = 4 << 20  # the same for the size of its records
CLOSE_PER_TURN = 1024  # watchers of a closed stream taken out in one turn, about 2 ms

DUPLICATE_ID: Final = "mvcc: duplicate watch ID provided on the WatchStream"
EMPTY_RANGE: Final = "mvcc: watcher range is empty"
DEFAULT_PROGRESS_SECONDS = 600.0
DEFAULT_MESSAGE_BYTES: Final = (1536 + 512) * 1024  # etcd's max-request-bytes, and its allowance for gRPC

_CREATED: Final = b"\x18\x01"  # WatchResponse.created = true
_CANCELED: Final = b"\x20\x01"  # WatchResponse.canceled = true
_REFUSED: Final = field_varint(2, NO_ID) + _CREATED + _CANCELED
_NEVER: Final = 1 << 64


class WatchHub:
    """All watchers. Every method is called on the loop; messages go out through `wire`."""

    def __init__(
        self,
        history: History,
        wire: Wire,
        header: Header,
        loop: Loop,
        chance: Chance,
        *,
        must_wait: Callable[[int], bool],
        on_overrun: Callable[[int], None],
        backlog_bytes_max: int,
        message_bytes_max: int = DEFAULT_MESSAGE_BYTES,
        progress_seconds: float = DEFAULT_PROGRESS_SECONDS,
    ) -> None:
        """`backlog_bytes_max` is the wire's Limits.stream_backlog_bytes.

        `message_bytes_max` is the size at which responses are fragmented: max-request-bytes plus 512 KiB.

        `must_wait(call)` returns whether a large message must wait for memory. If so, `writable` must follow.
        `on_overrun(call)` ends a stream whose client keeps sending requests but reads no responses. It is
        deferred, because it closes a stream that the hub may be working on.
        """
        self._history = history
        self._loop = loop
        self._revision = history.revision  # the last revision published to the live watchers
        self._sender = Sender(
            wire,
            header,
            backlog_bytes_max,
            message_bytes_max,
            loop.time,
            must_wait,
            lambda call: loop.call_soon(lambda: on_overrun(call)),
        )
        self._live = Audience(history.previous_record)
        self._future: SortedDict[int, dict[Watcher, None]] = SortedDict()
        self._next_future = _NEVER
        self._catch_up = CatchUp(
            history, self._sender, loop, self._arrived, self._compacted, self._stall, self._in_pieces
        )
        self._large = LargeMessages(self._sender, loop, self._wait_for_stream, self._resume_in_turn)
        self._progress = ProgressNotices(self._sender, history, loop, chance, progress_seconds, self.flush)
        self._closing: deque[WatchStream] = deque()
        self._flush_scheduled = False
        self._is_in_turn = False  # then `end_turn` flushes
        self.streams = 0
        self.watchers = 0
        self._stalled: dict[Watcher, None] = {}  # and those that are IN_PIECES
        history.keep_history_for(self)

    # Numbers for metrics

    @property
    def slow_watchers(self) -> int:
        """Watchers that are behind or stalled (etcd_debugging_mvcc_slow_watcher_total)."""
        return len(self._catch_up) + len(self._stalled)

    @property
    def events_sent(self) -> int:
        """Events handed to the wire, counted for each watcher (etcd_debugging_mvcc_events_total)."""
        return self._sender.events_sent

    @property
    def messages_sent(self) -> int:
        return self._sender.messages_sent

    @property
    def send_times(self) -> list[Sent]:
        """The durations of recent sends. The reader drains the list."""
        return self._sender.times

    @property
    def progress_seconds(self) -> list[float]:
        """The durations of recent rounds of periodic progress notices. The reader drains the list."""
        return self._progress.seconds

    @property
    def pending_bytes(self) -> int:
        """Encoded events that wait for a flush."""
        return self._live.pending_bytes + self._catch_up.pending_bytes

    @property
    def pending_events(self) -> int:
        """Events that wait for a flush of the live watchers (etcd_debugging_mvcc_pending_events_total)."""
        return sum(batch.count for group in self._live.dirty for batch in group.batches)

    # What a compaction asks (`seams.Watchers`)

    def are_reading(self, revision: int) -> bool:
        return self._catch_up.is_reading(revision) or self._large.is_reading(revision)

    def are_waiting(self, revision: int) -> bool:
        return self._catch_up.has_queued(revision) or bool(self._stalled_before(revision))

    def hasten(self, revision: int) -> bool:
        clients = self._sender.clients
        if clients is None:
            return False
        stalled, queued = self._stalled_before(revision), self._catch_up.queued_before(revision)
        for stream in stalled:
            if clients.may_send_ahead(stream.call) and not self._large.writable(stream):
                self._resume(stream)  # without a turn, which might go to a watcher that is safe
        streams = [*stalled, *[watcher.stream for watcher in queued]]
        return any(clients.holds_history(stream.call) for stream in streams)

    def _stalled_before(self, revision: int) -> dict[WatchStream, None]:
        kept = self._history.kept_revision  # nothing helps a watcher that an earlier compaction has overtaken
        return {
            each.stream: None for each in self._stalled if each.needs(revision) and each.next_revision >= kept
        }

    # Streams

    def open(self, call: int, connection: int = 0) -> WatchStream:
        self.streams += 1
        return WatchStream(call, self._loop.time(), connection)

    def close(self, stream: WatchStream) -> None:
        """Remove a closed stream and its watchers. Call this once per stream."""
        self.streams -= 1
        self._sender.full.add(stream.call)  # its watchers leave in slices, and get no events until then
        self._progress.stop(stream)
        self._large.close(stream)
        self._closing.append(stream)
        if len(self._closing) == 1:
            self._close_some()

    def _close_some(self) -> None:
        stream = self._closing[0]
        for watcher in list(islice(stream.watchers.values(), CLOSE_PER_TURN)):
            self._remove(watcher)
        if not stream.watchers:
            self._closing.popleft()
            self._sender.note_writable(stream.call)
        if self._closing:
            self._loop.call_soon(self._close_some)

    def stop(self) -> None:
        """Stop reading the database, which may close before the watchers of closed streams are all gone."""
        self._catch_up.stop()
        self._large.stop()

    def set_screen(self, screen: Callable[[Watcher], bool] | None) -> None:
        """Set the question whether a watcher may get events. If not, it stalls until `writable`."""
        self._sender.screen = screen

    def set_clients(self, clients: Clients) -> None:
        self._sender.clients = clients

    def writable(self, stream: WatchStream) -> bool:
        """Go on with a stream that has become writable. Return whether anything has waited for that."""
        if self._large.writable(stream):  # the stream's other watchers go on after that message
            return True
        has_waited = bool(stream.stalled)
        self._resume_in_turn(stream)
        return has_waited

    def _resume_in_turn(self, stream: WatchStream) -> None:
        """Resume the stalled watchers of a stream.

        The first message may fill it again, so the watcher that has waited longest gets the turn.
        """
        if self._sender.is_claimed(stream.call):
            return
        if stream.stalled and len(stream.watchers) > 1:
            first = min(stream.stalled, key=lambda each: (each.waits_since, each.next_revision))
            del stream.stalled[first], self._stalled[first]
            self._catch_up.add(first, has_turn=True)
        self._resume(stream)

    def _resume(self, stream: WatchStream) -> None:
        """Let the stalled watchers of a stream catch up, the one furthest behind first."""
        if self._sender.is_claimed(stream.call):
            return
        self._sender.note_writable(stream.call)
        stalled, stream.stalled = stream.stalled, {}
        for watcher in sorted(stalled, key=lambda each: each.next_revision):
            del self._stalled[watcher]
            self._catch_up.add(watcher)

    # Requests of clients

    def create(
        self,
        stream: WatchStream,
        watch_id: int,
        shape: Shape,
        start_revision: int = 0,
        progress_notify: bool = False,
    ) -> None:
        """Create or refuse a watcher, and send the response. A `start_revision` of 0 means from now on."""
        if shape.end and shape.key >= shape.end:
            self.refuse(stream, EMPTY_RANGE)
            return
        if watch_id == AUTO_ID:
            while stream.next_id in stream.watchers:
                stream.next_id += 1
            watch_id = stream.next_id
            stream.next_id += 1
        elif watch_id in stream.watchers:
            self.refuse(stream, DUPLICATE_ID)
            return
        self._flush_events()
        current = self._history.revision
        watcher = Watcher(stream, watch_id, shape, start_revision)
        watcher.compacted = self._history.compact_revision
        stream.watchers[watch_id] = watcher
        self.watchers += 1
        self._control(stream, current, field_varint(2, watch_id) + _CREATED)
        if start_revision == 0:
            watcher.next_revision = current + 1
            watcher.told_revision = current
        elif start_revision < watcher.compacted:
            self._compacted(watcher)
            return
        self._place(watcher)
        if progress_notify:
            self._progress.want(watcher)

    def refuse(self, stream: WatchStream, reason: str) -> None:
        """Refuse a create request, giving `reason`."""
        self.flush()
        self._control(stream, self._history.revision, _REFUSED + field_bytes(6, reason.encode()))

    def cancel(self, stream: WatchStream, watch_id: int, reason: str = "") -> None:
        """Cancel a watcher and send the response. An unknown ID is ignored, as in etcd."""
        watcher = stream.watchers.get(watch_id)
        if watcher is None:
            return
        self._flush_events()
        self._remove(watcher)
        told = field_bytes(6, reason.encode()) if reason else b""
        self._control(stream, self._history.revision, field_varint(2, watch_id) + _CANCELED + told)

    def request_progress(self, stream: WatchStream) -> None:
        """Send a progress notice for the whole stream. As in etcd, send none if a watcher is behind."""
        self.flush()
        self._progress.answer(stream)
        self._schedule_flush()

    def confirm_progress(self, stream: WatchStream, skips_repeats: bool = False) -> bool:
        """Prepare a stream for being resumed elsewhere. See `ProgressNotices.confirm_each`."""
        self.flush()
        is_confirmed = self._progress.confirm_each(stream, skips_repeats)
        self.flush()
        return is_confirmed

    def _control(self, stream: WatchStream, revision: int, fields: bytes) -> None:
        self._sender.control(stream.call, revision, fields)
        self._schedule_flush()

    # Changes

    def on_change(self, revision: int, changes: Sequence[Change]) -> None:
        """Publish a revision that has become visible (see `change.OnChange`)."""
        live = self._live
        if not self.watchers:
            self._revision = revision
            return
        history = self._history
        if len(changes) > 1 and _is_large(changes):
            keys = [change.key for change in changes]
            self.on_bulk(revision, [Span(min(keys), max(keys))])
            return
        is_long = (
            len(changes) > 1 and history.beyond_one_slice(live.wanted_with_previous(changes)) is not None
        )
        if is_long or not history.has_previous(live.wanted_with_previous(changes)):
            self.on_bulk(revision, [Span(change.key, change.key) for change in changes])
            return
        self._revision = revision
        if self._next_future <= revision:
            self._activate(revision)
        live.publish(changes)
        if live.dirty:
            if live.pending_bytes >= GATHER_BYTES:
                self.flush()
            else:
                self._schedule_flush()

    def on_bulk(self, revision: int, spans: Sequence[Span]) -> None:
        """Make the watchers of `spans` read a new revision from the backend.

        The revision either has very many or large changes (see `change.OnBulk`) or needs previous
        records that are large or not in memory.
        """
        self._revision = revision
        if self._next_future <= revision:
            self._activate(revision)
        self.flush()
        for group in self._live.touched(spans):
            for watcher in list(group.watchers()):
                self._live.leave(watcher)
                watcher.next_revision = revision
                self._catch_up.add(watcher)

    def restored(self) -> None:
        """Make all watchers catch up after a snapshot has replaced the store."""
        self.flush()
        first = self._revision + 1
        self._revision = self._history.revision
        for group in list(self._live):
            for watcher in list(group.watchers()):
                self._live.leave(watcher)
                watcher.next_revision = first
                self._place(watcher)
        self._catch_up.restart()
        self._large.restart()
        self._activate(self._revision + 1)

    def begin_turn(self) -> None:
        self._is_in_turn = True

    def end_turn(self) -> None:
        self._is_in_turn = False
        self.flush()

    def flush(self) -> None:
        """Send the buffered messages. This runs at the end of a turn, and soon after a change outside one."""
        if self._live.dirty:
            self._sender.send(self._live, self._stall)
        elif self._sender.has_controls:
            self._sender.flush_controls()

    def _flush_events(self) -> None:
        """Like `flush`, but let control messages gather: each call of the wire may wake its thread."""
        if self._live.dirty:
            self.flush()

    def _schedule_flush(self) -> None:
        if not self._flush_scheduled and not self._is_in_turn:
            self._flush_scheduled = True
            self._loop.call_soon(self._scheduled_flush)

    def _scheduled_flush(self) -> None:
        self._flush_scheduled = False
        self.flush()

    # Moves between states (see `watch.states`)

    def _place(self, watcher: Watcher) -> None:
        """Put a watcher where its next revision belongs."""
        assert not self._live.dirty, "flush first: the watcher would get its group's earlier events"
        if watcher.next_revision <= self._revision:
            self._catch_up.add(watcher)
        elif watcher.next_revision == self._revision + 1:
            watcher.move(LIVE)
            self._live.join(watcher, 0, self._sender.flushes)
        else:
            watcher.move(FUTURE)
            self._future.setdefault(watcher.next_revision, {})[watcher] = None
            self._next_future = self._future.peekitem(0)[0]

    def _arrived(self, watchers: list[Watcher]) -> None:
        self.flush()
        for watcher in watchers:
            self._place(watcher)

    def _activate(self, revision: int) -> None:
        """Start the future watchers that begin at or before `revision`, the next one to be published."""
        self.flush()
        while self._future and self._future.peekitem(0)[0] <= revision:
            first, watchers = self._future.popitem(0)
            for watcher in watchers:
                if first == revision:
                    watcher.move(LIVE)
                    self._live.join(watcher, 0, self._sender.flushes)
                else:
                    self._catch_up.add(watcher)
        self._next_future = self._future.peekitem(0)[0] if self._future else _NEVER

    def _stall(self, watcher: Watcher, revision: int) -> None:
        """Stall a watcher whose stream is full. `revision` is the first one that it has not been sent."""
        group = watcher.group
        assert group is not None, "only who hears can be stalled"
        group.audience.leave(watcher)
        if watcher.state == LIVE or revision > watcher.next_revision:
            watcher.waits_since = self._sender.flushes
        self._wait_for_stream(watcher, revision)

    def _in_pieces(self, watcher: Watcher, events: LargeEvents) -> None:
        """Take a watcher out of its round, and send it `events` in pieces."""
        group = watcher.group
        assert group is not None, "a watcher that catches up is in a round"
        group.audience.leave(watcher)
        watcher.next_revision = events.first
        watcher.move(IN_PIECES)
        self._stalled[watcher] = None
        self._large.add(watcher, events)

    def _wait_for_stream(self, watcher: Watcher, revision: int) -> None:
        watcher.next_revision = revision
        watcher.move(STALLED)
        watcher.stream.stalled[watcher] = None
        self._stalled[watcher] = None

    def _compacted(self, watcher: Watcher) -> None:
        """End a watcher whose next revision is compacted.

        As in etcd, its ID stays in use until the client cancels it.
        """
        watcher.move(COMPACTED)
        self._progress.unwant(watcher)
        fields = field_varint(2, watcher.id) + _CANCELED + field_varint(5, self._history.compact_revision)
        self._control(watcher.stream, 0, fields)  # etcd's header has no revision here

    def _remove(self, watcher: Watcher) -> None:
        """Take a watcher out of wherever it is."""
        state = watcher.state
        if state == LIVE:
            self._live.leave(watcher)
        elif state in (QUEUED, CATCHING_UP):
            self._catch_up.remove(watcher)
        elif state == STALLED:
            del watcher.stream.stalled[watcher], self._stalled[watcher]
        elif state == IN_PIECES:
            del self._stalled[watcher]
        elif state == FUTURE:
            waiting = self._future[watcher.next_revision]
            del waiting[watcher]
            if not waiting:
                del self._future[watcher.next_revision]
                self._next_future = self._future.peekitem(0)[0] if self._future else _NEVER
        watcher.move(GONE)
        self._progress.unwant(watcher)
        del watcher.stream.watchers[watcher.id]
        self.watchers -= 1


def _is_large(changes: Sequence[Change]) -> bool:
    size = 0
    for change in changes:
        size += len(change.record)
    return len(changes) > LIVE_CHANGES or size > LIVE_BYTES
