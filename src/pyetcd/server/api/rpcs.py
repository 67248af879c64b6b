"""Lists the RPCs of `routes.py` for the wire.

A member refuses to start if a row has no handler, or a handler no row.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from pyetcd.server.api.routes import TABLE, Kind

UNARY: Final = tuple(rpc.path for rpc in TABLE if rpc.kind is Kind.UNARY)
STREAMS: Final = tuple(rpc.path for rpc in TABLE if rpc.kind is Kind.STREAM)
METHODS: Final = [*UNARY, *STREAMS]  # the wire names a method by its index here


def check_handlers(unary: Collection[str], streams: Collection[str]) -> None:
    """Raise LookupError, naming each RPC, unless the services handle exactly the rows of the table."""
    faults = []
    for kind, rows, handled in (("unary", UNARY, unary), ("stream", STREAMS, streams)):
        faults += [
            f"{path} has no {kind} row in server/api/routes.py" for path in handled if path not in rows
        ]
        faults += [f"{path} has no {kind} handler in any service" for path in rows if path not in handled]
    if faults:
        raise LookupError("; ".join(faults))
