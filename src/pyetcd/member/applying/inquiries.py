"""Counts the applied transactions that ask whether certain keys exist.

A client that asks again for its place in a lock queue finds its key and writes nothing, so only the log shows
that it is back. `server/api/locks/lock_keys.py` must know that before it releases the place.
"""

from __future__ import annotations

from pyetcd.proto.plain_put import PlainUpdate, Request
from pyetcd.proto.rpc_pb2 import TxnRequest


class Inquiries:
    """`counts` has an item for each key of interest. Whoever adds one removes it."""

    def __init__(self) -> None:
        self.counts: dict[bytes, int] = {}

    def applied(self, request: Request) -> None:
        if isinstance(request, TxnRequest):
            for compare in request.compare:
                if compare.key in self.counts and not (compare.create_revision or compare.mod_revision):
                    self.counts[compare.key] += 1
        elif isinstance(request, PlainUpdate) and not request.mod_revision and request.put.key in self.counts:
            self.counts[request.put.key] += 1

    def skipped(self) -> None:
        """A snapshot has replaced entries, which may have asked for any key."""
        for key in self.counts:
            self.counts[key] += 1
