"""Checks the permission that `rpcs.py` gives each RPC, and lists those of the plain HTTP and peer paths."""

from __future__ import annotations

import warnings
from collections.abc import Mapping
from typing import Final

from pyetcd._native import Meta
from pyetcd.api.dispatch import AsyncUnary, Body, OpenStream, Stream, Unary
from pyetcd.api.rpcs import TABLE, Need
from pyetcd.member.identity import Identity

RPCS: Final[Mapping[str, Need]] = {rpc.path: rpc.need for rpc in TABLE}

# Plain HTTP on the client port. Gateway paths call RPCs, and need the permissions of those.
HTTP_PATHS: Final[Mapping[str, Need]] = {
    "/version": Need.NOBODY,
    "/health": Need.NOBODY,
    "/livez": Need.NOBODY,
    "/readyz": Need.NOBODY,
    "/metrics": Need.NOBODY,
    "/debug/vars": Need.NOBODY,
    "/debug/pprof/": Need.NOBODY,
    "/config/local/log": Need.NOBODY,
}

# The peer port is guarded by certificates, so any caller counts as a member. The exception is a promotion,
# which is a client's forwarded request and carries the client's token.
PEER_PATHS: Final[Mapping[str, Need]] = {
    "/raft": Need.NOBODY,
    "/raft/probing": Need.NOBODY,
    "/raft/snapshot": Need.NOBODY,
    "/raft/stream/": Need.NOBODY,
    "/members": Need.NOBODY,
    "/members/promote/": Need.ROOT,
    "/members/hashkv": Need.NOBODY,
    "/leases": Need.NOBODY,
    "/leases/internal": Need.NOBODY,
    "/pyetcd/defrag": Need.NOBODY,
    "/pyetcd/leases": Need.NOBODY,
    "/downgrade/enabled": Need.NOBODY,
    "/version": Need.NOBODY,
}


class PermissionInterceptor:
    """Wraps the handlers of RPCs that always need an authenticated user or the root role."""

    def __init__(self, identity: Identity) -> None:
        self._checks = {Need.NAMED: identity.require, Need.ROOT: identity.require_admin}

    def unary(self, handlers: Mapping[str, Unary]) -> dict[str, Unary]:
        return {name: self._unary(RPCS[name], handler) for name, handler in handlers.items()}

    def coroutines(self, handlers: Mapping[str, AsyncUnary]) -> dict[str, AsyncUnary]:
        return {name: self._coroutine(RPCS[name], handler) for name, handler in handlers.items()}

    def streams(self, openers: Mapping[str, OpenStream]) -> dict[str, OpenStream]:
        return {name: self._stream(RPCS[name], opener) for name, opener in openers.items()}

    def _unary(self, need: Need, handler: Unary) -> Unary:
        check = self._checks.get(need)
        if check is None:
            return handler

        def checked(call: int, payload: bytes, meta: Meta) -> Body | None:
            check(meta)
            return handler(call, payload, meta)

        return checked

    def _coroutine(self, need: Need, handler: AsyncUnary) -> AsyncUnary:
        check = self._checks.get(need)
        if check is None:
            return handler

        async def checked(call: int, payload: bytes, meta: Meta) -> Body:
            check(meta)
            return await handler(call, payload, meta)

        return checked

    def _stream(self, need: Need, opener: OpenStream) -> OpenStream:
        check = self._checks.get(need)
        if check is None:
            return opener

        def checked(call: int, meta: Meta) -> Stream:
            check(meta)
            return opener(call, meta)

        return checked


def __getattr__(name: str) -> object:
    if name != "Doors":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    warnings.warn("Doors is now PermissionInterceptor", DeprecationWarning, stacklevel=2)
    return PermissionInterceptor
