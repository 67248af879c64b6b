"""`snapshot save` gives old data only if it is asked to, or if no member is known to have newer data."""

import json

import pytest

import pyetcd
from tests.clusters.programs import GO, OURS
from tests.clusters.proxies import State
from tests.server.archive.archive_tools import tool

WARNING = "no quorum confirms"


@pytest.fixture
def path(tmp_path):
    return tmp_path / "backup.db"


def words(member, path):
    return f"--endpoints=127.0.0.1:{member.port}", "snapshot", "save", str(path)


def keys_in(path):
    return json.loads(tool("etcdutl", "snapshot", "status", path, "-w", "json"))["totalKey"]


def test_a_member_that_is_cut_off_is_refused_only_while_another_serves(start, path):
    cluster = start([OURS, GO, OURS], 3, proxied=True)
    cut_off, go, leader = cluster.members
    cluster.move_leader(leader)
    leader.client.put(b"old", b"")
    cluster.same_hashes()
    cluster.isolate(cut_off, State.STALLED)
    leader.client.put(b"new", b"")

    assert WARNING not in tool("etcdctl", *words(go, path))
    assert keys_in(path) == 2
    refusal = tool("etcdctl", *words(cut_off, path), code=5)
    assert any(f"take it from http://127.0.0.1:{other.port}," in refusal for other in (go, leader))
    assert keys_in(path) == 2
    tool("etcdctl", *words(cut_off, path), "--consistency=s")
    assert keys_in(path) == 1

    go.kill()
    assert WARNING in tool("etcdctl", *words(leader, path), "--command-timeout=3s")
    assert keys_in(path) == 2


@pytest.mark.parametrize("kind", [OURS, GO])
def test_the_others_need_no_secret_to_show_whether_they_serve(start, path, kind):
    cluster = start([OURS, kind, kind], 3, proxied=True)
    cut_off, follower, leader = cluster.members
    cluster.move_leader(leader)
    for command in ("user add root:pw", "user grant-role root root", "auth enable"):
        tool("etcdctl", f"--endpoints=127.0.0.1:{cut_off.port}", *command.split())
    with pyetcd.connect(f"127.0.0.1:{cut_off.port}", user="root", password="pw") as client:
        token = client.auth.token()
        client.get("key")
    cluster.isolate(cut_off, State.STALLED)
    saving = "etcdctl", *words(cut_off, path), "--command-timeout=3s"

    assert "may lack writes" in tool(*saving, code=5, ETCDCTL_AUTH_JWT_TOKEN=token)
    cluster.isolate(follower, State.STALLED)
    assert WARNING in tool(*saving, ETCDCTL_AUTH_JWT_TOKEN=token)


@pytest.mark.parametrize("kind", [OURS, GO])
def test_a_signed_token_from_before_a_change_of_roles_saves(start, path, kind):
    secret = path.with_name("secret")
    secret.write_bytes(b"s" * 32)
    cluster = start([kind] * 3, 3, auth_token=f"jwt,sign-method=HS256,priv-key={secret}")
    endpoint = f"127.0.0.1:{cluster.members[0].port}"
    for command in ("user add root:pw", "user grant-role root root", "auth enable"):
        tool("etcdctl", f"--endpoints={endpoint}", *command.split())
    with pyetcd.connect(endpoint, user="root", password="pw") as client:
        token = client.auth.token()
        client.auth.add_role("team")
    saving = "etcdctl", f"--endpoints={endpoint}", "snapshot", "save", str(path)
    assert WARNING not in tool(*saving, ETCDCTL_AUTH_JWT_TOKEN=token)


def test_a_learner_cannot_confirm_its_snapshot(start, path):
    learner = start([OURS], 1).add(OURS, learner=True)
    assert WARNING in tool("etcdctl", *words(learner, path))
