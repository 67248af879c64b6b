"""Real members archive, and `etcdutl` reads what they wrote. The simulator's schedules test the faults."""

from __future__ import annotations

import json
import re
import shutil
import time
from contextlib import closing
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import NamedTuple

import pytest

from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import AuthenticateRequest, AuthenticateResponse
from pyetcd.server.archive.batches import Moment, batch_of
from pyetcd.server.archive.catalog import Catalog, read_catalogs
from pyetcd.server.archive.errors import ArchiveError
from pyetcd.server.archive.layout import Origin
from pyetcd.server.archive.objects import open_objects
from pyetcd.server.archive.raising import raise_for
from pyetcd.server.archive.replay import read_range
from pyetcd.store.cluster.incarnation import FOUNDED, Incarnation, raised_id
from tests.clusters.cluster import Cluster, until
from tests.clusters.programs import GO, OURS
from tests.interop.servers import Etcd
from tests.server.archive.archive_tools import SECONDS, archived, fetched, report, restored_hash, tool
from tests.server.archive.made_timelines import Made, put
from tests.support.ports import free_port

QUICK = {"archive_interval": "100ms", "unsafe_no_fsync": "true"}


class History(NamedTuple):
    """An archive with bases at revisions 1 and 4, and a stopped member at revision 6."""

    location: Path
    data: Path
    ports: tuple[int, int]
    hashes: dict[int, int]
    times: dict[int, float]

    def catalog(self) -> Catalog:
        return read_catalogs(open_objects(str(self.location)))[0]


@pytest.fixture(scope="module")
def original(tmp_path_factory: pytest.TempPathFactory) -> History:
    directory = tmp_path_factory.mktemp("history")
    made = History(directory / "archive", directory / "data", (free_port(), free_port()), {}, {})
    with closing(Etcd(directory, made.ports, archive=made.location, **QUICK)) as etcd:
        archived(etcd.client_url)
        for revision in range(2, 7):
            assert etcd.put(b"key%d" % (revision % 2), b"value%d" % revision) == revision
            archived(etcd.client_url, revision)
            made.hashes[revision], made.times[revision] = etcd.hash(), time.time()
            time.sleep(0.005)  # times are kept to the millisecond
            if revision == 4:
                etcd.flags["archive-base-interval"] = "500ms"
                etcd.restart()
                until(lambda: len(made.catalog().bases) > 1, "a second base", SECONDS)
                del etcd.flags["archive-base-interval"]
                etcd.restart()

        def has_hash() -> bool:
            catalog = made.catalog()
            return any(catalog.header(number).hash[2:] == (6,) for number in catalog.numbers)

        until(has_hash, "a hash is archived", SECONDS)
        etcd.stop()
    return made


@pytest.fixture
def history(original: History, tmp_path: Path) -> History:
    return original._replace(location=shutil.copytree(original.location, tmp_path / "archive"))


def flip_last_byte(path: Path) -> None:
    data = path.read_bytes()
    path.write_bytes(data[:-1] + bytes([data[-1] ^ 1]))


def segment_with(history: History, value: bytes) -> Path:
    return next(path for path in history.location.glob("*/log/*.segment") if value in path.read_bytes())


def refusal(history: History, *flags: object, code: int = 1) -> str:
    target = history.location.with_name("refused")
    said = tool("etcdutl", "snapshot", "restore", history.location, "--data-dir", target, *flags, code=code)
    assert not target.exists()
    return said


def test_restarts_continue_one_timeline_that_verifies(history: History) -> None:
    [info] = json.loads(tool("etcdutl", "archive", "info", history.location, "-w", "json"))
    [window] = info["windows"]
    assert (window["from"]["revision"], window["to"]["revision"], info["gaps"]) == (1, 6, [])
    said = tool("etcdutl", "archive", "verify", "--restore", history.location)
    assert f"revision 6, hash {history.hashes[6]}\n" in said
    assert "compared and equal, the last at revision 6\n" in said
    assert sorted(path.name for path in history.data.glob("*/*")) == ["identity", "snap", "wal"]


