"""Holds every response of one watch stream against the model.

* Requests are answered in their order, with the IDs and refusals that etcd gives.
* A watcher gets exactly the model's events, each revision in one response, or in fragments if it asked.
* A progress notice follows all events up to its revision.
* A watcher is cancelled as compacted only for revisions that are. It is never cancelled, and misses no
  `prev_kv`, if it was up to date and reads promptly, unless a snapshot took its member past the history.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple, NoReturn

from pyetcd.proto import errors
from pyetcd.proto.kv_pb2 import Event
from pyetcd.proto.rpc_pb2 import ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse
from pyetcd.server.api import server
from tests.clusters.history import Violation
from tests.simulator.loads.modelled.calls import OF_TOKENS, Call, Look, difference, text
from tests.simulator.loads.modelled.chronicle import Chronicle
from tests.simulator.loads.modelled.store import NO_END, covers

WHOLE_STREAM = -1
PROMPT_SECONDS = 1.0  # a stream that has been full for less than this, in all, is read promptly
TURN_SECONDS = 0.02  # added for each time that it was full, since the member learns late that it is no more
FILTERS = {Event.PUT: WatchCreateRequest.NOPUT, Event.DELETE: WatchCreateRequest.NODELETE}


@dataclass(slots=True)
class Watcher:
    create: WatchCreateRequest
    next_revision: int  # it has got all its events before this one
    is_up_to_date: bool
    is_compacted: bool = False


class Moment(NamedTuple):
    """What was so when a response was read."""

    store: Look
    is_excused: bool  # the member may have let the watchers fall behind


class WatchJudge:
    """Call `sent` for each request on the stream of `call`, and `told` for each response."""

    def __init__(self, chronicle: Chronicle, call: Call) -> None:
        self.watchers: dict[int, Watcher] = {}
        self._chronicle = chronicle
        self._store = chronicle.store
        self._call = call
        self._requests: deque[WatchRequest] = deque()  # to create and to cancel, not answered yet
        self._progress_requests = 0
        self._next_id = 0
        self._fragments: WatchResponse | None = None
        self._needed = 0  # the revision that the last response's check waits for

    def sent(self, request: WatchRequest) -> None:
        if request.HasField("progress_request"):
            self._progress_requests += 1
        elif request.WhichOneof("request_union") is not None:
            self._requests.append(request)

    def told(self, response: WatchResponse) -> None:
        call, wire = self._call, self._call.stream.call
        size, look = response.ByteSize(), call.look()
        call.check_header(response.header)
        is_slow = wire.full_seconds + wire.times_full * TURN_SECONDS >= PROMPT_SECONDS
        has_lacked_room = call.machine.lacked_room_at.get(wire.peer, -1.0) >= call.sent_at
        moment = Moment(look, is_slow or has_lacked_room or look.hashes is not call.before.hashes)
        self._needed = max(self._needed, response.header.revision, response.compact_revision)
        self._chronicle.once(self._needed, partial(self._check, response, size, moment))

    def lacking(self, revision: int) -> str:
        """Describe something up to `revision` that the stream has yet to tell, if there is any."""
        if any(request.HasField("create_request") for request in self._requests):
            return "a watcher is not created"
        for id, watcher in self.watchers.items():
            events = self._left(self._due(watcher, revision), (), self._call.look().compact_revision)
            if events and not watcher.is_compacted:
                return f"watcher {id} ({text(watcher.create)}) lacks {text(events)}"
        return ""

    def _fail(self, what: str, response: WatchResponse) -> NoReturn:
        watcher = self.watchers.get(response.watch_id)
        whose = "" if watcher is None else f" ({text(watcher.create)}, due at {watcher.next_revision})"
        raise Violation(f"on a watch stream opened {self._call}: {what}{whose}: {text(response)}")

    def _expect(self, response: WatchResponse, due: WatchResponse) -> None:
        if response != due:
            self._fail(difference(response, due), response)

    def _check(self, response: WatchResponse, size: int, moment: Moment) -> None:
        if self._fragments is not None and not response.events:
            self._fail("a fragment is not continued", response)
        if response.created:
            self._created(response)
        elif response.compact_revision:
            self._compacted(response, moment)
        elif response.canceled:
            self._canceled(response)
        elif response.events:
            self._events(response, size, moment)
        else:
            self._progress(response)

    def _running(self, response: WatchResponse) -> Watcher:
        watcher = self.watchers.get(response.watch_id)
        if watcher is None or watcher.is_compacted:
            self._fail("there is no such watcher", response)
        return watcher

    # Responses to requests

    def _answered(self, kind: str, response: WatchResponse) -> WatchRequest:
        """Take the request that is next to be answered. To cancel an unknown ID gets no response."""
        while self._requests:
            request = self._requests.popleft()
            if request.HasField("create_request") or request.cancel_request.watch_id in self.watchers:
                if request.HasField(kind) and response.header.revision >= self._call.before.revision:
                    return request
                self._fail(f"this does not answer {text(request)}", response)
        return self._fail("nobody has asked for this", response)

    def _refusal(self, create: WatchCreateRequest, told: str) -> str:
        if create.start_revision < 0:
            return errors.COMPACTED.message
        if any(told.endswith(each.message) for each in OF_TOKENS):
            return told
        if create.range_end not in (b"", NO_END) and (create.key or NO_END) >= create.range_end:
            return "mvcc: watcher range is empty"
        if create.watch_id and create.watch_id in self.watchers:
            return "mvcc: duplicate watch ID provided on the WatchStream"
        return ""

    def _created(self, response: WatchResponse) -> None:
        create = self._answered("create_request", response).create_request
        due = WatchResponse(header=response.header, created=True, watch_id=create.watch_id)
        if reason := self._refusal(create, response.cancel_reason):
            due.watch_id, due.canceled, due.cancel_reason = WHOLE_STREAM, True, reason
        else:
            while not create.watch_id:
                due.watch_id, self._next_id = self._next_id, self._next_id + 1
                if due.watch_id not in self.watchers:
                    break
            start = create.start_revision or response.header.revision + 1
            self.watchers[due.watch_id] = Watcher(create, start, start > response.header.revision)
        self._expect(response, due)

    def _canceled(self, response: WatchResponse) -> None:
        id = self._answered("cancel_request", response).cancel_request.watch_id
        self._expect(response, WatchResponse(header=response.header, watch_id=id, canceled=True))
        del self.watchers[id]

    # What the member tells by itself

    def _compacted(self, response: WatchResponse, moment: Moment) -> None:
        watcher, revision = self._running(response), response.compact_revision
        due = WatchResponse(watch_id=response.watch_id, canceled=True, compact_revision=revision)
        due.header.CopyFrom(ResponseHeader())
        self._expect(response, due)
        is_its = self._call.before.compact_revision <= revision <= moment.store.compact_revision
        if not is_its or watcher.next_revision >= revision:
            self._fail("a watcher is cancelled though it needs nothing that is compacted", response)
        if watcher.is_up_to_date and not moment.is_excused:
            self._fail("a watcher that was up to date and reads promptly is cancelled", response)
        watcher.is_compacted = True

    def _progress(self, response: WatchResponse) -> None:
        revision = response.header.revision
        self._expect(response, WatchResponse(header=response.header, watch_id=response.watch_id))
        if response.watch_id == WHOLE_STREAM:
            self._progress_requests -= 1
            watchers = [watcher for watcher in self.watchers.values() if not watcher.is_compacted]
            is_wanted = self._progress_requests >= 0 and bool(watchers)
        else:
            watchers = [self._running(response)]
            is_wanted = watchers[0].create.progress_notify
        if not is_wanted:
            self._fail("nobody has asked for progress", response)
        for watcher in watchers:
            if revision < max(watcher.create.start_revision, watcher.next_revision - 1):
                self._fail(f"progress lies before watcher {text(watcher.create)}", response)
            if events := self._left(self._due(watcher, revision), (), self._call.look().compact_revision):
                self._fail(f"progress is told before {text(events)}", response)
            watcher.next_revision, watcher.is_up_to_date = revision + 1, True

    def _events(self, response: WatchResponse, size: int, moment: Moment) -> None:
        watcher = self._running(response)
        size_max = self._call.served_by.config.max_request_bytes + server.GRPC_OVERHEAD_BYTES
        if size >= size_max and len(response.events) > 1 if watcher.create.fragment else response.fragment:
            self._fail(f"{size} bytes are not in the fragments that were asked for", response)
        whole, self._fragments = self._fragments or WatchResponse(watch_id=response.watch_id), None
        if whole.watch_id != response.watch_id or (whole.events and whole.header != response.header):
            self._fail("a fragment is not continued", response)
        whole.MergeFrom(response)
        if response.fragment:
            self._fragments = whole
            return
        whole.fragment = False
        last = whole.events[-1].kv.mod_revision
        if (
            last > whole.header.revision
            or 0 < watcher.create.start_revision < self._call.before.compact_revision
        ):
            self._fail("these events cannot be known", whole)
        is_owed = watcher.is_up_to_date and not moment.is_excused
        compacted = 0 if is_owed else moment.store.compact_revision
        events = self._left(self._due(watcher, last), whole.events, compacted)
        due = WatchResponse(header=whole.header, watch_id=whole.watch_id, events=events)
        if watcher.create.prev_kv:
            self._add_previous(due, whole, compacted)
        self._expect(whole, due)
        watcher.next_revision = last + 1

    def _left(self, due: list[Event], told: Sequence[Event], compact_revision: int) -> list[Event]:
        """Where one revision changes a key twice, a compaction at that very revision keeps only the last
        change, as in etcd. Leave out such events unless they are `told`."""

        def is_replaced(event: Event) -> bool:
            of_key = [
                each for each in self._store.events[event.kv.mod_revision] if each.kv.key == event.kv.key
            ]
            return event is not of_key[-1]

        def is_told(event: Event) -> bool:
            return any((each.type, each.kv) == (event.type, event.kv) for each in told)

        return [e for e in due if e.kv.mod_revision > compact_revision or not is_replaced(e) or is_told(e)]

    def _add_previous(self, due: WatchResponse, told: WatchResponse, compact_revision: int) -> None:
        """Events up to `compact_revision` may come without their `prev_kv`."""
        for event, other in zip(due.events, told.events, strict=False):
            previous = self._store.previous(event)
            if previous is not None and (
                other.HasField("prev_kv") or event.kv.mod_revision > compact_revision
            ):
                event.prev_kv.CopyFrom(previous)

    def _due(self, watcher: Watcher, last: int) -> list[Event]:
        """The events of a watcher from its next revision up to `last`."""
        create = watcher.create
        key, end, filters = create.key or NO_END, create.range_end, set(create.filters)
        return [
            event
            for revision in range(watcher.next_revision, last + 1)
            if self._store.last_keys[revision] >= key
            for event in self._store.events[revision]
            if covers(key, end, event.kv.key) and FILTERS[event.type] not in filters
        ]
