"""Maps each JSON path in `server/api/routes.py` to its RPC and message types. Every path takes POST."""

from __future__ import annotations

from functools import cache
from typing import Final, NamedTuple

from google.protobuf.descriptor import MethodDescriptor

from pyetcd.proto import election_pb2, lock_pb2, rpc_pb2
from pyetcd.server.api.gateway.fields import Table, table_of
from pyetcd.server.api.routes import TABLE

PATHS: Final = {f"/v3/{path}": rpc.path for rpc in TABLE for path in rpc.json_paths}
_HELD_OPEN: Final = ("watch", "lease/keepalive")
PREFIXES: Final = ("/v3/", "/v3beta/")
STREAMED: Final = tuple(prefix + path for prefix in PREFIXES for path in _HELD_OPEN)
"""Paths whose request body may continue during the response. The wire delivers it as it arrives."""


class GatewayMethod(NamedTuple):
    """The gateway's description of a method. `name` is its full gRPC path."""

    name: str
    request: Table
    response: Table
    takes_several: bool  # each JSON value of the body is a message
    gives_several: bool


@cache
def rpcs() -> dict[str, GatewayMethod]:
    """The RPC of each path. The first request builds the table, in 2 ms."""
    methods = {
        f"/{service.full_name}/{method.name}": method
        for file in (rpc_pb2.DESCRIPTOR, lock_pb2.DESCRIPTOR, election_pb2.DESCRIPTOR)
        for service in file.services_by_name.values()
        for method in service.methods
    }
    known: dict[str, Table] = {}
    return {path: _rpc(name, methods[name], known) for path, name in PATHS.items()}


def _rpc(name: str, method: MethodDescriptor, known: dict[str, Table]) -> GatewayMethod:
    return GatewayMethod(
        name,
        table_of(method.input_type, known),
        table_of(method.output_type, known),
        takes_several=method.client_streaming,
        gives_several=method.server_streaming,
    )