def test_a_time_without_a_zone_is_local_and_the_zone_is_named(history: History, tmp_path: Path) -> None:
    local = datetime.fromtimestamp(history.times[3], timezone(timedelta(hours=9)))
    said = tool("etcdutl", "archive", "info", history.location, "--at", f"{local:%F %T.%f}", TZ="JST-9")
    assert said.startswith("revision 3 at ")
    assert "JST (+0900)" in said
    assert restored_hash(history.location, tmp_path, "--to-time", local) == history.hashes[3]


def test_a_range_is_read_as_of_a_revision(history: History) -> None:
    records = read_range(
        str(history.location), b"key", b"kez", 5, key_file="", timeline="", advance=lambda *_: None
    )
    assert [KeyValue.FromString(record).value for record in records] == [b"value4", b"value5"]


@pytest.mark.parametrize("flag", ["--to-revision=7", "--to-time=2001-01-01 00:00Z", "--to-time=0s ago"])
def test_a_moment_outside_the_window_is_refused_and_the_window_is_named(history: History, flag: str) -> None:
    assert re.search(r"window:\n.*from revision 1 at \S+Z to revision 6 at \S+Z", refusal(history, flag))


@pytest.mark.parametrize(
    ("flags", "cause"),
    [
        ((), "needs --to-revision"),
        (("--to-revision=2", "--to-time=1:00"), "not both"),
        (("--to-time=",), "read"),
    ],
)
def test_a_restore_needs_exactly_one_moment(history: History, flags: tuple[str, ...], cause: str) -> None:
    assert cause in refusal(history, *flags, code=128)


def test_a_damaged_segment_makes_a_gap_until_the_next_base(history: History, tmp_path: Path) -> None:
    path = segment_with(history, b"value3")
    flip_last_byte(path)
    said = refusal(history, "--to-revision=3")
    assert re.search(r"gap of the archive; the nearest moments are revision 2 at \S+ and revision 4 at", said)
    assert f"{path.name} is damaged" in said
    assert restored_hash(history.location, tmp_path, "--to-revision=5") == history.hashes[5]
    assert f"{path.name} is damaged" in tool("etcdutl", "archive", "verify", history.location, code=1)
    path.unlink()
    assert f"{path.name} is missing" in tool("etcdutl", "archive", "verify", history.location, code=1)
    assert "gap         between revision 2 at" in tool("etcdutl", "archive", "info", history.location)


def test_the_latest_state_is_never_silently_an_older_one(history: History) -> None:
    flip_last_byte(segment_with(history, b"value6"))
    assert "the nearest moment is revision 5 " in refusal(history, "--to-time=latest")


def test_an_older_base_replaces_a_damaged_one_and_does_not_expire(history: History, tmp_path: Path) -> None:
    for base in history.catalog().bases[1:]:
        flip_last_byte(history.location / f"{base.name}.000000.part")
    assert "Removed 0 objects" in tool("etcdutl", "archive", "expire", history.location, "--retention=1ms")
    assert restored_hash(history.location, tmp_path, "--to-time=latest") == history.hashes[6]


def test_expire_keeps_the_last_base_and_what_follows(history: History, tmp_path: Path) -> None:
    for flags, first in (
        ([], 1),
        (["--retention=7d"], 1),
        (["--retention=1ms", "--dry-run"], 1),
        (["--retention=1ms"], 4),
    ):
        tool("etcdutl", "archive", "expire", history.location, *flags)
        assert [window.start.revision for window in history.catalog().windows()] == [first]
    tool("etcdutl", "archive", "verify", history.location)
    assert restored_hash(history.location, tmp_path, "--to-revision=5") == history.hashes[5]


