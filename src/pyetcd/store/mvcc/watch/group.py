"""Groups identical watchers, so that an event is processed once for all of them.

* A *shape* determines which events a watcher gets and how they are encoded.
* A *group* holds the watchers of one shape.
* A *cohort* holds the watchers of a group that have the same watch ID. They get the same message, each on its
  own stream. Most groups have a single watcher. They have no cohort, which saves 0.5 KB each.
* An *audience* is a set of groups that receive the same part of history. The live watchers are one audience,
  and each catch-up round is another (see `watch.catchup`).

An event is encoded once and appended to a *batch* in each group that wants it. When the hub flushes, a batch
becomes one message per cohort. The only cost per watcher is sending that message.

Rules that hold here:

* A batch never ends inside a revision, because clients rely on receiving a revision whole.
* A batch is closed at `BATCH_BYTES` or `BATCH_REVISIONS`, so it exceeds them by at most one revision.
* An empty group is dropped together with its events.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple

from pyetcd.base import logs
from pyetcd.proto.splice import varint
from pyetcd.store.mvcc.change import Change, Span
from pyetcd.store.mvcc.watch.index import WatchIndex
from pyetcd.store.mvcc.watch.states import GONE, MOVES, NEW, WatcherState

BATCH_BYTES = 1 << 20  # well below the default 4 MiB limit of most gRPC clients
BATCH_REVISIONS = 1000  # as etcd's watchBatchMaxRevs
JOIN_PARTS = 512  # this many parts of a batch are joined, so that the wire handles few parts
JOIN_GROUPS: Final = 8  # more groups with events share their parts, because joining copies them
LOGGED_KEY_BYTES: Final = 256  # a debug line shows only the start of a longer key

_EVENTS: Final = b"\x5a"  # WatchResponse.events
_PUT: Final = b"\x12"  # Event.kv
_DELETE: Final = b"\x08\x01\x12"  # Event.type = DELETE, Event.kv
_PREV_KV: Final = b"\x1a"  # Event.prev_kv

_log = logs.get("mvcc")


class Shape(NamedTuple):
    """The keys that a watcher watches, and the form of its events.

    The range is `[key, end)`. An `end` of None means the single key, and an empty `end` means every key from
    `key` on.
    """

    key: bytes
    end: bytes | None
    no_put: bool = False
    no_delete: bool = False
    prev_kv: bool = False
    fragment: bool = False


class WatchStream:
    """One client stream: its watchers by id, and those of them that wait for it to be writable."""

    __slots__ = ("call", "connection", "heard", "next_id", "opened_at", "progress", "stalled", "watchers")

    def __init__(self, call: int, now: float, connection: int = 0) -> None:
        self.call = call
        self.connection = connection
        self.opened_at = now  # loop time
        self.watchers: dict[int, Watcher] = {}
        self.next_id = 0
        self.stalled: dict[Watcher, None] = {}
        self.progress: dict[Watcher, None] = {}  # those that want progress notices
        self.heard = 0  # the flush up to which progress notices were considered


class Watcher:
    """One watcher. `state` is one of `watch.states`.

    The watcher has been sent all its events before `next_revision`. That field does not advance while the
    watcher is LIVE or CATCHING_UP, because its group tracks the position.
    """

    __slots__ = (
        "checked",
        "compacted",
        "group",
        "heard",
        "heard_revision",
        "id",
        "joined",
        "next_revision",
        "shape",
        "start_revision",
        "state",
        "stream",
        "told_revision",
        "waits_since",
    )

    def __init__(self, stream: WatchStream, watch_id: int, shape: Shape, start_revision: int) -> None:
        self.stream = stream
        self.id = watch_id
        self.shape = shape
        self.start_revision = start_revision
        self.next_revision = start_revision
        self.compacted = 0  # the compact revision when it was created
        self.checked = 0  # for the hub's screen: the last change of rights that it has passed
        self.state: WatcherState = NEW
        self.group: Group | None = None
        self.heard = 0  # the last flush that sent it an event, while it was in other groups
        self.heard_revision = 0  # of that event
        self.told_revision = 0  # of its creation if it began then, or of its stream's last notice
        self.joined = 0  # the last flush before it joined its group
        self.waits_since = 0  # the flush that first stalled it at `next_revision`

    def move(self, state: WatcherState) -> None:
        """Record a move of `watch.states.MOVES`. The caller updates the containers that hold the watcher."""
        assert state in MOVES[self.state], f"a watcher cannot move from {self.state} to {state}"
        if _log.enabled(logs.DEBUG):
            self._log_move(state)
        self.state = state

    def _log_move(self, state: WatcherState) -> None:
        fields: dict[str, object] = {
            "stream": self.stream.call,
            "watch-id": self.id,
            "key": self.shape.key[:LOGGED_KEY_BYTES],
            "from": self.state,
            "to": state,
            "reason": MOVES[self.state][state],
        }
        if state != GONE:  # canceling does not bring `next_revision` up to date
            fields["next-revision"] = self.next_revision
        _log.debug("watcher moved", fields)

    def needs(self, revision: int) -> bool:
        """Whether a compaction at `revision` takes something from it, going by `next_revision`.

        It takes the previous values of that very revision too. They are not owed to a watcher that is younger
        than the compaction: such watchers can keep coming, and the compaction would never begin.
        """
        return self.compacted < revision and self.next_revision <= revision

    def last_heard(self) -> int:
        """The number of the last flush that sent it an event."""
        group = self.group
        if group is not None and group.sent > self.joined:
            return group.sent
        return self.heard

    def last_revision(self) -> int:
        """The revision of the last event that it was sent, or 0."""
        group = self.group
        if group is not None and group.sent > self.joined:
            return group.sent_revision
        return self.heard_revision


class EventBatch:
    """Events of one or several whole revisions, encoded as fields of a WatchResponse."""

    __slots__ = ("count", "first_revision", "joined", "last_revision", "parts", "revisions", "size")

    def __init__(self, revision: int) -> None:
        self.first_revision = revision
        self.last_revision = revision
        self.revisions = 1
        self.parts: list[bytes] = []
        self.joined = 0  # the number of leading parts that are already joined
        self.size = 0
        self.count = 0  # of events

    def join(self) -> None:
        """Join the parts appended since the last join."""
        parts = self.parts
        parts[self.joined :] = [b"".join(parts[self.joined :])]
        self.joined += 1


class Cohort:
    """The watchers of one group that have the same ID, keyed by their stream's call."""

    __slots__ = ("_calls", "members")

    def __init__(self) -> None:
        self.members: dict[int, Watcher] = {}
        self._calls: list[int] | None = None

    @property
    def calls(self) -> list[int]:
        """The streams to send to; the same list until the cohort changes."""
        if self._calls is None:
            self._calls = list(self.members)
        return self._calls

    def changed(self) -> None:
        self._calls = None


