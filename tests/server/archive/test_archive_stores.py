"""Objects in a directory and in buckets."""

from __future__ import annotations

import base64
import errno
import json
import os
import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import boto3
import pytest

from pyetcd.server.archive import objects, stores
from pyetcd.server.archive.errors import ArchiveError, Damaged, Missing, Taken, Unreadable
from pyetcd.server.archive.objects import Objects, read_key
from pyetcd.server.archive.stores import Directory, ObjectStore, open_store
from tests.server.archive.archive_tools import restored_hash, tool
from tests.server.archive.bucket_servers import BucketServer, Scripted, azure_signature, moto
from tests.server.archive.google_server import service_account_key

KEY = bytes(range(32))
MANUAL = Path(__file__).parents[3] / "docs/operations/archive.md"


@pytest.fixture
def bucket(cloud: BucketServer) -> str:
    return cloud.new_place()


@pytest.mark.parametrize("has_links", [True, False])
def test_a_directory_never_overwrites(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_links: bool
) -> None:
    def refuse(old: str, new: str) -> None:
        raise OSError(errno.EPERM, "Operation not permitted")

    if not has_links:
        monkeypatch.setattr(os, "link", refuse)
    check_store(open_store(str(tmp_path), may_create=False))


def test_a_bucket_never_overwrites(bucket: str) -> None:
    check_store(open_store(bucket, may_create=False))


def test_another_s3_server_never_overwrites(tmp_path: Path) -> None:
    with moto(tmp_path) as server:
        check_store(open_store(server.new_place(), may_create=False))


# Under a lock, moto does not take `x-amz-checksum-sha256` alone for a checksum.
@pytest.mark.parametrize("cloud", ["seaweedfs"], indirect=True)
def test_a_locked_object_is_only_hidden_and_returns_without_its_marker(cloud: BucketServer) -> None:
    endpoint = cloud.url
    admin = boto3.client("s3", endpoint_url=endpoint, region_name="us-east-1")
    admin.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
    admin.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=lock)
    (rule,) = re.findall(r"(?s)```json\n(.*?)```", MANUAL.read_text())
    admin.put_bucket_lifecycle_configuration(Bucket="locked", LifecycleConfiguration=json.loads(rule))
    store = open_store(f"s3://locked/etcd?endpoint={endpoint}", may_create=False)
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
        writes = [
            threads.submit(Directory(str(tmp_path), may_create=False).create, "a/b/c", [bytes([n])])
            for n in range(8)
        ]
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
    store = Directory(str(tmp_path), may_create=False)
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

    store = Directory("/proc", may_create=False)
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
        Directory(str(tmp_path), may_create=False).create("c", [b"data"])
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("key", [b"", KEY], ids=["plain", "encrypted"])
def test_a_truncated_changed_or_renamed_object_is_damaged(tmp_path: Path, key: bytes) -> None:
    archive, path = Objects(Directory(str(tmp_path), may_create=False), key), tmp_path / "name"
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
    Objects(Directory(str(tmp_path), may_create=False), written).create("name", b"")
    monkeypatch.setattr(objects, "VERSION", 1 + (written == read))
    with pytest.raises(ArchiveError, match=cause) as raised:
        Objects(Directory(str(tmp_path), may_create=False), read).read("name")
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


def test_a_bad_address_is_refused_with_its_cause(bucket: str) -> None:
    for location, cause in (
        (bucket.replace("backups", "absent"), "NoSuchBucket|ContainerNotFound"),
        (bucket.replace("://", "://key:secret@", 1), "without credentials"),
        (f"b2{bucket[2:]}", "or s3://.*, az://.* or gs://"),
        (bucket.replace("http://", ""), "endpoint must have the form"),
        (bucket + "&region=a%0Ab", "region|the options"),
        (bucket + "&sig=secret", "the options"),
    ):
        with pytest.raises(ArchiveError, match=cause) as raised:
            open_store(location, may_create=False).folders()
        assert (raised.type, "secret" in str(raised.value)) == (ArchiveError, False)