@pytest.mark.parametrize(("days", "first"), [(0, 1), (30, 1), (9, 4)])
def test_expire_honours_the_retention_of_the_members(history: History, days: int, first: int) -> None:
    catalog, day = history.catalog(), 86400
    for base in catalog.bases:
        assert base.retention_seconds == 7 * day
        (history.location / f"{base.name}.base").unlink()
        aged = base.moment._replace(unix_ms=base.moment.unix_ms - 10 * day * 1000)
        catalog.timeline.write_base(base._replace(moment=aged, retention_seconds=days * day))
    tool("etcdutl", "archive", "expire", history.location)
    assert history.catalog().windows()[0].start.revision == first


def test_foreign_files_are_no_damage_and_do_not_expire(history: History) -> None:
    [folder] = history.location.iterdir()
    paths = [folder / "bases/._000000000001-a-1.base", folder / "log/000000000001.segment.bak"]
    for path in paths:
        path.write_text("foreign")
    tool("etcdutl", "archive", "verify", history.location)
    tool("etcdutl", "archive", "expire", history.location, "--retention=1ms")
    assert all(path.exists() for path in paths)


def test_a_revision_is_restored_with_the_removals_that_followed_it(tmp_path: Path) -> None:
    location = tmp_path / "archive"

    def ctl(etcd: Etcd, words: str, code: int = 0) -> str:
        flags = f"--endpoints={etcd.client_url}", "--command-timeout=60s", "--dial-timeout=60s"
        return tool("etcdctl", *words.split(), *flags, code=code)

    with closing(Etcd(tmp_path, archive=location, **QUICK)) as etcd:
        archived(etcd.client_url)
        ctl(etcd, "user add ann --no-password")
        assert etcd.put(b"key", b"good") == 2
        ctl(etcd, "user delete ann")
        ctl(etcd, "user add bob --no-password")
        archived(etcd.client_url, etcd.put(b"key", b"bad"))
        etcd.stop()
    tool("etcdutl", "snapshot", "restore", location, "--to-revision=2", "--data-dir", tmp_path / "new/data")
    with closing(Etcd(tmp_path / "new", unsafe_no_fsync="true")) as etcd:
        assert (ctl(etcd, "user list"), ctl(etcd, "get key")) == ("bob\n", "key\ngood\n")
        assert "has been compacted" in ctl(etcd, "get key --rev=3", code=1)
        assert etcd.put(b"key", b"later") > 1_000_000_000


def restored_revision(location: Path, directory: Path, *flags: object) -> int:
    tool("etcdutl", "snapshot", "restore", location, "--data-dir", directory / "data", *flags)
    status = tool("etcdutl", "snapshot", "status", directory / "data/member/snap/db", "-w", "json")
    return int(json.loads(status)["revision"])


def as_member(name: str) -> list[str]:
    urls = {"a": "http://127.0.0.1:1", "b": "http://127.0.0.1:2"}
    initial = ",".join(f"{each}={url}" for each, url in urls.items())
    return [f"--name={name}", f"--initial-cluster={initial}", f"--initial-advertise-peer-urls={urls[name]}"]


def test_a_named_bump_is_exact_and_needs_no_further_flag(history: History, tmp_path: Path) -> None:
    assert restored_revision(history.location, tmp_path, "--to-revision=3", "--bump-revision=100") == 103
    assert "--mark-compacted" in refusal(history, "--to-revision=3", "--mark-compacted=false", code=128)


def test_a_second_restore_passes_the_revisions_of_the_first(history: History, tmp_path: Path) -> None:
    first = restored_revision(history.location, tmp_path, "--to-revision=3")
    with closing(Etcd(tmp_path, archive=history.location, **QUICK)) as etcd:
        archived(etcd.client_url)
        archived(etcd.client_url, etcd.put(b"key", b"new"))
        etcd.stop()
    assert restored_revision(history.location, tmp_path / "again", "--to-revision=2") > first + 900_000_000


