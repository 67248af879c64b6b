"""Reads a peer's messages from a long-lived HTTP response, and reconnects when it ends.

Rules that hold here:

* Attempts are at least `RETRY_SECONDS` apart, and move to the next URL after a failed dial.
* The peer sends link heartbeats, so a stream that is silent for the read timeout is dropped.
* Malformed data is logged and closes only this stream.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from pyetcd._native import FAILED, HALF_CLOSE, MESSAGE, RESPONSE
from pyetcd.base import logs
from pyetcd.base.logs import quote
from pyetcd.member.peer import kinds
from pyetcd.member.peer.announcement import Announcement, parse_announcement
from pyetcd.member.peer.context import Link
from pyetcd.member.peer.frames import BadStream, MessageDecoder
from pyetcd.member.peer.headers import (
    CLUSTER_ID_MISMATCH,
    INCOMPATIBLE_VERSION,
    header,
    hex_id,
    sends_streams,
)
from pyetcd.member.peer.kinds import StreamKind
from pyetcd.member.peer.msgappv2 import MsgAppV2Decoder
from pyetcd.member.peer.posting import REMOVED
from pyetcd.member.peer.wire import reason_of
from pyetcd.net.urls import Url
from pyetcd.raft import Message

if TYPE_CHECKING:
    from pyetcd._native import HttpResponse

RETRY_SECONDS: Final = 0.1
REFUSAL_BYTES_MAX: Final = 4096  # the most that is read of an error response
_NOBODY_LISTENS: Final = ("connect: connection refused", "connect: no such file or directory")

_log = logs.get("peer")


Decoder = MessageDecoder | MsgAppV2Decoder


class IncomingStream:
    """One kind of stream from one peer. It connects on construction and passes each message to `receive`.

    `can_answer` says whether a stream to that peer is open too. `announcement` is this member's.
    `on_dialled` gets each URL that was tried, and whether it refused the connection.
    """

    def __init__(
        self,
        link: Link,
        kind: StreamKind,
        receive: Callable[[Message], None],
        can_answer: Callable[[], bool],
        announcement: Announcement,
        on_dialled: Callable[[Url, bool], None],
    ) -> None:
        self._link = link
        self._kind = kind
        self._receive = receive
        self._can_answer = can_answer
        self._on_dialled = on_dialled
        self._path = f"{kind.path}/{hex_id(link.identity.local_id)}"
        self._headers = [*link.identity.stream_headers(link.id), *announcement.headers()]
        self._attempt: _Attempt | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._dialled_at = 0.0
        self._stopped = False
        _log.info("started stream reader with remote peer", self._fields())
        self._dial()

    @property
    def is_open(self) -> bool:
        return self._attempt is not None and self._attempt.is_accepted

    def redial(self) -> None:
        """Give up the stream with all that it has not delivered yet, and ask for a new one."""
        self._end()
        self._dial()

    def stop(self) -> None:
        self._stopped = True
        self._end()
        _log.info("stopped stream reader with remote peer", self._fields())

    def _end(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if self._attempt is not None:
            self._link.wire.hang_up(self._attempt.call)
            self._attempt = None

    def _dial(self) -> None:
        link = self._link
        self._timer = None
        self._dialled_at = link.loop.time()
        url, path = link.picker.pick(), self._path
        if _log.enabled(logs.DEBUG):
            ends = {"from": hex_id(link.identity.local_id), "to": hex_id(link.id)}
            _log.debug("dial stream reader", {**ends, "address": url.text + path})
        attempt = self._attempt = _Attempt(self, url)
        attempt.call = link.wire.dial(
            url,
            "GET",
            path,
            self._headers,
            attempt,
            stream=True,
            idle_timeout_seconds=link.timeouts.read_seconds,
        )

    def _again(self) -> None:
        """Schedule the next attempt."""
        self._attempt = None
        if not self._stopped:
            wait = self._dialled_at + RETRY_SECONDS - self._link.loop.time()
            self._timer = self._link.loop.call_later(max(wait, 0), self._dial)

    def decoder(self) -> Decoder:
        """Create the decoder for a new connection."""
        if self._kind is kinds.MSGAPP:
            return MsgAppV2Decoder(self._link.identity.local_id, self._link.id)
        return MessageDecoder()

    def hang_up(self, attempt: _Attempt) -> None:
        """Abort an attempt's request."""
        self._link.wire.hang_up(attempt.call)

    def accepted(self, url: Url, response: HttpResponse) -> None:
        """Note which process has accepted the request."""
        self._link.status.announcement = parse_announcement(response.headers)
        self._link.wire.on_stream(self._link.id, response.headers)
        self._on_dialled(url, False)

    def established(self) -> None:
        self._link.status.activate()
        _log.info("established TCP streaming connection with remote peer", self._fields())

    def received(self, attempt: _Attempt, chunk: bytes, decoder: Decoder) -> None:
        """Decode a chunk and deliver its messages."""
        link = self._link
        link.counters.received_bytes += len(chunk)
        if not link.status.active and self._can_answer():
            link.status.activate()  # a request failed late, and none follows while the streams are open
        try:
            messages = decoder.feed(chunk)
        except BadStream as error:
            self.hang_up(attempt)
            self.lost(str(error))
            return
        for message in messages:
            if self._stopped:
                return
            self._receive(message)

    def lost(self, reason: str) -> None:
        """Reconnect after a stream has ended. `reason` is Go's text, `EOF` if the peer closed it."""
        _log.warn("lost TCP streaming connection with remote peer", {**self._fields(), "error": reason})
        if reason != "EOF" and "closed" not in reason:
            self._link.status.deactivate(self._kind.text, "read", reason)
        self._again()

    def not_dialled(self, url: Url, reason: str | None) -> None:
        """Retry after a failed attempt. `reason` is None if the peer is too old to support streams."""
        self._link.picker.unreachable(url)
        if reason is not None:
            self._link.status.deactivate(self._kind.text, "dial", reason)
        self._again()
        self._on_dialled(url, reason is not None and _is_refusal(reason))

    def refused(self, url: Url, response: HttpResponse, body: bytes) -> None:
        """Handle an error response."""
        link = self._link
        local, remote = hex_id(link.identity.local_id), hex_id(link.id)
        status = response.status
        if status == HTTPStatus.GONE:
            link.raft.member_removed()
            self.not_dialled(url, REMOVED)
        elif status == HTTPStatus.NOT_FOUND:
            self.not_dialled(url, f"peer {remote} failed to find local node {local}")
        elif status == HTTPStatus.PRECONDITION_FAILED:
            self.not_dialled(url, self._precondition(response, body.decode("utf-8", "replace")))
        else:
            self.not_dialled(url, f"unhandled http status {status}")

    def _precondition(self, response: HttpResponse, body: str) -> str:
        link = self._link
        text = body.removesuffix("\n")
        local, remote = hex_id(link.identity.local_id), hex_id(link.id)
        if text == INCOMPATIBLE_VERSION:
            _log.warn(
                "request sent was ignored by remote peer due to server version incompatibility",
                {"local-member-id": local, "remote-peer-id": remote, "error": text},
            )
            return text
        if text == CLUSTER_ID_MISMATCH:
            _log.warn(
                "request sent was ignored by remote peer due to cluster ID mismatch",
                {
                    "remote-peer-id": remote,
                    "remote-peer-cluster-id": header(response.headers, "x-etcd-cluster-id"),
                    "local-member-id": local,
                    "local-member-cluster-id": hex_id(link.identity.cluster_id),
                    "error": text,
                },
            )
            return text
        return f"unhandled error {quote(body)} when precondition failed"

    def _fields(self) -> dict[str, object]:
        return {
            "stream-reader-type": self._kind.text,
            "local-member-id": hex_id(self._link.identity.local_id),
            "remote-peer-id": hex_id(self._link.id),
        }


