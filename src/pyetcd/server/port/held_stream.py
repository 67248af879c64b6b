"""Buffers the messages of a stream that cannot be opened until its token can be checked."""

from __future__ import annotations

from typing import Final

from pyetcd.proto.errors import RESOURCE_EXHAUSTED, EtcdError

MESSAGES_MAX: Final = 100  # of any size; the wire bounds large ones
BYTES_MAX: Final = 400 << 10  # for more, as from a client that creates all its watches at once
MESSAGE_BYTES: Final = 64  # what each takes besides its payload
TOO_MANY: Final = "etcdserver: too many requests on a stream whose token is not known yet"


class HeldStream:
    """Implements `dispatch.Stream` until the real stream takes over."""

    def __init__(self) -> None:
        self.messages: list[bytes] = []
        self._bytes = 0
        self.is_half_closed = False
        self.is_cancelled = False

    def on_message(self, payload: bytes) -> None:
        self._bytes += MESSAGE_BYTES + len(payload)
        if len(self.messages) >= MESSAGES_MAX and self._bytes > BYTES_MAX:
            raise EtcdError(RESOURCE_EXHAUSTED, TOO_MANY)
        self.messages.append(payload)

    def on_half_close(self) -> None:
        self.is_half_closed = True

    def on_cancel(self) -> None:
        self.is_cancelled = True

    def on_writable(self) -> None:
        """Nothing has been sent."""
