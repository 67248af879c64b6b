"""The client, metrics and peer ports serve their HTTP paths only as the table of routes says."""

from __future__ import annotations

import json
import random
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from typing import NamedTuple

import pytest

from pyetcd import embed
from pyetcd.proto.rpc_pb2 import AuthEnableRequest
from pyetcd.server.api.interceptors import permissions
from pyetcd.server.api.routes import ARCHIVE_REPORT, PATHS, Need, Port
from tests.interop.servers import Etcd, RealEtcd
from tests.interop.tls_servers import TlsServer, context, knock
from tests.interop.two_users import TWO_USERS
from tests.support.certificates import Authority
from tests.support.ports import free_port

SECONDS = 30
LEVEL = "/config/local/log"
PROMOTE = "/members/promote/7"
TABLES = {
    Port.CLIENT: permissions.HTTP_PATHS,
    Port.METRICS: permissions.METRICS_PATHS,
    Port.PEER: permissions.PEER_PATHS,
}
ROWS = [(port, row.path) for row in PATHS for port in row.ports if row.path != ARCHIVE_REPORT]
BELOW = {
    "/livez/": "serializable_read",
    "/readyz/": "non_learner",
    "/debug/pprof/": "goroutine",
    "/raft/stream/": "message/7",
    "/members/promote/": "7",
}


class Answer(NamedTuple):
    status: int
    text: str
    headers: dict[str, str]


NO_ROUTE = (404, "404 page not found\n")


def ask(to: str | HTTPConnection, method: str, path: str, token: str = "", body: str = "") -> Answer:
    """`to` is a connection or a plaintext URL."""
    if isinstance(to, str):
        to = HTTPConnection(to.removeprefix("http://"), timeout=SECONDS)
    with closing(to):
        to.request(method, path, body, {"Authorization": token} if token else {})
        answer = to.getresponse()
        headers = {name.lower(): value for name, value in answer.getheaders() if name.lower() != "date"}
        return Answer(answer.status, answer.read().decode(), headers)


def tokens_of(url: str) -> dict[str, str]:
    tokens = {"nobody": "", "stranger": "abc.1"}
    for name in ("low", "root"):
        login = json.dumps({"name": name, "password": f"pass-of-{name}"})
        tokens[name] = json.loads(ask(url, "POST", "/v3/auth/authenticate", body=login).text)["token"]
    return tokens


def lock(server: Etcd) -> dict[str, str]:
    """Enable authentication, and return a token for each kind of caller."""
    for path, request in (*TWO_USERS, ("Auth/AuthEnable", AuthEnableRequest())):
        server.channel.unary_unary(f"/etcdserverpb.{path}")(request.SerializeToString(), timeout=SECONDS)
    return tokens_of(server.client_url)


class Locked(NamedTuple):
    """A member in this process, so that a test can change its table. It has every optional path."""

    urls: dict[Port, str]
    tokens: dict[str, str]

    def statuses(self, port: Port, method: str, path: str, body: str = "") -> dict[str, int]:
        url = self.urls[port]
        return {name: ask(url, method, path, token, body).status for name, token in self.tokens.items()}


@pytest.fixture(scope="module")
def locked(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Locked]:
    directory, metrics = tmp_path_factory.mktemp("paths"), f"http://127.0.0.1:{free_port()}"
    flags = {"listen_metrics_urls": metrics, "archive": str(directory / "archive"), "log_level": "debug"}
    with embed.Member(directory / "data", bcrypt_cost=4, **flags) as member:
        with member.client() as client:
            for name in ("root", "low"):
                client.auth.add_user(name, f"pass-of-{name}")
            client.auth.grant_role("root", "root")
            client.auth.enable()
        urls = {Port.CLIENT: member.client_url, Port.METRICS: metrics, Port.PEER: member.peer_url}
        yield Locked(urls, tokens_of(member.client_url))


@pytest.mark.parametrize(("port", "row"), ROWS, ids=str)
def test_a_port_obeys_each_row_and_serves_no_path_without_one(
    locked: Locked, monkeypatch: pytest.MonkeyPatch, port: Port, row: str
) -> None:
    url, path = locked.urls[port], row + BELOW.get(row, "")
    refused = 500 if port is Port.PEER else 401
    monkeypatch.setitem(TABLES[port], row, Need.PEER if port is Port.PEER else Need.NOBODY)
    served = ask(url, "GET", path)
    assert served.status in (200, 400, 405, 412)
    monkeypatch.setitem(TABLES[port], row, Need.ROOT)
    assert ask(url, "GET", path).status == refused
    assert ask(url, "GET", path, locked.tokens["root"]).status == served.status
    monkeypatch.delitem(TABLES[port], row)
    assert ask(url, "GET", path, locked.tokens["root"])[:2] == NO_ROUTE


@pytest.mark.parametrize("port", [Port.CLIENT, Port.METRICS], ids=str)
@pytest.mark.parametrize("path", ["/health", "/health?verbose", "/livez", "/readyz/non_learner", "/metrics"])
def test_probes_and_scrapes_need_no_user(locked: Locked, port: Port, path: str) -> None:
    assert set(locked.statuses(port, "GET", path).values()) == {200}


