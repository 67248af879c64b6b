"""Clusters that share a place: whose timeline is whose, and who may expire it."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyetcd.archive.catalog import find, read_catalogs
from pyetcd.archive.errors import ArchiveError, Unreadable
from pyetcd.archive.expiry import Obstacles, expire_cluster, expired
from pyetcd.archive.layout import timelines
from pyetcd.archive.lineage import holder_of
from pyetcd.archive.objects import Objects, open_objects
from pyetcd.archive.replay import read_range
from pyetcd.archive.tips import check_key
from pyetcd.config.server_config import ArchiveConfig
from tests.archive.archive_tools import tool
from tests.archive.made_timelines import DAY, Made, put

OLD = "0000000000000001-0001"


@pytest.fixture
def place(tmp_path: Path) -> Objects:
    return open_objects(str(tmp_path))


def live(made: Made, days: int) -> Made:
    for _ in range(days):
        made.segment(seconds=DAY)
        made.base()
    return made


def names(place: Objects, timeline: str = "") -> set[str]:
    return {name for each in read_catalogs(place) for name in each.sizes if name.startswith(timeline)}


def expire_as(made: Made, place: Objects, retention_days: int, days_ahead: int = 0) -> None:
    config = ArchiveConfig("place", retention_seconds=retention_days * DAY)
    now = made.end.unix_ms / 1000 + days_ahead * DAY
    expire_cluster(place, made.timeline.cluster_id, config, now, made.name)


@pytest.mark.parametrize("own_days", [1, 30])
@pytest.mark.parametrize(
    ("cluster_id", "serial", "parent"), [(1, 2, ""), (2, 1, OLD)], ids=["ID", "restored"]
)
def test_a_retired_timeline_expires_by_its_own_retention(
    place: Objects, cluster_id: int, serial: int, parent: str, own_days: int
) -> None:
    old = live(Made(place, retention_seconds=3 * DAY), 2)
    whole = names(place)
    new = live(Made(place, cluster_id, serial, old.end.unix_ms / 1000 + 60, restored_from=parent), 2)
    expire_as(new, place, own_days)
    assert names(place, OLD) == whole
    live(new, 1)
    assert whole <= set(expired(read_catalogs(place), new.end.unix_ms / 1000, 0, Obstacles()))
    expire_as(new, place, own_days)
    assert not names(place, OLD)


def test_a_timeline_is_retired_through_a_second_restore_but_not_by_a_jumping_clock(place: Objects) -> None:
    Made(place, retention_seconds=2 * DAY)
    second = Made(place, 2, unix=2000, retention_seconds=0, restored_from=OLD)
    third = Made(place, 3, unix=3000, restored_from=second.name)
    expire_as(third, place, 7, days_ahead=365)
    assert names(place, OLD)
    expire_as(live(third, 2), place, 7)
    assert [each.timeline.name for each in read_catalogs(place)] == [second.name, third.name]


@pytest.mark.parametrize(
    ("cluster_id", "serial", "parent", "begins"),
    [(1, 2, "", DAY), (2, 1, OLD, DAY), (2, 1, "", 5 * DAY)],
    ids=["copy with the same ID", "restored copy", "stranger"],
)
def test_expiry_spares_the_timelines_of_another_cluster(
    place: Objects, cluster_id: int, serial: int, parent: str, begins: int
) -> None:
    live(Made(place, retention_seconds=DAY), 3)
    whole = names(place)
    other = live(Made(place, cluster_id, serial, begins, restored_from=parent), 9)
    expire_as(other, place, 1)
    assert names(place, OLD) == whole
    assert len(read_catalogs(place, other.name)[0].bases) == 2


@pytest.mark.parametrize("parent", [OLD, ""])
def test_a_restored_cluster_does_not_retire_the_test_copy_of_its_predecessor(
    place: Objects, parent: str
) -> None:
    live(Made(place, retention_seconds=DAY), 2)
    copy = live(Made(place, serial=2, unix=DAY, retention_seconds=DAY), 2)
    whole = names(place, copy.name)
    expire_as(live(Made(place, serial=3, unix=4 * DAY, restored_from=parent), 2), place, 1)
    assert (names(place, copy.name), bool(names(place, OLD))) == (whole, not parent)


def test_a_copy_that_has_taken_over_a_timeline_keeps_the_retention_of_its_bases(place: Objects) -> None:
    """The copy of a data directory fits the timeline. If it writes first, the original starts a new one."""
    taken = live(Made(place, retention_seconds=7 * DAY), 3)
    Made(place, serial=2, unix=taken.end.unix_ms / 1000)
    whole = names(place)
    expire_as(live(taken, 1), place, 1)
    assert whole <= names(place)
    expire_as(live(taken, 6), place, 1)
    assert len(read_catalogs(place, OLD)[0].bases) == 8


def test_after_an_unrecorded_restore_expire_needs_the_timeline_flag(place: Objects, tmp_path: Path) -> None:
    Made(place).segment([put(b"key")])
    live(Made(place, 2, unix=2000), 1)
    assert (
        len(read_range(str(tmp_path), b"key", b"", 2, key_file="", timeline="", advance=lambda *_: None)) == 1
    )
    assert f"in timeline {OLD}" in tool("etcdutl", "archive", "info", tmp_path, "--at=@1005")
    assert "--timeline" in tool("etcdutl", "archive", "expire", tmp_path, "--retention=1s", code=1)


@pytest.mark.parametrize("parent", [OLD, ""])
def test_a_revision_that_a_successor_may_reuse_needs_the_timeline_flag(
    place: Objects, tmp_path: Path, parent: str
) -> None:
    Made(place).segment([put(b"abandoned")] * 5)
    Made(place, 2, unix=2000, restored_from=parent).segment([put(b"new")])
    restore = "etcdutl", "snapshot", "restore", tmp_path, "--to-revision=4", "--data-dir", tmp_path / "data"
    assert f"add --timeline {OLD}" in tool(*restore, code=1)
    tool(*restore, "--timeline", OLD)


def test_only_a_revision_that_the_cluster_never_had_is_read_from_a_predecessor(
    place: Objects, tmp_path: Path
) -> None:
    Made(place).segment([put(b"old")] * 5)
    Made(place, 3).segment([put(b"a stranger's")] * 9, seconds=0)
    own = Made(place, 2, unix=2000, restored_from=OLD)
    own.segment([put(b"new")] * 2)

    def holders() -> list[str]:
        """The cluster is at revision 4, which is not archived yet."""
        [catalog], found = read_catalogs(place, own.name), timelines(place)
        return [holder_of(revision, catalog, 4, found).timeline.name for revision in (2, 4, 5, 7)]

    assert holders() == [own.name, own.name, OLD, own.name]
    for path in tmp_path.glob(f"{own.name}/log/*"):
        path.unlink()
    own.segment()
    assert holders() == [own.name, own.name, OLD, own.name]


def test_an_older_timeline_does_not_hide_that_the_newest_has_no_base(place: Objects, tmp_path: Path) -> None:
    Made(place)
    new = Made(place, serial=2, unix=2000)
    for path in tmp_path.glob(f"{new.name}/bases/*"):
        path.unlink()
    assert find(read_catalogs(place)).window.catalog.timeline.name == OLD
    new.segment([put(b"key")])
    with pytest.raises(ArchiveError, match=f"{new.name} has the newest changes, but no complete base"):
        find(read_catalogs(place))
    assert f"end of timeline {new.name}" in tool("etcdutl", "archive", "verify", tmp_path, code=1)
    Made(place, serial=3, unix=3000)
    assert "is sound" in tool("etcdutl", "archive", "verify", tmp_path)


def test_the_tools_make_the_operator_choose_between_clusters(place: Objects, tmp_path: Path) -> None:
    live(Made(place, retention_seconds=0), 2).segment(seconds=7.5 * DAY)
    other = live(Made(place, 2, unix=9 * DAY, retention_seconds=DAY), 2)
    whole = names(place, OLD)
    restore = "snapshot", "restore", tmp_path, f"--to-time=@{10 * DAY}", "--data-dir", tmp_path / "data"
    for command in (restore, ("archive", "expire", tmp_path, "--retention=1s")):
        assert f"choose one with --timeline: {OLD}, {other.name}" in tool("etcdutl", *command, code=1)
    tool("etcdutl", *restore, "--timeline", other.name)
    tool("etcdutl", "archive", "expire", tmp_path)
    assert (names(place, OLD), len(read_catalogs(place, other.name)[0].bases)) == (whole, 1)


def test_an_archive_takes_one_encryption_key_but_is_readable_with_mixed_ones(
    place: Objects, tmp_path: Path
) -> None:
    keyed = Objects(place.store, bytes(32))
    Made(keyed)
    check_key(keyed)
    for _ in range(2):  # with a base, and with only segments
        for other in (place, Objects(place.store, b"x" * 32)):
            with pytest.raises(Unreadable, match="key"):
                check_key(other)
        for path in tmp_path.glob("*/bases/*"):
            path.unlink()
    plain = Made(place, 2)
    said = tool("etcdutl", "archive", "info", tmp_path, code=1)
    assert f"timeline {plain.name}\n" in said
    assert f"left out a timeline, because {OLD}" in said
    with pytest.raises(Unreadable, match="--timeline"):
        read_catalogs(place)
