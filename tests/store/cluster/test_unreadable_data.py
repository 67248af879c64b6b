"""Data that cannot be read is not absent: whoever looks for it names the error, and changes nothing.

Root may read everything, so most tests put a link to itself in a file's place.
"""

from __future__ import annotations

import errno
import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from pyetcd.config.environment import cleaned
from pyetcd.store.cluster.datadir import DataDir, DataDirError, has_log
from pyetcd.store.storage.files import OsFiles
from tests.interop.servers import ETCD, Etcd

NOBODY = 65534
LOOP = "too many levels of symbolic links"
SEGMENT = "member/wal/0000000000000000-0000000000000000.wal"


@contextmanager
def unreadable(path: Path) -> Iterator[None]:
    kept = path.rename(path.with_name("kept"))
    path.symlink_to(path)
    try:
        yield
    finally:
        path.unlink()
        kept.rename(path)


def listing(directory: Path) -> dict[Path, int]:
    return {path: path.stat().st_size for path in directory.rglob("*") if path.is_file()}


@pytest.fixture(scope="module")
def stopped(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[list[str], Path]]:
    """The command and the data directory of a member that has run."""
    directory = tmp_path_factory.mktemp("unreadable")
    with closing(Etcd(directory)) as member:
        member.stop()
    yield member.command(), directory / "data"
    shutil.rmtree(directory)


def test_only_the_system_can_say_that_a_path_is_absent(tmp_path: Path) -> None:
    files = OsFiles()
    (tmp_path / "file").touch()
    (tmp_path / "dangling").symlink_to("nothing")
    (tmp_path / "loop").symlink_to("loop")
    for absent in ("nothing", "nothing/below", "file/below"):
        assert not files.exists(f"{tmp_path}/{absent}")
        assert not files.is_dir(f"{tmp_path}/{absent}")
    assert files.exists(f"{tmp_path}/dangling")
    assert not files.is_dir(f"{tmp_path}/dangling")
    for look in (files.exists, files.is_dir):
        with pytest.raises(OSError, match="symbolic links") as raised:
            look(f"{tmp_path}/loop/below")
        assert raised.value.errno == errno.ELOOP


def test_a_log_of_another_user_is_not_absent(tmp_path: Path) -> None:
    (tmp_path / "member/wal").mkdir(parents=True)
    (tmp_path / "member").chmod(0)
    user = os.geteuid()
    os.seteuid(user or NOBODY)
    try:
        with pytest.raises(DataDirError, match="member/wal: permission denied"):
            has_log(OsFiles(), DataDir(str(tmp_path)))
    finally:
        os.seteuid(user)
        (tmp_path / "member").chmod(0o700)


@pytest.mark.parametrize("part", ["member", "member/wal", SEGMENT, "member/snap/db", "member/snap/db.sum"])
def test_a_start_names_the_error(stopped: tuple[list[str], Path], part: str) -> None:
    command, data = stopped
    before = listing(data)
    with unreadable(data / part):
        joining = [*command, "--initial-cluster-state=existing"]
        ended = subprocess.run(joining, stderr=subprocess.PIPE, text=True, timeout=60, check=False)
    last = json.loads(ended.stderr.splitlines()[-1])
    assert (ended.returncode, last["level"]) == (1, "fatal")
    assert LOOP in last["error"].lower()
    assert f"{data}/{part}" in last["error"]
    assert "remedy" not in last
    assert listing(data) == before


@pytest.mark.parametrize(
    ("part", "arguments"),
    [
        ("member/wal", "check --data-dir ."),
        (SEGMENT, "check --data-dir ."),
        ("member/wal", "snapshot restore member/wal --data-dir new"),
        ("member/wal", "snapshot restore member --data-dir new"),
        ("member/wal", "snapshot restore member/snap/db --skip-hash-check --data-dir member/wal"),
        (
            "member/wal",
            "snapshot restore member/snap/db --skip-hash-check --data-dir new --wal-dir member/wal",
        ),
        ("member/wal", "bbolt compact member/snap/db -o member/wal/new"),
        ("member/wal", "bbolt surgery revert-meta-page member/snap/db --output member/wal/new"),
        ("member/wal", "bbolt bench --path member/wal/new"),
    ],
)
def test_etcdutl_names_the_error(stopped: tuple[list[str], Path], part: str, arguments: str) -> None:
    _, data = stopped
    before = listing(data)
    with unreadable(data / part):
        command = [f"{ETCD}utl", *arguments.split()]
        ended = subprocess.run(command, cwd=data, capture_output=True, text=True, timeout=60, check=False)
    assert (ended.returncode, ended.stdout) == (1, "")
    assert LOOP in ended.stderr
    assert "Traceback" not in ended.stderr
    assert listing(data) == before


def test_a_variable_keeps_its_blanks_if_data_may_be_behind_them(tmp_path: Path) -> None:
    (tmp_path / "loop").symlink_to("loop")
    directory, peers = f"{tmp_path}/loop/data\r", "m" * 300
    found = cleaned({"ETCD_DATA_DIR": directory, "ETCD_INITIAL_CLUSTER": f"{peers}\r"})
    assert found == {"ETCD_DATA_DIR": directory, "ETCD_INITIAL_CLUSTER": peers}
