"""A time is refused if a later batch may have been acknowledged before it."""

from pathlib import Path

import pytest

from pyetcd.server.archive.catalog import Catalog, find
from pyetcd.server.archive.errors import ArchiveError
from pyetcd.server.archive.objects import open_objects
from tests.server.archive.made_timelines import Made, put


@pytest.fixture
def made(tmp_path: Path) -> Made:
    return Made(open_objects(str(tmp_path)), unix=10)


def revision_at(made: Made, unix_ms: int) -> int:
    return find([Catalog(made.timeline)], unix_ms=unix_ms).revision


def test_an_uncertain_period_across_segments_is_refused_to_the_millisecond(made: Made) -> None:
    for doubt_ms in (500, 1500, 2500, 100):
        made.segment([put(b"k")], 1, doubt_ms)
    assert [revision_at(made, each) for each in (10_500, 13_000, 13_900)] == [1, 4, 4]
    for unix_ms, before in ((10_501, 1), (11_000, 2), (12_999, 3)):
        advice = f"mistake, take --to-revision {before}, .* --to-revision 4 has every"
        with pytest.raises(ArchiveError, match=f"are revision {before} at .*{advice}"):
            revision_at(made, unix_ms)


def test_the_end_is_in_doubt_until_a_read_confirms_it_and_then_stays_restorable(made: Made) -> None:
    made.segment([put(b"k")], 1, doubt_ms=500)
    with pytest.raises(ArchiveError, match="may lack writes that were acknowledged after revision 2"):
        revision_at(made, 11_000)
    made.segment(seconds=1)
    made.segment([put(b"k")], 1, doubt_ms=13_000)  # by a member that has restarted
    assert revision_at(made, 11_000) == revision_at(made, 12_000) == 2


def test_the_times_that_an_earlier_release_left_between_runs_are_refused(made: Made) -> None:
    made.end, made.run = made.end._replace(unix_ms=15_000), 2
    made.segment([put(b"k")], 0)
    with pytest.raises(ArchiveError, match=r"is unknown.* are revision 1 at .* and revision 2 at"):
        revision_at(made, 12_000)
