"""Turns event batches into stream messages, with bounded memory for clients that do not read.

After each message, the wire reports the stream's backlog in bytes. A stream above the backlog limit is *full*
until the wire reports it writable. Events for a full stream are not buffered. The watcher is *stalled* at its
first unsent revision, and later catches up from the backend. A slow stream therefore costs its backlog limit
plus one message, however many watchers it has and however long it sleeps. A stream is full much
sooner if its connection has no room in the member's budget for responses.

Rules that hold here:

* The messages of a stream keep their order. Control messages wait in a list that is sent before any events.
* A message for many streams goes to the wire once (`send_fanout`). Messages for single streams are collected
  and passed in one call.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from pyetcd.containers.turns import SMALL_BYTES
from pyetcd.mvcc.watch.group import Audience, Cohort, EventBatch, Group, Watcher
from pyetcd.mvcc.watch.seams import Clients, Header, Wire
from pyetcd.proto.splice import field_varint

GATHER_MESSAGES = 256  # messages to single streams in one call of the wire
GATHER_BYTES = 1 << 20
# A client that reads nothing is cut off once its control messages reach this multiple of the backlog limit.
OVERRUN_FACTOR: Final = 16
TIMES_KEPT: Final = 1000

_FRAGMENT = b"\x38\x01"  # WatchResponse.fragment = true

Stall = Callable[[Watcher, int], None]


class Sent(NamedTuple):
    """The duration and size of one send. `events` sums over all messages, and is 0 for control messages."""

    seconds: float
    messages: int
    events: int


class Sender:
    """Passes watch responses to the wire.

    `message_bytes_max` is the size at which responses are fragmented. `backlog_bytes_max` is the wire's
    backlog limit.
    """

    def __init__(
        self,
        wire: Wire,
        header: Header,
        backlog_bytes_max: int,
        message_bytes_max: int,
        clock: Callable[[], float],
    ) -> None:
        self.full: set[int] = set()  # the calls of full streams
        self.flushes = 0
        self.events_sent = 0
        self.messages_sent = 0
        self.times: list[Sent] = []  # up to TIMES_KEPT; the metrics drain it
        self._clock = clock
        self.on_overrun: Callable[[int], object] = lambda call: None  # the `Watch` service ends the call
        self.must_wait: Callable[[int], bool] = lambda call: False  # `Watch` asks the memory budget
        self.clients: Clients | None = None
        self.screen: Callable[[Watcher], bool] | None = None  # see `WatchHub.set_screen`
        self._control_bytes: dict[int, int] = {}  # by call, since its stream has been full
        self._wire = wire
        self._header = header
        self._backlog_bytes_max = backlog_bytes_max
        self._message_bytes_max = message_bytes_max
        self._controls: list[tuple[int, bytes]] = []
        self._single: list[tuple[int, Sequence[bytes]]] = []
        self._single_bytes = 0

    @property
    def has_controls(self) -> bool:
        return bool(self._controls)

    def note_writable(self, call: int) -> None:
        self.full.discard(call)
        self._control_bytes.pop(call, None)

    def control(self, call: int, revision: int, fields: bytes) -> None:
        """Queue a message without events; `fields` follow the header."""
        self._controls.append((call, self._header(revision) + fields))

    def flush_controls(self) -> None:
        if self._controls:
            begun = self._clock()
            controls, self._controls = self._controls, []
            self.messages_sent += len(controls)
            overrun = self._backlog_bytes_max * OVERRUN_FACTOR
            for (call, body), backlog in zip(controls, self._wire.send_many(controls), strict=True):
                if backlog > self._backlog_bytes_max:
                    self.full.add(call)
                    unread = self._control_bytes.get(call, self._backlog_bytes_max) + len(body)
                    self._control_bytes[call] = unread
                    if unread > overrun:
                        self.on_overrun(call)
            self._note(begun, len(controls), 0)

    def _note(self, begun: float, messages: int, events: int) -> None:
        if messages and len(self.times) < TIMES_KEPT:
            self.times.append(Sent(self._clock() - begun, messages, events))

    def send(self, audience: Audience, stall: Stall, revision: int = 0, before: int = 0) -> None:
        """Send the buffered events of an audience.

        `revision` goes into the header of each group's last message. If it is 0, the last event's revision is
        used. `before` names an incomplete revision: a batch that reaches it is held back.

        `stall(watcher, revision)` is called for each watcher on a full stream, with its first unsent
        revision. It must remove the watcher from the audience.
        """
        self.flush_controls()
        self.flushes += 1
        begun, messages, events = self._clock(), self.messages_sent, self.events_sent
        for group in audience.take_dirty():
            batches, group.batches = group.batches, []
            if before and batches[-1].last_revision >= before:
                group.batches.append(batches.pop())
                audience.dirty.append(group)
                audience.pending_bytes += group.batches[0].size
            screen = self.screen
            if screen is not None and batches:
                for barred in [each for each in group.watchers() if not screen(each)]:
                    stall(barred, batches[0].first_revision)
            for at, batch in enumerate(batches):
                if (revision or before) and batch.size > SMALL_BYTES:  # live events are in memory anyway
                    self._ask_for_room([watcher.stream.call for watcher in group.watchers()])
                last = at + 1 == len(batches) and not group.batches
                self._send_batch(group, batch, (revision if last else 0) or batch.last_revision, stall)
        self._send_singles()
        self._note(begun, self.messages_sent - messages, self.events_sent - events)

    def _send_batch(self, group: Group, batch: EventBatch, revision: int, stall: Stall) -> None:
        head = self._header(revision)
        group.sent = self.flushes
        group.sent_revision = batch.last_revision
        if len(group.cohorts) > 1 and len(batch.parts) > 8 and not group.fragment:
            batch.parts = [b"".join(batch.parts)]
        sole = group.sole
        if sole is not None:
            if sole.stream.call in self.full:
                stall(sole, batch.first_revision)
            else:
                self._send_events([sole.stream.call], head + field_varint(2, sole.id), batch, group.fragment)
            return
        for watch_id, cohort in list(group.cohorts.items()):
            if self.full:
                _stall_full(cohort, self.full, batch.first_revision, stall)
            if cohort.members:
                self._send_events(cohort.calls, head + field_varint(2, watch_id), batch, group.fragment)

    def _send_events(self, calls: list[int], start: bytes, batch: EventBatch, fragment: bool) -> None:
        self.events_sent += batch.count * len(calls)
        if fragment and len(start) + batch.size >= self._message_bytes_max:
            for body in fragments(start, batch.parts, self._message_bytes_max):
                self._send_body(calls, body)
        else:
            self._send_body(calls, [start, *batch.parts])

    def _send_body(self, calls: list[int], body: list[bytes]) -> None:
        if len(calls) == 1:
            self._single.append((calls[0], body))
            self._single_bytes += sum(map(len, body))
            if len(self._single) >= GATHER_MESSAGES or self._single_bytes >= GATHER_BYTES:
                self._send_singles()
            return
        self.messages_sent += len(calls)
        backlogs = self._wire.send_fanout(calls, body)
        if max(backlogs) > self._backlog_bytes_max:
            self._note_full(calls, backlogs)

    def _send_singles(self) -> None:
        if self._single:
            single, self._single = self._single, []
            self._single_bytes = 0
            self.messages_sent += len(single)
            backlogs = self._wire.send_many(single)
            if max(backlogs) > self._backlog_bytes_max:
                self._note_full([call for call, _ in single], backlogs)

    def _note_full(self, calls: Sequence[int], backlogs: Sequence[int]) -> None:
        sent = zip(calls, backlogs, strict=True)
        self.full.update([call for call, backlog in sent if backlog > self._backlog_bytes_max])

    def _ask_for_room(self, calls: list[int]) -> None:
        for call in calls:
            if call not in self.full and self.must_wait(call):
                self.full.add(call)


def _stall_full(cohort: Cohort, full: set[int], revision: int, stall: Stall) -> None:
    for call in cohort.members.keys() & full:
        stall(cohort.members[call], revision)


def fragments(start: bytes, events: Sequence[bytes], message_bytes_max: int) -> list[list[bytes]]:
    """Split a response into fragments below the size limit, each with at least one event.

    All but the last are marked as fragments, as in etcd's sendFragments
    (server/etcdserver/api/v3rpc/watch.go).
    """
    if len(events) < 2:
        return [[start, *events]]
    bodies: list[list[bytes]] = []
    body = [start, _FRAGMENT]
    size = len(start) + len(_FRAGMENT)
    for event in events:
        if len(body) > 2 and size + len(event) >= message_bytes_max:
            bodies.append(body)
            body = [start, _FRAGMENT]
            size = len(start) + len(_FRAGMENT)
        body.append(event)
        size += len(event)
    del body[1]
    bodies.append(body)
    return bodies
