"""Finds the ends of a cluster's timelines. These calls block."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Final, NamedTuple

from pyetcd.server.archive.errors import Cold, Damaged, Missing, Taken, Unlistable, Unusable
from pyetcd.server.archive.layout import (
    INDEX,
    SegmentHeader,
    Timeline,
    existing,
    indexed_names,
    listed_timelines,
    segment_numbers,
    timeline_name,
    timelines,
)
from pyetcd.server.archive.objects import Objects

PROBES_MAX: Final = 100  # beyond this many new segments, a listing is quicker
SERIALS_SOUGHT: Final = 100  # each takes two requests, and only a restore or a forced start uses one up


class Tip(NamedTuple):
    """A timeline's last sound segment, and the first number after it that is free."""

    timeline: Timeline
    segment: SegmentHeader
    free: int


def find_tips(objects: Objects, cluster_id: int) -> tuple[list[Tip], Timeline]:
    """Return the tips of a cluster's timelines, newest first, and the timeline to start if none fits.

    Members that search at the same time choose the same new timeline, and only one of them can start it. A
    bucket's index gets all these names, so that it has each timeline before that has an object.
    """
    tips: list[Tip] = []
    serial = 0
    found = _timelines_for(objects, cluster_id)
    for timeline in reversed(found):
        if timeline.cluster_id != cluster_id:
            continue
        numbers = segment_numbers(timeline.log_sizes())
        if numbers:
            serial = max(serial, timeline.serial)
        tip = tip_among(timeline, numbers)
        if tip:
            tips.append(tip)
    unused = Timeline(objects, timeline_name(cluster_id, serial + 1))
    if objects.is_bucket:
        _index(objects, [*found, unused])
    return tips, unused


def _timelines_for(objects: Objects, cluster_id: int) -> list[Timeline]:
    """Return the timelines. If neither a listing nor the index tells of a cluster, try each of its names."""
    try:
        return listed_timelines(objects)
    except Unlistable:
        names = indexed_names(objects)
    if all(Timeline(objects, name).cluster_id != cluster_id for name in names):
        names.update(timeline_name(cluster_id, serial) for serial in range(1, SERIALS_SOUGHT + 1))
    return existing(objects, names)


def _index(objects: Objects, due: list[Timeline]) -> None:
    """Enter timelines in a bucket's index."""
    names = {timeline.name for timeline in due}
    with suppress(Unlistable):
        names -= indexed_names(objects)
    for name in sorted(names):
        with suppress(Taken):
            objects.store.create(f"{INDEX}/{name}", [])


def tip_among(timeline: Timeline, numbers: list[int]) -> Tip | None:
    """Return the tip at the last sound one of these segments. Return None if there is none, or it is cold."""
    with suppress(Cold):
        for number in reversed(numbers):
            with suppress(Damaged):
                return Tip(timeline, timeline.header(number), numbers[-1] + 1)
    return None


def check_key(objects: Objects) -> None:
    """Raise Unreadable unless every timeline that can be read has the key of `objects`, or like them none."""
    for timeline in timelines(objects):
        for sizes in (timeline.base_sizes, timeline.log_sizes):  # the first list is much shorter
            if _has_sound_object(objects, sizes()):
                break


def _has_sound_object(objects: Objects, names: Iterable[str]) -> bool:
    """Read the newest objects until one is sound. Give up at a cold one, because the older ones are too."""
    with suppress(Cold):
        for name in sorted((name for name in names if not name.endswith(".tmp")), reverse=True):
            with suppress(Damaged):
                objects.read(name, with_body=False)
                return True
    return False


def follow(tip: Tip) -> Tip | None:
    """Return the timeline's present tip without listing it, or None if that takes `find_tips`."""
    timeline, segment, free = tip
    try:
        if timeline.header(segment.number) != segment:
            return None
    except Unusable:  # the segments after it may have expired too, and their numbers must not be used again
        return None
    for number in range(free, free + PROBES_MAX):
        try:
            segment = timeline.header(number)
        except Missing:
            return Tip(timeline, segment, number)
        except Cold:
            return None
        except Damaged:
            continue
    return None
