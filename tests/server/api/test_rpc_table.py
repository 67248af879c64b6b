"""The table of RPCs agrees with the .proto files, and a start names a forgotten row or handler."""

import pytest

from pyetcd.server.api.routes import TABLE, Kind
from pyetcd.server.api.rpcs import STREAMS, UNARY, check_handlers
from pyetcd.server.port.grpc_metrics import kinds


def test_the_table_has_every_method_of_the_proto_files_with_its_kind() -> None:
    declared = {path: kind == "unary" for path, kind in kinds().items()}
    assert {rpc.path: rpc.kind is Kind.UNARY for rpc in TABLE} == declared


def test_a_handler_without_a_row_is_named() -> None:
    with pytest.raises(LookupError, match=r"^/etcdserverpb.KV/New has no unary row in server/api/routes.py$"):
        check_handlers([*UNARY, "/etcdserverpb.KV/New"], STREAMS)


def test_a_row_without_a_handler_is_named() -> None:
    with pytest.raises(LookupError, match=f"^{STREAMS[0]} has no stream handler"):
        check_handlers(UNARY, STREAMS[1:])
