"""Enforces the permissions that `routes.py` gives the RPCs, the plain HTTP paths and the peer paths."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from pyetcd._native import FAILURES, HttpRequest, Meta
from pyetcd.base import logs
from pyetcd.member.client_requests.callers import Callers
from pyetcd.member.client_requests.holder import Holder
from pyetcd.member.peer.protocol import CLUSTER_ID
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.server.api.gateway.handshake import header
from pyetcd.server.api.routes import PATHS, TABLE, Need, Port
from pyetcd.server.port.dispatch import AsyncUnary, Body, OpenStream, Outbox, Stream, Unary
from pyetcd.server.port.http_reply import NOT_FOUND, Reply

RPCS: Final[Mapping[str, Need]] = {rpc.path: rpc.need for rpc in TABLE}
HTTP_PATHS: Final[Mapping[str, Need]] = {row.path: row.need for row in PATHS if Port.CLIENT in row.ports}
METRICS_PATHS: Final[Mapping[str, Need]] = {row.path: row.need for row in PATHS if Port.METRICS in row.ports}
PEER_PATHS: Final[Mapping[str, Need]] = {row.path: row.need for row in PATHS if Port.PEER in row.ports}
# These RPCs may wait before they read, so their caller is checked again. One that writes must not be: the
# error would tell its client that it has had no effect.
_READS_AFTER_A_WAIT: Final = frozenset(
    {
        "/etcdserverpb.Auth/RoleGet",
        "/etcdserverpb.Auth/RoleList",
        "/etcdserverpb.Auth/UserGet",
        "/etcdserverpb.Auth/UserList",
        "/etcdserverpb.Cluster/MemberList",
        "/etcdserverpb.Maintenance/Hash",
        "/etcdserverpb.Maintenance/HashKV",
    }
)
LOGGED_PATH_MAX: Final = 200  # characters; anybody can send a path of a megabyte

_log = logs.get("etcdhttp")


def need_of(paths: Mapping[str, Need], path: str) -> Need | None:
    """Return the need of a decoded path on one port, or None if it has no row."""
    if path in paths:
        return paths[path]
    rows = (row for row in paths if row.endswith("/") and path.startswith(row))
    return paths.get(max(rows, key=len, default=""))


def require(need: Need, identity: Callers, meta: Meta) -> None:
    """Raise EtcdError unless the caller on a client or metrics port meets a path's need."""
    if need is not Need.NOBODY:
        identity.require_admin(meta)


def client_refusal(paths: Mapping[str, Need], identity: Callers, path: str, meta: Meta) -> Reply | None:
    """Return the response that refuses a request on a client or metrics port, or None if it may be served."""
    need = need_of(paths, path)
    if need is None:
        return NOT_FOUND
    try:
        require(need, identity, meta)
    except EtcdError as error:
        _log_refusal(path, meta, error)
        return refusal_for(error)
    return None


def refusal_for(error: EtcdError) -> Reply:
    """Return the response to a caller who has failed a check."""
    if isinstance(error, errors.PERMISSION_DENIED):
        return Reply.error(403, error.message)
    reply = Reply.error(401, error.message)
    return reply._replace(headers=(*reply.headers, ("WWW-Authenticate", "Bearer")))


def peer_refusal(
    identity: Callers, cluster_id: int, path: str, request: HttpRequest, meta: Meta
) -> Reply | None:
    """Return the response that refuses a request on the peer port, or None if it may be served.

    Only a token names a user here, because the certificate is a member's. The response is etcd's.
    """
    need = need_of(PEER_PATHS, path)
    if need is None:
        return NOT_FOUND
    try:
        if need is not Need.PEER:
            identity.require_admin_token(header(request, "authorization") or None)
    except EtcdError as error:
        _log_refusal(path, meta, error)
        headers = ((CLUSTER_ID, f"{cluster_id:x}"), ("Content-Type", "application/json"))
        return Reply(500, headers, b'{"message":"Internal Server Error"}')
    return None


def _log_refusal(path: str, meta: Meta, error: EtcdError) -> None:
    fields = {"path": path[:LOGGED_PATH_MAX], "remote-addr": meta.peer, "error": error.message}
    _log.warn("refused an HTTP request that needs root", fields)


class PermissionInterceptor:
    """Wraps the handlers of RPCs that always need an authenticated user or the root role.

    Such a stream ends with the change that takes its user's right away.
    """

    def __init__(self, identity: Callers, outbox: Outbox) -> None:
        self._identity = identity
        self._outbox = outbox
        self._open: dict[int, Callable[[], None]] = {}  # the check of each stream; swept when one opens
        self._checks = {Need.NAMED: identity.require, Need.ROOT: identity.require_admin}

    def unary(self, handlers: Mapping[str, Unary]) -> dict[str, Unary]:
        return {name: self._unary(RPCS[name], handler) for name, handler in handlers.items()}

    def coroutines(self, handlers: Mapping[str, AsyncUnary]) -> dict[str, AsyncUnary]:
        checked = {name: self._coroutine(RPCS[name], handler) for name, handler in handlers.items()}
        return checked | {name: self._read(RPCS[name], checked[name]) for name in _READS_AFTER_A_WAIT}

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
            self._open = {each: lasts for each, lasts in self._open.items() if each in self._outbox.streams}
            self._open[call] = self._lasting(need, meta)
            return opener(call, meta)

        return checked

    def _read(self, need: Need, handler: AsyncUnary) -> AsyncUnary:
        async def checked(call: int, payload: bytes, meta: Meta) -> Body:
            lasts = self._lasting(need, meta)
            body = await handler(call, payload, meta)
            lasts()
            return body

        return checked

    def _lasting(self, need: Need, meta: Meta) -> Callable[[], None]:
        """Check a caller, and return the check of whether its right lasts."""
        holder = Holder(self._identity, meta)
        lasts = holder.check_admin if need is Need.ROOT else holder.check_login
        lasts()
        return lasts

    def rights_narrowed(self) -> None:
        """End the streams whose users have lost their right. This is for `AuthStore.subscribe`."""
        self._outbox.failures.contain(self._end_lost)

    def _end_lost(self) -> None:
        for call, lasts in list(self._open.items()):
            stream = self._outbox.streams.get(call)
            if stream is None:
                continue
            try:
                lasts()
            except FAILURES as error:
                self._outbox.failures.contain(stream.on_cancel)
                self._outbox.fail(call, error)
