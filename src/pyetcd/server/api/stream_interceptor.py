"""The base of stream wrappers. Events that a subclass does not override pass through unchanged."""

from __future__ import annotations

from pyetcd.server.port.dispatch import Stream


class StreamInterceptor:
    """Implements `dispatch.Stream` by delegating to `stream`."""

    __slots__ = ("stream",)

    def __init__(self, stream: Stream) -> None:
        self.stream = stream

    def on_message(self, payload: bytes) -> None:
        self.stream.on_message(payload)

    def on_half_close(self) -> None:
        self.stream.on_half_close()

    def on_cancel(self) -> None:
        self.stream.on_cancel()

    def on_writable(self) -> None:
        self.stream.on_writable()
