"""`export` and `import`, against a real etcd."""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

import pyetcd
from tests.cli.etcdctl.ctl_runner import Etcdctl


@pytest.fixture
def client(ctl: Etcdctl) -> Iterator[pyetcd.Client]:
    with pyetcd.connect(ctl.endpoint, timeout=60) as connected:
        yield connected


@pytest.mark.parametrize("name", ["keys", "keys.json", "keys.yaml", "keys.env"])
def test_an_exported_file_is_imported_unchanged(
    ctl: Etcdctl, client: pyetcd.Client, tmp_path: Path, name: str
) -> None:
    values = {"/a/empty": "", "/a/number": "010", "/a/text": 'é "$x"\r\n'}
    for key, value in {**values, "/b": "other"}.items():
        client.put(key, value)
    path = tmp_path / name
    assert ctl("export", "/a/", str(path)).err.decode() == f"Exported 3 keys to {path}.\n"
    assert path.stat().st_mode & 0o777 == 0o600
    client.delete("", prefix=True)
    assert ctl("import", str(path)).text.endswith("Imported 3 keys, 0 unchanged.\n")
    assert {item.key_text: item.text for item in client.list()} == values


def test_any_bytes_pass_through_a_pipe(ctl: Etcdctl, client: pyetcd.Client) -> None:
    client.put(b"\xff", b"\0\xfe")
    ran = ctl("import", "--prefix=copy/", "-w", "json", stdin=ctl("export").out)
    assert json.loads(ran.out)["written"] == 1
    assert [(item.key, item.value) for item in client.list("copy/")] == [(b"copy/\xff", b"\0\xfe")]


def test_a_dry_run_writes_nothing(ctl: Etcdctl, client: pyetcd.Client, tmp_path: Path) -> None:
    client.put("a", "1")
    ran = ctl("import", "-", "--dry-run", "--diff", stdin="a=1\r\nb=2\r\n".encode("utf-16"))
    assert ran.text == "create b\n    +2\nDry run: 1 key would change, 1 unchanged.\n"
    assert ctl("export", "", str(tmp_path / "f"), "--dry-run").text == "Dry run: 1 key would be exported.\n"
    assert not list(tmp_path.iterdir())


REFUSED = {
    "standard input: line 2 is not KEY=value": b"a=1\nb\n",
    "z cannot be written": b"a=1\nz=" + b"x" * (3 << 20),
    "is a Kubernetes object": rb'{"/a": 1, "/registry/pods/x": "k8s\u0000"}',
}


@pytest.mark.parametrize("cause", REFUSED)
def test_a_refused_import_writes_nothing(ctl: Etcdctl, client: pyetcd.Client, cause: str) -> None:
    ran = ctl("import", stdin=REFUSED[cause])
    assert ran.code != 0
    assert cause in ran.err.decode()
    assert client.count() == 0


def test_a_failed_export_keeps_the_earlier_file(ctl: Etcdctl, client: pyetcd.Client, tmp_path: Path) -> None:
    client.put("binary", b"\xff")
    path = tmp_path / "keys.yaml"
    path.write_text("earlier")
    for prefix, cause in (("binary", b"choose the format etcd"), ("mistyped", b"no key starts with")):
        ran = ctl("export", prefix, str(path))
        assert ran.code == 1
        assert cause in ran.err
    assert [each.read_text() for each in tmp_path.iterdir()] == ["earlier"]


def test_a_password_prompt_stays_out_of_piped_data(ctl: Etcdctl, client: pyetcd.Client) -> None:
    client.put("a", "b")
    assert ctl("export", "--format=yaml", "--user=root", stdin=b"secret\n").text == "a: b\n"
    snapshot = ctl("snapshot", "save", "-", "--user=root", stdin=b"secret\n").out
    assert hashlib.sha256(snapshot[:-32]).digest() == snapshot[-32:]


def test_an_import_from_a_pipe_says_where_the_password_goes(ctl: Etcdctl) -> None:
    ran = ctl("import", "--user=root", stdin=b"a=1\n")
    assert ran.code == 128
    assert b"ETCDCTL_PASSWORD" in ran.err


def test_an_export_to_a_descriptor_keeps_what_its_file_holds(
    ctl: Etcdctl, client: pyetcd.Client, tmp_path: Path
) -> None:
    client.put("a", "b")
    path = tmp_path / "collected"
    path.write_text("earlier: kept\n")
    with path.open("a") as file:
        ctl("export", "a", f"/proc/{os.getpid()}/fd/{file.fileno()}", "--format=yaml")
    assert path.read_text() == "earlier: kept\na: b\n"
