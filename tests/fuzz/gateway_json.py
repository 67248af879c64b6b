"""The gateway's JSON. An input is one byte for the method, and then the body.

A body is valid if Python's own parser says so. It is refused with a known error, or becomes a message that
reads the same after it was written as JSON again.
"""

from __future__ import annotations

import json
from collections.abc import Generator

from google.protobuf.message import DecodeError
from google.protobuf.message_factory import GetMessageClass

from pyetcd.proto import rpc_pb2
from pyetcd.server.api.gateway import decode
from pyetcd.server.api.gateway.encode import json_of
from pyetcd.server.api.gateway.json_tokens import UnfitValue
from pyetcd.server.api.gateway.json_values import BadJson, value_end
from pyetcd.server.api.gateway.paths import GatewayMethod, rpcs
from tests.fuzz.target import Target

_SPACE = b" \t\r\n"
BODIES = {
    "/v3/kv/put": {"key": "aw==", "value": "-_8", "lease": "77", "prev_kv": True, "ignoreLease": False},
    "/v3/kv/range": {
        "key": "aw==",
        "limit": 1.0,
        "revision": "2e3",
        "sort_order": "DESCEND",
        "sortTarget": 2,
    },
    "/v3/kv/txn": {
        "compare": [{"key": "aw==", "result": "EQUAL", "target": 1, "version": 0}],
        "success": [{"request_put": {}}, {"request_txn": {"failure": [{"request_range": None}]}}],
    },
    "/v3/watch": {"create_request": {"key": "aw==", "filters": ["NOPUT", 1], "start_revision": "-5"}},
    "/v3/auth/user/add": {"name": "\u00e9\n\U0001f600", "password": "p", "options": {"no_password": None}},
    "/v3/cluster/member/update": {
        "peerURLs": ["a", "b"],
        "ID": str(2**64 - 1),
        "x": [1e300, [], {"y": [[]]}],
    },
}


def gateway() -> Target:
    def run(data: bytes) -> None:
        if data:
            _check(methods[data[0] % len(methods)], data[1:])

    methods = [rpcs()[path] for path in BODIES]
    seeds = [bytes([number]) + json.dumps(body).encode() for number, body in enumerate(BODIES.values())]
    return Target(
        run, seeds, words=[b"null", b"true", b"false", b"\\ud83d", b"\\u0000", b"e-9", b"e999", b"{}"]
    )


def _check(rpc: GatewayMethod, text: bytes) -> None:
    try:
        end = _finished(value_end(text, 0))
    except BadJson:
        assert not _is_json(text), "valid JSON is refused"
        return
    if end < 0:
        assert not text.strip(_SPACE)
        return
    assert _is_json(text[:end]) is not False, "invalid JSON is accepted"
    try:
        payload = _finished(decode.message(rpc.request, text[:end].strip(_SPACE)))
    except UnfitValue:
        return
    method = rpc_pb2.DESCRIPTOR.pool.FindMethodByName(rpc.name[1:].replace("/", "."))
    try:
        GetMessageClass(method.input_type).FromString(payload)
    except DecodeError as error:
        assert "MaxDepth" in str(error), "it became no message"  # noqa: PT017
    written = b"".join(_finished(json_of(rpc.request, payload)))
    assert _finished(decode.message(rpc.request, written)) == payload


def _is_json(text: bytes) -> bool | None:
    """Return None if it is nested too deeply to tell."""

    def refuse(name: str) -> None:
        raise ValueError(name)

    try:
        json.loads(text.decode("latin-1"), parse_constant=refuse, parse_int=str)
    except ValueError:
        return False
    except RecursionError:
        return None
    return True


def _finished[Result](job: Generator[None, None, Result]) -> Result:
    while True:
        try:
            next(job)
        except StopIteration as stop:
            result: Result = stop.value
            return result
