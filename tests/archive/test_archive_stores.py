"""Objects in a directory and in S3."""

from __future__ import annotations

import base64
import errno
import json
import os
import re
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count
from pathlib import Path

import boto3
import pytest

from pyetcd.archive import objects, stores
from pyetcd.archive.errors import ArchiveError, Damaged, Missing, Taken, Unreadable
from pyetcd.archive.objects import Objects, read_key
from pyetcd.archive.stores import Directory, ObjectStore, open_store
from tests.archive import s3_servers
from tests.archive.archive_tools import archived, restored_hash, tool
from tests.interop.servers import Etcd

KEY = bytes(range(32))
MANUAL = Path(__file__).parents[2] / "docs/operations/archive.md"
_prefixes = count()


@pytest.fixture(scope="module", params=["moto", "seaweedfs"])
def endpoint(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with getattr(s3_servers, request.param)(tmp_path_factory.mktemp("s3")) as url:
        yield url


@pytest.fixture
def bucket(endpoint: str) -> str:
    return f"s3://backups/etcd/{next(_prefixes)}?endpoint={endpoint}&region=us-east-1"


@pytest.mark.parametrize("has_links", [True, False])
def test_a_directory_never_overwrites(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_links: bool
) -> None:
    def refuse(old: str, new: str) -> None:
        raise OSError(errno.EPERM, "Operation not permitted")

    if not has_links:
        monkeypatch.setattr(os, "link", refuse)
    check_store(open_store(str(tmp_path)))


def test_a_bucket_never_overwrites(bucket: str) -> None:
    check_store(open_store(bucket))


# Under a lock, moto does not take `x-amz-checksum-sha256` alone for a checksum.
@pytest.mark.parametrize("endpoint", ["seaweedfs"], indirect=True)
def test_a_locked_object_is_only_hidden_and_returns_without_its_marker(endpoint: str) -> None:
    admin = boto3.client("s3", endpoint_url=endpoint, region_name="us-east-1")
    admin.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
    admin.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=lock)
    (rule,) = re.findall(r"(?s)```json\n(.*?)```", MANUAL.read_text())
    admin.put_bucket_lifecycle_configuration(Bucket="locked", LifecycleConfiguration=json.loads(rule))
    store = open_store(f"s3://locked/etcd?endpoint={endpoint}")
    store.create("a/b", [b"data"])
    store.delete("a/b")
    assert store.sizes("a") == {}
    with pytest.raises(Missing):
        store.read("a/b")
    listed = admin.list_object_versions(Bucket="locked")
    assert [each["Size"] for each in listed["Versions"]] == [4]
    (marker,) = listed["DeleteMarkers"]
    admin.delete_object(Bucket="locked", Key=marker["Key"], VersionId=marker["VersionId"])
    assert store.read("a/b") == (b"data", 4)


def check_store(store: ObjectStore) -> None:
    store.create("a/b/c", [b"fir", b"st"])
    with pytest.raises(Taken):
        store.create("a/b/c", [b"second"])
    assert store.read("a/b/c") == store.read("a/b/c", 100) == (b"first", 5)
    assert store.read("a/b/c", 2) == (b"fi", 5)
    assert (store.folders(), store.sizes("a/b"), store.sizes("a/x")) == (["a"], {"a/b/c": 5}, {})
    for _ in range(2):
        store.delete("a/b/c")
    with pytest.raises(Missing):
        store.read("a/b/c")
    store.create("a/b/empty", [])
    with pytest.raises(Damaged, match="incomplete"):
        Objects(store).read("a/b/empty", with_body=False)


def test_of_several_writers_of_one_name_exactly_one_wins(tmp_path: Path) -> None:
    with ThreadPoolExecutor(8) as threads:
        writes = [threads.submit(Directory(str(tmp_path)).create, "a/b/c", [bytes([n])]) for n in range(8)]
    [winner] = [n for n, write in enumerate(writes) if not isinstance(write.exception(), Taken)]
    assert [path.read_bytes() for path in tmp_path.glob("a/b/*")] == [bytes([winner])]


def test_a_directory_that_disappears_is_not_created_again(tmp_path: Path) -> None:
    store = Directory(str(tmp_path / "mount"), may_create=True)
    assert store.folders() == []
    (tmp_path / "mount").rmdir()
    with pytest.raises(ArchiveError, match="No such file"):
        store.create("a/b/c", [b""])
    assert not list(tmp_path.iterdir())


def test_the_disk_below_a_mount_point_is_not_filled(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store = Directory(str(tmp_path))
    with monkeypatch.context() as mounted:
        mounted.setattr(stores, "_is_mount_point", lambda path: True)
        assert store.folders() == []
    with pytest.raises(ArchiveError, match="no longer mounted"):
        store.create("a/b/c", [b""])


@pytest.mark.parametrize("unreadable", ["archive", "archive/a/b"])
def test_a_directory_that_cannot_be_examined_is_not_taken_for_absent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, unreadable: str
) -> None:
    def stat(path: str, real: Callable[[str], os.stat_result] = os.stat) -> os.stat_result:
        if path == str(tmp_path / unreadable):
            raise OSError(errno.ESTALE, "Stale file handle")
        return real(path)

    (tmp_path / "archive").mkdir()
    with monkeypatch.context() as stale:
        stale.setattr(os, "stat", stat)
        with pytest.raises(ArchiveError, match=r"^cannot write .*: Stale file handle$"):
            Directory(str(tmp_path / "archive"), may_create=True).create("a/b/c", [b"data"])
    assert not list((tmp_path / "archive").iterdir())


