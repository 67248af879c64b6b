"""Half-open key ranges, with etcd's convention that an end of `\\0` means no upper bound."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from pyetcd.proto.key_ranges import prefix_end

NO_END = b"\0"
FIRST_KEY = b"\0"


class Span(NamedTuple):
    key: bytes
    range_end: bytes

    @classmethod
    def of_prefix(cls, prefix: bytes) -> Span:
        return cls(prefix or FIRST_KEY, prefix_end(prefix))

    def holds(self, key: bytes) -> bool:
        return self.key <= key and (self.range_end == NO_END or key < self.range_end)


def clipped(spans: Iterable[Span], to: Span) -> list[Span]:
    """Return the parts of the spans that lie in `to`."""
    parts = (Span(max(key, to.key), min(end, to.range_end, key=_end_order)) for key, end in spans)
    return [part for part in parts if part.holds(part.key)]


def merged(spans: Iterable[Span]) -> list[Span]:
    """Return the union as sorted spans that do not touch."""
    union: list[Span] = []
    for key, end in sorted(spans):
        if union and (union[-1].holds(key) or union[-1].range_end == key):
            union[-1] = Span(union[-1].key, max(end, union[-1].range_end, key=_end_order))
        else:
            union.append(Span(key, end))
    return union


def _end_order(end: bytes) -> tuple[bool, bytes]:
    return end == NO_END, end