def test_members_get_one_revision_only_if_they_get_one_state(history: History, tmp_path: Path) -> None:
    def latest(name: str, folder: str) -> int:
        return restored_revision(history.location, tmp_path / folder, "--to-time=latest", *as_member(name))

    first = latest("a", "a")
    assert latest("b", "b") == first
    catalog = history.catalog()
    last = catalog.header(catalog.numbers[-1])
    entry = InternalRaftRequest(auth_role_add={"name": "late"}).SerializeToString()
    batch = batch_of(last.end.entry + 1, last.end.revision, last.end.unix_ms + 1, [entry])
    segment = last._replace(number=last.number + 1, start=last.end, end=batch.end, hash=())
    catalog.timeline.write_segment(segment, [batch])
    assert latest("b", "later") != first


@pytest.mark.parametrize(("moment", "bump"), [("--to-time=latest", 0), ("--to-revision=6", 1_000_000_000)])
def test_several_members_with_a_named_bump_need_a_state_that_cannot_grow(
    history: History, tmp_path: Path, moment: str, bump: int
) -> None:
    flags = f"--bump-revision={bump}", *as_member("a")
    [end] = re.findall(r"may still grow.* --to-time (\S+)", refusal(history, moment, *flags))
    assert restored_revision(history.location, tmp_path, "--to-time", end, *flags) == 6 + bump


def test_a_late_member_may_name_the_bump_of_the_others(history: History, tmp_path: Path) -> None:
    first = restored_revision(history.location, tmp_path / "a", "--to-revision=6", *as_member("a"))
    flags = "--to-revision=6", f"--bump-revision={first - 6}", *as_member("b")
    assert restored_revision(history.location, tmp_path / "b", *flags) == first


@pytest.mark.parametrize("is_raised", [True, False], ids=["with a raised ID", "restored by 0.8.0"])
def test_a_member_that_was_left_out_learns_the_revision_of_the_others(
    tmp_path: Path, is_raised: bool
) -> None:
    objects, state = open_objects(str(tmp_path)), Moment(entry=20, revision=5, unix_ms=0)
    amount = raise_for(objects, "", state, shared_id=2)
    made = Made(objects, cluster_id=raised_id(2, 5 + amount) if is_raised else 2)
    origin = Origin("f", 0, incarnation=Incarnation(FOUNDED + 5 + amount, 1))
    end = made.end._replace(revision=6 + amount)
    made.timeline.write_segment(made.timeline.header(1)._replace(number=2, origin=str(origin), end=end), [])
    with pytest.raises(ArchiveError, match=f"new --initial-cluster-token; .* --bump-revision {amount}$"):
        raise_for(objects, "", state, shared_id=2)
    assert raise_for(objects, "", state, shared_id=3) == amount + 1_000_000_000


def test_several_members_need_a_time_that_means_the_same_for_all(history: History, tmp_path: Path) -> None:
    said = refusal(history, "--to-time=10m ago", *as_member("a"), code=128)
    assert re.search(r"different data; .* --to-time 2\S+Z$", said)
    fixed = f"--to-time=@{history.times[3]}"
    assert restored_hash(history.location, tmp_path, fixed, *as_member("a")) == history.hashes[3]


def test_the_revision_before_a_gap_is_restored_only_by_its_time(history: History, tmp_path: Path) -> None:
    flip_last_byte(segment_with(history, b"value6"))
    said = refusal(history, "--to-revision=5")
    [moment] = re.findall(r"users and roles may have changed .* --to-time (\S+)", said)
    assert restored_hash(history.location, tmp_path, "--to-time", moment) == history.hashes[5]


def test_verify_notices_a_state_that_differs_from_the_members(history: History) -> None:
    path, timeline = segment_with(history, b"value6"), history.catalog().timeline
    segment, batches = timeline.segment(int(path.stem))
    path.unlink()
    for batch in batches:
        batch.data = batch.data.replace(b"value", b"other")
    timeline.write_segment(segment, batches)
    said = tool("etcdutl", "archive", "verify", "--restore", history.location, code=1)
    assert f"but the member had {history.hashes[6]}" in said


