"""The proxies apply each protection that was asked for, or do not start, and log no secret."""

from __future__ import annotations

import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from pyetcd.proto.rpc_pb2 import (
    AuthenticateRequest,
    AuthenticateResponse,
    AuthUserAddRequest,
    AuthUserChangePasswordRequest,
)
from pyetcd.server.proxy.call_log import _json
from pyetcd.server.proxy.discovered import _validated
from tests.interop.servers import ETCD
from tests.interop.tls_servers import TlsServer
from tests.server.proxy.running import SECONDS
from tests.support.certificates import Authority


@pytest.mark.parametrize(
    ("command", "remedy"),
    [
        ("grpc-proxy start --auto-tls --client-crl-file=f", "set --trusted-ca-file"),
        ("grpc-proxy start --cert-file=c --key-file=k --client-crl-file=f", "set --trusted-ca-file"),
        ("grpc-proxy start --tls-min-version=TLS1.3", "set --cert-file"),
        ("grpc-proxy start --listen-cipher-suites=TLS_AES_128_GCM_SHA256", "set --cert-file"),
        ("gateway start --trusted-ca-file=f", "let the clients verify"),
    ],
)
def test_a_protection_without_effect_is_refused(command: str, remedy: str, tmp_path: Path) -> None:
    words = [ETCD, *command.split(), "--listen-addr=127.0.0.1:0", "--endpoints=nowhere"]
    ended = subprocess.run(words, cwd=tmp_path, capture_output=True, text=True, timeout=SECONDS)
    assert ended.returncode == 1
    assert remedy in ended.stderr


def test_the_gateway_keeps_only_discovered_endpoints_that_its_authority_has_signed(tmp_path: Path) -> None:
    own, other = Authority(tmp_path / "own"), Authority(tmp_path / "other")
    cert, key = own.issue("member", ["127.0.0.1"])
    with closing(TlsServer(None, tmp_path, cert_file=cert, key_file=key, trusted_ca_file=own.ca)) as member:
        assert _validated([member.client_url], str(own.ca), verifies=True) == ([member.client_url], "")
        usable, problem = _validated([member.client_url], str(other.ca), verifies=True)
    assert usable == []
    assert "could not be verified" in problem


def test_the_log_of_calls_has_no_password_and_no_token() -> None:
    for message in (
        AuthenticateRequest(name="root", password="hush"),
        AuthenticateResponse(token="hush"),
        AuthUserAddRequest(name="root", password="hush", hashedPassword="hush"),
        AuthUserChangePasswordRequest(name="root", password="hush", hashedPassword="hush"),
    ):
        logged = _json(type(message), message.SerializeToString())
        assert "***" in logged
        assert "hush" not in logged
