"""Reads what a replay needs, many objects at a time, because a store may take 30 ms for each request.

A day has 8,640 segments, and in a quiet cluster most are empty. Their sizes do not prove that, but entries
ascend within a run: if nothing happened between two segments, all between them are empty. Only the tools use
this module, because it starts threads of its own.
"""

from __future__ import annotations

import zlib
from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from itertools import groupby
from typing import Final

from pyetcd.server.archive.batches import AppliedEntries
from pyetcd.server.archive.catalog import RestorePoint
from pyetcd.server.archive.layout import Base, SegmentHeader, part_names
from pyetcd.server.archive.objects import HEAD_BYTES

THREADS: Final = 32
AHEAD_OBJECTS: Final = 4 * THREADS
AHEAD_BYTES: Final = 64 << 20

type Segment = tuple[SegmentHeader, list[AppliedEntries]]
type Advance = Callable[[int, int], None]
"""A progress callback. It gets the stored bytes that have been read or skipped, and their total."""


def read_ahead[Item, Result](
    read: Callable[[Item], Result], items: Iterable[Item], size_of: Callable[[Item], int]
) -> Iterator[tuple[Item, Future[Result]]]:
    """Yield each item in order with its read, while the reads of the next ones are under way."""
    threads = ThreadPoolExecutor(THREADS, "etcd-archive")
    started: deque[tuple[Item, Future[Result]]] = deque()
    started_bytes = 0
    try:
        for item in items:
            started.append((item, threads.submit(read, item)))
            started_bytes += size_of(item)
            while len(started) >= AHEAD_OBJECTS or started_bytes > AHEAD_BYTES:
                started_bytes -= size_of(started[0][0])
                yield started.popleft()
        while started:
            yield started.popleft()
    finally:
        threads.shutdown(wait=False, cancel_futures=True)


class Fetch:
    """The objects between a base and a target. The catalog notes one for which a read raises Unusable."""

    def __init__(self, target: RestorePoint, base: Base, advance: Advance, *, with_empty: bool) -> None:
        self._catalog = target.window.catalog
        self._base = base
        self._advance = advance
        self._with_empty = with_empty
        self._probed: dict[int, Segment] = {}
        self._runs: list[range] = []
        for run in target.window.runs:
            numbers = run.numbers[bisect_left(run.numbers, base.segment + 1) :]
            if with_empty:
                self._runs.append(numbers)
            elif run.start.entry < target.entry and run.start.revision <= target.revision:
                self._runs.append(self._up_to(target, numbers))
        self._unread = {number: self._catalog.segment_bytes(number) for run in self._runs for number in run}
        self._done_bytes = 0
        part_bytes = sum(self._catalog.base_sizes[name] for name in part_names(base))
        self._total_bytes = part_bytes + sum(self._unread.values())

    def database(self) -> Iterator[bytes]:
        """Yield the base's database file in pieces."""
        catalog = self._catalog
        sizes = self._catalog.base_sizes
        for name, read in read_ahead(catalog.timeline.part, part_names(self._base), sizes.__getitem__):
            with catalog.noting_problems(self._base):
                part = read.result()
            yield zlib.decompress(part)
            self._report_progress(sizes[name])

    def segments(self) -> Iterator[Segment]:
        """Yield the segments after the base, in log order."""
        for numbers in self._runs:
            if self._with_empty:
                yield from self._read(numbers)
            else:
                yield from self._read(self._without_empty(numbers))

    def _report_progress(self, size: int) -> None:
        if size:
            self._done_bytes += size
            self._advance(self._done_bytes, self._total_bytes)

    def _read(self, numbers: Iterable[int]) -> Iterator[Segment]:
        catalog = self._catalog

        def segment(number: int) -> Segment:
            return self._probed.pop(number, None) or catalog.timeline.segment(number)

        for number, read in read_ahead(segment, numbers, catalog.segment_bytes):
            with catalog.noting_problems(number):
                found = read.result()
            self._report_progress(self._unread.pop(number, 0))
            yield found

    def _up_to(self, target: RestorePoint, numbers: range) -> range:
        """Return the segment numbers up to the first segment that reaches the target."""

        def reaches_target(number: int) -> bool:
            end = self._catalog.header(number).end
            return end.entry >= target.entry or end.revision > target.revision

        return numbers[: bisect_left(numbers, True, key=reaches_target) + 1]

    def _without_empty(self, numbers: range) -> list[int]:
        """Return the numbers of the segments that have entries. Large ones do, and need not be read."""
        large: list[int] = []
        small_spans: list[Sequence[int]] = []
        for is_small, group in groupby(numbers, lambda at: self._catalog.segment_bytes(at) <= HEAD_BYTES):
            if is_small:
                small_spans.append(list(group))
            else:
                large += group
        return sorted(large + self._bisect_for_entries(small_spans))

    def _bisect_for_entries(self, spans: list[Sequence[int]]) -> list[int]:
        """Find the segments with entries, by halving each span until no entry can lie between its ends."""
        found: list[int] = []
        headers: dict[int, SegmentHeader] = {}
        while spans:
            ends = {number for span in spans for number in (span[0], span[-1]) if number not in headers}
            for header, batches in self._read(sorted(ends)):
                headers[header.number] = header
                if batches:
                    found.append(header.number)
                    self._probed[header.number] = header, batches
            halves: list[Sequence[int]] = []
            for span in spans:
                if len(span) > 2 and headers[span[0]].end.entry != headers[span[-1]].start.entry:
                    middle = len(span) // 2
                    halves.append(span[: middle + 1])
                    halves.append(span[middle:])
                else:
                    self._report_progress(sum(self._unread.pop(number, 0) for number in span))
            spans = halves
        return found
