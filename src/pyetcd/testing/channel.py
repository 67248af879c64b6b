"""The control connection between a test's process and a member's, and its messages.

A request is `(tag, method of Control, arguments)`. The member sends `(tag, result)`, and announces the stages
of its start under the tags PID, OPENED and READY. `multiprocessing.connection` would do the same work, but
its imports delay the first member by 7 ms.
"""

from __future__ import annotations

import os
import pickle
import select
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

PID: Final = b"pid"
OPENED: Final = b"opened the data directory"
READY: Final = b"ready to serve client requests"

POLL_SECONDS: Final = 0.002
_LENGTH_BYTES: Final = 4


class Launch(NamedTuple):
    """The first message to a new process. `cut_off` holds the peer URLs that it must not reach."""

    arguments: Sequence[str]
    environment: dict[str, str]
    directory: str
    cut_off: Sequence[str]


class Channel:
    """Carries pickled messages over a blocking descriptor, which it owns. Once closed, it raises OSError."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor

    def send(self, message: object) -> None:
        body = pickle.dumps(message)
        rest = len(body).to_bytes(_LENGTH_BYTES) + body
        while rest:
            rest = rest[os.write(self._descriptor, rest) :]

    def poll(self, timeout_seconds: float) -> bool:
        """Return whether a message or the end of the connection arrives in time."""
        if self._descriptor < 0:
            raise OSError("the channel is closed")
        poller = select.poll()
        poller.register(self._descriptor, select.POLLIN)
        return bool(poller.poll(timeout_seconds * 1000))

    def recv(self) -> Any:
        """Wait for the next message. Raise EOFError if the other end has closed."""
        return pickle.loads(self._read(int.from_bytes(self._read(_LENGTH_BYTES))))

    def _read(self, size: int) -> bytes:
        data = b""
        while len(data) < size:
            if not (more := os.read(self._descriptor, size - len(data))):
                raise EOFError
            data += more
        return data

    def close(self) -> None:
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0:
            os.close(descriptor)
