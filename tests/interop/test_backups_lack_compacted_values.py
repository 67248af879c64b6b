"""A backup holds no value that was compacted away, and still restores with Go's etcdutl."""

from __future__ import annotations

import hashlib
import subprocess
import zlib
from contextlib import closing
from pathlib import Path
from urllib.request import urlopen

import pytest

import pyetcd
from pyetcd.cli.etcdctl.commands.snapshot_cleaning import Unexamined, clean
from pyetcd.server.archive.objects import open_objects
from pyetcd.store.storage.files import OsFiles
from tests.cli.etcdctl.ctl_runner import Etcdctl
from tests.go_programs import go_program
from tests.interop.servers import Etcd, RealEtcd, Server
from tests.server.archive.archive_tools import archived
from tests.support.waiting import HANG_SECONDS, until

KEYS = 30
OLD, NEW, LATER = b"clear-password" * 100, b"encrypted" * 100, b"later" * 100


def rewrite_and_compact(member: Server, *, physical: bool) -> None:
    with pyetcd.connect(member.client_url) as client:
        for number in range(KEYS):
            member.put(b"%d" % number, OLD)
        assert OLD[:100] in snapshot_of(member)
        client.delete("0")
        for number in range(1, KEYS):
            revision = member.put(b"%d" % number, NEW)
        client.compact(revision, physical=physical)


def snapshot_of(member: Server) -> bytes:
    with pyetcd.connect(member.client_url) as client:
        return b"".join(client.maintenance.snapshot())


def check_restores_with_go(snapshot: Path) -> None:
    directory = snapshot.with_name("restored")
    restore = [go_program("etcdutl"), "snapshot", "restore", snapshot, f"--data-dir={directory}/data"]
    subprocess.run(restore, check=True, capture_output=True, timeout=HANG_SECONDS)
    with closing(RealEtcd(go_program("etcd"), directory, heartbeat_interval=10, election_timeout=100)) as go:
        found = {each.key: (each.value, each.version) for each in go.range(b"\0", b"\0").kvs}
    assert found == {b"%d" % number: (NEW, 2) for number in range(1, KEYS)}


def test_a_members_snapshot_and_base_wait_for_the_compaction_and_have_empty_free_pages(
    tmp_path: Path,
) -> None:
    archive = tmp_path / "archive"
    slow = {"compaction_batch_limit": 1, "compaction_sleep_interval": "10ms"}
    with closing(Etcd(tmp_path, archive=archive, archive_interval="100ms", **slow)) as member:
        archived(member.client_url)
        rewrite_and_compact(member, physical=False)
        urlopen(f"{member.client_url}/pyetcd/archive/base", b"", HANG_SECONDS).close()
        snapshot = snapshot_of(member)
        until(lambda: member.printed.count("archived a base") == 2, "a second base")
    assert OLD[:28] not in snapshot
    (tmp_path / "saved").write_bytes(snapshot)
    check_restores_with_go(tmp_path / "saved")
    objects = open_objects(str(archive), "")
    parts = [objects.read(str(path.relative_to(archive)))[1] for path in archive.rglob("*.part")]
    bases = b"".join(map(zlib.decompress, parts))
    assert (OLD[:28] in bases, NEW in bases) == (False, True)


@pytest.mark.parametrize("is_running", [False, True], ids=["finished", "running"])
def test_etcdctl_cleans_the_snapshot_of_a_go_member(tmp_path: Path, is_running: bool) -> None:
    slow = {"compaction_batch_limit": 2, "compaction_sleep_interval": "1h"} if is_running else {}
    with closing(
        RealEtcd(go_program("etcd"), tmp_path, heartbeat_interval=10, election_timeout=100, **slow)
    ) as go:
        rewrite_and_compact(go, physical=not is_running)
        assert OLD[:100] in snapshot_of(go)
        assert Etcdctl(go.client_url)("snapshot", "save", str(tmp_path / "saved")).code == 0
    assert OLD[:28] not in (tmp_path / "saved").read_bytes()
    check_restores_with_go(tmp_path / "saved")


@pytest.fixture(scope="module")
def pages_of_go(tmp_path_factory: pytest.TempPathFactory) -> bytes:
    """A Go member's snapshot without its hash. It has compacted values, and revisions after those."""
    directory = tmp_path_factory.mktemp("go")
    with closing(RealEtcd(go_program("etcd"), directory, heartbeat_interval=10, election_timeout=100)) as go:
        rewrite_and_compact(go, physical=True)
        for _ in range(KEYS):
            go.put(b"later", LATER)
        return snapshot_of(go)[:-32]


@pytest.mark.parametrize(
    ("part", "why"),
    [("ID", "expected a branch or leaf"), ("count", "is missing"), ("record", "cut off")],
)
def test_a_damaged_snapshot_is_left_as_it_is(tmp_path: Path, pages_of_go: bytes, part: str, why: str) -> None:
    pages = bytearray(pages_of_go)
    for page in range(2 * 4096, len(pages), 4096):
        if (value := pages.find(LATER, page, page + 4096)) >= 0:
            at = {"ID": page, "count": page + 10, "record": value - 1}[part]  # the value's length ends there
            pages[at] = (pages[at] - 1 if part == "count" else pages[at] + 1) % 256
    damaged = bytes(pages) + hashlib.sha256(pages).digest()
    (tmp_path / "saved").write_bytes(damaged)
    with pytest.raises(Unexamined, match=why):
        clean(OsFiles(), str(tmp_path / "saved"))
    assert (tmp_path / "saved").read_bytes() == damaged


def test_a_file_that_was_removed_during_the_download_is_not_made_anew(tmp_path: Path) -> None:
    with pytest.raises(Unexamined):
        clean(OsFiles(), str(tmp_path / "saved"))
    assert not (tmp_path / "saved").exists()
