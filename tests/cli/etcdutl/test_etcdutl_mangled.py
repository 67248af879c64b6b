"""etcdutl names the cause when a snapshot was altered in transit."""

from __future__ import annotations

import base64
import codecs
import gzip
import io
import tarfile
import zipfile
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.cli.etcdutl.utl_runner import Made, Utl


def zipped(data: bytes) -> bytes:
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w") as writing:
        writing.writestr("snapshot.db", data)
    return archive.getvalue()


def tarred(data: bytes) -> bytes:
    entry = tarfile.TarInfo("snapshot.db")
    entry.size = len(data)
    return entry.tobuf() + data


@pytest.mark.parametrize(
    ("cause", "change"),
    [
        ("gzip", gzip.compress),
        ("zip archive", zipped),
        ("tar archive", tarred),
        ("base64", base64.encodebytes),
        ("UTF-16", lambda data: data.decode("cp437").encode("utf-16")),
        ("converted to text", lambda data: data.decode("cp437").encode("utf-8-sig")),
        ("converted to text", lambda data: data.decode("utf-8", "replace").encode()),
        ("converted to text", lambda data: data.decode("cp437").encode("ascii", "replace")),
        ("CRLF", lambda data: data.replace(b"\n", b"\r\n")),
        ("a byte order mark before the snapshot; `tail -c +4`", lambda data: codecs.BOM_UTF8 + data),
        ("other data before the snapshot; `tail -c +9`", lambda data: b"Welcome\n" + data),
    ],
)
def test_an_altered_snapshot_is_refused_with_the_cause(
    utl: Utl, made: Made, tmp_path: Path, cause: str, change: Callable[[bytes], bytes]
) -> None:
    made.copy(tmp_path / "s", change)
    for command in ("snapshot restore", "snapshot restore --skip-hash-check", "snapshot status", "hashkv"):
        ran = utl(*command.split(), "s")
        assert (ran.code, ran.out) == (1, ""), command
        assert cause in ran.error, command
        assert not (tmp_path / "default.etcd").exists()


@pytest.mark.parametrize("trailer", [b"\n", b"\r\n", b"Snapshot saved\n", b"x" * 512], ids=len)
def test_restore_says_where_to_cut_off_appended_text(
    utl: Utl, made: Made, tmp_path: Path, trailer: bytes
) -> None:
    made.copy(tmp_path / "s", lambda data: data + trailer)
    ran = utl("snapshot", "restore", "s")
    assert ran.code == 1
    assert f"`head -c {made.path.stat().st_size}`" in ran.error
    assert utl("snapshot", "status", "s").out == utl("snapshot", "status", str(made.path)).out != ""


@pytest.mark.parametrize(("size", "cause"), [(0, "is empty"), (40_000, "is cut off after 40000 bytes")])
def test_restore_names_an_incomplete_copy(
    utl: Utl, made: Made, tmp_path: Path, size: int, cause: str
) -> None:
    made.copy(tmp_path / "s", lambda data: data[:size])
    ran = utl("snapshot", "restore", "s")
    assert ran.code == 1
    assert f"(the file {cause}" in ran.error


def test_no_cut_is_suggested_if_the_hash_is_wrong(utl: Utl, made: Made, tmp_path: Path) -> None:
    made.copy(tmp_path / "s", lambda data: data[:-32] + bytes(33))
    assert utl("snapshot", "restore", "s").error == "snapshot missing hash but --skip-hash-check=false"
