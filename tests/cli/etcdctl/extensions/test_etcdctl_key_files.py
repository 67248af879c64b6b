"""`export` and `import`, against a real etcd."""

from __future__ import annotations

import hashlib
import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

import pyetcd
from tests.cli.etcdctl.ctl_runner import Etcdctl
from tests.interop.servers import Etcd


@pytest.fixture
def client(ctl: Etcdctl) -> Iterator[pyetcd.Client]:
    with pyetcd.connect(ctl.endpoint, timeout=60) as connected:
        yield connected


@pytest.mark.parametrize("name", ["keys", "keys.json", "keys.yaml", "keys.env"])
def test_an_exported_file_is_imported_unchanged(
    ctl: Etcdctl, client: pyetcd.Client, tmp_path: Path, name: str
) -> None:
    values = {
        "/a/empty": "",
        "/a/number": "010",
        "/a/text": 'é "$x"' + ("\n" if name == "keys.env" else "\r\n"),
    }
    for key, value in {**values, "/b": "other"}.items():
        client.put(key, value)
    path = tmp_path / name
    summary, *warnings = ctl("export", "/a/", str(path)).err.decode().splitlines()
    assert summary == f"Exported 3 keys to {path}."
    expected = ["Warning: a shell"] if name == "keys.env" else []
    assert [text[:16] for text in warnings] == expected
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


def test_a_large_export_is_imported_but_only_if_it_is_whole(tmp_path: Path) -> None:
    values = [bytes([65 + number]) * 1_000_000 for number in range(22)]
    # The shared server's quota is too small.
    with closing(Etcd(tmp_path)) as server, pyetcd.connect(server.client_url, timeout=60) as client:
        ctl = Etcdctl(server.client_url, {"ETCDCTL_DIAL_TIMEOUT": "60s", "ETCDCTL_COMMAND_TIMEOUT": "60s"})
        for value in values:
            client.put(b"/a/" + value[:1], value)
        exported = ctl("export", "/a/")
        assert exported.err == b""
        command = "import", "--strip-prefix=/a/", "--prefix=/b/"
        assert b"line 24: the file is cut off" in ctl(*command, stdin=exported.out[:-5]).err
        assert client.count("/b/") == 0
        assert ctl(*command, stdin=exported.out).code == 0
        assert [(kv.key, kv.value) for kv in client.list("/b/")] == [
            (b"/b/" + each[:1], each) for each in values
        ]
        assert b"import reads at most" in ctl("export", "/a/", "--format=json", "--dry-run").err


@pytest.mark.parametrize("flag", ["--format=etcd", "--format=yaml", "--strip-prefix"])
def test_leased_keys_come_back_only_on_request_and_a_lock_never(
    ctl: Etcdctl, client: pyetcd.Client, flag: str
) -> None:
    client.put("/a/color", "blue")
    client.put("/a/session", "leased", ttl=600)
    with client.lock("/a/lock", ttl=600):
        usual, whole = ctl("export", "/a/", flag), ctl("export", "/a/", flag, "--skip-leased=false")
        assert b"no key remains" in ctl("export", "/a/s", flag, "--skip-leased").err
    ran = ctl("import", "--prefix=copy", stdin=usual.out)
    assert (ran.code, [kv.text for kv in client.list("copy")]) == (0, ["blue"])
    assert b"--skip-leased=false" in usual.err + ran.err
    ran = ctl("import", "--prefix=copy", "--skip-leased=false", stdin=whole.out)
    assert [(kv.text, kv.lease) for kv in client.list("copy")] == [("blue", 0), ("leased", 0)]
    assert b"never be released" in whole.err + ran.err


def test_an_import_fails_if_it_cannot_skip_leased_keys_as_asked(ctl: Etcdctl, client: pyetcd.Client) -> None:
    ran = ctl("import", "--skip-leased", stdin=b"a: b\n")
    assert (ran.code != 0, b"does not tell" in ran.err, client.count()) == (True, True, 0)


def test_a_user_who_may_read_only_a_part_replaces_no_file(tmp_path: Path) -> None:
    with (
        closing(Etcd(tmp_path, bcrypt_cost=4)) as server,
        pyetcd.connect(server.client_url, timeout=60) as client,
    ):
        ctl = Etcdctl(server.client_url, {"ETCDCTL_DIAL_TIMEOUT": "60s", "ETCDCTL_COMMAND_TIMEOUT": "60s"})
        client.put("/a/open/color", "blue")
        client.auth.add_role("part")
        client.auth.grant_permission("part", "read", "/a/open/", prefix=True)
        for user in "root", "part":
            client.auth.add_user(user, "secret")
            client.auth.grant_role(user, user)
        client.auth.enable()
        path = tmp_path / "keys.json"
        path.write_text("earlier")
        ran = ctl("export", "/a/", str(path), "--user=part:secret")
        assert (ran.code, b"only a part" in ran.err, path.read_text()) == (1, True, "earlier")
        assert ctl("export", "/a/open/", str(path), "--user=part:secret").code == 0


def test_a_list_of_keys_does_not_empty_their_values(ctl: Etcdctl, client: pyetcd.Client) -> None:
    client.put("a", "kept")
    assert b"--keys-only" in ctl("import", stdin=ctl("get", "a", "--keys-only", "-w", "json").out).err
    assert client.get("a").text == "kept"


def test_a_shell_sources_an_env_export(ctl: Etcdctl, client: pyetcd.Client) -> None:
    values = ["", "blue", "a\n\tb\n", "a\\\nb\\n", '"$HOME `id` $(id) ! #', "~", "é *", "'\"$ \\n"]
    for number, value in enumerate(values):
        client.put(f"/app/V{number}", value)
    exported = ctl("export", "/app/", "--strip-prefix", "--format=env")
    script = exported.text + "".join(f'printf "%s|" "$V{number}"\n' for number in range(len(values)))
    assert subprocess.check_output(["sh", "-euc", script]).decode().split("|")[:-1] == values
    ran = ctl("import", "--prefix=/app/", stdin=exported.out)
    assert (ran.text, ran.err) == ("Imported 0 keys, 8 unchanged.\n", b"")
    client.put("/app/V0", "${HOME}")
    refused = ctl("export", "/app/", "--strip-prefix", "--format=env")
    assert (exported.err, refused.code, b"misread the value of V0" in refused.err) == (b"", 1, True)


def test_kubernetes_objects_are_imported_on_request(ctl: Etcdctl, client: pyetcd.Client) -> None:
    client.put("/registry/pods/x", b"k8s\0")
    exported = ctl("export")
    client.delete("/registry/pods/x")
    assert b"--allow-kubernetes" in ctl("import", stdin=exported.out).err
    assert ctl("import", "--allow-kubernetes", stdin=exported.out).code == 0
    assert client.get("/registry/pods/x").value == b"k8s\0"


def test_an_export_takes_no_second_prefix_for_a_file(
    ctl: Etcdctl, client: pyetcd.Client, tmp_path: Path
) -> None:
    client.put("app/k", "v")
    ran = ctl("export", "app/", "--strip-prefix", f"{tmp_path}/app/")
    assert (ran.code, (tmp_path / "app").exists()) == (1, False)