def _is_refusal(reason: str) -> bool:
    """Return whether a dial has failed because nothing listens at the peer's own address."""
    return reason.startswith("dial ") and reason.endswith(_NOBODY_LISTENS)


class _Attempt:
    """Handles the events of one stream request."""

    __slots__ = ("_body", "_decoder", "_response", "_stream", "_url", "call")

    def __init__(self, stream: IncomingStream, url: Url) -> None:
        self._stream = stream
        self._url = url
        self.call = 0
        self._response: HttpResponse | None = None  # an error response whose body is being read
        self._body = b""
        self._decoder: Decoder | None = None

    @property
    def is_accepted(self) -> bool:
        return self._decoder is not None

    def on_event(self, kind: int, payload: object) -> None:
        if kind == MESSAGE:
            self._message(payload)  # type: ignore[arg-type]
        elif kind == RESPONSE:
            self._answered(payload)  # type: ignore[arg-type]
        elif kind == HALF_CLOSE:
            if self._response is not None:
                self._stream.refused(self._url, self._response, self._body)
            else:
                self._stream.lost("EOF")
        elif kind == FAILED:
            if self._decoder is not None:
                self._stream.lost(reason_of(payload))
            elif self._response is not None:  # the body is truncated, but the status is still usable
                self._stream.refused(self._url, self._response, self._body)
            else:
                self._stream.not_dialled(self._url, reason_of(payload))

    def _answered(self, response: HttpResponse) -> None:
        stream = self._stream
        if not sends_streams(header(response.headers, "x-server-version")):
            stream.hang_up(self)
            stream.not_dialled(self._url, None)
        elif response.status == HTTPStatus.OK:
            self._decoder = stream.decoder()
            stream.accepted(self._url, response)
            stream.established()
            if response.body:
                self._message(response.body)
        elif response.status == HTTPStatus.PRECONDITION_FAILED:  # its text says why
            self._response, self._body = response, response.body[:REFUSAL_BYTES_MAX]
        else:
            stream.hang_up(self)
            stream.refused(self._url, response, b"")

    def _message(self, chunk: bytes) -> None:
        if self._decoder is not None:
            self._stream.received(self, chunk, self._decoder)
        elif self._response is not None:
            self._body = (self._body + chunk)[:REFUSAL_BYTES_MAX]
            if len(self._body) == REFUSAL_BYTES_MAX:  # no real error text is this long
                self._stream.hang_up(self)
                self._stream.refused(self._url, self._response, self._body)