def test_a_server_gives_a_name_to_one_writer_and_lists_in_pages(bucket: str) -> None:
    store, names = open_store(bucket, may_create=False), [f"a/log/{number:04d}" for number in range(1010)]
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(lambda name: store.create(name, [b"data"]), names))
        writes = [threads.submit(store.create, "a/one", [bytes([n])]) for n in range(8)]
    [winner] = [n for n, write in enumerate(writes) if not isinstance(write.exception(), Taken)]
    assert store.read("a/one")[0] == bytes([winner])
    assert store.sizes("a/log") == dict.fromkeys(names, 4)


def test_a_wrong_key_or_a_missing_bucket_ends_a_tool_at_once(bucket: str, tmp_path: Path) -> None:
    wrong = {
        "AWS_SECRET_ACCESS_KEY": "wrong",
        "AZURE_STORAGE_KEY": base64.b64encode(b"wrong").decode(),
        "GOOGLE_SERVICE_ACCOUNT_KEY": service_account_key("stranger"),
    }
    said = tool("etcdutl", "archive", "info", bucket, code=1, **wrong)
    assert re.fullmatch(r"Error: cannot list .*: (SignatureDoesNotMatch|Auth\w+)\n", said)
    assert "needs --to-revision" in tool("etcdutl", "snapshot", "restore", bucket, code=128)
    said = tool("etcdutl", "archive", "info", bucket.replace("backups", "absent"), code=1)
    assert re.fullmatch(r"Error: cannot list .*: (NoSuchBucket|ContainerNotFound)\n", said)
    restore = (
        "snapshot",
        "restore",
        f"{bucket}&sig=secret",
        "--to-time=latest",
        "--data-dir",
        tmp_path / "data",
    )
    assert "secret" not in tool("etcdutl", *restore, code=1)


@pytest.mark.parametrize("cloud", ["azurite"], indirect=True)
def test_azure_takes_a_signature_or_a_connection_string(
    cloud: BucketServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    key = os.environ["AZURE_STORAGE_KEY"]
    monkeypatch.delenv("AZURE_STORAGE_KEY")
    monkeypatch.setenv("AZURE_STORAGE_SAS_TOKEN", f"?{azure_signature()}\n")
    check_store(open_store(cloud.new_place(), may_create=False))
    monkeypatch.setenv("AZURE_STORAGE_SAS_TOKEN", azure_signature("rl"))
    with pytest.raises(ArchiveError, match=r": AuthorizationPermissionMismatch$"):
        open_store(cloud.new_place(), may_create=False).create("a", [b"data"])
    monkeypatch.delenv("AZURE_STORAGE_ACCOUNT")
    for fields in (f"AccountName=tests;AccountKey={key}", f"SharedAccessSignature={azure_signature()}"):
        monkeypatch.setenv("AZURE_STORAGE_CONNECTION_STRING", f"BlobEndpoint={cloud.url}/;{fields};")
        check_store(open_store(cloud.new_place().partition("?")[0], may_create=False))


@pytest.mark.parametrize("scheme", ["s3", "az", "gs"])
def test_a_server_that_would_overwrite_is_refused(server: Scripted, scheme: str) -> None:
    store = open_store(f"{scheme}://backups/etcd?endpoint={server.url}", may_create=False)
    for name in ("first", "second"):
        with pytest.raises(ArchiveError, match="lacks conditional writes"):
            store.create(name, [b"data"])
    assert [target.partition(" ")[0].endswith("first") for target in server.targets] == [True, True]


@pytest.mark.parametrize("kind", ["plain", "encrypted"])
def test_an_archive_of_the_first_release_restores_after_a_copy_to_a_bucket_and_back(
    bucket: str, tmp_path: Path, kind: str
) -> None:
    kept = Path(__file__).with_name("format1")
    store, back = open_store(bucket, may_create=False), Directory(str(tmp_path / "back"), may_create=True)
    for path in (kept / kind).glob("*/*/*"):
        store.create(str(path.relative_to(kept / kind)), [path.read_bytes()])
    [timeline] = store.folders()
    for name in store.sizes(timeline):
        back.create(name, [store.read(name)[0]])
    flags = ["--to-revision=5", f"--archive-key-file={kept / 'key.txt' if kind == 'encrypted' else ''}"]
    expected = json.loads((kept / "states.json").read_text())[kind]["5"]["hash"]
    assert restored_hash(bucket, tmp_path / "one", *flags) == expected
    assert restored_hash(tmp_path / "back", tmp_path / "two", *flags) == expected
