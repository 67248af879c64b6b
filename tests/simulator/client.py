"""A simulated gRPC client: unary calls with deadlines, and streams."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Any, Final, TypeVar

from google.protobuf.message import Message

from simulator.surroundings import Surroundings
from simulator.wire import GrpcCall, Headers

CANCELLED: Final = 1
UNKNOWN: Final = 2
DEADLINE_EXCEEDED: Final = 4
UNAVAILABLE: Final = 14
UNAUTHENTICATED: Final = 16

Answer = TypeVar("Answer", bound=Message)


class CallFailed(Exception):
    """A gRPC status other than OK. `call` is set if the client timed out; the member may still answer it."""

    def __init__(self, code: int, message: str, call: GrpcCall | None = None) -> None:
        super().__init__(f"{code}: {message}")
        self.code = code
        self.message = message
        self.call = call


async def unary(
    around: Surroundings,
    address: str,
    method: str,
    request: Message,
    answer: type[Answer],
    timeout_seconds: float,
    metadata: Headers = (),
) -> Answer:
    """Make one call. Raises CallFailed."""
    future: asyncio.Future[bytes] = around.loop.create_future()
    bodies: list[bytes] = []

    def told(what: str, data: Any) -> None:
        if what == "message":
            bodies.append(data)
        elif not future.done():
            code, message = data
            if code:
                future.set_exception(CallFailed(code, message))
            else:
                future.set_result(bodies[0])

    metadata = metadata or around.metadata
    call = GrpcCall(
        around, address, method, told, metadata, timeout_seconds, payload=request.SerializeToString()
    )
    deadline = around.loop.call_later(timeout_seconds, _expire, future)
    try:
        return answer.FromString(await future)
    except TimeoutError:
        raise CallFailed(DEADLINE_EXCEEDED, "context deadline exceeded", call) from None
    except CallFailed as error:
        if error.code == UNAUTHENTICATED:
            around.metadata = ()  # makes `Users` log in again
        raise
    finally:
        deadline.cancel()
        call.cancel()


def _expire(future: asyncio.Future[bytes]) -> None:
    if not future.done():
        future.set_exception(TimeoutError())


class Stream:
    """An open stream."""

    def __init__(self, around: Surroundings, address: str, method: str, metadata: Headers = ()) -> None:
        self._loop = around.loop
        self._messages: deque[bytes] = deque()
        self._end: CallFailed | None = None
        self._news: asyncio.Future[None] | None = None
        self._call = GrpcCall(around, address, method, self._told, metadata or around.metadata)

    def send(self, request: Message) -> None:
        self._call.message(request.SerializeToString())

    async def receive(self) -> bytes:
        """Return the next message. Raise CallFailed once the stream has ended."""
        while not self._messages:
            if self._end is not None:
                raise self._end
            self._news = self._loop.create_future()
            await self._news
        return self._messages.popleft()

    def close(self) -> None:
        self._call.cancel()

    def _told(self, what: str, data: Any) -> None:
        if what == "message":
            self._messages.append(data)
        else:
            self._end = CallFailed(*data)
        if self._news is not None and not self._news.done():
            self._news.set_result(None)


def may_have_happened(error: CallFailed) -> bool:
    """Return whether a write that failed with `error` may have been applied. One that exceeds a member's
    quota may, because other members may have room."""
    return (
        error.code in (CANCELLED, UNKNOWN, DEADLINE_EXCEEDED, UNAVAILABLE)
        or "database space exceeded" in error.message
    )
