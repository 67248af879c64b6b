"""Clusters that share a location: whose timeline is whose, and who may expire it."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyetcd.config.server_config import ArchiveConfig
from pyetcd.server.archive.catalog import Catalog, find, read_catalogs
from pyetcd.server.archive.errors import ArchiveError, Unreadable
from pyetcd.server.archive.expiry import Obstacles, expire_cluster, expired
from pyetcd.server.archive.layout import timelines
from pyetcd.server.archive.lineage import clusters, holder_of, left_out
from pyetcd.server.archive.objects import Objects, open_objects
from pyetcd.server.archive.replay import read_range
from pyetcd.server.archive.tips import check_key
from pyetcd.store.cluster.incarnation import FOUNDED, Incarnation, raised_id
from tests.server.archive.archive_tools import tool
from tests.server.archive.made_timelines import DAY, Made, put

OLD = "0000000000000001-0001"


@pytest.fixture
def objects(tmp_path: Path) -> Objects:
    return open_objects(str(tmp_path))


def live(made: Made, days: int) -> Made:
    for _ in range(days):
        made.segment(seconds=DAY)
        made.base()
    return made


def names(objects: Objects, timeline: str = "") -> set[str]:
    return {name for each in read_catalogs(objects) for name in each.sizes if name.startswith(timeline)}


def expire_as(made: Made, objects: Objects, retention_days: int, days_ahead: int = 0) -> None:
    config = ArchiveConfig("location", retention_seconds=retention_days * DAY)
    now = made.end.unix_ms / 1000 + days_ahead * DAY
    expire_cluster(objects, made.timeline.cluster_id, config, now, made.name)


@pytest.mark.parametrize("own_days", [1, 30])
@pytest.mark.parametrize(
    ("cluster_id", "serial", "parent"), [(1, 2, ""), (2, 1, OLD)], ids=["ID", "restored"]
)
def test_a_retired_timeline_expires_by_its_own_retention(
    objects: Objects, cluster_id: int, serial: int, parent: str, own_days: int
) -> None:
    old = live(Made(objects, retention_seconds=3 * DAY), 2)
    whole = names(objects)
    new = live(Made(objects, cluster_id, serial, old.end.unix_ms / 1000 + 60, restored_from=parent), 2)
    expire_as(new, objects, own_days)
    assert names(objects, OLD) == whole
    live(new, 1)
    assert whole <= set(expired(read_catalogs(objects), new.end.unix_ms / 1000, 0, Obstacles()))
    expire_as(new, objects, own_days)
    assert not names(objects, OLD)


def test_a_timeline_is_retired_through_a_second_restore_but_not_by_a_jumping_clock(objects: Objects) -> None:
    Made(objects, retention_seconds=2 * DAY)
    second = Made(objects, 2, unix=2000, retention_seconds=0, restored_from=OLD)
    third = Made(objects, 3, unix=3000, restored_from=second.name)
    expire_as(third, objects, 7, days_ahead=365)
    assert names(objects, OLD)
    expire_as(live(third, 2), objects, 7)
    assert [each.timeline.name for each in read_catalogs(objects)] == [second.name, third.name]


def test_restores_of_snapshots_that_raise_the_cluster_id_retire_only_their_own(objects: Objects) -> None:
    flagged, stranger = 0xCDF818194E3A8C32, Made(objects, 0xEF37AD9DC622A7C4)
    Made(objects, flagged)
    for day, revision in ((1, 1_000_000_005), (2, 2_000_000_005)):
        origin = Incarnation(FOUNDED + revision)
        last = Made(objects, raised_id(flagged, revision), unix=day * DAY, incarnation=origin)
    assert {each.timeline.name for each in clusters(read_catalogs(objects))} == {stranger.name, last.name}


def test_a_log_names_the_timeline_from_before_a_restore_has_raised_the_cluster_id(objects: Objects) -> None:
    former, revision = Made(objects, 0xCDF818194E3A8C32), 1_000_000_005
    Made(objects, 0xEF37AD9DC622A7C4)
    cluster_id = raised_id(former.timeline.cluster_id, revision)
    own = Made(objects, cluster_id, unix=DAY, incarnation=Incarnation(FOUNDED + revision))
    others = left_out(Catalog(own.timeline), timelines(objects), since_ms=0)
    assert [each.timeline.name for each in others] == [former.name]


@pytest.mark.parametrize(
    ("cluster_id", "serial", "parent", "begins"),
    [(1, 2, "", DAY), (2, 1, OLD, DAY), (2, 1, "", 5 * DAY)],
    ids=["copy with the same ID", "restored copy", "stranger"],
)
def test_expiry_spares_the_timelines_of_another_cluster(
    objects: Objects, cluster_id: int, serial: int, parent: str, begins: int
) -> None:
    live(Made(objects, retention_seconds=DAY), 3)
    whole = names(objects)
    other = live(Made(objects, cluster_id, serial, begins, restored_from=parent), 9)
    expire_as(other, objects, 1)
    assert names(objects, OLD) == whole
    assert len(read_catalogs(objects, other.name)[0].bases) == 2


@pytest.mark.parametrize("parent", [OLD, ""])
def test_a_restored_cluster_does_not_retire_the_test_copy_of_its_predecessor(
    objects: Objects, parent: str
) -> None:
    live(Made(objects, retention_seconds=DAY), 2)
    copy = live(Made(objects, serial=2, unix=DAY, retention_seconds=DAY), 2)
    whole = names(objects, copy.name)
    expire_as(live(Made(objects, serial=3, unix=4 * DAY, restored_from=parent), 2), objects, 1)
    assert (names(objects, copy.name), bool(names(objects, OLD))) == (whole, not parent)


def test_a_copy_that_has_taken_over_a_timeline_keeps_the_retention_of_its_bases(objects: Objects) -> None:
    """The copy of a data directory fits the timeline. If it writes first, the original starts a new one."""
    taken = live(Made(objects, retention_seconds=7 * DAY), 3)
    Made(objects, serial=2, unix=taken.end.unix_ms / 1000)
    whole = names(objects)
    expire_as(live(taken, 1), objects, 1)
    assert whole <= names(objects)
    expire_as(live(taken, 6), objects, 1)
    assert len(read_catalogs(objects, OLD)[0].bases) == 8


def test_after_an_unrecorded_restore_expire_needs_the_timeline_flag(objects: Objects, tmp_path: Path) -> None:
    Made(objects).segment([put(b"key")])
    live(Made(objects, 2, unix=2000), 1)
    assert (
        len(read_range(str(tmp_path), b"key", b"", 2, key_file="", timeline="", advance=lambda *_: None)) == 1
    )
    assert f"in timeline {OLD}" in tool("etcdutl", "archive", "info", tmp_path, "--at=@1005")
    assert "--timeline" in tool("etcdutl", "archive", "expire", tmp_path, "--retention=1s", code=1)


@pytest.mark.parametrize("parent", [OLD, ""])
def test_a_revision_that_a_successor_may_reuse_needs_the_timeline_flag(
    objects: Objects, tmp_path: Path, parent: str
) -> None:
    Made(objects).segment([put(b"abandoned")] * 5)
    Made(objects, 2, unix=2000, restored_from=parent).segment([put(b"new")])
    restore = "etcdutl", "snapshot", "restore", tmp_path, "--to-revision=4", "--data-dir", tmp_path / "data"
    assert f"add --timeline {OLD}" in tool(*restore, code=1)
    tool(*restore, "--timeline", OLD)


def test_only_a_revision_that_the_cluster_never_had_is_read_from_a_predecessor(
    objects: Objects, tmp_path: Path
) -> None:
    Made(objects).segment([put(b"old")] * 5)
    Made(objects, 3).segment([put(b"a stranger's")] * 9, seconds=0)
    own = Made(objects, 2, unix=2000, restored_from=OLD)
    own.segment([put(b"new")] * 2)

    def holders() -> list[str]:
        """The cluster is at revision 4, which is not archived yet."""
        [catalog], found = read_catalogs(objects, own.name), timelines(objects)
        return [holder_of(revision, catalog, 4, found).timeline.name for revision in (2, 4, 5, 7)]

    assert holders() == [own.name, own.name, OLD, own.name]
    for path in tmp_path.glob(f"{own.name}/log/*"):
        path.unlink()
    own.segment()
    assert holders() == [own.name, own.name, OLD, own.name]


def test_an_older_timeline_does_not_hide_that_the_newest_has_no_base(
    objects: Objects, tmp_path: Path
) -> None:
    Made(objects)
    new = Made(objects, serial=2, unix=2000)
    for path in tmp_path.glob(f"{new.name}/bases/*"):
        path.unlink()
    assert find(read_catalogs(objects)).window.catalog.timeline.name == OLD
    new.segment([put(b"key")])
    with pytest.raises(ArchiveError, match=f"{new.name} has the newest changes, but no complete base"):
        find(read_catalogs(objects))
    assert f"end of timeline {new.name}" in tool("etcdutl", "archive", "verify", tmp_path, code=1)
    Made(objects, serial=3, unix=3000)
    assert "is sound" in tool("etcdutl", "archive", "verify", tmp_path)


def test_the_tools_make_the_operator_choose_between_clusters(objects: Objects, tmp_path: Path) -> None:
    live(Made(objects, retention_seconds=0), 2).segment(seconds=7.5 * DAY)
    other = live(Made(objects, 2, unix=9 * DAY, retention_seconds=DAY), 2)
    whole = names(objects, OLD)
    restore = "snapshot", "restore", tmp_path, f"--to-time=@{10 * DAY}", "--data-dir", tmp_path / "data"
    for command in (restore, ("archive", "expire", tmp_path, "--retention=1s")):
        assert f"choose one with --timeline: {OLD}, {other.name}" in tool("etcdutl", *command, code=1)
    tool("etcdutl", *restore, "--timeline", other.name)
    tool("etcdutl", "archive", "expire", tmp_path)
    assert (names(objects, OLD), len(read_catalogs(objects, other.name)[0].bases)) == (whole, 1)


def test_an_archive_takes_one_encryption_key_but_is_readable_with_mixed_ones(
    objects: Objects, tmp_path: Path
) -> None:
    keyed = Objects(objects.store, bytes(32))
    Made(keyed)
    check_key(keyed)
    for _ in range(2):  # with a base, and with only segments
        for other in (objects, Objects(objects.store, b"x" * 32)):
            with pytest.raises(Unreadable, match="key"):
                check_key(other)
        for path in tmp_path.glob("*/bases/*"):
            path.unlink()
    plain = Made(objects, 2)
    said = tool("etcdutl", "archive", "info", tmp_path, code=1)
    assert f"timeline {plain.name}\n" in said
    assert f"left out a timeline, because {OLD}" in said
    with pytest.raises(Unreadable, match="--timeline"):
        read_catalogs(objects)
