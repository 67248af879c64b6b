"""Passwords in flags and variables reach no page and no log, and a typo does not turn TLS off."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import pytest

import pyetcd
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


@pytest.mark.parametrize(
    "command",
    [
        "etcd gateway start --listen-addr=127.0.0.1:0 --endpoints=127.0.0.1:1,URL",
        "etcd grpc-proxy start --listen-addr=127.0.0.1:0 --endpoints=URL",
        "etcd grpc-proxy start --listen-addr=127.0.0.1:0 OWN --advertise-client-url=URL",
        "etcd grpc-proxy start --listen-addr=127.0.0.1:0 OWN --metrics-addr=URL",
        "etcdctl --debug --endpoints=URL endpoint health",
        "etcdctl --endpoints=me:hush@127.0.0.1:1 get key",
        "etcdctl --endpoints=http://me:a/hush@127.0.0.1:1 get key",
        "etcdctl OWN make-mirror URL",
        "etcdctl OWN member add new --learner --peer-urls=URL",
        "etcdctl OWN member add new URL",
        "etcdctl OWN member update 1 --peer-urls=URL",
        "etcdctl OWN member replace old --peer-urls=URL",
        "etcdutl snapshot restore none --initial-cluster=default=URL --initial-advertise-peer-urls=URL",
    ],
)
def test_a_program_refuses_a_url_with_a_password(member: Member, tmp_path: Path, command: str) -> None:
    command = command.replace("URL", "http://me:hush@127.0.0.1:1")
    program, *words = command.replace("OWN", f"--endpoints={member.client_url}").split()
    ended = subprocess.run(
        [Path(ETCD).with_name(program), *words], cwd=tmp_path, capture_output=True, text=True, timeout=SECONDS
    )
    assert (ended.returncode, "has a password" in ended.stderr) == (1, True)
    assert "hush" not in ended.stdout + ended.stderr


def test_a_member_lists_no_url_with_a_password(member: Member) -> None:
    urls = ["http://me:hush@127.0.0.1:1"]
    with pyetcd.connect(member.client_url) as client:
        before = client.cluster.members()
        with pytest.raises(pyetcd.InvalidRequest, match="given member URLs are invalid"):
            client.cluster.add(urls, learner=True)
        with pytest.raises(pyetcd.InvalidRequest, match="given member URLs are invalid"):
            client.cluster.update(before[0].id, urls)
        assert client.cluster.members() == before
    assert not member.output.has("hush")


@pytest.mark.parametrize(
    "url", ["http://me:hush@a", "http://me:hush@a:1/b", "ftp://me:hush@a:1", "http://me:hush@a:b"]
)
@pytest.mark.parametrize("way", ["flag", "variable", "file"])
def test_the_refusal_of_an_invalid_url_omits_its_password(tmp_path: Path, url: str, way: str) -> None:
    (tmp_path / "file").write_text(f"advertise-client-urls: {url}")
    flags = {"flag": [f"--advertise-client-urls={url}"], "file": ["--config-file=file"]}.get(way, [])
    variables = {"ETCD_ADVERTISE_CLIENT_URLS": url} if way == "variable" else {}
    ended = subprocess.run(
        [ETCD, *flags], cwd=tmp_path, env=variables, capture_output=True, text=True, timeout=SECONDS
    )
    assert ("//***@a" in ended.stderr, "hush" in ended.stdout + ended.stderr) == (True, False)
