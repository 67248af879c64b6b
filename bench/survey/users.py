"""Cases of TLS, logins, tokens and permissions."""

from __future__ import annotations

from collections.abc import Iterable

import grpc

from bench.cluster import Cluster
from bench.survey.cases import GET, Cases, Measure, calls, fill, prefix, put
from bench.survey.json_api import RANGE, requests
from bench.survey.scenes import crowded
from bench.survey.side import Side
from bench.survey.watches import create_and_cancel
from pyetcd.proto.rpc_pb2 import (
    AuthEnableRequest,
    AuthenticateRequest,
    AuthenticateResponse,
    AuthRoleAddRequest,
    AuthRoleGetRequest,
    AuthRoleGrantPermissionRequest,
    AuthStatusRequest,
    AuthUserAddRequest,
    AuthUserChangePasswordRequest,
    AuthUserGrantRoleRequest,
    AuthUserListRequest,
)
from tests.support.certificates import Authority, trusting
from tests.support.ports import free_port

ROOT, APP = "root", "app"  # each is a user and a role
PASSWORD = "secret"


def _serve_users(side: Side, *flags: str, permissions: int = 1, by_certificate: bool = False) -> None:
    """Start one member with TLS and users. It keeps a plain port, at which its start is awaited."""
    authority = Authority(side.directory)
    certificate, key = authority.issue("server", ["127.0.0.1"])
    cluster, endpoint = Cluster(side.kind, side.programs, 1), f"127.0.0.1:{free_port()}"
    urls = f"--listen-client-urls=http://{cluster.endpoint},https://{endpoint}"
    if by_certificate:
        flags += ("--client-cert-auth", f"--trusted-ca-file={authority.ca}")
    side.start(cluster, urls, f"--cert-file={certificate}", f"--key-file={key}", *flags)
    own = [path.read_bytes() for path in reversed(authority.issue(APP))] if by_certificate else []
    side.connect(endpoint, grpc.ssl_channel_credentials(authority.ca.read_bytes(), *own))
    side.tls = trusting(cafile=authority.ca)
    fill(side, b"/k/", 1000)
    for name in (ROOT, APP):
        side.rpc.ask(AuthUserAddRequest(name=name, password=PASSWORD))
        side.rpc.ask(AuthRoleAddRequest(name=name))
        side.rpc.ask(AuthUserGrantRoleRequest(user=name, role=name))
    _permit(side, [b"/k/", *(b"/tenant/%d/" % number for number in range(side.scaled(permissions) - 1))])
    side.rpc.ask(AuthEnableRequest())


def _permit(side: Side, prefixes: Iterable[bytes]) -> None:
    permissions = [{"permType": "READWRITE", **prefix(start)} for start in prefixes]
    side.rpc.ask_all([AuthRoleGrantPermissionRequest(name=APP, perm=each) for each in permissions], 8)


def tokens(side: Side) -> None:
    """One member with simple tokens, and a role with 1,000 permissions."""
    _serve_users(side, permissions=1000)


def signed_tokens(side: Side) -> None:
    _serve_users(side, f"--auth-token=jwt,priv-key={side.directory}/server.key,sign-method=ES256")


def certificates(side: Side) -> None:
    """One member whose client is the user that its certificate names."""
    _serve_users(side, by_certificate=True)


def logged_in(user: str, measure: Measure) -> Measure:
    def as_user(side: Side) -> float:
        side.rpc.token = ""
        response = side.rpc.ask(AuthenticateRequest(name=user, password=PASSWORD))
        side.rpc.token = AuthenticateResponse.FromString(response).token
        side.settle()
        return measure(side)

    return as_user


def permitting(side: Side) -> float:
    prefixes = [b"/more/%d/" % next(side.serials) for _ in range(side.scaled(30))]
    return side.timed(lambda: _permit(side, prefixes), len(prefixes))


CASES: Cases = {
    crowded: {"user-list-300": calls(AuthUserListRequest(), 100)},
    tokens: {
        "tls-handshake": requests("/version", None, 50, anew=True),
        "auth-login": calls(AuthenticateRequest(name=APP, password=PASSWORD), 3),
        "auth-status": logged_in(ROOT, calls(AuthStatusRequest(), 200)),
        "auth-change-password": logged_in(
            ROOT, calls(AuthUserChangePasswordRequest(name=APP, password=PASSWORD), 3)
        ),
        "auth-1000-permissions-get": logged_in(APP, calls(GET, 500)),
        "auth-1000-permissions-put": logged_in(APP, calls(put(b"/k/p"), 200)),
        "auth-1000-permissions-json-get": logged_in(APP, requests(RANGE, GET, 200)),
        "auth-1000-permissions-watch": logged_in(APP, create_and_cancel(200)),
        "auth-1000-permissions-role-get": logged_in(ROOT, calls(AuthRoleGetRequest(role=APP), 50)),
        "auth-1000-permissions-grant": logged_in(ROOT, permitting),
    },
    signed_tokens: {
        "auth-jwt-get": logged_in(APP, calls(GET, 500)),
        "auth-jwt-put": logged_in(APP, calls(put(b"/k/p"), 200)),
    },
    certificates: {"auth-certificate-get": calls(GET, 500), "auth-certificate-put": calls(put(b"/k/p"), 200)},
}
