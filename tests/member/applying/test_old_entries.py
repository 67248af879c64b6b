"""Requests of the v2 API in the log of an old etcd."""

from __future__ import annotations

import pytest

from pyetcd.member.applying.old_entries import V2Request, v2_request
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import PutRequest
from pyetcd.proto.splice import varint


def request(method: str, path: str, value: str) -> bytes:
    """etcdserverpb.Request as 3.5 wrote it: all fields, also those that are empty."""
    texts = b"".join(
        bytes((number << 3 | 2,)) + varint(len(text)) + text.encode()
        for number, text in ((2, method), (3, path), (4, value))
    )
    return b"\x08\x07" + texts + b"\x28\x00\x32\x00\x38\x00"


@pytest.mark.parametrize(
    ("method", "path", "is_of_etcd"),
    [
        ("PUT", "/0/members/8e9e05c52164694d/attributes", True),
        ("PUT", "/0/version", True),
        ("PUT", "/1/message", False),
        ("PUT", "/1/members/a/version", False),
        ("PUT", "/1/app/version", False),
        ("DELETE", "/0/version", False),
    ],
)
def test_etcds_own_v2_requests_are_distinguished_from_those_of_clients(
    method: str, path: str, is_of_etcd: bool
) -> None:
    found = v2_request(request(method, path, "3.5.0"))
    assert found == V2Request(method, path)
    assert found.is_of_etcd == is_of_etcd


def test_other_entries_are_not_v2_requests() -> None:
    put = InternalRaftRequest(ID=7, put=PutRequest(key=b"/a", value=b"PUT"))
    assert v2_request(put.SerializeToString()) is None
    assert v2_request(b"\x08") is None
    assert v2_request(b"") is None
