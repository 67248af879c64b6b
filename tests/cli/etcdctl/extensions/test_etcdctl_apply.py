"""`etcdctl apply`, against pyetcd and Go etcd. docs/operations/teams.md tests its usual output."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from pyetcd.cli.etcdctl.extensions import apply as command
from pyetcd.cli.etcdctl.extensions import team_file
from pyetcd.cli.etcdctl.extensions.team_plan import plan
from pyetcd.cli.exits import Exit
from pyetcd.client.blocking.admin import Auth
from pyetcd.client.blocking.client import Client, connect
from pyetcd.client.errors import AuthenticationFailed, EtcdError
from pyetcd.explore import Accounts, Refused, accounts
from pyetcd.proto.rpc_pb2 import NOSPACE, AlarmRequest
from tests.cli.etcdctl.ctl_runner import Etcdctl
from tests.go_programs import go_program
from tests.interop.servers import Etcd, RealEtcd

BUILD_SECONDS = 900
FLAGS = {"unsafe_no_fsync": "true", "bcrypt_cost": 4}
PATIENT = {"ETCDCTL_COMMAND_TIMEOUT": "50s", "ETCDCTL_DIAL_TIMEOUT": "20s"}
NOTHING = "roles: {}\nusers: {}\nlimits: []\n...\n"


def started(kind: str, path: Path, **flags: object) -> Etcd:
    flags |= FLAGS
    return Etcd(path, **flags) if kind == "ours" else RealEtcd(go_program("etcd"), path, **flags)


@pytest.fixture(scope="module", params=["ours", pytest.param("go", marks=pytest.mark.timeout(BUILD_SECONDS))])
def server(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Etcd]:
    with closing(started(request.param, tmp_path_factory.mktemp("etcd"))) as etcd:
        yield etcd


@pytest.fixture
def client(server: Etcd) -> Iterator[Client]:
    """A client of a cluster without users, roles, limits and authentication."""
    with connect(server.client_url, timeout=60) as connected:
        run(connected, NOTHING)
        yield connected


def run(client: Client, text: str, *, prune: bool = True) -> list[str]:
    """Apply a file in this process, and return its plan."""
    planned = plan(client, team_file.read(text.encode(), Path()), accounts(client), "", prune=prune)
    for step in planned.steps:
        step.run()
    return [step.text for step in planned.steps]


BEFORE = """
roles:
  swapped: [{access: read, prefix: a/}]
  widened: [{access: readwrite, prefix: b/x/}]
  old: [{access: readwrite, prefix: c/}]
  shared: [{access: read, key: d/}, {access: readwrite, prefix: d/}]
  lowered: [{access: readwrite, prefix: e/}]
  handed: [{access: read, prefix: a/}]
users:
  u: {roles: [swapped, widened, old, shared, lowered], no-password: true}
  gone: {roles: [shared], no-password: true}
"""
AFTER = """
roles:
  swapped: [{access: write, prefix: a/}]
  widened: [{access: readwrite, prefix: b/}]
  new: [{access: readwrite, prefix: c/}]
  shared: [{access: read, key: d/}, {access: read, prefix: d/}]
  lowered: [{access: read, prefix: e/}]
  handed: [{access: read, prefix: a/}]
users:
  u: {roles: [swapped, widened, new, shared, lowered, handed], no-password: true}