class Group:
    """Watchers of one shape within an audience, and the events that wait to be sent to them."""

    __slots__ = (
        "audience",
        "batches",
        "cohorts",
        "fragment",
        "min_revision",
        "no_delete",
        "no_put",
        "prev_kv",
        "sent",
        "sent_revision",
        "shape",
        "sole",
    )

    def __init__(self, audience: Audience, shape: Shape, min_revision: int) -> None:
        self.audience = audience
        self.shape = shape
        self.min_revision = min_revision  # the group skips earlier events
        self.no_put = shape.no_put
        self.no_delete = shape.no_delete
        self.prev_kv = shape.prev_kv
        self.fragment = shape.fragment
        self.sole: Watcher | None = None  # the first watcher, until a second one joins
        self.cohorts: dict[int, Cohort] = {}
        self.batches: list[EventBatch] = []
        self.sent = 0  # the number of the last flush that sent it an event
        self.sent_revision = 0  # of that event

    def watchers(self) -> Iterator[Watcher]:
        if self.sole is not None:
            yield self.sole
        for cohort in self.cohorts.values():
            yield from cohort.members.values()

    def admit(self, watcher: Watcher) -> None:
        sole = self.sole
        if sole is None and not self.cohorts:
            self.sole = watcher
            return
        if sole is not None:
            self.sole = None
            self._enrol(sole)
        self._enrol(watcher)

    def _enrol(self, watcher: Watcher) -> None:
        cohort = self.cohorts.get(watcher.id)
        if cohort is None:
            cohort = self.cohorts[watcher.id] = Cohort()
        cohort.members[watcher.stream.call] = watcher
        cohort.changed()

    def dismiss(self, watcher: Watcher) -> bool:
        """Remove a watcher, and return whether it was the last."""
        if self.sole is watcher:
            self.sole = None
            return True
        cohort = self.cohorts[watcher.id]
        del cohort.members[watcher.stream.call]
        cohort.changed()
        if not cohort.members:
            del self.cohorts[watcher.id]
        return not self.cohorts

    def add(self, revision: int, event: bytes) -> None:
        """Append an encoded event (0.3 us)."""
        batches = self.batches
        if not batches:
            batch = EventBatch(revision)
            batches.append(batch)
            self.audience.dirty.append(self)
        else:
            batch = batches[-1]
            if revision != batch.last_revision:
                if batch.size >= BATCH_BYTES or batch.revisions >= BATCH_REVISIONS:
                    batch = EventBatch(revision)
                    batches.append(batch)
                else:
                    batch.last_revision = revision
                    batch.revisions += 1
        parts = batch.parts
        parts.append(event)
        batch.size += len(event)
        batch.count += 1
        if (
            len(parts) - batch.joined >= JOIN_PARTS
            and not self.fragment
            and len(self.audience.dirty) <= JOIN_GROUPS
        ):
            batch.join()


