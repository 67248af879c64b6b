"""Reads the keys under a prefix in pages, and skips the ranges that the user may not read.

Pages start small, and grow as long as they stay below PAGE_BYTES.

Go etcd counts all keys of a range whatever the limit, so paging to a fixed end takes quadratic time. In a
large range the cursor therefore asks for a window. It reads keys as numbers, and sizes the window by how far
the last two pages have advanced. An exhausted window is followed by a wider one. The estimate affects only
the speed, because every request starts where the previous one has ended.
"""

from __future__ import annotations

from collections.abc import Iterator

from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import PermissionDenied
from pyetcd.client.results import KeyValue
from pyetcd.explore.access import readable
from pyetcd.explore.spans import NO_END, Span, clipped
from pyetcd.explore.work import Progress

PAGE_KEYS_MIN, PAGE_KEYS_MAX = 8, 256
PAGE_NAMES_MAX = 4096  # without values, a page cannot be surprised by large ones
PAGE_BYTES = 2 << 20
WINDOWS_FROM_KEYS = 5000  # counting fewer costs less than one more request
WINDOW_FACTOR = 4
NUMBER_BYTES = 256  # of a key


class Cursor:
    """`total` counts the readable keys under the prefix at `revision`, and `spans` are their ranges."""

    def __init__(
        self, client: Client, prefix: bytes, *, start: bytes = b"", revision: int | None = None
    ) -> None:
        """A `revision` of 0 stays at the current one. None reads the latest, and survives compactions."""
        self._client = client
        self._read_at = revision
        self.revision = revision or 0
        self.done = 0
        self.spans = [Span.of_prefix(prefix)]
        self.restricted = False
        try:
            self.total = self.count(prefix)
        except PermissionDenied:
            self.spans, self.restricted = readable(client, prefix), True
            if not self.spans:
                raise
            self.total = self.count(prefix)
        self._left = clipped(self.spans, Span(start, NO_END))
        self._limit = PAGE_KEYS_MIN
        self._previous: bytes | None = None  # the first key of the last full page
        self._width = 0  # of the window; 0 means none
        self._growth = WINDOW_FACTOR

    @property
    def position(self) -> bytes | None:
        """The key at which the next page starts, or None at the end."""
        return self._left[0].key if self._left else None

    def count(self, prefix: bytes) -> int:
        total = 0
        for key, end in clipped(self.spans, Span.of_prefix(prefix)):
            answer = self._client.range(key, end=end, count_only=True, revision=self._read_at or 0)
            total += answer.total
            self.revision = self.revision or answer.revision
            if self._read_at == 0:
                self._read_at = self.revision
        return total

    def skip(self, prefix: bytes) -> None:
        """Go on behind the keys with this prefix."""
        self._move_to(Span.of_prefix(prefix).range_end)
        self._limit = PAGE_KEYS_MIN

    def pages(self, *, keys_only: bool = False) -> Iterator[list[KeyValue]]:
        """Yield at least one page. Any page may be empty."""
        if not self._left:
            yield []
        while self._left:
            key, end = self._window()
            answer = self._client.range(
                key, end=end, limit=self._limit, revision=self._read_at or 0, keys_only=keys_only
            )
            page = answer.items
            self._move_to(page[-1].key + b"\0" if answer.more else end)
            self._adapt(page, answer.more, PAGE_NAMES_MAX if keys_only else PAGE_KEYS_MAX)
            self.done += len(page)
            yield page

    def progress[T](self, result: T) -> Progress[T]:
        return Progress(self.done, self.total, result)

    def _move_to(self, end: bytes) -> None:
        self._left = [] if end == NO_END else clipped(self._left, Span(end, NO_END))

    def _window(self) -> Span:
        span = self._left[0]
        number = _number(span.key) + self._width
        if not self._width or number.bit_length() > 8 * NUMBER_BYTES:
            return span
        end = number.to_bytes(NUMBER_BYTES).rstrip(b"\0")
        return Span(span.key, end) if span.holds(end) else span

    def _adapt(self, page: list[KeyValue], is_full: bool, most: int) -> None:
        if page:
            largest = max(len(kv.key) + len(kv.value) for kv in page)
            self._limit = max(PAGE_KEYS_MIN, min(self._limit * 2, most, PAGE_BYTES // largest))
        if not is_full:
            self._width *= self._growth
            self._growth *= WINDOW_FACTOR
        elif self.total >= WINDOWS_FROM_KEYS:
            self._width = WINDOW_FACTOR * (_number(page[-1].key) - _number(self._previous or page[0].key))
            self._previous, self._growth = page[0].key, WINDOW_FACTOR


def _number(key: bytes) -> int:
    return int.from_bytes(key[:NUMBER_BYTES].ljust(NUMBER_BYTES, b"\0"))
