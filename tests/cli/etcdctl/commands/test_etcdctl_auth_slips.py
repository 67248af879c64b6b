"""Where the `user` and `role` commands differ from Go's, because a slip would succeed there."""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from io import FileIO

import pytest

from pyetcd.cli.etcdctl import stdin
from pyetcd.cli.etcdctl.main import main
from pyetcd.proto import rpc_pb2
from pyetcd.proto.auth_pb2 import Permission
from tests.cli.etcdctl.scripted import Scripted, scripted

FORGED = "ann\nroot\x1b[2J\u202e"
SHOWN = r'"ann\nroot\x1b[2J\u202e"'
ANSWERS = {
    "UserAdd": rpc_pb2.AuthUserAddResponse(),
    "UserChangePassword": rpc_pb2.AuthUserChangePasswordResponse(),
    "RoleGrantPermission": rpc_pb2.AuthRoleGrantPermissionResponse(),
    "RoleRevokePermission": rpc_pb2.AuthRoleRevokePermissionResponse(),
    "UserList": rpc_pb2.AuthUserListResponse(users=[FORGED]),
    "UserGet": rpc_pb2.AuthUserGetResponse(roles=[FORGED]),
    "RoleList": rpc_pb2.AuthRoleListResponse(roles=[FORGED]),
    "RoleGet": rpc_pb2.AuthRoleGetResponse(perm=[Permission(key=FORGED.encode(), range_end=b"z")]),
}
Run = Callable[..., tuple[int, str]]


@pytest.fixture(scope="module")
def server() -> Iterator[Scripted]:
    with scripted(ANSWERS) as made:
        yield made


@pytest.fixture
def run(
    server: Scripted, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> Iterator[Run]:
    """Runs etcdctl in this process, and returns its exit code and all that it has printed."""

    def etcdctl(*words: str, typed: bytes = b"", on_terminal: bool = False) -> tuple[int, str]:
        source, sink = reversed(os.openpty()) if on_terminal else os.pipe()
        reader, writer = files.enter_context(FileIO(source)), files.enter_context(FileIO(sink, "w"))
        writer.write(typed)
        if not on_terminal:
            writer.close()
        monkeypatch.setattr("sys.stdin", reader)
        monkeypatch.setattr(stdin, "STDIN", stdin.LineReader(reader.fileno()))
        server.take_asked()
        code = main(["etcdctl", f"--endpoints={server.endpoint}", *words])
        return code, "".join(capfd.readouterr())

    with ExitStack() as files:
        yield etcdctl


def test_a_password_from_a_pipe_is_the_whole_line(run: Run, server: Scripted) -> None:
    assert run("user", "add", "ann", "--interactive=false", typed=b"my long phrase\r\n")[0] == 0
    [(_, request)] = server.asked
    assert rpc_pb2.AuthUserAddRequest.FromString(request).password == "my long phrase"


@pytest.mark.parametrize(("password", "error"), [("", "empty password"), ("hush ", "ends with a blank")])
def test_each_way_of_giving_a_password_has_the_same_rule(
    run: Run, server: Scripted, password: str, error: str
) -> None:
    line = f"{password}\n".encode()
    for words, typed in (
        (["add", f"ann:{password}"], b""),
        (["add", "ann", f"--new-user-password={password}"], b"other\nother\n"),
        (["add", "ann"], line * 2),
        (["add", "ann", "--interactive=false"], line),
        (["add", "ann", "--interactive=false"], password.encode()),
        (["passwd", "ann"], line * 2),
        (["passwd", "ann", "--interactive=false"], password.encode()),
    ):
        code, said = run("user", *words, typed=typed)
        assert (code, server.asked) == (128, []), words
        assert error in said
        assert "hush" not in said


def test_enter_on_a_terminal_adds_a_user_who_has_no_password(run: Run, server: Scripted) -> None:
    code, said = run("user", "add", "ann", "--interactive=false", typed=b"\n", on_terminal=True)
    assert (code, "only with a certificate" in said) == (0, True)
    assert rpc_pb2.AuthUserAddRequest.FromString(server.asked[0][1]).options.no_password
    assert run("user", "add", "ann", "--interactive=false", typed=b"\x04", on_terminal=True)[0] == 128


@pytest.mark.parametrize(
    ("words", "error"),
    [
        (["", "/app/", "--prefix"], "unexpected endkey"),
        (["", "/app/", "--from-key"], "unexpected endkey"),
        (["", "/app/"], "is empty"),
        (["/app/*"], "prefixes are literal"),
        (["/${TEAM}/", "--prefix"], "not expanded"),
        (["/$TEAM/", "--from-key"], "not expanded"),
    ],
)
def test_a_permission_with_a_slip_is_not_granted(
    run: Run, server: Scripted, words: list[str], error: str
) -> None:
    code, said = run("role", "grant-permission", "r", "readwrite", *words)
    assert (code, server.asked) == (128, [])
    assert error in said


def test_keys_that_look_like_a_slip_can_be_granted_as_a_range_and_revoked(run: Run) -> None:
    assert run("role", "grant-permission", "r", "read", "/a/*", "/a/+")[0] == 0
    assert run("role", "revoke-permission", "r", "/a/*", "--prefix")[0] == 0


@pytest.mark.parametrize("command", ["user list", "user get u", "role list", "role get r"])
def test_a_name_with_control_characters_is_quoted(run: Run, command: str) -> None:
    _, said = run(*command.split())
    assert SHOWN in said
    assert said.replace("\n", "").replace("\t", "").isprintable()
