"""Two timelines are twins only if one has the last entry of the other."""

from __future__ import annotations

from pathlib import Path

from pyetcd.server.archive.batches import Moment, fingerprint_of
from pyetcd.server.archive.errors import ArchiveError
from pyetcd.server.archive.layout import SegmentHeader, Timeline, timeline_name
from pyetcd.server.archive.objects import Objects, open_objects
from pyetcd.server.archive.tips import find_tips
from pyetcd.server.archive.twins import Twins
from tests.server.archive.made_timelines import Made, put


def second_reaches(objects: Objects, number: int, index: int, entry: bytes) -> None:
    moment = Moment(index, 1, 0)
    header = SegmentHeader(number, "f-1", 1, moment, moment, fingerprint_of(entry), 0)
    Timeline(objects, timeline_name(1, 2)).write_segment(header, ())


def reports(twins: Twins, objects: Objects) -> int:
    """Count the timelines whose members would report a twin."""
    count = 0
    for tip in find_tips(objects, 1)[0]:
        try:
            twins.check(tip)
        except ArchiveError:
            count += 1
    return count


def test_a_second_timeline_is_found_once_one_reaches_the_end_of_the_other(tmp_path: Path) -> None:
    objects = open_objects(str(tmp_path))
    first, twins = Made(objects), Twins(objects)
    second_reaches(objects, 1, first.end.entry + 2, put(b"shared"))
    assert reports(twins, objects) == 0
    first.segment([put(b"before"), put(b"shared"), put(b"after")])
    assert reports(twins, objects) == 2


def test_a_copy_that_began_at_an_entry_of_its_original_is_no_twin(tmp_path: Path) -> None:
    objects = open_objects(str(tmp_path))
    first, twins = Made(objects), Twins(objects)
    first.segment([put(b"shared"), put(b"the original's"), put(b"after")])
    second_reaches(objects, 1, first.end.entry - 2, put(b"shared"))
    reports(twins, objects)
    second_reaches(objects, 2, first.end.entry - 1, put(b"the copy's"))
    assert reports(twins, objects) == 0


def test_a_login_does_not_hide_a_second_timeline(tmp_path: Path) -> None:
    objects = open_objects(str(tmp_path))
    first, twins = Made(objects), Twins(objects)
    first.segment([b"", put(b"shared"), put(b"after")])
    second_reaches(objects, 1, first.end.entry - 2, b"a login")
    reports(twins, objects)
    second_reaches(objects, 2, first.end.entry - 1, put(b"shared"))
    assert reports(twins, objects) == 2
