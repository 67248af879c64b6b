"""Finds the ends of a cluster's timelines. These calls block."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Final, NamedTuple

from pyetcd.server.archive.errors import Cold, Damaged, Missing, Unusable
from pyetcd.server.archive.layout import SegmentHeader, Timeline, segment_numbers, timeline_name, timelines
from pyetcd.server.archive.objects import Objects

PROBES_MAX: Final = 100  # beyond this many new segments, a listing is quicker


class Tip(NamedTuple):
    """A timeline's last sound segment, and the first number after it that is free."""

    timeline: Timeline
    segment: SegmentHeader
    free: int


def find_tips(objects: Objects, cluster_id: int) -> tuple[list[Tip], Timeline]:
    """Return the tips of a cluster's timelines, newest first, and the timeline to start if none fits.

    Members that search at the same time choose the same new timeline, and only one of them can start it.
    """
    tips: list[Tip] = []
    serial = 0
    for timeline in reversed(timelines(objects)):
        if timeline.cluster_id != cluster_id:
            continue
        numbers = segment_numbers(timeline.log_sizes())
        if numbers:
            serial = max(serial, timeline.serial)
        tip = tip_among(timeline, numbers)
        if tip:
            tips.append(tip)
    return tips, Timeline(objects, timeline_name(cluster_id, serial + 1))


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
