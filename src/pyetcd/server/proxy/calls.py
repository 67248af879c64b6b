"""The interfaces through which a call passes from the proxy's client to the cluster.

Calls use callbacks instead of tasks. `begin` takes a `done` callback and calls it once, possibly before it
returns. `done(message, 0, "")` delivers a response, and `done(None, code, text)` an error status.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from google.protobuf.message import Message

from pyetcd.proto.errors import EtcdError

Done = Callable[[bytes | None, int, str], None]


@dataclass(frozen=True, slots=True)
class CallContext:
    """The token and deadline of a call. `deadline` is in loop time, or None for no limit."""

    token: str = ""
    deadline: float | None = None
    has_leader: bool = False  # whether a unary call requires one


NOBODY = CallContext()


class Handle(Protocol):
    """A call under way."""

    def cancel(self) -> None:
        """Cancel the call. Its `done` callback will not run."""


class Ended:
    """The handle of a call that has ended already."""

    def cancel(self) -> None: ...


ENDED = Ended()


class StreamOwner(Protocol):
    """The callbacks of the owner of an upstream stream."""

    def on_message(self, message: bytes) -> None:
        """Handle a message. The owner calls `Line.read` when it is ready for another."""

    def on_end(self, code: int, text: str) -> None:
        """Handle the end of the stream. No callback follows."""


class Kv(Protocol):
    """A layer that handles key-value calls. `path` names the method, and `payload` is the request."""

    def begin(self, path: str, payload: bytes, caller: CallContext, done: Done) -> Handle: ...


async def ask[Answer: Message](
    begin: Callable[[Done], Handle], answer: type[Answer], loop: asyncio.AbstractEventLoop
) -> Answer:
    """Await a call's parsed response. Raise EtcdError if it fails. Cancelling the task cancels the call."""
    future: asyncio.Future[bytes] = loop.create_future()

    def done(message: bytes | None, code: int, text: str) -> None:
        if future.done():
            return
        if message is None:
            future.set_exception(EtcdError(code, text))
        else:
            future.set_result(message)

    handle = begin(done)
    try:
        return answer.FromString(await future)
    finally:
        handle.cancel()