"""
KEPT = {"a/k": "r", "b/x/k": "rw", "c/k": "rw", "d/k": "r", "e/k": "r"}


def may(client: Client) -> dict[str, str]:
    """Return what the user `u` may do with the keys of KEPT."""
    held = [each for role in client.auth.roles_of("u") for each in client.auth.permissions(role)]
    rights = {key: " ".join(each.access for each in held if each.covers(key)) for key in KEPT}
    return {key: "r" * ("read" in words) + "w" * ("write" in words) for key, words in rights.items()}


def after_each_call(monkeypatch: pytest.MonkeyPatch, look: Callable[[], None]) -> None:
    change = Auth._change

    def changing(auth: Auth, method: str, **values: Any) -> None:
        change(auth, method, **values)
        look()

    monkeypatch.setattr(Auth, "_change", changing)


def test_a_right_that_stays_is_there_after_each_call(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    run(client, BEFORE)
    seen: list[dict[str, str]] = []
    after_each_call(monkeypatch, lambda: seen.append(may(client)))
    run(client, AFTER)
    assert all(set(KEPT[key]) <= set(rights[key]) for rights in seen for key in KEPT), seen
    assert seen[-1] == KEPT | {"a/k": "rw"}
    assert run(client, AFTER) == []


def test_the_next_run_finishes_after_any_call(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    run(client, BEFORE)
    run(client, AFTER)
    due = accounts(client)
    for calls in count(1):
        run(client, BEFORE)
        left = iter(range(calls - 1))
        with monkeypatch.context() as patch, suppress(StopIteration):
            after_each_call(patch, left.__next__)
            run(client, AFTER)
            break
        run(client, AFTER)
        assert accounts(client) == due, calls
    assert calls > 15


def test_nothing_is_removed_without_prune(client: Client) -> None:
    run(client, BEFORE + "limits: [{prefix: a/, live-bytes: 1MB}]")
    run(client, AFTER + "limits: []", prune=False)
    assert may(client) == dict.fromkeys(KEPT, "rw")
    assert client.auth.users() == ["gone", "u"]
    assert client.get(".pyetcd/limits/live-bytes/a/").value == b'{"max": 1000000}'
    assert run(client, AFTER + "limits: []", prune=False) == []


def test_a_run_fails_while_a_removal_lacks_prune(client: Client, server: Etcd) -> None:
    run(client, "roles: {a: [{access: readwrite, prefix: a/}]}")
    text = b"roles: {a: [{access: read, prefix: a/}], b: []}"
    ran = Etcdctl(server.client_url, PATIENT)("apply", "-", stdin=text)
    assert (ran.code, client.auth.roles()) == (1, ["a", "b"])
    assert b"with --prune, or add it to the file" in ran.err


def test_prune_leaves_a_section_that_the_file_lacks(client: Client) -> None:
    run(client, BEFORE + "limits: [{prefix: a/, live-bytes: 1MB}]")
    assert run(client, "limits:") == ["remove the limit live-bytes of a/"]


def test_the_printed_file_changes_nothing(client: Client, server: Etcd) -> None:
    names = ["no", "007", "null", "<<", "1e3", "a: b", "é #", "a\x9b\u202eb"]
    for name in names:
        client.auth.add_role(name)
        client.auth.add_user(name, None)
        client.auth.grant_role(name, name)
    for key, end in ((b"\xff\\x00\n", None), (b"~", b"\0"), (b"\0", b"\0"), (b" a", b"no"), (b"\xff", b"\0")):
        client.auth.grant_permission("no", "write", key, end=end)
    client.put(b".pyetcd/limits/live-bytes/\xff/", '{"max": 1536, "count_only": true}')
    client.auth.grant_permission("no", "read", "/a/*, ", prefix=True)
    client.put(b".pyetcd/limits/live-bytes//${A}/", '{"max": 1}')
    client.put(b".pyetcd/limits/requests-per-second/left", '{"max": 1000}')
    ctl = Etcdctl(server.client_url, PATIENT)
    printed = ctl("apply", "--print")
    assert printed.text.replace("\n", "").isprintable()
    *notes, result = ctl("apply", "-", "--prune", stdin=printed.out).text.splitlines()
    assert result == "Nothing to change."
    assert ["enforce none" in note for note in notes] == [True] * isinstance(server, RealEtcd)
    assert sorted(team_file.read(printed.out, Path()).users) == sorted(names)
    cut = ctl("apply", "-", "--prune", stdin=printed.out[: printed.out.index(b"  '007':\n    roles")])
    assert b"--prune needs `...` as the last line" in cut.err
    assert client.auth.users() == sorted(names)


MISTAKES = {
    "# nothing\n": "the file is empty",
    "roles: {}\n---\nusers: {}": "the file has several documents",
    "roles:\n\ta: []": "invalid YAML in line 2",
    "- roles": "line 1: the file must hold entries",
    "roles: {}\nuser: {}": "line 2: unknown field 'user'",
    "\nauthentication: false": "line 2: apply never turns authentication off",
    "\nauthentication: true": "line 2: to turn authentication on, give the user root a password",
    "roles:\n  a: []\n  a: [{access: read, key: k}]": "line 3: 'a' appears twice",
    "roles:\n  root: []": "line 2: the role root is built in",
    "roles:\n  a: *b": "invalid YAML in line 2: the alias",
    "roles:\n  a:\n    - {access: all, key: k}": "line 3: access must be",
    "roles:\n  a:\n    - {key: k}": "line 3: access is missing",
    "roles:\n  a:\n    - access: read\n      prefix:": "line 4: prefix needs one value",
    "roles:\n  a:\n    - {access: read, key: k, prefix: k}": "line 3: give exactly one of",
    "roles:\n  a:\n    - {access: read, from: b, to: a}": "line 3: to must come after from",
    "roles:\n  a:\n    - {access: read, from: /$TEAM/}": "line 3: the from /$TEAM/ has a variable",
    "roles:\n  a:\n    - {access: read, key: k}\n    - {access: write, key: k}": "line 4: the role a has",
    "users:\n  a:\n    password: secret": "line 3: unknown field 'password'",
    "users:\n  a:\n    password-env: secret": "line 3: the password of a: its variable is not set",
    "users:\n  a:\n    password-file: secret": "line 3: the password of a: cannot read its file",
    "users:\n  a:\n    no-password: no": "line 3: no-password must be true or false",
    "users:\n  a: {roles: [root]}": "line 2: the new user a needs",
    "users:\n  a:\n    roles: b": "line 3: roles must hold a list",
    "users:\n  a:\n    roles: [b]": "line 3: the role 'b' is not among the roles",
    "limits:\n  - {prefix: a, live-bytes: 10m}": "line 2: live-bytes: not a size",
    "limits:\n  - {prefix: a, live-bytes: 1.000}": "line 2: live-bytes: not a size",
    "limits:\n  - {prefix: /a/*, live-bytes: 1}": "line 2: the prefix /a/* has a *",
    "limits:\n  - {prefix: '/b/, /e/', live-bytes: 1}": "line 2: the prefix /b/, /e/ looks like several",
    "limits:\n  - {prefix: /f/\xa0, live-bytes: 1}": r"line 2: the prefix /f/\xc2\xa0 has an invisible",
    'limits:  # ééééééééé\n  - {prefix: "/d/\\xff", live-bytes: 1}': "line 2: in double quotes",
    "roles:\n  a:\n    - {access: read, prefix: '/${A}/'}": "line 3: the prefix /${A}/ has a variable",
    "roles:\n  a:\n    - {access: read, key: \u201ck\u201d}": "line 3: the key \u201ck\u201d has a stray",
    "authentication: true\nusers: {root: {no-password: true}}": "line 1: to turn authentication on",
    "limits:\n  - {prefix: a, live-bytes: 0}": "line 2: live-bytes: it must be at least 1",
    "limits:\n  - {user: a, live-bytes: 1}": "line 2: live-bytes is a limit of a prefix",
    "limits:\n  - {user: a, requests-per-second: 1}": "line 2: the user 'a' is not among the users",
    "limits:\n  - {prefix: a, live-bytes: 1}\n  - {prefix: a, live-bytes: 2}": "line 3: live-bytes of a",
}


def test_a_mistake_is_refused_with_its_line(client: Client) -> None:
    for text, message in MISTAKES.items():
        with pytest.raises(Refused) as raised:
            run(client, text)
        assert str(raised.value).startswith(message), text
        assert "secret" not in str(raised.value)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_files_are_read_as_editors_save_them(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "p").write_bytes("pä #ss\r\n".encode(encoding))
    text = "users:\r\n  no: &same {roles: [007], password-file: p}\r\n  b: *same\r\n... # end\r\n"
    teams = team_file.read(text.encode(encoding), tmp_path)
    assert teams.users == dict.fromkeys(("no", "b"), team_file.User(["007"], "pä #ss", False))
    assert teams.has_end


def test_a_password_that_no_prompt_can_take_is_refused(tmp_path: Path) -> None:
    (tmp_path / "p").write_bytes(b"secret \r\n")
    with pytest.raises(Refused, match="line 1: the password of a: it begins or ends with a blank"):
        team_file.read(b"users: {a: {password-file: p}}", tmp_path)


def carry_out(client: Client, text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Apply a file in this process, with the checks of the command."""
    monkeypatch.setattr(command, "Interrupts", lambda: SimpleNamespace(came=False))
    teams = team_file.read(text.encode(), Path())
    command._carry_out(client, teams, plan(client, teams, accounts(client), "", prune=True), True)


