"""Passwords in flags and variables reach no page and no log, and a typo does not turn TLS off."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import pytest

from tests.clusters.cluster import Cluster
from tests.clusters.members import Member
from tests.clusters.programs import OURS
from tests.interop.servers import ETCD

SECONDS = 60


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    flags = {"discovery_user": "me:hush", "discovery_password": "hush", "enable_pprof": True}
    cluster = Cluster(tmp_path_factory.mktemp("member"), [OURS], **flags)
    cluster.members[0].variables["ETCD_DISCOVERY_PASWORD"] = "hush"
    with cluster:
        yield cluster.members[0]


def etcdctl(member: Member, *flags: str, **variables: str) -> subprocess.CompletedProcess[str]:
    command = [Path(ETCD).with_name("etcdctl"), f"--endpoints=127.0.0.1:{member.port}", *flags, "get", "key"]
    return subprocess.run(command, env=variables, capture_output=True, text=True, timeout=SECONDS)


@pytest.mark.parametrize("path", ["/debug/vars", "/debug/pprof/cmdline"])
def test_a_page_shows_the_command_line_without_passwords(member: Member, path: str) -> None:
    with build_opener(ProxyHandler({})).open(member.client_url + path, timeout=SECONDS) as response:
        page = response.read().decode()
    assert "--discovery-password=***" in page
    assert "hush" not in page


def test_a_member_logs_only_the_name_of_an_unknown_variable(member: Member) -> None:
    assert member.output.has("ETCD_DISCOVERY_PASWORD")
    assert not member.output.has("hush")


@pytest.mark.parametrize(
    "variables",
    [
        {"ETCDCTL_DEST_PASSWORD": "hush"},
        {"ETCDCTL_USER": "me:hush"},
        {"ETCDCTL_USER": "me", "ETCDCTL_PASSWORD": "hush"},
        {"ETCDCTL_AUTH_JWT_TOKEN": "hush"},
    ],
    ids="+".join,
)
def test_etcdctl_prints_no_password_and_no_token(member: Member, variables: dict[str, str]) -> None:
    printed = etcdctl(member, "--debug", **variables).stderr
    assert all(name in printed for name in variables)
    assert "hush" not in printed


@pytest.mark.parametrize("name", ["ETCDCTL_INSECURE_TRANSPORT", "ETCDCTL_INSECURE_DISCOVERY"])
def test_etcdctl_refuses_an_unclear_wish_for_tls(member: Member, name: str) -> None:
    ended = etcdctl(member, **{name: "no"})
    assert ended.returncode != 0
    assert f"{name} must be true or false" in ended.stderr
