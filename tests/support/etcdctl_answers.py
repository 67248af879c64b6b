"""Compares what both etcdctl programs print for the same scripted answers."""

from __future__ import annotations

import pytest

from pyetcd.proto.rpc_pb2 import ResponseHeader
from tests.cli.etcdctl.both import Both
from tests.cli.etcdctl.scripted import Scripted

LEADER, FOLLOWER = 0x8E9E05C52164694D, 0xFF  # one of all digits, one that wants padding
FORMATS = [
    ["-w", format, *hexadecimal]
    for format in ("simple", "table", "json", "fields", "protobuf")
    for hexadecimal in ([], ["--hex"])
]
every_format = pytest.mark.parametrize("format", FORMATS, ids=" ".join)


def header(member: int = LEADER) -> ResponseHeader:
    return ResponseHeader(cluster_id=0xABC, member_id=member, revision=7, raft_term=3)


def same(both: Both, args: list[str], *servers: Scripted) -> None:
    """The same questions to each of the servers, and the same shown of the answers."""
    asked: list[object] = []
    shown = []
    for run in (both.real, both.ours):
        shown.append(run(*args, f"--endpoints={','.join(server.endpoint for server in servers)}"))
        asked.append([server.take_asked() for server in servers])
    assert shown[1] == shown[0], args
    assert asked[1] == asked[0], args
    assert any(asked[0]), "the server was not asked at all"
