"""Notices that one cluster writes, or has written, two timelines. These calls block.

Two timelines are *twins* if one has the last entry of the other. The evidence lies in the store, and needs no
clock. First entries would prove nothing: a copy or a forced cluster may begin at an entry of its original.
"""

from __future__ import annotations

from bisect import bisect_left
from contextlib import suppress

from pyetcd.server.archive.batches import fingerprint_of
from pyetcd.server.archive.errors import ArchiveError, Unusable
from pyetcd.server.archive.layout import Timeline, segment_numbers, timelines
from pyetcd.server.archive.objects import Objects
from pyetcd.server.archive.tips import Tip, follow, tip_among


class Twins:
    """Looks for a twin of a member's timeline.

    It caches what it has found, because a listing of a timeline's segments is long.
    """

    def __init__(self, objects: Objects) -> None:
        self._objects = objects
        self._tips: dict[str, Tip | None] = {}
        self._first_entries: dict[str, int] = {}  # by origin
        self._verdicts: dict[tuple[str, str], tuple[int, bool | None]] = {}  # with the entry last compared

    def check(self, own: Tip) -> None:
        """Raise ArchiveError if the archive has a twin of `own`."""
        for timeline in timelines(self._objects):
            if timeline.cluster_id != own.timeline.cluster_id or timeline.name == own.timeline.name:
                continue
            other = self._tip_of(timeline)
            if other and self._are_twins(own, other):
                names = " and ".join(sorted((own.timeline.name, timeline.name)))
                raise ArchiveError(
                    f"this cluster has two timelines, {names}; compare them with etcdutl archive info, "
                    "and move the folder of one of them out of the archive"
                )

    def _tip_of(self, timeline: Timeline) -> Tip | None:
        """Return a timeline's tip. Its segments are listed only if the cached tip cannot be followed."""
        tip = self._tips.get(timeline.name)
        if tip is not None:
            tip = follow(tip)
        if tip is None:
            tip = tip_among(timeline, segment_numbers(timeline.log_sizes()))
        self._tips[timeline.name] = tip
        return tip

    def _are_twins(self, own: Tip, other: Tip) -> bool:
        """Return whether the longer of two timelines has the last entry of the shorter.

        Histories that have differed once never agree again, so such a pair is not compared any more.
        """
        behind, ahead = sorted((own, other), key=lambda tip: tip.segment.end.entry)
        pair = (own.segment.origin, other.segment.origin)
        index = behind.segment.end.entry
        compared, verdict = self._verdicts.get(pair, (0, None))
        if verdict is not False and index != compared and index >= self._first_entry(ahead):
            found = _fingerprint_in(ahead.timeline, index)
            if found:
                verdict = found == behind.segment.fingerprint
            self._verdicts[pair] = index, verdict
        return bool(verdict)

    def _first_entry(self, tip: Tip) -> int:
        """Return the index at which a timeline's oldest segment starts, or 0 if that cannot be read."""
        origin = tip.segment.origin
        if origin not in self._first_entries:
            self._first_entries[origin] = 0
            with suppress(Unusable, IndexError):
                first = tip.timeline.header(segment_numbers(tip.timeline.log_sizes())[0])
                self._first_entries[origin] = first.start.entry
        return self._first_entries[origin]


def _fingerprint_in(timeline: Timeline, index: int) -> str | None:
    """Return the fingerprint of a timeline's entry at `index`.

    Return None if the entry is missing, damaged or cold. The same goes for an empty one, because logins are
    stored as empty and would not match their originals.
    """
    numbers = segment_numbers(timeline.log_sizes())
    with suppress(Unusable, IndexError):
        at = bisect_left(numbers, index, key=lambda number: timeline.header(number).end.entry)
        segment, batches = timeline.segment(numbers[at])
        if segment.end.entry == index:
            return segment.fingerprint
        for batch in batches:
            if batch.previous < index <= batch.entry:
                entry = batch.entries_after(index - 1)[0]
                if entry:
                    return fingerprint_of(entry)
    return None
