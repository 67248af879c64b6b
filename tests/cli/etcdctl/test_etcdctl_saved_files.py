"""etcdctl's inputs in the forms in which editors and Windows save them."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from pyetcd.cli import command
from pyetcd.cli.etcdctl import stdin, tree
from pyetcd.cli.etcdctl.commands import mirror
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.proto import rpc_pb2
from tests.cli.etcdctl.ctl_runner import Etcdctl
from tests.cli.etcdctl.scripted import Scripted, scripted

Save = Callable[[str], bytes]
FORMS: dict[str, Save] = {
    "clean": str.encode,
    "byte order mark": lambda text: text.encode("utf-8-sig"),
    "UTF-16 with CRLF": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "UTF-16, big-endian": lambda text: f"\ufeff{text}".encode("utf-16-be"),
    "CRLF": lambda text: text.replace("\n", "\r\n").encode(),
    "trailing blanks": lambda text: text.replace("\n", " \t\n").encode(),
    "empty lines at the end": lambda text: text.encode() + b"\n\n",
    "no final newline": lambda text: text.rstrip("\n").encode(),
}
each_form = pytest.mark.parametrize("save", FORMS.values(), ids=list(FORMS))
TXN = 'value("k") = "é"\n\nput k 上\n\nget k\n\n'  # in UTF-16, 上 contains the byte of a newline


@pytest.fixture
def server() -> Iterator[Scripted]:
    answers = {
        "Txn": rpc_pb2.TxnResponse(),
        "Put": rpc_pb2.PutResponse(),
        "Authenticate": rpc_pb2.AuthenticateResponse(token="t"),
        "UserAdd": rpc_pb2.AuthUserAddResponse(),
    }
    with scripted(answers) as running:
        yield running


def txn_from_file(server: Scripted, path: Path, data: bytes) -> subprocess.CompletedProcess[bytes]:
    path.write_bytes(data)
    ctl = Etcdctl(server.endpoint)
    with path.open("rb") as file:
        return subprocess.run(
            ctl.command("txn"), stdin=file, capture_output=True, env=ctl.variables(), timeout=60
        )


def parsed(*arguments: str) -> command.Invocation:
    chosen, rest = command.resolve(tree.root(), list(arguments))
    return command.parse(chosen, rest, list(arguments))


@each_form
def test_a_transaction_is_the_same_in_every_form(server: Scripted, tmp_path: Path, save: Save) -> None:
    assert txn_from_file(server, tmp_path / "txn", save(TXN)).stderr == b""
    assert rpc_pb2.TxnRequest.FromString(server.asked[0][1]) == rpc_pb2.TxnRequest(
        compare=[{"target": "VALUE", "key": b"k", "value": "é".encode()}],
        success=[{"request_put": {"key": b"k", "value": "上".encode()}}],
        failure=[{"request_range": {"key": b"k"}}],
    )


def test_a_file_may_end_after_its_success_requests(server: Scripted, tmp_path: Path) -> None:
    assert txn_from_file(server, tmp_path / "txn", b"\nput k \xff\n").stderr == b""
    assert rpc_pb2.TxnRequest.FromString(server.asked[0][1]).success[0].request_put.value == b"\xff"


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (b"\n" + TXN.encode(), b"line 2 is a comparison, but an empty line has ended the comparisons"),
        (b"\n\n\n" + TXN.encode(), b"too many empty lines: the transaction ends at line 3"),
        (TXN.replace("\n\n", "\n\n\n").encode(), b"too many empty lines: the transaction ends at line 5"),
        (b'value("k") = "v"\n\n', b"an empty line is missing after line 2"),
        (b'value("k") = "v"\n\n\nput k w\n', b"an empty line is missing after line 4"),
        (TXN.encode("utf-16")[:-1], b"begins as UTF-16-LE but is damaged"),
    ],
    ids=["empty line first", "three first", "all doubled", "no requests", "one doubled", "cut UTF-16"],
)
def test_an_ambiguous_transaction_is_refused_with_its_cause(
    server: Scripted, tmp_path: Path, data: bytes, cause: bytes
) -> None:
    ran = txn_from_file(server, tmp_path / "txn", data)
    assert (ran.returncode, server.asked) == (3, [])
    assert cause in ran.stderr


@pytest.mark.parametrize("data", [b"\nput k hal", b"\nput k v\n", b"\nput k v\n\nget k\n"])
def test_a_pipe_that_ends_early_sends_nothing(server: Scripted, data: bytes) -> None:
    ran = Etcdctl(server.endpoint)("txn", stdin=data)
    assert (ran.code, server.asked) == (3, [])
    assert ran.err.startswith(b"Error: EOF: an empty line is missing after line")


def test_a_transaction_does_not_wait_for_its_pipe_to_close(server: Scripted) -> None:
    with Etcdctl(server.endpoint).open("txn") as process:
        assert process.stdin is not None
        process.stdin.write(TXN.encode("utf-16"))
        process.stdin.flush()
        assert process.wait(timeout=60) == 0


@each_form
def test_passwords_are_the_same_in_every_form(server: Scripted, save: Save) -> None:
    arguments = ("user", "add", "u", "--interactive=false", "--user=root", "--dial-timeout=50s")
    typed = save("nëw\nof root\n")
    if save is FORMS["trailing blanks"]:  # a login drops them, but a new password is the whole line
        assert b"ends with a blank" in Etcdctl(server.endpoint)(*arguments, stdin=typed).err
        typed = "nëw\n".encode() + save("of root\n")
    assert Etcdctl(server.endpoint)(*arguments, stdin=typed).err == b""
    (_, login), (_, added) = server.asked
    assert rpc_pb2.AuthenticateRequest.FromString(login).password == "of root"
    assert rpc_pb2.AuthUserAddRequest.FromString(added).password == "nëw"


@pytest.mark.parametrize("flag", ["--interactive=false", "--interactive=true"])
def test_an_empty_line_before_a_password_is_reported(server: Scripted, flag: str) -> None:
    ran = Etcdctl(server.endpoint)("user", "add", "u", flag, stdin=b"\r\nsecret\r\n")
    assert (ran.code, server.asked) == (128, [])
    assert b"line 1 of standard input is empty" in ran.err


@each_form
def test_commands_of_an_interactive_watch_are_the_same_in_every_form(server: Scripted, save: Save) -> None:
    ran = Etcdctl(server.endpoint)("watch", "-i", stdin=save("progress\n\nwatch é b --prefix\n"))
    assert ran.err.decode().splitlines() == [
        "Invalid command watch é b --prefix (`range_end` and `--prefix` are mutually exclusive)",
        "Error: error reading watch request line: EOF",
    ]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_the_value_of_a_put_stays_bytes(server: Scripted, encoding: str) -> None:
    value = "a \r\n\r\n".encode(encoding)
    assert Etcdctl(server.endpoint)("put", "k", "--command-timeout=50s", stdin=value).code == 0
    assert rpc_pb2.PutRequest.FromString(server.asked[0][1]).value == value


@each_form
def test_certificate_files_are_the_same_in_every_form(tmp_path: Path, save: Save) -> None:
    pem, path = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n", tmp_path / "ca.pem"
    path.write_bytes(save(pem))
    call = parsed("make-mirror", f"--cacert={path}", f"--dest-cacert={path}", "unused:1")
    for settings in (Settings(call), mirror._destination(call)):
        assert settings.tls is not None
        assert (settings.tls.ca or b"").strip() == pem.encode().strip()


@each_form
def test_a_token_that_a_shell_read_from_a_file_is_the_same_in_every_form(save: Save) -> None:
    substituted = os.fsdecode(save("a.b.c\n").replace(b"\0", b"").rstrip(b"\n"))
    assert Settings(parsed("get", "k", f"--auth-jwt-token={substituted}")).token == "a.b.c"


def test_variables_lose_their_line_ends_but_a_password_causes_a_warning(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("ETCDCTL_MAX_REQUEST_BYTES", "7 \r")
    monkeypatch.setenv("ETCDCTL_USER", "root:secret\r")
    settings = Settings(parsed("get", "k"))
    assert (settings.send_bytes_max, settings.password) == (7, "secret\r")
    warning = capfd.readouterr().err
    assert "ends with a carriage return" in warning
    assert "secret" not in warning


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_input_may_arrive_byte_by_byte(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, encoding: str
) -> None:
    monkeypatch.setattr(stdin, "CHUNK_BYTES", 1)
    (tmp_path / "txn").write_bytes(TXN.encode(encoding))
    with (tmp_path / "txn").open("rb") as file:
        assert list(iter(stdin.LineReader(file.fileno()).read_line, "")) == TXN.splitlines(keepends=True)


def test_carriage_returns_end_the_lines_of_an_input_without_newlines(tmp_path: Path) -> None:
    (tmp_path / "txn").write_bytes(TXN.replace("\n", "\r").encode())
    with (tmp_path / "txn").open("rb") as file:
        assert list(iter(stdin.LineReader(file.fileno()).read_line, "")) == TXN.splitlines(keepends=True)
