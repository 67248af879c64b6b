"""The flags control access to the JSON gateway as in real etcd. Also covers bodies of any size."""

from __future__ import annotations

import base64
import hashlib
import http.client
import json
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.go_programs import go_program
from tests.interop.gateway_streams import Lines
from tests.interop.gateway_twins import Asked, GatewayTwins, Told, ask
from tests.interop.servers import Etcd, RealEtcd, Server, free_port
from tests.interop.tls_servers import TlsServer, context, knock

RANGE = "/v3/kv/range"
BODY = b'{"key":"YQ=="}'

BUILD_SECONDS = 900

Twins = Callable[..., GatewayTwins]


@pytest.fixture(scope="module")
def real_etcd() -> Path:
    return go_program("etcd")


@pytest.fixture
def twins(real_etcd: Path, tmp_path: Path) -> Iterator[Twins]:
    made: list[GatewayTwins] = []

    def make(**flags: object) -> GatewayTwins:
        for name in ("ours", "go"):
            (tmp_path / name).mkdir()
        ours = Etcd(tmp_path / "ours", **flags)
        made.append(GatewayTwins(RealEtcd(real_etcd, tmp_path / "go", **flags), ours))
        return made[-1]

    yield make
    for each in made:
        each.close()


def allowed(told: Told) -> str | None:
    return dict(told.headers).get("Access-Control-Allow-Origin")


pytestmark = pytest.mark.timeout(BUILD_SECONDS)


def test_without_the_gateway_its_paths_are_not_there(twins: Twins) -> None:
    both = twins(enable_grpc_gateway="false")
    for path in (RANGE, "/v3/", "/v3", "/v3beta/kv/range"):
        assert both.same(Asked(path, BODY)).status == 404
    assert both.same(Asked("/health", method="GET")).status == 200


def test_only_listed_origins_pass_cors(twins: Twins) -> None:
    both = twins(cors="http://good:80")
    for headers, expected in (
        ([], None),
        (["Origin: http://good:80"], "http://good:80"),
        (["Origin: http://bad"], None),
    ):
        for method in ("POST", "OPTIONS"):
            assert allowed(both.same(Asked(RANGE, BODY, method, headers))) == expected


def test_only_hosts_that_are_listed_are_served(twins: Twins) -> None:
    both = twins(host_whitelist="127.0.0.1,good")
    assert both.same(Asked(RANGE, BODY)).status == 200
    for server in (both.go, both.ours):
        told = ask(server, Asked(f"http://bad{RANGE}", BODY))
        assert told.status == 421
        assert b"CVE-2018-5702" in told.body
        assert ask(server, Asked(f"http://good{RANGE}", BODY)).status == 200


def test_the_list_of_hosts_does_not_apply_to_tls(real_etcd: Path, tmp_path: Path) -> None:
    for executable, name in ((real_etcd, "go"), (None, "ours")):
        server = TlsServer(executable, tmp_path / name, auto_tls="true", host_whitelist="good")
        try:
            assert knock(server.port, context(None)), name
        finally:
            server.stop()


def test_with_a_port_of_its_own_http_is_served_there_alone(real_etcd: Path, tmp_path: Path) -> None:
    for executable, name in ((real_etcd, "go"), (None, "ours")):
        (tmp_path / name).mkdir()
        port = free_port()
        url = f"http://127.0.0.1:{port}"
        directory = tmp_path / name
        server: Server = (
            RealEtcd(executable, directory, listen_client_http_urls=url)
            if executable is not None
            else Etcd(directory, listen_client_http_urls=url)
        )
        try:
            server.put(b"a", b"1")  # gRPC is where it was
            with pytest.raises((http.client.HTTPException, OSError)):
                ask(server, Asked(RANGE, BODY))
            server.port = port
            assert json.loads(ask(server, Asked(RANGE, BODY)).body)["count"] == "1"
        finally:
            server.close()


def test_values_may_be_as_large_as_messages_may(twins: Twins) -> None:
    both = twins(max_request_bytes=6 << 20)
    value = base64.b64encode(b"x" * (5 << 20)).decode()
    assert both.same(Asked("/v3/kv/put", json.dumps({"key": "YQ==", "value": value}).encode())).status == 200
    assert both.same(Asked(RANGE, BODY)).status == 200


def test_a_body_without_end_is_cut_off(tmp_path: Path) -> None:
    server = Etcd(tmp_path)
    try:
        told = ask(server, Asked(RANGE, b" " * (5 << 20)))
        assert (told.status, json.loads(told.body)["code"]) == (429, 8)
        assert ask(server, Asked("/version", b" " * (5 << 20))).status == 413
    finally:
        server.close()


def test_a_body_above_the_limit_gets_the_json_error_of_etcd(mainetcd: Path, tmp_path: Path) -> None:
    body = json.dumps({"key": "YQ==", "value": "x" * (5 << 20)}).encode()
    with closing(Etcd(tmp_path / "ours")) as ours, closing(RealEtcd(mainetcd, tmp_path / "go")) as theirs:
        for server in (ours, theirs):
            told = ask(server, Asked("/v3/kv/put", body))
            error = json.loads(told.body)
            assert (told.status, error["code"]) == (429, 8)
            assert "message larger than max" in error["message"]


def test_a_snapshot_streams_as_json_lines_with_a_valid_hash(tmp_path: Path) -> None:
    """Larger than all that waits anywhere, so that the database is sent as the client reads."""
    server = Etcd(tmp_path)
    try:
        for at in range(24):
            server.put(b"k%d" % at, bytes((at,)) * 1_000_000)
        with Lines(server, "/v3/maintenance/snapshot", b"{}") as lines:
            blobs: list[bytes] = []
            while (line := lines.next()) is not None:
                assert set(line) == {"result"}
                blobs.append(base64.b64decode(line["result"]["blob"]))
        database, digest = b"".join(blobs[:-1]), blobs[-1]
        assert len(database) > 24_000_000
        assert hashlib.sha256(database).digest() == digest
    finally:
        server.close()
