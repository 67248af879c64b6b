"""The Watch service: parses the requests on watch streams and passes them to the hub, which responds.

etcd's conventions are resolved here: an empty key means the smallest key, and a range end of one zero byte
means no upper bound. Permission is checked when a watcher is created, and again in each review (`reviews`):

* A watcher that may no longer read its range is cancelled. The others on its stream go on.
* A stream whose login has ended ends as a whole. Go's client never repeats a cancelled watch, but after
  Unavailable it logs in and resumes. So that is the code, unless the user is gone.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Protocol

from google.protobuf.message import DecodeError

from pyetcd._native import FAILURES, Meta
from pyetcd.base import logs
from pyetcd.member.client_requests.holder import Holder
from pyetcd.proto import errors, strict
from pyetcd.proto.errors import CODE_NAMES, INTERNAL, RESOURCE_EXHAUSTED, UNAVAILABLE, EtcdError
from pyetcd.proto.plain_put import PlainWatch, plain_watch
from pyetcd.proto.rpc_pb2 import WatchCreateRequest, WatchRequest
from pyetcd.server.api.reviews import Reviews
from pyetcd.server.api.services.slow_readers import SlowReaders
from pyetcd.server.port.dispatch import OpenStream
from pyetcd.store.mvcc.watch.group import Shape, Watcher, WatchStream
from pyetcd.store.mvcc.watch.hub import WatchHub
from pyetcd.store.mvcc.watch.index import FROM_KEY
from pyetcd.store.mvcc.watch.states import COMPACTED, GONE

Finish = Callable[[int, int, str], None]
"""`(call, gRPC code, message)`: finish a stream from our side and forget it."""

Permit = Callable[[Meta, bytes, bytes], None]
"""`(meta of the stream, key, range_end)`: raises EtcdError if the range may not be watched.
"""

WaitsForRoom = Callable[[Meta, Callable[[], None]], bool]
"""`(meta, resume)`: returns whether the connection must wait. If so, it later calls `resume`."""

MALFORMED = "grpc: failed to unmarshal the received message: proto: cannot parse invalid wire-format data"
OVERRUN = "etcdserver: too many requests on a watch stream whose answers are not read"

_JSON_COPIES = 3  # the gateway joins a message, converts it, and joins the text
_SMALLEST_KEY = b"\x00"
_NO_PUT, _NO_DELETE = WatchCreateRequest.NOPUT, WatchCreateRequest.NODELETE
_NO_END = b"\x00"
_TOLD_AS_THEY_ARE = (
    errors.INVALID_AUTH_TOKEN,
    errors.AUTH_OLD_REVISION,
    errors.USER_EMPTY,
    errors.PERMISSION_DENIED,
)

_log = logs.get("api")


class LeaderAdmission(Protocol):
    """The part of `server.api.admission.LeaderAdmission` that admits streams and ends them."""

    def admit(self, call: int, meta: Meta, end: Callable[[EtcdError], None], /) -> None: ...
    def forget(self, call: int, /) -> None: ...


class Watch:
    """etcdserverpb.Watch."""

    def __init__(
        self,
        hub: WatchHub,
        admission: LeaderAdmission,
        finish: Finish,
        permit: Permit,
        holder_of: Callable[[Meta], Holder],
        reviews: Reviews,
        waits_for_room: WaitsForRoom,
        slow_readers: SlowReaders,
    ) -> None:
        self._waits_for_room = waits_for_room
        self._hub = hub
        self._admission = admission
        self._finish = finish
        self._permit = permit
        self._holder_of = holder_of
        self.reviews = reviews
        self._open: dict[int, WatchCall] = {}
        self.streams: Mapping[str, OpenStream] = {"/etcdserverpb.Watch/Watch": self.watch}
        hub.set_clients(_Clients(self._open, slow_readers, self.end))

    def watch(self, call: int, meta: Meta) -> WatchCall:
        self._admission.admit(call, meta, lambda error: self.end(call, error.code, error.message))
        stream = WatchCall(self, self._hub, self._permit, self._holder_of(meta), call, meta)
        self._open[call] = self.reviews.open[call] = stream
        return stream

    def open_streams(self) -> list[WatchCall]:
        return list(self._open.values())

    def confirm_progress(self, stream: WatchCall, skips_repeats: bool = False) -> bool:
        """See `WatchHub.confirm_progress`."""
        return self._hub.confirm_progress(stream.watchers, skips_repeats)

    def end(self, call: int, code: int, message: str) -> None:
        """Finish a stream from our side."""
        if call in self._open:
            self.closed(call)
            self._finish(call, code, message)

    def closed(self, call: int) -> None:
        """Forget a closed stream and remove its watchers."""
        stream = self._open.pop(call, None)
        if stream is not None:
            del self.reviews.open[call]
            self._admission.forget(call)
            self._hub.close(stream.watchers)

    def must_wait(self, call: int) -> bool:
        """Return whether a large message must wait for memory. If so, the stream is resumed later.

        The first after a wait goes on: it has had its turn, or it replaces one that the client has read.
        """
        stream = self._open.get(call)
        if stream is None:
            return False
        has_waited, stream.has_waited = stream.has_waited, False
        return not has_waited and self._waits_for_room(stream.meta, lambda: self._resume(call))

    def _resume(self, call: int) -> None:
        stream = self._open.get(call)
        if stream is not None:
            stream.on_writable()

    def overrun(self, call: int) -> None:
        _log.warn("closing a watch stream whose client does not read", {"call": call})
        self.end(call, RESOURCE_EXHAUSTED, OVERRUN)


class WatchCall:
    """One open stream."""

    __slots__ = (
        "_call",
        "_has_barred",
        "_holder",
        "_hub",
        "_permit",
        "_service",
        "has_waited",
        "meta",
        "watchers",
    )

    def __init__(
        self, service: Watch, hub: WatchHub, permit: Permit, holder: Holder, call: int, meta: Meta
    ) -> None:
        self._service = service
        self._hub = hub
        self._permit = permit
        self._holder = holder
        self._has_barred = False  # `may_hear` has stalled a watcher
        self._call = call
        self.meta = meta
        self.has_waited = False  # for memory or for its client, since its last large message
        self.watchers: WatchStream = hub.open(call, meta.connection)

    def on_message(self, payload: bytes) -> None:
        if self._service.reviews.is_running and self._ends_with_login():
            return
        creation = plain_watch(payload)
        if creation is not None:
            self._create(creation)
            return
        try:
            request = strict.parse(WatchRequest, payload)
        except DecodeError:
            raise EtcdError(INTERNAL, MALFORMED) from None
        kind = request.WhichOneof("request_union")
        if kind == "create_request":
            self._create(_fields_of(request.create_request))
        elif kind == "cancel_request":
            self._hub.cancel(self.watchers, request.cancel_request.watch_id)
        elif kind == "progress_request":
            self._hub.request_progress(self.watchers)
        else:
            _log.info("invalid watch request received in gRPC stream")

    def _create(self, request: PlainWatch) -> None:
        key = request.key or _SMALLEST_KEY
        if request.start_revision < 0:
            self._hub.refuse(self.watchers, errors.COMPACTED.message)
            return
        try:
            self._permit(self.meta, key, request.range_end)
            self._holder.check_login()  # identifies the user while the token is valid
        except EtcdError as error:
            self._hub.refuse(self.watchers, _as_go_prints(error))
            return
        end: bytes | None = request.range_end
        if not end:
            end = None
        elif end == _NO_END:
            end = FROM_KEY
        fields = key, end, request.no_put, request.no_delete, request.prev_kv, request.fragment
        shape = tuple.__new__(Shape, fields)  # skips the generated constructor, which is written in Python
        self._hub.create(
            self.watchers, request.watch_id, shape, request.start_revision, request.progress_notify
        )

    # As a `reviews.Reviewed`

    def may_hear(self, watcher: Watcher) -> bool:
        if self._refusal(watcher) is None:
            return True
        self._has_barred = True
        return False

    def review(self) -> Iterator[None]:
        for watcher in list(self.watchers.watchers.values()):
            if self._call not in self._service.reviews.open:
                return
            refusal = None if watcher.state in (COMPACTED, GONE) else self._refusal(watcher)
            if refusal is not None and not self._ends_with_login():
                self._hub.cancel(self.watchers, watcher.id, _as_go_prints(refusal))
            yield
        if self._has_barred and self._call in self._service.reviews.open:  # a right may have come back
            self._has_barred = False
            self._hub.writable(self.watchers)

    def _refusal(self, watcher: Watcher) -> Exception | None:
        end = watcher.shape.end
        try:
            self._holder.check_read(watcher.shape.key, b"" if end is None else end or _NO_END)
        except FAILURES as error:  # a right that cannot be read counts as lost
            return error.with_traceback(None)
        return None

    def _ends_with_login(self) -> bool:
        """End the stream if it has watchers and no valid login. Return whether it did."""
        try:
            if self.watchers.watchers:
                self._holder.check_login()
        except EtcdError as error:
            self._service.end(
                self._call, error.code if self._holder.is_deleted else UNAVAILABLE, error.message
            )
            return True
        return False

    # Other events of the stream

    def on_half_close(self) -> None:
        """Keep sending events after the client has closed its side, as etcd does."""

    def on_cancel(self) -> None:
        self._service.closed(self._call)

    def on_writable(self) -> None:
        if self._hub.writable(self.watchers):
            self.has_waited = True


class _Clients:
    """A `store.mvcc.watch.seams.Clients`. A watcher inside this process has no stream here, and no budget."""

    def __init__(self, streams: Mapping[int, WatchCall], slow_readers: SlowReaders, end: Finish) -> None:
        self._streams = streams
        self._end = end
        self._slow_readers = slow_readers

    def has_plenty(self, call: int) -> bool:
        stream = self._streams.get(call)
        return stream is None or self._slow_readers.has_plenty(stream.meta)

    def has_room(self, call: int, size_bytes: int) -> bool:
        stream = self._streams.get(call)
        return stream is None or self._slow_readers.has_room(stream.meta, size_bytes)

    def copies(self, call: int) -> int:
        return _JSON_COPIES if call < 0 and call in self._streams else 0

    def end(self, call: int, code: int, message: str) -> None:
        self._end(call, code, message)

    def may_send_ahead(self, call: int) -> bool:
        stream = self._streams.get(call)
        return stream is not None and self._slow_readers.may_send_ahead(stream.meta)

    def holds_history(self, call: int) -> bool:
        return self._slow_readers.is_read(call) and self._slow_readers.has_space()


def _fields_of(request: WatchCreateRequest) -> PlainWatch:
    watch = PlainWatch()
    watch.key, watch.range_end = request.key, request.range_end
    watch.start_revision, watch.watch_id = request.start_revision, request.watch_id
    watch.progress_notify, watch.prev_kv = request.progress_notify, request.prev_kv
    filters = request.filters[:]  # searching the container itself ends in a costly IndexError
    watch.no_put, watch.no_delete = _NO_PUT in filters, _NO_DELETE in filters
    watch.fragment = request.fragment
    return watch


def _as_go_prints(error: Exception) -> str:
    """Return etcd's text for a refused watcher. Errors unrelated to auth become a plain denial."""
    told: EtcdError = errors.PERMISSION_DENIED()
    if isinstance(error, _TOLD_AS_THEY_ARE):
        told = error
    else:
        _log.error("unexpected error code", {"error": error})
    return f"rpc error: code = {CODE_NAMES[told.code]} desc = {told.message}"
