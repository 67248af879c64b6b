"""Fakes for the watch tests: a wire with slow readers, and a simple history."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from pyetcd.proto.rpc_pb2 import WatchResponse
from pyetcd.proto.splice import ResponseHeaders, key_value
from pyetcd.store.mvcc.change import UNKNOWN, Change, Span
from pyetcd.store.mvcc.seams import Watchers
from pyetcd.store.mvcc.watch.hub import WatchHub
from pyetcd.store.mvcc.watch.seams import History, Loop, Wire
from tests.support.clock import Clock


class NoChance:
    def random(self) -> float:
        return 0.0


@dataclass
class Line:
    """One stream on the wire, with its unread and its read messages."""

    unsent: deque[bytes] = field(default_factory=deque)
    unsent_bytes: int = 0
    most_bytes: int = 0
    owed_bytes: int = 0  # of a message in parts
    parts: list[bytes] = field(default_factory=list)  # those that were read
    sizes: deque[int] = field(default_factory=deque)  # of the messages that are not read whole
    read: list[WatchResponse] = field(default_factory=list)
    raw: list[bytes] = field(default_factory=list)


class FakeWire:
    """Streams whose clients read only when told to."""

    def __init__(self, backlog_bytes_max: int) -> None:
        self.backlog_bytes_max = backlog_bytes_max
        self.lines: dict[int, Line] = {}
        self.fanouts = 0

    def open(self, call: int) -> None:
        self.lines[call] = Line()

    def _send(self, call: int, body: bytes | Sequence[bytes], message_bytes: int | None = None) -> int:
        line = self.lines.get(call)
        if line is None:
            return -1
        data = body if isinstance(body, bytes) else b"".join(body)
        assert (message_bytes == 0) == (line.owed_bytes > 0), "nothing else is sent within a message"
        if message_bytes != 0:
            line.owed_bytes = message_bytes or len(data)
            line.sizes.append(line.owed_bytes)
        line.owed_bytes -= len(data)
        line.unsent.append(data)
        line.unsent_bytes += len(data)
        line.most_bytes = max(line.most_bytes, line.unsent_bytes)
        return line.unsent_bytes

    def send_many(self, messages: Sequence[tuple[int, bytes | Sequence[bytes]]]) -> list[int]:
        return [self._send(call, body) for call, body in messages]

    def send_fanout(self, calls: Sequence[int], body: bytes | Sequence[bytes]) -> list[int]:
        self.fanouts += 1
        return [self._send(call, body) for call in calls]

    def send_part(self, call: int, data: Sequence[bytes], message_bytes: int) -> int:
        return self._send(call, data, message_bytes)

    def client_reads(self, call: int, messages: int = 1 << 30) -> bool:
        """Read some messages as the client. Return True if that made the stream writable again."""
        line = self.lines[call]
        was_full = line.unsent_bytes > self.backlog_bytes_max
        for _ in range(min(messages, len(line.unsent))):
            data = line.unsent.popleft()
            line.unsent_bytes -= len(data)
            line.parts.append(data)
            if sum(map(len, line.parts)) == line.sizes[0]:
                line.sizes.popleft()
                line.raw.append(b"".join(line.parts))
                line.parts.clear()
                line.read.append(WatchResponse.FromString(line.raw[-1]))
        return was_full and line.unsent_bytes <= self.backlog_bytes_max


class WithoutMemory:
    """Clients that have no room for anything. `on_end(call, code)` must close the stream."""

    def __init__(self, on_end: Callable[[int, int], None]) -> None:
        self._on_end = on_end

    def has_plenty(self, call: int) -> bool:
        return False

    def has_room(self, call: int, size_bytes: int) -> bool:
        return False

    def copies(self, call: int) -> int:
        return 0

    def end(self, call: int, code: int, message: str) -> None:
        self._on_end(call, code)

    def may_send_ahead(self, call: int) -> bool:
        return False

    def holds_history(self, call: int) -> bool:
        return False


class ListEvents:
    """Reads a `ListHistory` as `events.EventReader` reads the backend: revisions may be cut by the limit."""

    def __init__(self, history: ListHistory, start_revision: int) -> None:
        self._history = history
        self.next_revision = start_revision
        self._within = 0

    def read(self, current: int, limit: int) -> list[Change]:
        found: list[Change] = []
        while self.next_revision <= min(current, self._history.settled):
            changes = self._history.kept.get(self.next_revision, [])[self._within :]
            room = limit - len(found)
            found += changes[:room]
            if len(changes) > room:
                self._within += room
                return found
            self._within = 0
            self.next_revision += 1
        return found


class ListHistory:
    """The complete history, and the part of it that compactions have kept."""

    def __init__(self) -> None:
        self.revision = 1
        self.compact_revision = self.kept_revision = 0
        self._watchers: Watchers | None = None
        self.unsettled: set[int] = set()
        self.log: dict[int, list[Change]] = {}  # everything
        self.kept: dict[int, list[Change]] = {}  # what the backend still has
        self.live: dict[bytes, bytes] = {}
        self.waits = 0  # how many times `has_previous` reports that records are not in memory
        self._states: dict[int, dict[bytes, bytes]] = {1: {}}

    @property
    def settled(self) -> int:
        return min(self.unsettled, default=1 << 60) - 1

    def keep_history_for(self, watchers: Watchers) -> None:
        self._watchers = watchers

    def events(self, start_revision: int) -> ListEvents:
        return ListEvents(self, start_revision)

    def previous_record(self, change: Change) -> bytes | None:
        if change.revision - 1 < self.kept_revision:
            return None
        return self.before(change)

    def beyond_one_slice(self, changes: Iterable[Change]) -> Change | None:
        return None

    def has_previous(self, changes: Iterable[Change]) -> bool:
        if not self.waits or not list(changes):
            return True
        self.waits -= 1
        return False

    def before(self, change: Change) -> bytes | None:
        return self._states[change.revision - 1].get(change.key)

    def write(self, operations: Sequence[tuple[bytes, bytes | None]]) -> list[Change]:
        """Apply one transaction of puts and deletions (value None) on distinct keys. Return its changes."""
        revision = self.revision + 1
        changes: list[Change] = []
        for key, value in operations:
            old = self.live.get(key)
            if value is None:
                if old is not None:
                    del self.live[key]
                    record = key_value(key, 0, revision, 0, b"", 0)
                    changes.append(Change(revision, True, key, record, UNKNOWN))
            else:
                self.live[key] = record = key_value(key, revision, revision, 1, value, 0)
                changes.append(Change(revision, False, key, record, UNKNOWN))
        if changes:
            self.revision = revision
            self.log[revision] = changes
            self.kept[revision] = changes
            self._states[revision] = dict(self.live)
        return changes

    def compact(self, revision: int) -> None:
        """Accept a compaction. It removes nothing while a watcher reads, and has no patience with others."""
        self.compact_revision = revision
        if self._watchers is not None and self._watchers.are_reading(revision):
            return
        self.kept_revision = revision
        newest = {change.key: at for at, changes in self.log.items() if at <= revision for change in changes}
        for at in [at for at in self.kept if at < revision]:
            left = [change for change in self.kept[at] if newest[change.key] == at and not change.deleted]
            self.kept[at] = left


def spans_of(changes: Sequence[Change]) -> list[Span]:
    keys = sorted(change.key for change in changes)
    return [Span(keys[0], keys[-1])]


def header(revision: int) -> bytes:
    return ResponseHeaders(0xC1, 0xA1).encode(revision, 2)


def hub_of(
    history: History,
    wire: Wire,
    loop: Loop,
    backlog_bytes_max: int,
    must_wait: Callable[[int], bool] = lambda call: False,
    **options: Any,
) -> WatchHub:
    """Return a hub that ends no stream for its unread answers."""
    return WatchHub(
        history,
        wire,
        header,
        loop,
        NoChance(),
        must_wait=must_wait,
        on_overrun=lambda call: None,
        backlog_bytes_max=backlog_bytes_max,
        **options,
    )


@dataclass
class World:
    """A hub with its fakes."""

    backlog_bytes_max: int = 1 << 20
    message_bytes_max: int = 2 << 20
    progress_seconds: float = 600.0
    must_wait: bool = False

    def __post_init__(self) -> None:
        self.loop = Clock(0.0)
        self.history = ListHistory()
        self.wire = FakeWire(self.backlog_bytes_max)
        self.hub = hub_of(
            self.history,
            self.wire,
            self.loop,
            self.backlog_bytes_max,
            lambda call: self.must_wait,
            message_bytes_max=self.message_bytes_max,
            progress_seconds=self.progress_seconds,
        )

    def write(self, *operations: tuple[bytes, bytes | None]) -> int:
        """Apply one transaction, publish it to the hub, and return its revision."""
        changes = self.history.write(operations)
        if changes:
            self.hub.on_change(self.history.revision, changes)
        return self.history.revision

    def put(self, key: bytes, value: bytes = b"v") -> int:
        return self.write((key, value))

    def delete(self, key: bytes) -> int:
        return self.write((key, None))
