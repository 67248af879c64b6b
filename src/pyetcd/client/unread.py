"""Holds the responses that a client's watches have not read yet, within one bound for all of them.

A buffer may grow to `WATCH_BYTES_MAX` while the client has room. Once it has none, each buffer is still sure
of an equal share, and those above theirs lose their newest responses. A buffer that has lost a response is
*cut*: it takes no more, and tells its reader the revision before the first lost event. The watch then
fetches the rest from the server's history.

A reader that has found its buffer empty gets the next events whatever their size, or it could never go on.

One lock guards all buffers of a client, because the pump of one stream may cut a buffer of another. `close`
takes no lock, so that finalizers and signal handlers can call it.
"""

from __future__ import annotations

from collections import deque

from pyetcd.client.codec import WatchResponse
from pyetcd.client.thread_lock import ThreadLock

WATCH_BYTES_MAX = 16 << 20
CLIENT_BYTES_MAX = 512 << 20
RESPONSE_OVERHEAD_BYTES = 500  # Python's objects beside the message
EVENT_OVERHEAD_BYTES = 130


def _cost(response: WatchResponse) -> int:
    return response.size + RESPONSE_OVERHEAD_BYTES + response.event_count * EVENT_OVERHEAD_BYTES


class Budget:
    """The buffers of one client. A buffer counts until it is closed, even if its stream has ended."""

    def __init__(self) -> None:
        self.lock = ThreadLock()
        self.size_bytes = 0
        self.buffers: set[Buffer] = set()
        self.closed: deque[Buffer] = deque()

    def forget_closed(self) -> None:
        while self.closed:
            buffer = self.closed.popleft()
            if buffer in self.buffers:
                self.buffers.remove(buffer)
                self.size_bytes -= buffer.size_bytes

    def make_room(self, buffer: Buffer, cost: int, is_awaited: bool) -> bool:
        """Return whether `buffer` may take a response. That may cut others down to their share."""
        self.forget_closed()
        if buffer.size_bytes and buffer.size_bytes + cost > WATCH_BYTES_MAX and not is_awaited:
            return False
        if self.size_bytes + cost <= CLIENT_BYTES_MAX:
            return True
        share = CLIENT_BYTES_MAX // max(len(self.buffers), 1)
        if buffer.size_bytes + cost > share and not is_awaited:
            return False
        for other in [each for each in self.buffers if each.size_bytes > share]:
            other.cut_down(share)
        return True


class Buffer:
    """The unread responses of one subscription."""

    def __init__(self, budget: Budget) -> None:
        self.size_bytes = 0
        self.is_cut = False
        self._budget = budget
        self._responses: deque[WatchResponse] = deque()
        self._progress: WatchResponse | None = None  # only the latest matters, and it follows all responses
        self._is_awaited = False
        self._awaited: WatchResponse | None = None  # is never lost
        with budget.lock:
            budget.forget_closed()
            budget.buffers.add(self)

    def put(self, response: WatchResponse) -> None:
        """Keep a response, or else become cut."""
        with self._budget.lock:
            if self.is_cut:
                return
            if response.is_progress:
                self._progress = response
                return
            cost, has_events = _cost(response), response.event_count > 0
            if has_events and not self._budget.make_room(self, cost, self._is_awaited):
                self._lose(response)
            else:
                self._responses.append(response)
                self._count(cost)
                if has_events and self._is_awaited:
                    self._is_awaited, self._awaited = False, response

    def take(self) -> WatchResponse | None:
        """Return the oldest response, then the latest progress, then None."""
        with self._budget.lock:
            if responses := self._responses:
                response = responses.popleft()
                self._count(-_cost(response))
                self._is_awaited = False
                if response is self._awaited:
                    self._awaited = None
                return response
            progress, self._progress = self._progress, None
            self._is_awaited = progress is None
            return progress

    def cut_down(self, size_bytes: int) -> None:
        """Lose the newest responses until the rest fits. The caller holds the lock."""
        responses = self._responses
        while responses and self.size_bytes > size_bytes:
            if responses[-1].created or responses[-1] is self._awaited:
                break
            response = responses.pop()
            self._count(-_cost(response))
            self._lose(response)

    def close(self) -> None:
        self.is_cut, self._responses = True, deque()
        self._progress = self._awaited = None
        self._budget.closed.append(self)

    def _lose(self, response: WatchResponse) -> None:
        self._progress = response.progress_before()
        self.is_cut = True

    def _count(self, change_bytes: int) -> None:
        if self in self._budget.buffers:
            self.size_bytes += change_bytes
            self._budget.size_bytes += change_bytes
