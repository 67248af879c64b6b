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
* A stream that is *claimed* for a message in pieces is full, and its control messages wait too.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from pyetcd.base.containers.fair_queue import LIGHT_BYTES, SMALL_BYTES
from pyetcd.proto.splice import field_varint
from pyetcd.store.mvcc.watch.group import JOIN_GROUPS, Audience, Cohort, EventBatch, Group, Watcher
from pyetcd.store.mvcc.watch.seams import Clients, Header, Wire

GATHER_MESSAGES = 256  # messages to single streams in one call of the wire
GATHER_BYTES = 1 << 20
# A client that reads nothing is cut off once its control messages reach this multiple of the backlog limit.
OVERRUN_FACTOR: Final = 16
TIMES_KEPT: Final = 1000

FRAGMENT: Final = b"\x38\x01"  # WatchResponse.fragment = true

Stall = Callable[[Watcher, int], None]


class Sent(NamedTuple):
    """The duration and size of one send. `events` sums over all messages, and is 0 for control messages."""

    seconds: float
    messages: int
    events: int


class Sender:
    """Passes watch responses to the wire.

    `message_bytes_max` is the size at which responses are fragmented. `backlog_bytes_max` is the wire's
    backlog limit. `WatchHub` explains the two callbacks.
    """

    def __init__(
        self,
        wire: Wire,
        header: Header,
        backlog_bytes_max: int,
        message_bytes_max: int,
        clock: Callable[[], float],
        must_wait: Callable[[int], bool],
        on_overrun: Callable[[int], object],
    ) -> None:
        self.full: set[int] = set()  # the calls of full streams
        self.flushes = 0
        self.events_sent = 0
        self.messages_sent = 0
        self.times: list[Sent] = []  # up to TIMES_KEPT; the metrics drain it
        self._clock = clock
        self._on_overrun = on_overrun
        self._must_wait = must_wait
        self.clients: Clients | None = None
        self.screen: Callable[[Watcher], bool] | None = None  # see `WatchHub.set_screen`
        self._control_bytes: dict[int, int] = {}  # by call, since its stream has been full
        self._claimed: dict[int, list[bytes]] = {}  # by call: the control messages that wait
        self._wire = wire
        self.header = header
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
        body = self.header(revision) + fields
        if call in self._claimed:
            self._claimed[call].append(body)
            self._count_unread(call, body)
        else:
            self._controls.append((call, body))

    def flush_controls(self) -> None:
        if self._controls:
            begun = self._clock()
            controls, self._controls = self._controls, []
            self.messages_sent += len(controls)
            for (call, body), backlog in zip(controls, self._wire.send_many(controls), strict=True):
                if backlog > self._backlog_bytes_max:
                    self.full.add(call)
                    self._count_unread(call, body)
            self._note(begun, len(controls), 0)

    def _count_unread(self, call: int, control: bytes) -> None:
        unread = self._control_bytes.get(call, self._backlog_bytes_max) + len(control)
        self._control_bytes[call] = unread
        if unread > self._backlog_bytes_max * OVERRUN_FACTOR:
            self._on_overrun(call)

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
        groups = audience.take_dirty()
        free_bytes = SMALL_BYTES if revision or before else LIGHT_BYTES  # live events have been built anyway
        for group in groups:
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
                if batch.size > free_bytes:
                    self._ask_for_room([watcher.stream.call for watcher in group.watchers()])
                is_shared = len(group.cohorts) > 1 and len(batch.parts) > 8
                if is_shared and not group.fragment and len(groups) <= JOIN_GROUPS:
                    batch.parts = [b"".join(batch.parts)]
                last = at + 1 == len(batches) and not group.batches
                self._send_batch(group, batch, (revision if last else 0) or batch.last_revision, stall)
        self._send_singles()
        self._note(begun, self.messages_sent - messages, self.events_sent - events)

    def _send_batch(self, group: Group, batch: EventBatch, revision: int, stall: Stall) -> None:
        head = self.header(revision)
        group.sent = self.flushes
        group.sent_revision = batch.last_revision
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
        for call in dict.fromkeys(calls):  # a stream that has had its turn would wait again if asked twice
            if call not in self.full and self._must_wait(call):
                self.full.add(call)

    # Messages in pieces

    def claim(self, watcher: Watcher) -> bool:
        """Reserve a watcher's stream until `release`. Return False if it must become writable first."""
        call = watcher.stream.call
        self.flush_controls()
        if self.screen is not None and not self.screen(watcher):
            return False
        self._ask_for_room([call])
        if call in self.full:
            return False
        self.full.add(call)
        self._claimed[call] = []
        return True

    def is_claimed(self, call: int) -> bool:
        return call in self._claimed

    def send_part(self, call: int, parts: list[bytes], message_bytes: int) -> bool:
        """Send as `Wire.send_part` does. Return whether the stream must become writable before the next."""
        return self._wire.send_part(call, parts, message_bytes) > self._backlog_bytes_max

    def send_fragment(self, call: int, body: list[bytes]) -> bool:
        """Like `send_part`, for a whole message."""
        return self._wire.send_many([(call, body)])[0] > self._backlog_bytes_max

    def release(self, call: int, events: int, is_full: bool) -> None:
        """End a claim after the last piece of so many events."""
        self.flushes += 1
        self.messages_sent += 1
        self.events_sent += events
        self._controls += [(call, body) for body in self._claimed.pop(call)]
        self.note_writable(call)
        if is_full:
            self.full.add(call)
        self.flush_controls()

    def drop_claim(self, call: int) -> None:
        """End the claim of a closed stream, if it has one."""
        self._claimed.pop(call, None)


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
    body = [start, FRAGMENT]
    size = len(start) + len(FRAGMENT)
    for event in events:
        if len(body) > 2 and size + len(event) >= message_bytes_max:
            bodies.append(body)
            body = [start, FRAGMENT]
            size = len(start) + len(FRAGMENT)
        body.append(event)
        size += len(event)
    del body[1]
    bodies.append(body)
    return bodies