@pytest.mark.parametrize(
    ("method", "path", "body", "served"),
    [
        ("PUT", LEVEL, '{"Level":"debug"}', 204),
        ("PUT", "/config/local/%6cog?a", '{"Level":"debug"}', 204),
        ("GET", "/debug/pprof/", "", 200),
        ("GET", "/debug/pprof/goroutine", "", 200),
        ("CONNECT", "/debug/pprof/cmdline", "", 200),
        ("GET", "/debug/requests", "", 200),
        ("GET", "/debug/events", "", 200),
        ("POST", "/pyetcd/archive/base", "", 202),
        ("GET", "/pyetcd/autopilot/actions", "", 200),
    ],
)
def test_the_log_level_and_the_debug_pages_need_root(
    locked: Locked, method: str, path: str, body: str, served: int
) -> None:
    wanted = {"nobody": 401, "stranger": 401, "low": 403, "root": served}
    assert locked.statuses(Port.CLIENT, method, path, body) == wanted
    assert set(locked.statuses(Port.METRICS, method, path, body).values()) == {404}


@pytest.mark.parametrize("port", [Port.CLIENT, Port.METRICS], ids=str)
def test_only_root_sees_the_report_of_the_archive(locked: Locked, port: Port) -> None:
    seen = {
        name: json.loads(ask(locked.urls[port], "GET", "/health?verbose", token).text)
        for name, token in locked.tokens.items()
    }
    assert "last_error" in seen.pop("root")["archive"]
    reasons = {"nobody": "user name is empty", "stranger": "invalid auth token", "low": "permission denied"}
    assert seen == {
        name: {"health": "true", "reason": "", "archive_refused": f"etcdserver: {reason}"}
        for name, reason in reasons.items()
    }


def test_a_simple_token_comes_from_the_random_generator_of_the_system(
    locked: Locked, monkeypatch: pytest.MonkeyPatch
) -> None:
    def secret_parts() -> set[str]:
        tokens = tokens_of(locked.urls[Port.CLIENT])
        return {tokens[name].partition(".")[0] for name in ("low", "root")}

    assert len(secret_parts()) == 2
    monkeypatch.setattr(random, "_urandom", bytes)  # the system gives only zeros
    assert len(secret_parts()) == 1


def test_only_root_silences_the_log_and_every_change_is_logged(etcd: Etcd) -> None:
    tokens = lock(etcd)
    for name, level in (("nobody", "fatal"), ("low", "fatal"), ("root", "error"), ("root", "fatal")):
        ask(etcd.client_url, "PUT", LEVEL, tokens[name], json.dumps({"Level": level}))
    etcd.stop()
    lines = [json.loads(line) for line in etcd.printed.text().splitlines()]
    refusals = [line["error"] for line in lines if line.get("path") == LEVEL]
    assert refusals == ["etcdserver: user name is empty", "etcdserver: permission denied"]
    changes = [(line["new-level"], line["user-name"]) for line in lines if "new-level" in line]
    assert changes == [("error", "root"), ("fatal", "root")]
    assert lines[-1]["msg"] == "a request changed the log level"


def test_a_forwarded_promotion_needs_the_token_of_root_as_in_etcd(
    etcd: Etcd, mainetcd: Path, tmp_path: Path
) -> None:
    answers = []
    with closing(RealEtcd(mainetcd, tmp_path / "go")) as real:
        for server in (etcd, real):
            tokens = lock(server)
            told = {name: ask(server.peer_url, "POST", PROMOTE, token) for name, token in tokens.items()}
            answers.append({name: (each.status, each.text, set(each.headers)) for name, each in told.items()})
    assert answers[0] == answers[1]
    assert [status for status, _, _ in answers[0].values()] == [500, 500, 500, 404]


class PeersOverTls(TlsServer):
    @property
    def peer_url(self) -> str:
        return f"https://127.0.0.1:{self.peer_port}"


def test_a_certificate_names_root_on_the_client_port_but_not_on_the_peer_port(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "authority")
    cert, key = authority.issue("root", ["127.0.0.1"])
    authority.issue("low")
    flags = {"cert_file": cert, "key_file": key, "trusted_ca_file": authority.ca, "client_cert_auth": "true"}
    flags |= {f"peer_{name}": value for name, value in flags.items()}

    def status(name: str, port: int, method: str, path: str, body: str = "") -> int:
        how = context(authority, name)
        connection = HTTPSConnection("127.0.0.1", port, timeout=SECONDS, context=how)
        return ask(connection, method, path, body=body).status

    with closing(PeersOverTls(None, tmp_path, bcrypt_cost=4, **flags)) as server:
        for path, body in (
            ("user/add", '{"name":"root","password":"r"}'),
            ("user/add", '{"name":"low","password":"l"}'),
            ("user/grant", '{"user":"root","role":"root"}'),
            ("enable", "{}"),
        ):
            assert status("root", server.port, "POST", f"/v3/auth/{path}", body) == 200
        assert status("low", server.port, "PUT", LEVEL, '{"Level":"info"}') == 403
        assert status("root", server.port, "PUT", LEVEL, '{"Level":"info"}') == 204
        assert status("root", server.peer_port, "POST", PROMOTE) == 500


def test_the_peer_port_admits_only_an_allowed_common_name(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "authority")
    cert, key = authority.issue("member", ["127.0.0.1"])
    authority.issue("other", ["127.0.0.1"])
    flags = {"cert_file": cert, "key_file": key, "trusted_ca_file": authority.ca, "cert_allowed_cn": "member"}
    peer_flags = {f"peer_{name}": value for name, value in flags.items()}
    with closing(PeersOverTls(None, tmp_path, cert_file=cert, key_file=key, **peer_flags)) as server:
        admitted = [knock(server.peer_port, context(authority, name)) for name in ("member", "other", None)]
    assert admitted == [True, False, False]