def test_a_restore_compares_the_newest_hash_that_it_reads(history: History) -> None:
    path, timeline = segment_with(history, b"value6"), history.catalog().timeline
    segment, batches = timeline.segment(int(path.stem))
    [recorded] = {  # it may be in that very segment
        each.hash for each in map(timeline.header, history.catalog().numbers) if each.hash[2:] == (6,)
    }
    path.unlink()
    for batch in batches:
        batch.data = batch.data.replace(b"value", b"other")
    timeline.write_segment(segment._replace(hash=recorded), batches)
    assert f"but the member had {history.hashes[6]}" in refusal(history, "--to-revision=6")


def test_a_restored_cluster_with_the_same_id_starts_a_new_timeline(history: History, tmp_path: Path) -> None:
    url, old = f"http://127.0.0.1:{history.ports[1]}", history.catalog()
    member = [f"--initial-cluster=default={url}", f"--initial-advertise-peer-urls={url}"]
    assert restored_hash(history.location, tmp_path, "--to-revision=3", *member) == history.hashes[3]
    with closing(Etcd(tmp_path, history.ports, archive=history.location, **QUICK)) as etcd:
        new = archived(etcd.client_url)["timeline"]
        assert new == old.timeline.name[:-1] + "2"
        for _ in range(30):  # its log passes the end of the old one
            revision = etcd.put(b"other", b"history")
        etcd.restart()
        assert archived(etcd.client_url, etcd.put(b"more", b""))["timeline"] == new
        assert revision > old.windows()[0].end.entry
    assert history.catalog().log_sizes == old.log_sizes
    assert "choose one with --timeline" in refusal(history, "--to-revision=5")
    chosen = ["--to-revision=5", "--timeline", old.timeline.name]
    assert restored_hash(history.location, tmp_path / "again", *chosen) == history.hashes[5]


def test_a_cluster_with_a_new_id_reverts_from_its_origin_also_after_an_expiry(
    history: History, tmp_path: Path
) -> None:
    old = history.catalog().timeline.name
    bump = "--bump-revision=100", "--mark-compacted"
    tool(
        "etcdutl",
        "snapshot",
        "restore",
        history.location,
        "--to-revision=6",
        *bump,
        f"--data-dir={tmp_path}/data",
    )
    with closing(Etcd(tmp_path, archive=history.location, **QUICK)) as etcd:
        etcdctl = ["etcdctl", f"--endpoints={etcd.client_url}", "--command-timeout=60s", "--dial-timeout=60s"]
        archived(etcd.client_url)
        archived(etcd.client_url, etcd.put(b"key1", b"new"))
        change, warning, _, _, _ = tool(*etcdctl, "archive", "log").splitlines()
        assert change.endswith("Z  revision 107  put key1")
        assert re.fullmatch(f"Warning: .* leaves out .* revision 1 .* revision 6 .*timeline {old}", warning)
        assert "Warning" not in tool(*etcdctl, "archive", "log", f"--since=@{int(time.time()) + 1}")
        tool(*etcdctl, "archive", "base")
        new = report(etcd.client_url)["timeline"]
        tool("etcdutl", "archive", "expire", history.location, "--retention=1ms", "--timeline", new)
        assert read_catalogs(open_objects(str(history.location)), new)[0].numbers[0] > 1
        revert = [*etcdctl, "revert", "key", "--to-revision=3", "--from", history.location]
        assert f"add --timeline {old}" in tool(*revert, code=1)
        assert "Reverted 2 keys" in tool(*revert, "--timeline", old)
        assert tool(*revert, "--timeline", old) == "Nothing to revert.\n"
        etcd.stop()
        del etcd.flags["archive"]
        etcd.start()
        assert f"add --timeline {old}" in tool(*revert, code=1)  # the ID tells the timeline
        stranger = Made(open_objects(str(history.location)))
        stranger.segment([put(b"key")] * 9)
        said = tool(*revert, "--to-revision=8", code=1)
        assert f"--timeline can name another timeline: {stranger.name}" in said
        shutil.rmtree(history.location / stranger.name)
        assert "it has no --archive" in tool(*etcdctl, "archive", "base", code=1)
    assert f"origin      restored from {old}" in tool("etcdutl", "archive", "info", history.location)
    assert restored_hash(history.location, tmp_path / "again", "--to-revision=5") == history.hashes[5]