Previous = Callable[[Change], bytes | None]


class Audience:
    """Groups that receive the same part of history. `previous` reads the KeyValue before a change."""

    def __init__(self, previous: Previous) -> None:
        self.index: WatchIndex[Group] = WatchIndex()
        self.dirty: list[Group] = []  # groups with events to send
        self.pending_bytes = 0  # bytes encoded for them, including for groups dropped since
        self.watchers = 0
        self._groups: dict[object, Group] = {}
        self._previous = previous

    def __iter__(self) -> Iterator[Group]:
        return iter(self._groups.values())

    def join(self, watcher: Watcher, min_revision: int, flush: int) -> None:
        """Subscribe a watcher to the events from `min_revision` on.

        Any events pending in its group must also be meant for it. `flush` is the number of the last flush.
        """
        assert watcher.group is None, "a watcher hears of an event once"
        shape = watcher.shape
        name = _name(shape, min_revision)
        group = self._groups.get(name)
        if group is None:
            group = self._groups[name] = Group(self, shape, min_revision)
            self.index.add(shape.key, shape.end, group)
        group.admit(watcher)
        watcher.group = group
        watcher.joined = flush
        self.watchers += 1

    def leave(self, watcher: Watcher) -> None:
        """Unsubscribe a watcher. It does not get the events that are pending in its group."""
        group = watcher.group
        assert group is not None, "only who hears can leave"
        assert group.audience is self, "it is one of ours"
        if group.dismiss(watcher):
            self._forget(group)
        watcher.heard, watcher.heard_revision = watcher.last_heard(), watcher.last_revision()
        watcher.group = None
        self.watchers -= 1

    def _forget(self, group: Group) -> None:
        shape = group.shape
        del self._groups[_name(shape, group.min_revision)]
        self.index.remove(shape.key, shape.end, group)
        if group.batches:
            group.batches.clear()
            self.dirty.remove(group)
            if not self.dirty:
                self.pending_bytes = 0

    def wanted_with_previous(self, changes: Sequence[Change]) -> Iterator[Change]:
        """Yield the changes that some group watches with prev_kv."""
        for change in changes:
            if any(group.prev_kv for group in self.index.match(change.key)):
                yield change

    def publish(self, changes: Sequence[Change]) -> None:
        """Encode each change and append it to the groups that want it (1 us a change and 0.4 us a group)."""
        for change in changes:
            groups = self.index.match(change.key)
            if groups:
                self._offer(change, groups)

    def _offer(self, change: Change, groups: list[Group]) -> None:
        revision, deleted, record = change.revision, change.deleted, change.record
        plain = with_previous = b""
        for group in groups:
            if revision < group.min_revision or (group.no_delete if deleted else group.no_put):
                continue
            if group.prev_kv:
                if not with_previous:
                    with_previous = encode_event(deleted, record, self._previous(change))
                    self.pending_bytes += len(with_previous)
                group.add(revision, with_previous)
            else:
                if not plain:
                    plain = encode_event(deleted, record, None)
                    self.pending_bytes += len(plain)
                group.add(revision, plain)

    def touched(self, spans: Sequence[Span]) -> list[Group]:
        """The groups that watch some key of the spans."""
        return [
            group for group in self._groups.values() if any(_overlap(group.shape, span) for span in spans)
        ]

    def take_dirty(self) -> list[Group]:
        """Return the groups with pending events, and mark them as clean."""
        dirty, self.dirty = self.dirty, []
        self.pending_bytes = 0
        return dirty


def _name(shape: Shape, min_revision: int) -> object:
    """Identify a group within its audience. Live groups have no `min_revision`, and need no tuple."""
    return (shape, min_revision) if min_revision else shape


def encode_event(deleted: bool, record: bytes, previous: bytes | None) -> bytes:
    """An Event as field 11 of a WatchResponse (0.5 us)."""
    head = _DELETE if deleted else _PUT
    if previous is None:
        length = varint(len(record))
        total = varint(len(head) + len(length) + len(record))
        return b"%b%b%b%b%b" % (_EVENTS, total, head, length, record)
    event = b"".join((head, varint(len(record)), record, _PREV_KV, varint(len(previous)), previous))
    return b"".join((_EVENTS, varint(len(event)), event))


def is_watched(shape: Shape, change: Change) -> bool:
    if shape.no_delete if change.deleted else shape.no_put:
        return False
    if shape.end is None:
        return change.key == shape.key
    return shape.key <= change.key and (not shape.end or change.key < shape.end)


def _overlap(shape: Shape, span: Span) -> bool:
    if shape.end is None:
        return span.first <= shape.key <= span.last
    return shape.key <= span.last and (not shape.end or span.first < shape.end)
