"""Archives that commit 1eedfd3 wrote stay readable. `format1/make.py` says what they hold."""

from __future__ import annotations

import json
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from pyetcd import connect
from pyetcd.server.archive import objects
from pyetcd.server.archive.catalog import read_catalogs
from pyetcd.server.archive.errors import Unreadable
from pyetcd.server.archive.objects import Objects, open_objects
from pyetcd.server.archive.replay import ArchiveReplay, Wish, rebuild
from pyetcd.server.archive.times import parse_time
from pyetcd.store.mvcc.answer import finish
from tests.interop.servers import Etcd
from tests.server.archive.archive_tools import tool

KEPT = Path(__file__).parent / "format1"
STATES = json.loads((KEPT / "states.json").read_text())
KEY_FILES = {"plain": "", "encrypted": str(KEPT / "key.txt")}


def state(archive: Objects, wish: Wish, directory: Path) -> tuple[int, int]:
    """Return the restored revision and its hash."""

    def look(replay: ArchiveReplay) -> tuple[int, int]:
        return replay.reached.revision, finish(replay.store.hash_kv(replay.reached.revision)).hash

    return rebuild(read_catalogs(archive), wish, str(directory / "db"), look)


@pytest.mark.parametrize("kind", KEY_FILES)
def test_every_revision_and_time_of_a_format_1_archive_is_restored(kind: str, tmp_path: Path) -> None:
    archive = open_objects(str(KEPT / kind), KEY_FILES[kind])
    *earlier, last = [(int(revision), each["hash"], each["time"]) for revision, each in STATES[kind].items()]
    for revision, expected, time in earlier:
        assert state(archive, Wish(revision), tmp_path) == (revision, expected)
        assert state(archive, Wish(unix_ms=parse_time(time, 0)[0]), tmp_path) == (revision, expected)
    assert state(archive, Wish(), tmp_path) == last[:2]


def test_a_member_starts_from_a_format_1_archive_with_its_users_and_leases(tmp_path: Path) -> None:
    source = KEPT / "encrypted", "--archive-key-file", KEY_FILES["encrypted"]
    assert "The archive is sound." in tool("etcdutl", "archive", "verify", "--restore", *source)
    tool("etcdutl", "snapshot", "restore", *source, "--to-revision=5", "--data-dir", tmp_path / "data")
    with (
        closing(Etcd(tmp_path, unsafe_no_fsync="true")) as etcd,
        connect(etcd.client_url, user="root", password="secret", timeout=60) as client,
    ):
        assert [kv.value for kv in client.list("/app/")] == [b"green", b"one", b"large"]
        assert client.leases.info(client.get("/app/leader").lease).granted_ttl == 3600


def rewritten(directory: Path, old: bytes, new: bytes) -> Objects:
    """Copy the plain archive, and replace text in every header."""
    location = shutil.copytree(KEPT / "plain", directory / "archive")
    source, target = open_objects(str(KEPT / "plain")), open_objects(str(location))
    for path in list(location.glob("*/*/*")):
        name = str(path.relative_to(location))
        header, body = source.read(name)
        path.unlink()
        target.create(name, header.replace(old, new), body)
    return target


def test_added_header_fields_are_ignored(tmp_path: Path) -> None:
    archive = rewritten(tmp_path, b'"origin"', b'"colour": "blue", "origin"')
    assert state(archive, Wish(), tmp_path) == (7, STATES["plain"]["7"]["hash"])


def test_a_missing_header_field_is_refused_by_name(tmp_path: Path) -> None:
    with pytest.raises(Unreadable, match=r"\.base has a header that this release cannot read: .*origin"):
        read_catalogs(rewritten(tmp_path, b'"origin"', b'"other"'))


def test_a_later_format_is_refused_by_name(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    location = shutil.copytree(KEPT / "plain", tmp_path / "archive")
    [path] = location.glob("*/bases/*.base")
    path.unlink()
    monkeypatch.setattr(objects, "VERSION", 2)
    open_objects(str(location)).create(str(path.relative_to(location)), b"")
    said = tool("etcdutl", "archive", "info", location, code=1)
    assert "has format version 2; this program reads version 1" in said
