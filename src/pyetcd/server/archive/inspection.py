"""Checks, a little at a time, that a base and an unbroken chain of segments lead to the timeline's tip.

A pass reads what a restore of the newest state would read, and applies the same rule: a damaged or missing
segment breaks the chain unless a later one repeats its entries. Then the next pass begins. These calls block.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from pyetcd.server.archive.errors import Damaged, Missing
from pyetcd.server.archive.layout import Base, SegmentHeader, part_names
from pyetcd.server.archive.times import shown
from pyetcd.server.archive.tips import Tip

STEP_OBJECTS: Final = 32
STEP_BYTES: Final = 4 << 20


class Inspection:
    """Inspects the chain from the base that `tip` names. `passes` counts the passes that found it whole."""

    def __init__(self, tip: Tip) -> None:
        self.passes = 0
        self._timeline = tip.timeline
        self._origin = tip.segment.origin
        self._base_ms = tip.segment.base_ms
        self._base_name = ""
        self._reads: Iterator[int] | None = None

    def concerns(self, segment: SegmentHeader) -> bool:
        """Return whether a segment names the base whose chain is inspected here."""
        return (segment.origin, segment.base_ms) == (self._origin, self._base_ms)

    def step(self, tip: Tip) -> None:
        """Read the next objects. Raise Damaged if the chain is broken, or ArchiveError if the store fails."""
        if self._reads is None:
            self._reads = self._read_chain(tip)
        else:  # a long pass must not delay the news that the base was deleted
            self._timeline.base(self._base_name)
        reads = self._reads
        self._reads = None  # an error ends the pass
        read_bytes = 0
        for count, size in enumerate(reads, 1):
            read_bytes += size
            if count >= STEP_OBJECTS or read_bytes >= STEP_BYTES:
                self._reads = reads
                return
        self.passes += 1

    def _read_chain(self, tip: Tip) -> Iterator[int]:
        """Read the base and the segments up to `tip`, and yield the size of each object."""
        timeline = self._timeline
        base = self._read_base()
        for name in part_names(base):
            yield len(timeline.part(name))
        reached = base.moment.entry
        damage = None
        for number in range(base.segment + 1, tip.segment.number + 1):
            try:
                segment, batches = timeline.segment(number)
            except Damaged as error:
                damage = damage or error
                yield 0
                continue
            if segment.origin != base.origin or segment.start.entry > reached:
                name = timeline.segment_name(number)
                raise damage or Damaged(f"{name} does not continue the segment before it")
            reached = max(reached, segment.end.entry)
            damage = None
            yield sum(len(batch.data) for batch in batches)
        if damage and reached < tip.segment.end.entry:
            raise damage

    def _read_base(self) -> Base:
        sizes = self._timeline.base_sizes()
        names = [name for name in sizes if name.endswith(f"-{self._base_ms}.base")]
        if not names:
            raise Missing(f"the base of {shown(self._base_ms)} is missing")
        self._base_name = max(names)
        return self._timeline.complete_base(self._base_name, sizes)
