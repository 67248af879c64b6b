"""What a revert must leave alone, and what a user with partial rights gets."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from pyetcd import explore
from pyetcd.client.blocking.client import Client, connect
from pyetcd.explore import Span, finish
from tests.cli.etcdctl.ctl_runner import Etcdctl
from tests.interop.servers import Etcd

PATIENT = {"ETCDCTL_COMMAND_TIMEOUT": "50s"}


def test_a_revert_neither_deletes_nor_revives_the_key_of_a_lock(client: Client) -> None:
    lasting, ending = client.leases.grant(600), client.leases.grant(600)
    for lease in lasting, ending:
        client.put(f"app/released/{lease:x}", "", lease=lease)
    good = client.put("app/color", "blue").revision
    client.delete("app/", prefix=True)
    client.leases.revoke(ending)
    with client.lock("app/lock", ttl=600) as lock, client.semaphore("app/pool", 2, ttl=600) as semaphore:
        plan = explore.with_expired(finish(explore.prepare_revert(client, b"app/", good)))
        finish(explore.write_revert(client, plan))
        assert [item.key for item in client.list("app/")] == [b"app/color", lock.key, semaphore.key]


@pytest.fixture
def partial(client: Client, server: Etcd) -> Iterator[None]:
    """The user `bob` may read some of the keys."""
    for key in "app/a/1", "app/b/1", "app/z", "app/app/a/1", "b", "c":
        client.put(key, "")
    client.auth.add_role("bob")
    client.auth.grant_permission("bob", "read", "app/")
    client.auth.grant_permission("bob", "read", "app/a/", prefix=True)
    client.auth.grant_permission("bob", "read", "app/y", end="c")
    for user in "bob", "root":
        client.auth.add_user(user, "secret")
        client.auth.grant_role(user, user)
    client.auth.enable()
    yield
    with connect(server.client_url, user="root", password="secret", timeout=60) as root:
        root.auth.disable()
        for user in "bob", "root":
            root.auth.delete_user(user)
        root.auth.delete_role("bob")


@pytest.mark.usefixtures("partial")
def test_partial_rights_apply_within_a_namespace(server: Etcd) -> None:
    with connect(server.client_url, user="bob", password="secret", namespace="app/", timeout=60) as bob:
        assert explore.readable(bob) == [Span(b"a/", b"a0"), Span(b"y", b"\0")]
        assert explore.readable(bob, b"z") == [Span(b"z", b"{")]
        assert [entry.key for entry in explore.list_keys(bob, b"", separator=b"").entries] == [b"a/1", b"z"]


@pytest.mark.usefixtures("partial")
@pytest.mark.parametrize("command", [["keys"], ["keys", "-w", "json"], ["space"], ["space", "-w", "json"]])
def test_a_command_that_shows_only_a_part_fails(server: Etcd, command: list[str]) -> None:
    ctl = Etcdctl(server.client_url, PATIENT)
    part, whole = (ctl(*command, "--user=bob:secret", prefix) for prefix in ("app/", "app/a/"))
    assert (part.code, whole.code, whole.err) == (1, 0, b"")
    assert part.out
    assert part.err.endswith(b"only the keys that you may read are shown\n")