def test_rights_are_taken_away_while_the_database_is_full(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    run(client, "roles: {a: [{access: readwrite, prefix: /a/}]}")
    member = client.maintenance.status().member_id
    for action in AlarmRequest.ACTIVATE, AlarmRequest.DEACTIVATE:
        alarm = AlarmRequest(action=action, memberID=member, alarm=NOSPACE)
        client.call("/etcdserverpb.Maintenance/Alarm", alarm.SerializeToString())
        if action == AlarmRequest.ACTIVATE:
            text = "roles: {a: [{access: read, prefix: /a/}]}\nlimits: [{prefix: /a/, live-bytes: 1kB}]"
            with pytest.raises(Exit, match='all is done but "limit live-bytes of /a/ to 1kB"'):
                carry_out(client, text, monkeypatch)
    assert [each.access for each in client.auth.permissions("a")] == ["read"]


def test_the_result_is_checked_after_authentication_is_on(
    client: Client, server: Etcd, monkeypatch: pytest.MonkeyPatch
) -> None:
    enable = Auth.enable

    def beside_another_run(auth: Auth) -> None:
        auth.delete_user("u")
        enable(auth)

    monkeypatch.setattr(Auth, "enable", beside_another_run)
    granted, grant = [], Auth.grant_role
    monkeypatch.setattr(Auth, "grant_role", lambda auth, *names: granted.append(names) or grant(auth, *names))
    monkeypatch.setenv("OF_ROOT", "pw")
    text = (
        "authentication: true\nusers: {root: {roles: [root], password-env: OF_ROOT}, u: {no-password: true}}"
    )
    try:
        with pytest.raises(Exit, match="it remains to add the user u"):
            carry_out(client, text, monkeypatch)
    finally:
        with connect(server.client_url, user="root", password="pw", timeout=60) as root:
            root.auth.disable()
            root.auth.delete_user("root")
    assert granted == [("root", "root")], "each member warns of a second grant"


def test_root_needs_no_password_if_the_run_shows_its_certificate(tmp_path: Path) -> None:
    config = SimpleNamespace(user="", token="")
    client = Mock(config=config, endpoints=["https://one:2379"])
    teams = team_file.read(b"authentication: true\nusers: {root: {no-password: true}}", tmp_path)
    planned = plan(client, teams, Accounts(False, {}, {}), "root", prune=False)
    assert planned.last[-1].text == "turn authentication on"
    with pytest.raises(Refused, match="run this with root's certificate"):
        plan(client, teams, Accounts(False, {}, {}), "team", prune=False)


def test_of_two_runs_at_once_one_finishes(client: Client, server: Etcd, tmp_path: Path) -> None:
    run(client, BEFORE)
    (tmp_path / "teams.yaml").write_text(AFTER + "...\n")
    ctl = Etcdctl(server.client_url, PATIENT)
    runs: list[subprocess.Popen[bytes]] = [ctl.open("apply", str(tmp_path / "teams.yaml")) for _ in range(2)]
    assert any(b"\nMade " in out for out, _ in [each.communicate(timeout=60) for each in runs])
    assert run(client, AFTER, prune=False) == []


PASSWORDS = """authentication: true
users:
  root: {password-env: OF_ROOT}
  admin: {roles: [root], password-env: OF_ADMIN}
  team: {password-env: OF_TEAM}
  machine: {no-password: true}
limits: [{user: team, requests-per-second: 100}]
...
"""


@pytest.mark.timeout(BUILD_SECONDS)
@pytest.mark.parametrize(("kind", "is_signed"), [("ours", False), ("ours", True), ("go", True)])
def test_passwords_are_set_only_if_they_differ(tmp_path: Path, kind: str, is_signed: bool) -> None:
    (tmp_path / "key").write_text("k" * 32)
    tokens = f"jwt,sign-method=HS256,priv-key={tmp_path / 'key'}" if is_signed else "simple"
    with closing(started(kind, tmp_path, auth_token=tokens)) as server:

        def apply(text: str, password: str, login: str) -> str:
            variables = dict.fromkeys(("OF_ROOT", "OF_ADMIN", "OF_TEAM"), password)
            ctl = Etcdctl(server.client_url, {**PATIENT, **variables, "ETCDCTL_USER": f"admin:{login}"})
            ran = ctl("apply", "-", "--prune", stdin=text.encode())
            assert b"secret" not in ran.out + ran.err
            return re.sub(".*enforce none.*\n", "", ran.text) + ran.err.decode()

        with connect(server.client_url, timeout=60) as client:
            client.auth.add_user("root", None)  # it would ignore a new password
        assert apply(PASSWORDS, "secret-1", "secret-1").endswith("turn authentication on\nMade 7 changes.\n")
        assert apply(PASSWORDS, "secret-1", "secret-1") == "Nothing to change.\n"
        rotation = "".join(f"set the password of {name}\n" for name in ("root", "team", "admin"))
        assert apply(PASSWORDS, "secret-2", "secret-1") == rotation + "Made 3 changes.\n"
        without_root = PASSWORDS.replace("roles: [root], ", "")
        assert "line 4: this would take the role root from admin" in apply(without_root, "x", "secret-2")
        with_password = PASSWORDS.replace("no-password: true", "password-env: OF_TEAM")
        assert "line 6: machine was added without a password" in apply(with_password, "x", "secret-2")
        assert apply("users: {admin: {roles: [root]}}\n...", "x", "secret-2").endswith("Made 2 changes.\n")
        with connect(server.client_url, user="root", password="secret-2", timeout=60) as client:
            assert accounts(client).users == {"admin": ["root"], "root": ["root"]}
        with (
            pytest.raises(AuthenticationFailed),
            connect(server.client_url, user="root", password="secret-1") as old,
        ):
            old.get("k")


@pytest.mark.timeout(BUILD_SECONDS)
@pytest.mark.parametrize("kind", ["ours", "go"])
def test_passwords_wait_until_authentication_is_turned_on(tmp_path: Path, kind: str) -> None:
    with closing(started(kind, tmp_path)) as server, connect(server.client_url, timeout=60) as client:

        def apply(text: str, password: str) -> str:
            variables = dict.fromkeys(("OF_ROOT", "OF_ADMIN", "OF_TEAM"), password)
            return Etcdctl(server.client_url, PATIENT | variables)("apply", "-", stdin=text.encode()).text

        def auth_revision() -> int:
            return client.auth._read("AuthStatus").number("authRevision")

        def log_in(user: str, password: str) -> None:
            with connect(server.client_url, user=user, password=password, timeout=60) as other:
                other.auth.token()

        client.auth.add_user("team", None)
        client.auth.add_user("machine", "old")
        client.auth.add_role("unlisted")
        client.auth.grant_role("machine", "unlisted")
        while_off = PASSWORDS.removeprefix("authentication: true\n")
        apply(while_off, "old")
        before = auth_revision()
        again = apply(while_off, "new")
        assert auth_revision() == before > 1
        assert "the passwords of existing users were neither compared nor set.\n" in again
        assert again.endswith("Nothing to change.\n")

        apply(PASSWORDS, "new")
        for user in ("root", "admin", "team"):
            log_in(user, "new")
        with pytest.raises(EtcdError, match="authentication failed"):
            log_in("machine", "old")
        with connect(server.client_url, user="root", password="new", timeout=60) as root:
            due = {"admin": ["root"], "machine": ["unlisted"], "root": ["root"], "team": []}
            assert accounts(root).users == due
