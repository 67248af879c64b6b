"""Sends the events of a revision in pieces, if there is no memory to build their message whole.

A message begins with its size, so the events are read twice: first to sum their sizes, and then to send them
as fast as the client reads. A watcher that has asked for fragments gets each piece as one.

Rules that hold here:

* From the first piece to the last, nothing else is sent on the stream (`Sender.claim`).
* A message that has begun is completed even if its watcher is canceled. If its history is lost meanwhile, its
  stream ends, so no client gets a part of a revision.
* Connections take turns, a piece each. A connection works on one message until that waits for its client.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final

from pyetcd.base.containers.fair_queue import LIGHT_BYTES
from pyetcd.proto.errors import RESOURCE_EXHAUSTED, UNAVAILABLE
from pyetcd.proto.splice import field_varint
from pyetcd.store.mvcc.watch.group import Shape, Watcher, WatchStream, encode_event, is_watched
from pyetcd.store.mvcc.watch.seams import History, Loop
from pyetcd.store.mvcc.watch.send import FRAGMENT, Sender
from pyetcd.store.mvcc.watch.states import IN_PIECES

PIECE_BYTES = LIGHT_BYTES
PIECE_CHANGES = 256  # about 1 ms
READ_CHANGES: Final = 16  # at once; a message that waits for its client holds them
RETRY_SECONDS: Final = 0.005  # when no message can read its history yet
MESSAGE_BYTES_MAX: Final = (1 << 31) - 1  # gRPC's limit
HISTORY_LOST: Final = "etcdserver: the stream was ended because the events being sent are no longer stored"


class LargeEvents:
    """The events of the revisions `first` to `last` for one shape, whose watchers share the measuring."""

    def __init__(self, history: History, shape: Shape, first: int, last: int) -> None:
        self.first = first
        self.last = last
        self.size_bytes = 0
        self.count = 0
        self.is_measured = False
        self._history = history
        self._shape = shape
        self._kept_revision = history.kept_revision
        self._measuring = self.pieces()

    @property
    def is_lost(self) -> bool:
        """Whether a compaction has begun since, which may have taken events or their previous values."""
        kept = self._history.kept_revision
        return kept != self._kept_revision and kept >= self.first

    def measure(self) -> bool:
        """Measure one more piece. Return False if nothing could be read yet."""
        try:
            events = next(self._measuring)
        except StopIteration:
            self.is_measured = True
            return True
        if events is None:
            return False
        self.size_bytes += sum(map(len, events))
        self.count += len(events)
        return True

    def pieces(self) -> Iterator[list[bytes] | None]:
        """Yield the encoded events in pieces, some of which are empty. Yield None while pages are missing."""
        history, shape = self._history, self._shape
        reader = history.events(self.first)
        events: list[bytes] = []
        size = seen = 0
        while reader.next_revision <= self.last:
            changes = reader.read(self.last, READ_CHANGES)
            if not changes and reader.next_revision <= self.last:
                yield None
            seen += len(changes)
            changes = [change for change in changes if is_watched(shape, change)]
            while shape.prev_kv and not history.has_previous(changes):
                yield None
            for change in changes:
                previous = history.previous_record(change) if shape.prev_kv else None
                events.append(encode_event(change.deleted, change.record, previous))
                previous = None  # a message that waits must not hold it
                size += len(events[-1])
                if size >= PIECE_BYTES:
                    yield events
                    events, size, seen = [], 0, 0
            if seen >= PIECE_CHANGES:
                yield events
                events, size, seen = [], 0, 0
        yield events


class _Message:
    """One watcher's message."""

    def __init__(self, watcher: Watcher, events: LargeEvents) -> None:
        self.watcher = watcher
        self.events = events
        self.pieces = events.pieces()
        self.owed_bytes = 0  # of events
        self.has_begun = False  # it has claimed its stream
        self.waits = False  # for its stream to become writable


