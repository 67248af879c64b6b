"""etcdutl refuses a snapshot that was altered in transit, and advises to get the original."""

from __future__ import annotations

import gzip
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.cli.etcdutl.utl_runner import Made, Utl

CHANGES: dict[str, Callable[[bytes], bytes]] = {
    "gzip": gzip.compress,
    "UTF-16": lambda data: data.decode("cp437").encode("utf-16"),
    "text": lambda data: data.decode("cp437").encode("ascii", "replace"),
    "CRLF": lambda data: data.replace(b"\n", b"\r\n"),
    "a greeting": lambda data: b"Welcome\n" + data,
}


@pytest.mark.parametrize("change", CHANGES)
def test_an_altered_snapshot_is_refused(utl: Utl, made: Made, tmp_path: Path, change: str) -> None:
    made.copy(tmp_path / "s", CHANGES[change])
    for command in ("snapshot restore", "snapshot restore --skip-hash-check", "snapshot status", "hashkv"):
        ran = utl(*command.split(), "s")
        assert (ran.code, ran.out) == (1, ""), command
        assert "get the original" in ran.error, command
        assert not (tmp_path / "default.etcd").exists()


@pytest.mark.parametrize(
    "change", [lambda data: b"", lambda data: data[:40_000], lambda data: data + b"Snapshot saved\n"]
)
def test_restore_refuses_a_copy_of_another_length(
    utl: Utl, made: Made, tmp_path: Path, change: Callable[[bytes], bytes]
) -> None:
    made.copy(tmp_path / "s", change)
    ran = utl("snapshot", "restore", "s")
    assert (ran.code, "get the original" in ran.error) == (1, True)