def test_a_revert_to_a_time_distrusts_the_revisions_of_a_restored_cluster(
    history: History, tmp_path: Path
) -> None:
    url = f"http://127.0.0.1:{history.ports[1]}"
    member = [f"--initial-cluster=default={url}", f"--initial-advertise-peer-urls={url}"]
    restored_hash(history.location, tmp_path, "--to-revision=2", *member)
    with closing(Etcd(tmp_path, history.ports, unsafe_no_fsync="true")) as etcd:
        etcdctl = ["etcdctl", f"--endpoints={etcd.client_url}", "--command-timeout=60s", "--dial-timeout=60s"]
        assert etcd.put(b"key1", b"another") == 3
        tool(*etcdctl, "revert", "key", f"--to-time=@{history.times[3]}", "--from", history.location)
        assert tool(*etcdctl, "get", "key1") == "key1\nvalue3\n"


def test_two_running_copies_of_one_member_do_not_mix(history: History, tmp_path: Path) -> None:
    for name in "ab":
        shutil.copytree(history.data, tmp_path / name / "data")
    with (
        closing(Etcd(tmp_path / "a", archive=history.location, **QUICK)) as first,
        closing(Etcd(tmp_path / "b", archive=history.location, **QUICK)) as second,
    ):
        for etcd in (first, second):
            archived(etcd.client_url, etcd.put(b"port", b"%d" % etcd.port))
        for etcd in (first, second):
            timeline = archived(etcd.client_url, 7)["timeline"]
            [record] = read_range(
                str(history.location),
                b"port",
                b"",
                7,
                timeline=timeline,
                key_file="",
                advance=lambda *_: None,
            )
            assert KeyValue.FromString(record).value == b"%d" % etcd.port
            assert archived(etcd.client_url, etcd.put(b"own%d" % etcd.port, b""))["timeline"] == timeline
            said = tool(
                "etcdctl", "archive", "log", "own", "--endpoints", etcd.client_url, "--command-timeout=60s"
            )
            change, warning, _, _, _ = said.splitlines()
            assert change.endswith(f"revision 8  put own{etcd.port}")
            assert "this list leaves out" in warning


def test_with_authentication_status_and_base_are_for_root_and_no_token_is_stored(tmp_path: Path) -> None:
    with closing(Etcd(tmp_path, archive=tmp_path / "archive", bcrypt_cost=4, **QUICK)) as etcd:
        etcdctl = ["etcdctl", f"--endpoints={etcd.client_url}", "--command-timeout=60s", "--dial-timeout=60s"]
        archived(etcd.client_url)
        for line in ("user add root:r", "user add low:l", "auth enable"):
            tool(*etcdctl, *line.split())
        status = [*etcdctl, "archive", "status"]
        assert ": archiving\n" in tool(*status, "--user=root:r")
        assert "(etcdserver: permission denied)" in tool(*status, "--user=low:l", code=1)
        assert "invalid user ID or password" in tool(*status, "--user=root:wrong", code=1)
        assert "(etcdserver: user name is empty)" in tool(*status, code=1)
        assert "permission denied" in tool(*etcdctl, "archive", "base", "--user=low:l", code=1)
        assert "permission denied" in tool(*etcdctl, "archive", "log", "--user=low:l", code=1)
        assert "Archived a base at " in tool(*etcdctl, "archive", "base", "--user=root:r")
        assert len(read_catalogs(open_objects(str(tmp_path / "archive")))[0].bases) == 2
        login = AuthenticateRequest(name="root", password="r")
        secret = etcd.call("Auth/Authenticate", login, AuthenticateResponse).token.partition(".")[0].encode()
        tool(*etcdctl, "put", "key", "after the login", "--user=root:r")
        etcd.stop()
    stored = b"".join(path.read_bytes() for path in tmp_path.glob("archive/*/log/*"))
    assert (b"after the login" in stored, secret in stored) == (True, False)


