"""Collects the streamed bodies of `POST /raft`, each of which holds one message.

The headers are checked first, so the body of a refused request is never collected. Rules that hold here:

* A member may send `MESSAGE_BYTES_MAX`. An unknown sender only needs to announce itself, and may send
  `STRANGER_BYTES_MAX`.
* All incomplete bodies together may hold `GATHERED_BYTES_MAX`. Beyond that the response is 503, and raft
  retries.
* A body has `BODY_SECONDS` to arrive.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from pyetcd._native import CANCEL, HALF_CLOSE, MESSAGE
from pyetcd.member.peer import replies
from pyetcd.member.peer.headers import Headers
from pyetcd.member.peer.wire import PeerWire

MESSAGE_BYTES_MAX: Final = 64 << 20
STRANGER_BYTES_MAX: Final = 1 << 20
GATHERED_BYTES_MAX: Final = 256 << 20
BODY_SECONDS: Final = 60.0

Arrived = Callable[[bytes], None]  # answers the call
_Failed = Callable[[str], None]  # is told why the body has not arrived


class MessageReceiver:
    """Tracks all incomplete bodies and their total size."""

    def __init__(self, wire: PeerWire, loop: asyncio.AbstractEventLoop) -> None:
        self.wire = wire
        self.loop = loop
        self.gathered_bytes = 0
        self._coming: set[_Body] = set()

    def receive(
        self, call: int, known: bool, headers: Headers, arrived: Arrived, failed: _Failed = lambda why: None
    ) -> None:
        """Collect the body of `call` and pass it to `arrived`. `headers` go into an error response."""
        body = _Body(self, call, MESSAGE_BYTES_MAX if known else STRANGER_BYTES_MAX, headers, arrived, failed)
        self._coming.add(body)
        self.wire.own(call, body)

    def over(self, body: _Body) -> None:
        self._coming.discard(body)

    def stop(self) -> None:
        """Abort all incomplete requests."""
        for body in list(self._coming):
            body.give_up()


class _Body:
    """Handles one request's events until its body is complete."""

    def __init__(
        self,
        receiver: MessageReceiver,
        call: int,
        bytes_max: int,
        headers: Headers,
        arrived: Arrived,
        failed: _Failed,
    ) -> None:
        self._receiver = receiver
        self._call = call
        self._bytes_max = bytes_max
        self._headers = headers
        self._arrived = arrived
        self._failed = failed
        self._pieces: list[bytes] = []
        self._bytes = 0
        self._timer = receiver.loop.call_later(BODY_SECONDS, self._time_out)

    def on_event(self, kind: int, payload: object) -> None:
        if kind == MESSAGE:
            assert isinstance(payload, bytes)
            self._take(payload)
        elif kind == HALF_CLOSE:
            self._end()
            self._arrived(b"".join(self._pieces))
        elif kind == CANCEL:
            self._end()
            self._failed("unexpected EOF")

    def _time_out(self) -> None:
        self.give_up()
        self._failed("i/o timeout")

    def give_up(self) -> None:
        """Abort the request, after a timeout or at shutdown."""
        self._end()
        self._receiver.wire.hang_up(self._call)

    def _take(self, piece: bytes) -> None:
        receiver = self._receiver
        if self._bytes + len(piece) > self._bytes_max:
            self._refuse(413, "http: request body too large")
        elif receiver.gathered_bytes + len(piece) > GATHERED_BYTES_MAX:
            self._refuse(503, "too many raft messages are being received")
        else:
            self._pieces.append(piece)
            self._bytes += len(piece)
            receiver.gathered_bytes += len(piece)
            receiver.wire.server.consumed(self._call, len(piece))

    def _refuse(self, status: int, text: str) -> None:
        self._end()
        self._failed(text)
        replies.error(self._receiver.wire.server, self._call, status, text, self._headers)

    def _end(self) -> None:
        self._timer.cancel()
        self._receiver.gathered_bytes -= self._bytes
        self._bytes = 0
        self._receiver.wire.disown(self._call)
        self._receiver.over(self)