class LargeMessages:
    """The messages of all watchers that are IN_PIECES.

    `leave(watcher, revision)` returns a watcher to the hub, with its first unsent revision. `resume(stream)`
    tells that the stream's other watchers may go on.
    """

    def __init__(
        self,
        sender: Sender,
        loop: Loop,
        leave: Callable[[Watcher, int], None],
        resume: Callable[[WatchStream], object],
    ) -> None:
        self._sender = sender
        self._loop = loop
        self._leave = leave
        self._resume = resume
        self._by_stream: dict[WatchStream, deque[_Message]] = {}  # only the first of each is worked on
        self._lines: dict[int, deque[WatchStream]] = {}  # by connection: the streams that can go on
        self._scheduled = False

    def add(self, watcher: Watcher, events: LargeEvents) -> None:
        stream = watcher.stream
        messages = self._by_stream.setdefault(stream, deque())
        messages.append(_Message(watcher, events))
        if len(messages) == 1:
            self._line_up(stream)

    def is_reading(self, revision: int) -> bool:
        """Whether a stream that does not wait needs what a compaction at `revision` removes."""
        going_on = [messages for messages in self._by_stream.values() if not messages[0].waits]
        return any(message.watcher.needs(revision) for messages in going_on for message in messages)

    def writable(self, stream: WatchStream) -> bool:
        """Let a message go on that waits for this stream. Return whether there is one."""
        messages = self._by_stream.get(stream)
        if messages is None or not messages[0].waits:
            return False
        messages[0].waits = False
        if not messages[0].has_begun:
            self._sender.note_writable(stream.call)
        self._line_up(stream)
        return True

    def close(self, stream: WatchStream) -> None:
        """Drop the messages of a closed stream."""
        if self._by_stream.pop(stream, None) is not None:
            self._sender.drop_claim(stream.call)

    def restart(self) -> None:
        """Give up all messages, after the history was replaced."""
        self._lines.clear()
        for stream in list(self._by_stream):
            while stream in self._by_stream:
                self._give_up(self._by_stream[stream][0])

    def stop(self) -> None:
        """Read no more history."""
        self._by_stream.clear()

    def _line_up(self, stream: WatchStream) -> None:
        self._lines.setdefault(stream.connection, deque()).append(stream)
        self._schedule(True)

    def _schedule(self, soon: bool) -> None:
        if not self._scheduled:
            self._scheduled = True
            if soon:
                self._loop.call_soon(self._turn)
            else:
                self._loop.call_later(RETRY_SECONDS, self._turn)

    def _turn(self) -> None:
        self._scheduled = False
        has_moved = False
        for connection in list(self._lines):
            line = self._lines[connection] = self._lines.pop(connection)
            messages = self._by_stream.get(line[0])
            has_moved = messages is None or self._step(messages[0])
            if line[0] not in self._by_stream or self._by_stream[line[0]][0].waits:
                line.popleft()
            if not line:
                del self._lines[connection]
            if has_moved:
                break
        if self._lines:
            self._schedule(has_moved)

    def _step(self, message: _Message) -> bool:
        """Do about one piece of work. Return False if nothing could be read yet."""
        watcher, events, sender = message.watcher, message.events, self._sender
        if events.is_lost or not (message.has_begun or watcher.state == IN_PIECES):
            self._give_up(message)
        elif not events.is_measured:
            return events.measure()
        elif message.has_begun:
            return self._send_piece(message)
        elif sender.claim(watcher):
            message.has_begun, message.owed_bytes = True, events.size_bytes
            return self._send_piece(message)
        else:
            message.waits = True
        return True

    def _send_piece(self, message: _Message) -> bool:
        piece = next(message.pieces)
        if not piece:
            return piece is not None
        watcher, events, sender = message.watcher, message.events, self._sender
        call, is_first = watcher.stream.call, message.owed_bytes == events.size_bytes
        message.owed_bytes -= sum(map(len, piece))
        start = sender.header(events.last) + field_varint(2, watcher.id)
        size = len(start) + events.size_bytes
        if watcher.shape.fragment:
            message.waits = sender.send_fragment(
                call, [start, FRAGMENT if message.owed_bytes else b"", *piece]
            )
        elif not is_first:
            message.waits = sender.send_part(call, piece, 0)
        elif size <= MESSAGE_BYTES_MAX:
            message.waits = sender.send_part(call, [start, *piece], size)
        else:
            text = f"grpc: trying to send message larger than max ({size} vs. {MESSAGE_BYTES_MAX})"
            self._end_stream(watcher.stream, RESOURCE_EXHAUSTED, text)
            return True
        piece.clear()
        if not message.owed_bytes:
            self._complete(message)
        return True

    def _complete(self, message: _Message) -> None:
        watcher, events = message.watcher, message.events
        self._sender.release(watcher.stream.call, events.count, is_full=message.waits)
        watcher.heard, watcher.heard_revision = self._sender.flushes, events.last
        self._end(message, events.last + 1)

    def _give_up(self, message: _Message) -> None:
        if message.has_begun:
            self._end_stream(message.watcher.stream, UNAVAILABLE, HISTORY_LOST)
        else:
            self._end(message, message.events.first)

    def _end(self, message: _Message, next_revision: int) -> None:
        watcher, stream = message.watcher, message.watcher.stream
        messages = self._by_stream[stream]
        messages.popleft()
        if not messages:
            del self._by_stream[stream]
        if watcher.state == IN_PIECES:
            self._leave(watcher, next_revision)
        if stream.call not in self._sender.full:
            self._resume(stream)

    def _end_stream(self, stream: WatchStream, code: int, text: str) -> None:
        clients = self._sender.clients
        assert clients is not None, "without clients, there is memory for every message"
        clients.end(stream.call, code, text)
        assert stream not in self._by_stream, "the stream has been closed"
