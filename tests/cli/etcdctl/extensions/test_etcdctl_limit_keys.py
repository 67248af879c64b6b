"""What the commands that copy or restore keys do with the keys of limits."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from pyetcd import testing
from pyetcd.proto.limits import Kind, Limit
from tests.cli.etcdctl.ctl_runner import Etcdctl

QUOTA = Limit(Kind.LIVE_BYTES, b"/a/", 1000)


@pytest.fixture
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[testing.Server]:
    with testing.Server(tmp_path_factory.mktemp("member"), bcrypt_cost=4) as running:
        yield running


def test_an_import_or_a_revert_of_all_keys_brings_back_a_limit_but_only_for_root(
    server: testing.Server,
) -> None:
    client = server.client()
    revision = client.put(QUOTA.key, QUOTA.value).revision
    exported = Etcdctl(server.client_url, {"ETCDCTL_COMMAND_TIMEOUT": "50s"})("export", "").out
    for user in "root", "wide":
        client.auth.add_user(user, "secret")
        client.auth.add_role(user)
        client.auth.grant_role(user, user)
    client.auth.grant_permission("wide", "readwrite", "", prefix=True)
    client.auth.enable()
    root = server.client(user="root", password="secret", timeout=60)
    for command in ("import",), ("revert", "", f"--to-revision={revision}"):
        root.delete(QUOTA.key)
        for user in "wide", "root":
            variables = {"ETCDCTL_USER": f"{user}:secret", "ETCDCTL_COMMAND_TIMEOUT": "50s"}
            ran = Etcdctl(server.client_url, variables)(*command, stdin=exported)
            assert (b"permission denied" in ran.err, root.exists(QUOTA.key)) == (
                user == "wide",
                user == "root",
            )
