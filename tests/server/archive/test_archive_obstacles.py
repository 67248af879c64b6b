"""One object that is cold, protected or foreign stops only what needs it. Key files are read again."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

from pyetcd.cli.etcdctl.extensions import archive_source
from pyetcd.config.server_config import ArchiveConfig
from pyetcd.server.archive.catalog import find, read_catalogs
from pyetcd.server.archive.errors import ArchiveError, Missing
from pyetcd.server.archive.expiry import expire_cluster
from pyetcd.server.archive.objects import Objects, open_objects
from pyetcd.server.archive.replay import Wish, rebuild
from pyetcd.server.archive.stores import open_store
from pyetcd.server.archive.tips import check_key, find_tips, follow
from tests.server.archive.archive_tools import tool
from tests.server.archive.bucket_servers import BUCKET, use_only
from tests.server.archive.google_server import GoogleServer, service_account_key
from tests.server.archive.made_timelines import DAY, Made, put

COLD, LOCKED = (403, "InvalidObjectState"), (403, "RetentionPolicyNotMet")


@pytest.fixture
def bucket(monkeypatch: pytest.MonkeyPatch) -> Iterator[GoogleServer]:
    with GoogleServer(BUCKET) as server:
        use_only(monkeypatch, server.url)
        yield server


@pytest.fixture
def location(bucket: GoogleServer) -> str:
    return f"gs://{BUCKET}/etcd?endpoint={bucket.url}"


@pytest.fixture
def objects(location: str) -> Objects:
    return open_objects(location)


def refuse(bucket: GoogleServer, method: str, names: Iterable[str], answer: tuple[int, str]) -> None:
    bucket.refusals |= {(method, name): answer for name in names}


def live(made: Made, days: int, segments_a_day: int = 2) -> Made:
    for _ in range(days):
        for _ in range(segments_a_day):
            made.segment(seconds=DAY / segments_a_day)
        made.base()
    return made


def expire(objects: Objects, made: Made) -> None:
    config = ArchiveConfig("location", retention_seconds=DAY)
    expire_cluster(objects, made.timeline.cluster_id, config, made.end.unix_ms / 1000, made.name)


@pytest.mark.parametrize("answer", [COLD, (409, "BlobArchived")])
def test_the_newest_state_is_restored_after_a_few_reads_of_cold_objects(
    bucket: GoogleServer, objects: Objects, tmp_path: Path, answer: tuple[int, str]
) -> None:
    made = live(Made(objects), 2, segments_a_day=50)
    refuse(bucket, "GET", bucket.objects, answer)
    live(made, 1).segment([put(b"key")])
    bucket.requests.clear()
    [catalog] = read_catalogs(objects)
    assert rebuild([catalog], Wish(), str(tmp_path / "db"), lambda done: done.reached.revision) == 2
    assert sum(request in bucket.refusals for request in bucket.requests) < 15
    assert not catalog.damage


def test_a_cold_segment_stops_only_the_moments_after_it_and_is_named(
    bucket: GoogleServer, objects: Objects, location: str, tmp_path: Path
) -> None:
    made = Made(objects)
    for _ in range(6):
        made.segment([put(b"key")])
    name = made.timeline.segment_name(5)
    refuse(bucket, "GET", [f"etcd/{name}"], COLD)
    restore = "etcdutl", "snapshot", "restore", location, "--data-dir", tmp_path / "data"
    assert f"{name} at {bucket.url}: InvalidObjectState" in tool(*restore, "--to-time=latest", code=1)
    tool(*restore, "--to-revision=3")
    said = tool("etcdutl", "archive", "verify", location, code=1)
    assert (name in said, "not verified" in said, "damage" in said) == (True, True, False)


def test_an_older_timeline_does_not_pass_for_the_newest_while_that_is_cold(
    bucket: GoogleServer, objects: Objects, location: str, tmp_path: Path
) -> None:
    old, new = Made(objects), Made(objects, 2, unix=2000)
    restore = "etcdutl", "snapshot", "restore", location, "--to-time=latest", "--data-dir", tmp_path / "data"
    refuse(bucket, "GET", [name for name in bucket.objects if new.name in name], COLD)
    assert f"timeline {new.name} began later" in tool(*restore, code=1)
    bucket.refusals.clear()
    refuse(bucket, "GET", [name for name in bucket.objects if old.name in name], COLD)
    assert new.name in tool(*restore)


def test_a_restore_does_not_guess_the_revisions_of_a_later_timeline_that_is_cold(
    bucket: GoogleServer, objects: Objects, location: str, tmp_path: Path
) -> None:
    old, new = Made(objects), Made(objects, 2, unix=2000)
    refuse(bucket, "GET", [name for name in bucket.objects if new.name in name], COLD)
    restore = "etcdutl", "snapshot", "restore", location, "--to-time=latest", "--timeline", old.name
    said = tool(*restore, "--data-dir", tmp_path / "data", code=1)
    assert f"{new.timeline.segment_name(1)} is cold" in said
    tool(*restore, "--data-dir", tmp_path / "data", "--bump-revision=5000000000")


def test_a_member_begins_beside_a_cold_timeline_and_does_not_remove_it(
    bucket: GoogleServer, objects: Objects
) -> None:
    live(Made(objects, retention_seconds=0), 1)
    cold = set(bucket.objects)
    refuse(bucket, "GET", cold, COLD)
    check_key(objects)
    tips, unused = find_tips(objects, 1)
    assert (tips, unused.serial) == ([], 2)
    new = live(Made(objects, serial=2, unix=2 * DAY), 4)
    with pytest.raises(ArchiveError, match=r"0001/bases/.*: InvalidObjectState"):
        expire(objects, new)
    assert cold < set(bucket.objects)
    assert len(read_catalogs(objects, new.name)[0].bases) == 2


def test_a_protected_base_stays_whole_and_the_other_expired_objects_go(
    bucket: GoogleServer, objects: Objects
) -> None:
    made = live(Made(objects), 4)
    held = read_catalogs(objects)[0].bases[1]
    refuse(bucket, "DELETE", [f"etcd/{held.name}.base", f"etcd/{made.timeline.segment_name(1)}"], LOCKED)
    with pytest.raises(ArchiveError, match=rf"{held.name}\.base .*: RetentionPolicyNotMet, and 1 more"):
        expire(objects, made)
    [catalog] = read_catalogs(objects)
    assert ([base.segment for base in catalog.bases], catalog.damage) == ([3, 7, 9], [])
    assert catalog.numbers == [1, 3, 4, 7, 8, 9]


def test_a_revert_waits_for_a_time_while_only_expiry_fails(
    objects: Objects, location: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    made = Made(objects)

    def archive_and_report(settings: object) -> tuple[dict[str, object], str]:
        made.segment()
        return {"state": "failing", "healthy": False, "timeline": made.name}, ""

    monkeypatch.setattr(archive_source, "_archiving_member", archive_and_report)
    unix_ms, source = made.end.unix_ms + 1, archive_source.Source(location, "", made.name, made.name)
    catalogs = archive_source.catalogs_reaching(source, None, unix_ms=unix_ms)
    assert find(catalogs, unix_ms=unix_ms).revision == 1


def test_expire_says_what_it_has_removed_beside_a_protected_object(
    bucket: GoogleServer, objects: Objects, location: str
) -> None:
    name = live(Made(objects), 1).timeline.segment_name(1)
    refuse(bucket, "DELETE", [f"etcd/{name}"], LOCKED)
    said = tool("etcdutl", "archive", "expire", location, code=1)
    assert ("Removed 3 objects" in said, name in said) == (True, True)


@pytest.mark.parametrize(
    "name",
    [
        "/nightly.db",
        "./a",
        "../a",
        "T/log//a",
        "T/bases/./a",
        "T/log/old//a",
        "\ta",
        "other/a\t",
        "other//a",
        "T/a\t",
        "T/bases/old/a\t",
        "T/log/old/log/000000000009.segment",
    ],
)
def test_a_foreign_name_is_passed_over(bucket: GoogleServer, objects: Objects, name: str) -> None:
    made, _ = live(Made(objects), 1), Made(objects, 2)
    bucket.objects["etcd/README"] = b"foreign"
    before = [catalog.sizes for catalog in read_catalogs(objects)]
    bucket.objects[f"etcd/{name.replace('T', made.name)}"] = b"foreign"
    assert [catalog.sizes for catalog in read_catalogs(objects)] == before


@pytest.mark.parametrize(
    ("names", "shown"),
    [(["nightly\t.db"], "nightly\\t.db"), (["a\x01"], "a\\u{1}"), (["/a", "z//b"], "/")],
)
def test_a_name_that_no_listing_can_pass_is_named_and_stops_no_known_timeline(
    bucket: GoogleServer, objects: Objects, names: list[str], shown: str
) -> None:
    made = live(Made(objects), 1)
    [tip], _ = find_tips(Objects(objects.store), made.timeline.cluster_id)  # which writes no index
    bucket.objects |= {f"etcd/{name}": b"foreign" for name in names}
    with pytest.raises(ArchiveError, match=re.escape(f'"etcd/{shown}" cannot be listed')):
        read_catalogs(objects)
    made.segment([put(b"key")])
    followed = follow(tip)
    assert followed is not None
    assert followed.free == tip.free + 1


@pytest.mark.parametrize("name", ["nightly\t.db", "T/log/nightly\t.db", "T/bases/nightly\t.db"])
def test_a_named_timeline_is_restored_beside_a_name_that_cannot_be_listed(
    bucket: GoogleServer, objects: Objects, location: str, tmp_path: Path, name: str
) -> None:
    made, other = Made(objects), Made(objects, 2)
    made.segment([put(b"key")])
    bucket.objects[f"etcd/{name.replace('T', other.name)}"] = b"foreign"
    restore = "etcdutl", "snapshot", "restore", location, "--to-revision=2", "--data-dir", tmp_path / "data"
    assert 'nightly\\t.db" cannot be listed; remove or rename' in tool(*restore, code=1)
    tool(*restore, "--timeline", made.name, "--bump-revision=5000000000")


@pytest.mark.parametrize("is_there_first", [False, True])
def test_the_index_leads_past_a_name_that_no_listing_can_pass(
    bucket: GoogleServer, objects: Objects, monkeypatch: pytest.MonkeyPatch, is_there_first: bool
) -> None:
    monkeypatch.setattr("pyetcd.server.archive.tips.SERIALS_SOUGHT", 4)
    older = Made(objects, serial=3)
    if not is_there_first:
        find_tips(objects, 1)
    bucket.objects["etcd/nightly\t.db"] = b"foreign"
    [tip], unused = find_tips(objects, 1)
    newer = Made(objects, serial=4)
    assert (tip.timeline.name, unused.name) == (older.name, newer.name)
    assert [catalog.timeline.name for catalog in read_catalogs(objects)] == [older.name, newer.name]


def test_an_archive_begins_beside_a_name_that_no_listing_can_pass(
    bucket: GoogleServer, objects: Objects, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyetcd.server.archive.tips.SERIALS_SOUGHT", 4)
    bucket.objects["etcd/nightly\t.db"] = b"foreign"
    tips, unused = find_tips(objects, 1)
    check_key(objects)
    assert (tips, unused.name) == ([], Made(objects).name)
    assert len(read_catalogs(objects)) == 1


def test_a_denied_object_is_missing_only_if_no_listing_has_it(bucket: GoogleServer, objects: Objects) -> None:
    made = live(Made(objects), 1)
    stored, absent = map(made.timeline.segment_name, (2, 4))
    refuse(bucket, "GET", [f"etcd/{stored}", f"etcd/{absent}"], (403, "AccessDenied"))
    with pytest.raises(Missing):
        objects.read(absent)
    with pytest.raises(ArchiveError, match=r"AccessDenied$"):
        objects.read(stored)


def test_a_key_file_is_read_again_when_it_changes(
    location: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    path = tmp_path / "key.json"
    monkeypatch.delenv("GOOGLE_SERVICE_ACCOUNT_KEY")
    monkeypatch.setenv("GOOGLE_APPLICATION_CREDENTIALS", str(path))
    path.write_text(service_account_key("former"))
    store = open_store(location, may_create=False)
    path.write_text("{")
    with pytest.raises(ArchiveError, match=r"AuthenticationRequired; a changed file .* not a JSON object"):
        store.folders()
    for text in service_account_key(), "":
        path.write_text(text)
        assert store.folders() == []
