"""`snapshot restore` reads standard input and pipes."""

from __future__ import annotations

import gzip
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.cli.etcdutl.utl_runner import Made, Utl

DATABASE = "member/snap/db"


def restore(directory: Path, data: bytes, *arguments: str) -> subprocess.CompletedProcess[bytes]:
    program = [
        sys.executable,
        "-c",
        "from pyetcd.cli.executables import etcdutl; raise SystemExit(etcdutl())",
    ]
    command = [*program, "snapshot", "restore", "--data-dir=piped", *arguments]
    return subprocess.run(command, input=data, capture_output=True, cwd=directory, check=False)


@pytest.mark.parametrize(
    ("arguments", "end"), [("-", None), ("/dev/fd/0", None), ("- --skip-hash-check", -32)]
)
def test_a_pipe_gives_the_same_database_as_a_file(
    utl: Utl, made: Made, tmp_path: Path, arguments: str, end: int | None
) -> None:
    assert restore(tmp_path, made.path.read_bytes()[:end], *arguments.split()).returncode == 0
    assert utl("snapshot", "restore", str(made.path), "--data-dir=read").code == 0
    assert (tmp_path / "piped" / DATABASE).read_bytes() == (tmp_path / "read" / DATABASE).read_bytes()


@pytest.mark.parametrize(
    ("cause", "change"),
    [
        ("is empty", lambda data: b""),
        ("cut off", lambda data: data[:40_000]),
        ("expected sha256", lambda data: data[:-32] + bytes(32)),
        ("packed", gzip.compress),
    ],
)
def test_a_bad_stream_leaves_nothing(
    made: Made, tmp_path: Path, cause: str, change: Callable[[bytes], bytes]
) -> None:
    ran = restore(tmp_path, change(made.path.read_bytes()), "-")
    assert ran.returncode == 1
    assert cause in ran.stderr.decode()
    assert not list(tmp_path.iterdir())


def test_a_file_that_is_named_by_a_dash_is_restored_as_in_go(utl: Utl, made: Made, tmp_path: Path) -> None:
    made.copy(tmp_path / "-")
    ran = utl("snapshot", "restore", "-")
    assert ran.code == 0
    assert "name /dev/stdin" in ran.err
