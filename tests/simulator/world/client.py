"""A simulated gRPC client: unary calls with deadlines, and streams."""

from __future__ import annotations

import asyncio
from typing import Any, Final

from google.protobuf.message import Message

from tests.simulator.world.surroundings import Surroundings
from tests.simulator.world.wire import GrpcCall, Headers

CANCELLED: Final = 1
UNKNOWN: Final = 2
DEADLINE_EXCEEDED: Final = 4
UNAVAILABLE: Final = 14
OWN_TIMEOUT: Final = "Deadline Exceeded"  # a member's answer with that code has another text
UNAUTHENTICATED: Final = 16
GO_CLIENT: Final = (("user-agent", "grpc-go/1.80.0"), ("client-api-version", "3.7"))
REQUIRE_LEADER: Final = (("hasleader", "true"),)


class CallFailed(Exception):
    """A gRPC status other than OK. `call` is set if the client timed out; the member may still answer it."""

    def __init__(self, code: int, message: str, call: GrpcCall | None = None) -> None:
        super().__init__(f"{code}: {message}")
        self.code = code
        self.message = message
        self.call = call

    @property
    def needs_login(self) -> bool:
        """Whether the token is unknown, or is a signed one from before a change of the rights."""
        return self.code == UNAUTHENTICATED or self.message.endswith("revision of auth store is old")


class Stream:
    """An open call. With a `request` it is unary, and ends at its deadline."""

    def __init__(
        self,
        around: Surroundings,
        address: str,
        method: str,
        metadata: Headers = (),
        request: Message | None = None,
        timeout_seconds: float | None = None,
    ) -> None:
        self._loop = around.loop
        self._inbox = _Inbox(request is None)
        payload = None if request is None else request.SerializeToString()
        metadata = [*(metadata or around.metadata), *around.agent]
        self._call = GrpcCall(around, address, method, self._inbox.told, metadata, timeout_seconds, payload)

    @property
    def call(self) -> GrpcCall:
        return self._call

    def send(self, request: Message) -> None:
        self._call.message(request.SerializeToString())

    async def receive(self, timeout_seconds: float | None = None) -> bytes:
        """Return the next message. Raise CallFailed once the stream has ended, or when the time is up."""
        inbox = self._inbox
        if not inbox.has_news():
            news = inbox.news = self._loop.create_future()
            timer = None if timeout_seconds is None else self._loop.call_later(timeout_seconds, inbox.wake)
            await news
            if timer is not None:
                timer.cancel()
        if not inbox.has_news():
            raise CallFailed(DEADLINE_EXCEEDED, OWN_TIMEOUT, self._call)
        if not inbox.messages or (inbox.code and not inbox.is_stream):
            raise CallFailed(inbox.code, inbox.text)
        return inbox.messages.pop(0)

    def close(self) -> None:
        self._call.cancel()


class _Inbox:
    """What has arrived for a call. It does not refer to the call, so the two form no cycle."""

    def __init__(self, is_stream: bool) -> None:
        self.is_stream = is_stream
        self.messages: list[bytes] = []
        self.has_ended = False
        self.code = 0
        self.text = ""
        self.news: asyncio.Future[None] | None = None

    def has_news(self) -> bool:
        """The message of a unary call counts only together with its status."""
        return self.has_ended or (self.is_stream and bool(self.messages))

    def told(self, what: str, data: Any) -> None:
        if what == "message":
            self.messages.append(data)
        else:
            self.has_ended = True
            self.code, self.text = data
        if self.has_news():
            self.wake()

    def wake(self) -> None:
        news, self.news = self.news, None
        if news is not None and not news.done():
            news.set_result(None)


async def unary[Answer: Message](
    around: Surroundings,
    address: str,
    method: str,
    request: Message,
    answer: type[Answer],
    timeout_seconds: float,
    metadata: Headers = (),
) -> Answer:
    """Make one call. Raises CallFailed."""
    call = Stream(around, address, method, metadata, request, timeout_seconds)
    try:
        return answer.FromString(await call.receive(timeout_seconds))
    except CallFailed as error:
        if error.needs_login and not metadata:
            around.metadata = ()  # makes `Users` log in again
        raise
    finally:
        call.close()


def may_have_happened(error: CallFailed) -> bool:
    """Return whether a write that failed with `error` may have been applied."""
    return error.code in (CANCELLED, UNKNOWN, DEADLINE_EXCEEDED, UNAVAILABLE)
