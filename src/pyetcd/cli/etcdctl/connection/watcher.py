"""A watcher that reconnects, as clientv3's does. It delivers events in order and without duplicates."""

from __future__ import annotations

import time
from collections.abc import Iterator

from pyetcd._native import ClientStream, RpcError
from pyetcd.cli.etcdctl.connection.balancer import CallError
from pyetcd.cli.etcdctl.connection.client import Client
from pyetcd.cli.etcdctl.formats.output import WatchAnswer
from pyetcd.net.dialing import Deadline
from pyetcd.proto import lite
from pyetcd.proto.lite import Message
from pyetcd.proto.retries import may_reopen

WATCH = "/etcdserverpb.Watch/Watch"
NO_LEADER = "etcdserver: no leader"
COMPACTED = "etcdserver: mvcc: required revision has been compacted"
RECONNECT_SECONDS = (0.001, 0.1)  # the first pause and the longest


class WatchRunner:
    """Runs the watch that `request`, a WatchCreateRequest, describes."""

    def __init__(self, client: Client, request: Message, *, has_leader: bool = True) -> None:
        """With `has_leader`, the watch leaves a member that has no leader, and ends if no other takes it."""
        self._client = client
        self._has_leader = has_leader
        self._request = request
        self._stream: ClientStream | None = None
        self._closed = False
        self._refusals = 0  # the failed attempts in a row, from the first that met no leader

    def answers(self) -> Iterator[WatchAnswer]:
        """Yield responses until the watch is canceled or fails permanently."""
        pause, longest = RECONNECT_SECONDS
        while True:
            try:
                yield from self._on_one_stream()
                return
            except RpcError as error:
                failure = CallError(error.code, error.message)
            except CallError as error:
                failure = error
            if self._closed:
                return
            if not may_reopen(failure.code):
                yield _ended(str(failure))
                return
            if self._refusals or failure.message == NO_LEADER:
                self._refusals += 1
            if self._refusals >= self._client.endpoint_count:
                yield _ended(NO_LEADER)
                return
            self._client.next_endpoint()
            time.sleep(pause)
            pause = min(pause * 1.25, longest)

    def close(self) -> None:
        """End the watch, from any thread. `answers` then ends without an error."""
        self._closed = True
        if self._stream is not None:
            self._stream.cancel()

    def request_progress(self) -> None:
        """Request a progress notification. Do nothing if no stream has been opened yet."""
        if self._stream is not None:
            progress = Message("etcdserverpb.WatchProgressRequest")
            self._stream.send(Message("etcdserverpb.WatchRequest", progress_request=progress).encode())

    def _on_one_stream(self) -> Iterator[WatchAnswer]:
        """Yield one stream's responses until the watch is canceled. Raise RpcError if the stream breaks."""
        stream = self._stream = self._client.stream(WATCH, Deadline(), has_leader=self._has_leader)
        if self._closed:  # `close` ran before the stream existed
            stream.cancel()
            return
        stream.send(Message("etcdserverpb.WatchRequest", create_request=self._request).encode())
        while True:
            data = stream.recv()
            if data is None:
                return
            self._refusals = 0
            answer = lite.decode("etcdserverpb.WatchResponse", data)
            if answer.flag("canceled"):
                yield from _cancellation(answer)
                return
            self._note_progress(answer)
            if not answer.flag("created"):
                yield WatchAnswer(answer.child("header"), answer.events())

    def _note_progress(self, answer: Message) -> None:
        """Remember the revision at which a new stream must resume."""
        events = answer.events()
        if events:
            reached = events[-1].kv.mod_revision
        elif answer.flag("created") and self._request.number("start_revision"):
            return
        else:
            reached = answer.child("header").number("revision")
        self._request.values["start_revision"] = reached + 1


def _ended(error: str) -> WatchAnswer:
    """Build a final response that reports an error."""
    return WatchAnswer(Message("etcdserverpb.ResponseHeader"), [], canceled=True, error=error)


def _cancellation(answer: Message) -> Iterator[WatchAnswer]:
    """Yield a response if the watch was refused or compacted. Other cancellations are silent."""
    compacted, reason = answer.number("compact_revision"), answer.text("cancel_reason")
    if answer.flag("created"):
        yield _ended(reason)
    elif compacted:
        yield WatchAnswer(
            answer.child("header"),
            answer.events(),
            compact_revision=compacted,
            canceled=True,
            error=COMPACTED,
            reason=reason,
        )