def test_a_mount_that_cannot_be_examined_is_not_taken_for_unmounted(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(path: str) -> None:
        raise OSError(errno.EIO, "Input/output error")

    store = Directory("/proc")
    assert "self" in store.folders()
    with monkeypatch.context() as failing:
        failing.setattr(os, "stat", fail)
        with pytest.raises(ArchiveError, match=r"^cannot list /proc: Input/output error$"):
            store.folders()


def test_a_full_disk_leaves_no_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*arguments: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, "pwritev", full)
    with pytest.raises(ArchiveError, match="No space left"):
        Directory(str(tmp_path)).create("c", [b"data"])
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("key", [b"", KEY], ids=["plain", "encrypted"])
def test_a_truncated_changed_or_renamed_object_is_damaged(tmp_path: Path, key: bytes) -> None:
    archive, path = Objects(Directory(str(tmp_path)), key), tmp_path / "name"
    archive.create("name", b"header", b"body")
    assert archive.read("name") == (b"header", b"body")
    whole = path.read_bytes()
    for at in range(len(whole)):
        for data in (whole[:at], whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1 :]):
            path.unlink()
            path.write_bytes(data)
            with pytest.raises(Damaged):
                archive.read("name", with_body=len(data) == len(whole))
    (tmp_path / "other").write_bytes(whole)
    with pytest.raises(Damaged):
        archive.read("other")


@pytest.mark.parametrize(
    ("written", "read", "cause"),
    [
        (KEY, bytes(32), "wrong key"),
        (KEY, b"", "is encrypted"),
        (b"", KEY, "not encrypted"),
        (b"", b"", "version 1"),
    ],
    ids=range(4),
)
def test_a_wrong_key_or_version_is_named_and_is_no_damage(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, written: bytes, read: bytes, cause: str
) -> None:
    Objects(Directory(str(tmp_path)), written).create("name", b"")
    monkeypatch.setattr(objects, "VERSION", 1 + (written == read))
    with pytest.raises(ArchiveError, match=cause) as raised:
        Objects(Directory(str(tmp_path)), read).read("name")
    assert raised.type is Unreadable


def test_a_key_file_is_read_as_people_save_it(tmp_path: Path) -> None:
    texts = (KEY.hex(), f" {KEY.hex().upper()}\r\n\r\n", base64.b64encode(KEY).decode() + "\n")
    for data in (KEY, *(text.encode(code) for text in texts for code in ("utf-8", "utf-8-sig", "utf-16"))):
        (tmp_path / "key").write_bytes(data)
        assert read_key(str(tmp_path / "key")) == KEY
    for data in (b"", b"a password\n", KEY.hex()[:-2].encode(), b"\xff" * 5000):
        (tmp_path / "key").write_bytes(data)
        with pytest.raises(ArchiveError, match="256-bit key"):
            read_key(str(tmp_path / "key"))


def test_a_bad_s3_url_is_refused_with_its_cause(bucket: str, monkeypatch: pytest.MonkeyPatch) -> None:
    for place, cause in (
        (bucket.replace("backups", "absent"), "NoSuchBucket"),
        (bucket.replace("s3://", "s3://key:secret@"), "without credentials"),
        (bucket.replace("s3://", "gs://"), "or s3://"),
        (bucket.replace("http://", ""), "the S3 endpoint"),
        (bucket.replace("us-east-1", "a%0Ab"), "region"),
        (bucket + "&colour=blue", "the options"),
    ):
        with pytest.raises(ArchiveError, match=cause):
            open_store(place).folders()
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    with pytest.raises(ArchiveError, match="AWS_SECRET_ACCESS_KEY"):
        open_store(bucket)


@pytest.mark.parametrize("endpoint", ["seaweedfs"], indirect=True)
def test_a_real_server_gives_a_name_to_one_writer_lists_in_pages_and_checks_keys(
    bucket: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    store, names = open_store(bucket), [f"a/log/{number:04d}" for number in range(1010)]
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(lambda name: store.create(name, [b"data"]), names))
        writes = [threads.submit(store.create, "a/one", [bytes([n])]) for n in range(8)]
    [winner] = [n for n, write in enumerate(writes) if not isinstance(write.exception(), Taken)]
    assert store.read("a/one")[0] == bytes([winner])
    assert store.sizes("a/log") == dict.fromkeys(names, 4)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    with pytest.raises(ArchiveError, match="SignatureDoesNotMatch"):
        open_store(bucket).folders()


def test_a_server_that_would_overwrite_is_refused(bucket: str, monkeypatch: pytest.MonkeyPatch) -> None:
    store = open_store(bucket)
    monkeypatch.setattr(store, "_put", store._store.put)  # without the condition
    for name in ("a/first", "a/second"):
        with pytest.raises(ArchiveError, match="conditional writes"):
            store.create(name, [b"data"])
    assert "a/second" not in store.sizes("a")


def test_a_member_archives_in_s3_and_is_restored_from_it(bucket: str, tmp_path: Path) -> None:
    with closing(Etcd(tmp_path, archive=bucket, archive_interval="300ms", unsafe_no_fsync="true")) as etcd:
        archived(etcd.client_url)
        revision, expected = etcd.put(b"key", b"good"), etcd.hash()
        archived(etcd.client_url, etcd.put(b"key", b"bad"))
        etcd.stop()
    assert restored_hash(bucket, tmp_path / "restored", "--to-revision", revision) == expected
    assert "rebuilt     revision 3," in tool("etcdutl", "archive", "verify", "--restore", bucket)