@pytest.fixture
def key(tmp_path: Path) -> Path:
    (tmp_path / "key").write_text("5a" * 32 + "\n")
    return tmp_path / "key"


def test_a_member_with_the_wrong_key_serves_reports_and_writes_nothing(tmp_path: Path, key: Path) -> None:
    location = tmp_path / "archive"
    with closing(Etcd(tmp_path, archive=location, archive_key_file=key, **QUICK)) as etcd:
        status = ["etcdctl", "archive", "status", f"--endpoints={etcd.client_url}", "--command-timeout=60s"]
        archived(etcd.client_url)
        archived(etcd.client_url, etcd.put(b"key", b"a secret"))
        assert ": archiving\n" in tool(*status)
        assert "\npyetcd_archive_revision 2\n" in fetched(etcd.client_url + "/metrics")
        expected = etcd.hash()
        etcd.stop()
        written = {path: path.read_bytes() for path in location.glob("*/*/*")}
        assert not any(b"a secret" in data for data in written.values())
        assert (
            restored_hash(location, tmp_path / "r", "--to-revision=2", "--archive-key-file", key) == expected
        )
        key.write_text("6b" * 32)
        etcd.start()
        etcd.put(b"key", b"more")
        until(lambda: report(etcd.client_url)["state"] == "failing", "the failure is reported", SECONDS)
        assert "wrong key" in tool(*status, code=1)
        assert "\npyetcd_archive_healthy 0\n" in fetched(etcd.client_url + "/metrics")
        assert fetched(etcd.client_url + "/health") == '{"health":"true","reason":""}'
        etcd.stop()
    with closing(Etcd(tmp_path / "r", archive=location, **QUICK)) as restored:  # it has a new ID, and no key
        until(lambda: "is encrypted" in report(restored.client_url)["last_error"], "it is refused", SECONDS)
        restored.stop()
    assert {path: path.read_bytes() for path in location.glob("*/*/*")} == written


@pytest.mark.parametrize(
    ("flag", "cause"),
    [
        ("--archive-interval=0s", "at least 10ms"),
        ("--archive-retention=-1h", "--archive-retention must be"),
        ("--archive-key-file=/dev/null", "256-bit key"),
    ],
)
def test_a_bad_setting_refuses_the_start(tmp_path: Path, flag: str, cause: str) -> None:
    names = ("listen-client", "advertise-client", "listen-peer")
    urls = [f"--{name}-urls=http://127.0.0.1:{free_port()}" for name in names]
    assert cause in tool("etcd", f"--data-dir={tmp_path}/d", f"--archive={tmp_path}/a", flag, *urls, code=1)
    assert not list(tmp_path.iterdir())


@pytest.mark.timeout(1000)  # Go etcd may have to be built first
def test_a_follower_archives_under_a_go_leader_and_go_starts_on_its_data(tmp_path: Path) -> None:
    cluster, location = Cluster(tmp_path, [GO, OURS, OURS], unsafe_no_fsync="true"), tmp_path / "archive"
    go, ours, _ = cluster.members
    ours.flags |= {"archive": str(location), "archive-interval": "100ms"}
    with cluster:
        cluster.move_leader(go)
        archived(ours.client_url)
        for number in range(5):
            cluster.retried(lambda number=number: go.client.put(b"key", b"%d" % number))
        archived(ours.client_url, 6)
        assert restored_hash(location, tmp_path, "--to-revision=4") == go.client.hash_kv(4).hash
        said = tool(
            "etcdctl",
            "archive",
            "status",
            "--cluster",
            "--endpoints",
            go.client_url,
            "-w",
            "json",
            "--command-timeout=60s",
            "--dial-timeout=60s",
        )
        assert sorted(each["state"] for each in json.loads(said)) == ["archiving", "off", "off"]
        ours.stop()
        ours.flags = go.flags
        cluster.restart(ours, GO)
        cluster.same_hashes()
