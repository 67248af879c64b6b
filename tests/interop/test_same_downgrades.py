"""Downgrade requests get the same responses as from real etcd.

Each server re-evaluates its versions on its own timer, so they are compared only where both have settled.
"""

from __future__ import annotations

import json
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import closing
from itertools import product
from pathlib import Path

import pytest

from pyetcd.proto.rpc_pb2 import DowngradeRequest, StatusRequest, StatusResponse
from tests.interop.servers import Server
from tests.interop.twins import Twins

VALIDATE, ENABLE, CANCEL = DowngradeRequest.VALIDATE, DowngradeRequest.ENABLE, DowngradeRequest.CANCEL
UNKNOWN_ACTION = 7
VALID = ("3.6", "3.6.0", "3.6.7", "3.6.0-rc.1")
TARGETS = (*VALID, "3.5", "3.7", "3.8", "2.6", "", "3", "odd", "3.6.x")


@pytest.fixture(scope="module")
def twins(goetcd: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Twins]:
    with closing(Twins(goetcd, tmp_path_factory.mktemp("downgrades"))) as both:
        settle(both, "3.7.0")
        yield both


def settle(twins: Twins, version: str) -> None:
    for server in (twins.ours, twins.theirs):
        server.wait_for_storage_version(version)


def test_requests_get_the_same_answers_before_and_during_a_downgrade(goetcd: Path, tmp_path: Path) -> None:
    def ask(action: int, version: str) -> None:
        twins.ask(DowngradeRequest(action=action, version=version))
        twins.same("Status", *(downgrade_told_by(server) for server in (twins.ours, twins.theirs)))

    with closing(Twins(goetcd, tmp_path)) as twins:
        settle(twins, "3.7.0")
        for action, version in product((VALIDATE, ENABLE, CANCEL, UNKNOWN_ACTION), TARGETS):
            if action != ENABLE or version not in VALID:
                ask(action, version)
        ask(ENABLE, "3.6.7")
        settle(twins, "3.6.0")
        for action, version in product((VALIDATE, ENABLE, UNKNOWN_ACTION), TARGETS):
            ask(action, version)
        ask(CANCEL, "")


@pytest.mark.parametrize(
    "body",
    [
        b'{"action":"VALIDATE","version":"3.6"}',
        b'{"action":0,"version":"3.6.5"}',
        b'{"version":"odd"}',
        b'{"action":"NOTHING"}',
        b'{"action":"CANCEL"}',
        b'{"action":9}',
        b"{}",
    ],
)
def test_the_gateway_answers_alike(twins: Twins, body: bytes) -> None:
    twins.same(repr(body), *(posted(server, body) for server in (twins.ours, twins.theirs)))


def downgrade_told_by(server: Server) -> tuple[bool, str]:
    ask = server.channel.unary_unary("/etcdserverpb.Maintenance/Status")
    status = StatusResponse.FromString(ask(StatusRequest().SerializeToString(), timeout=10))
    return status.downgradeInfo.enabled, status.downgradeInfo.targetVersion


def posted(server: Server, body: bytes) -> tuple[int, object]:
    request = urllib.request.Request(f"{server.client_url}/v3/maintenance/downgrade", body, method="POST")
    try:
        with urllib.request.urlopen(request, timeout=10) as reply:
            status, text = reply.status, reply.read()
    except urllib.error.HTTPError as error:
        status, text = error.code, error.read()
    answer = json.loads(text)
    answer.pop("header", None)  # has the member's ID
    return status, answer
