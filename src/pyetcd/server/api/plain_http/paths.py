"""Serves plain HTTP on the client port: version, health, metrics and variables. `/v3/` goes to the gateway.

Paths, texts, headers and codes follow etcd 3.7.5 (etcdhttp and its access control). Every response on a
client port carries the configured CORS headers, and every path answers `OPTIONS`. `access.py` says which web
pages and host names are refused. A metrics-only listener has fewer paths and no access control. `routes.py`
says which paths each port has, and who may use them.

Health checks, scrapes and profiles run in a bounded number of tasks. Other requests are answered at once.
"""

from __future__ import annotations

import asyncio
import json
import posixpath
import re
from collections.abc import Callable, Coroutine, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import unquote

from pyetcd._native import FAILURES
from pyetcd.base import logs
from pyetcd.base.logs import quote
from pyetcd.base.runtime.version import SERVER_VERSION
from pyetcd.member.client_requests.holder import Holder
from pyetcd.proto.errors import PERMISSION_DENIED_CODE, EtcdError
from pyetcd.server.api.gateway.handshake import header
from pyetcd.server.api.interceptors.permissions import (
    HTTP_PATHS,
    METRICS_PATHS,
    client_refusal,
    need_of,
    refusal_for,
    require,
)
from pyetcd.server.api.plain_http import log_level as http_log_level
from pyetcd.server.api.plain_http.access import (
    FOREIGN_NAME,
    AllowedHosts,
    authority_of,
    hostname,
    is_from_a_page,
    wrong_host,
    wrong_origin,
)
from pyetcd.server.api.plain_http.health import HealthChecks, HealthSource
from pyetcd.server.api.routes import ARCHIVE_BASE, ARCHIVE_REPORT, AUTOPILOT_ACTIONS, Need
from pyetcd.server.port.failures import Failures
from pyetcd.server.port.http_reply import (
    NOT_ALLOWED,
    NOT_FOUND,
    PLAIN,
    TEXT,
    Headers,
    Replier,
    Reply,
    escaped,
)
from pyetcd.server.port.metrics import PUBLIC_QUERY, Scrapes

if TYPE_CHECKING:
    from pyetcd._native import HttpRequest, Meta
    from pyetcd.member.archive_seam import Archive
    from pyetcd.server.api.telemetry.recent_requests import RecentRequests
    from pyetcd.server.port.pprof import Profiles

    GatewayHandler = Callable[[int, HttpRequest, Meta, str, Headers], None]
    _Handler = Callable[[], Reply | Coroutine[None, None, Reply]]

TASKS_MAX: Final = 1_000
GATEWAY_PREFIX: Final = "/v3/"
NAME_IGNORED: Final = (
    "CommonName of client sending a request against gateway will be ignored and not used as expected"
)
_BETA_PREFIX: Final = "/v3beta/"
_HOST: Final = re.compile(r"[a-zA-Z0-9!$%&()*+,\-.:;=\[\]'_~]*")  # golang.org/x/net/http/httpguts
_ORIGIN: Final = re.compile(r"https?://[^/?]*", re.IGNORECASE)
EMPTY: Final = Reply(200, (), b"")
BAD_TARGET: Final = Reply(400, (), b"")

_log = logs.get("etcdhttp")


class ClientPaths(NamedTuple):
    """What a client port has beyond a metrics port. A part that is None has no paths."""

    access: AllowedHosts
    variables: Mapping[str, Callable[[], object]]  # each key of `/debug/vars`, with a result that fits JSON
    autopilot: Callable[[], object]  # gives the body of `AUTOPILOT_ACTIONS`
    # Whether a certificate's name identifies a user over gRPC, which it does not through the gateway.
    ignores_names: Callable[[], bool]
    gateway: GatewayHandler | None  # `/v3/`
    profiles: Profiles | None  # `/debug/pprof/`
    recent: RecentRequests | None  # `/debug/requests`
    archive: Archive | None


class HttpRoutes:
    """One port's routes. `handle` is an `HttpHandler` for the dispatcher.

    `member` supplies versions and users, `checks` health and `scrapes` metrics. Without `client`, the port is
    metrics-only.
    """

    def __init__(
        self,
        server: Replier,
        member: HealthSource,
        checks: HealthChecks,
        scrapes: Scrapes,
        failures: Failures,
        client: ClientPaths | None,
    ) -> None:
        self._server = server
        self._member = member
        self._checks = checks
        self._scrapes = scrapes
        self._failures = failures
        self._client = client
        self._paths = METRICS_PATHS if client is None else HTTP_PATHS
        self._access = AllowedHosts() if client is None else client.access
        self._gateway = None if client is None else client.gateway
        self._profiles = None if client is None else client.profiles
        self._tasks: set[asyncio.Task[None]] = set()
        self._has_warned_of_v2 = False

    def handle(self, call: int, request: HttpRequest, meta: Meta) -> None:
        """Answer a request, now or in a task."""
        problem = _problem(request)
        if problem is not None:
            self._send(call, problem, ())
            return
        headers: Headers = ()
        if (client := self._client) is not None:
            authority, origin = authority_of(request, meta), header(request, "origin")
            host = hostname(authority)
            if not meta.is_secure and not client.access.host_allowed(host):
                _log.warn("rejecting HTTP request to prevent DNS rebinding attacks", {"host": host})
                self._send(call, Reply.error(421, wrong_host(host)), ())
                return
            if is_from_a_page(request, authority) and not client.access.origin_allowed(origin):
                self._send(call, Reply.error(403, wrong_origin(origin)), ())
                return
            if client.ignores_names() and self._is_nameless_call(request, meta):
                self._send(call, Reply.error(400, NAME_IGNORED), ())
                return
            headers = client.access.origin_headers(origin)
            if request.method == "OPTIONS":
                self._send(call, EMPTY, headers)
                return
        if request.target == "*":
            self._send(call, BAD_TARGET, headers)
            return
        raw, _, query = _without_origin(request.target).partition("?")
        path = unquote(raw)
        if path.startswith(_BETA_PREFIX):
            path = raw = GATEWAY_PREFIX + path[len(_BETA_PREFIX) :]
        if self._gateway is not None and path == GATEWAY_PREFIX[:-1]:
            self._send(call, _redirect(GATEWAY_PREFIX, query, request.method), headers)
            return
        clean = raw if request.method == "CONNECT" else _clean(raw)
        if clean != raw:
            self._send(call, _redirect(clean, query, request.method), headers)
        elif self._gateway is not None and path.startswith(GATEWAY_PREFIX):
            self._gateway(call, request, meta, path, headers)
        elif self._profiles is not None and path == self._profiles.prefix[:-1]:
            self._send(call, _redirect(self._profiles.prefix, query, request.method), headers)
        else:
            self._route(call, request, meta, path, query, headers)

    def _is_nameless_call(self, request: HttpRequest, meta: Meta) -> bool:
        """Return whether this is a gateway request whose certificate name would be ignored. etcd refuses such
        a request even if it has a token."""
        if self._gateway is None or not meta.common_name:
            return False
        path = unquote(_without_origin(request.target).partition("?")[0])
        return path.startswith((GATEWAY_PREFIX, _BETA_PREFIX))

    async def close(self) -> None:
        """Cancel the requests in progress."""
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _route(
        self, call: int, request: HttpRequest, meta: Meta, path: str, query: str, headers: Headers
    ) -> None:
        handler = self._handler(request, meta, path, query)
        if handler is None:
            if path.startswith("/v2/"):
                self._warn_of_v2(request, meta)
            self._send(call, NOT_FOUND, headers)
            return
        if need_of(self._paths, path) is Need.ROOT and self._access.may_be_a_foreign_page(request, meta):
            self._send(call, Reply.error(403, FOREIGN_NAME), headers)
            return
        answer = client_refusal(self._paths, self._member.identity, path, meta) or handler()
        if isinstance(answer, Reply):
            self._send(call, answer, headers)
        else:
            self._start(call, answer, headers)

    def _warn_of_v2(self, request: HttpRequest, meta: Meta) -> None:
        """Log why a client of the v2 API gets 404. Such clients retry, so only the first is logged."""
        if not self._has_warned_of_v2:
            self._has_warned_of_v2 = True
            _log.warn(
                "answered 404 to a client of the v2 API, which etcd removed in 3.6; use a v3 client",
                {"remote-addr": meta.peer, "user-agent": header(request, "user-agent")[:200]},
            )

    def _handler(self, request: HttpRequest, meta: Meta, path: str, query: str) -> _Handler | None:
        """Return what would answer the request, or None if the path is unknown or its flag is not set."""
        if path == "/metrics":
            with_private = query != PUBLIC_QUERY and self._may_read_all(request, meta)
            return partial(self._scrapes.answer, header(request, "accept-encoding"), with_private)
        if self._checks.knows(path):
            if request.method != "GET":
                return partial(_not_a_health_method, path)
            may_see_archive = partial(self._require, self._paths[ARCHIVE_REPORT], request, meta)
            return partial(self._checks.answer, path, query, may_see_archive)
        if path in ("/version", "/debug/vars"):
            if request.method != "GET":
                return lambda: NOT_ALLOWED
            return self._version if path == "/version" else partial(self._variables, request, meta)
        if path == http_log_level.PATH:
            return partial(self._change_log_level, request, meta)
        client = self._client
        if client is None:
            return None
        if path == AUTOPILOT_ACTIONS:
            return partial(_json, client.autopilot) if request.method == "GET" else lambda: NOT_ALLOWED
        if client.archive is not None and path == ARCHIVE_BASE:
            return partial(_request_base, client.archive, request.method)
        if self._profiles is not None and path.startswith(self._profiles.prefix):
            return partial(self._profile, self._profiles, path, query, meta)
        if client.recent is not None and path in client.recent.paths:
            return partial(client.recent.answer, path, query)
        return None

    async def _profile(self, profiles: Profiles, path: str, query: str, meta: Meta) -> Reply:
        """Take a profile. That may last for minutes, so it goes only to a caller who still may have it."""
        if need_of(self._paths, path) is Need.NOBODY:
            return await profiles.answer(path, query)
        holder = Holder(self._member.identity, meta)
        try:
            holder.check_admin()
            reply = await profiles.answer(path, query)
            holder.check_admin()
        except EtcdError as error:
            return refusal_for(error)
        return reply

    def _require(self, need: Need, request: HttpRequest, meta: Meta) -> None:
        """Raise EtcdError unless the caller may see a part of a page that has this need."""
        if need is not Need.NOBODY and self._access.may_be_a_foreign_page(request, meta):
            raise EtcdError(PERMISSION_DENIED_CODE, FOREIGN_NAME)
        require(need, self._member.identity, meta)

    def _may_read_all(self, request: HttpRequest, meta: Meta) -> bool:
        """The metrics port is often open to more than the clients, so nobody there counts."""
        if self._client is None:
            return False
        try:
            self._require(Need.ROOT, request, meta)
        except EtcdError:
            return False
        return True

    def _send(self, call: int, reply: Reply, headers: Headers) -> None:
        self._server.http_reply(call, reply.status, (*headers, *reply.headers), reply.body)

    def _start(self, call: int, answer: Coroutine[None, None, Reply], headers: Headers) -> None:
        if len(self._tasks) >= TASKS_MAX:
            answer.close()
            self._send(call, Reply.error(503, "too many requests"), headers)
            return
        task = asyncio.get_running_loop().create_task(self._finish(call, answer, headers))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _finish(self, call: int, answer: Coroutine[None, None, Reply], headers: Headers) -> None:
        try:
            reply = await answer
        except FAILURES as error:
            self._failures.note(error)
            reply = Reply.error(500, "Internal Server Error")
        self._send(call, reply, headers)

    def _change_log_level(self, request: HttpRequest, meta: Meta) -> Reply:
        caller = self._member.identity.caller(meta)
        who = {"user-name": "" if caller is None else caller.name, "remote-addr": meta.peer}
        return http_log_level.change(request.method, request.body, who)

    def _variables(self, request: HttpRequest, meta: Meta) -> Reply:
        variables = {} if self._client is None else self._client.variables
        if "cmdline" in variables and not self._may_read_all(request, meta):
            variables = {**variables, "cmdline": lambda: ["etcd"]}  # flags name prefixes, and the archive
        return _vars(variables)

    def _version(self) -> Reply:
        versions = {
            "etcdserver": SERVER_VERSION,
            "etcdcluster": self._member.cluster_version() or "not_decided",
            "storage": self._member.storage_version() or "unknown",
        }
        body = json.dumps(versions, separators=(",", ":")).encode()
        return Reply(200, (("Content-Type", "application/json"),), body)


def _vars(variables: Mapping[str, Callable[[], object]]) -> Reply:
    rows = (f"{quote(key)}: {json.dumps(read(), default=str)}" for key, read in sorted(variables.items()))
    body = ("{\n" + ",\n".join(rows) + "\n}\n").encode()
    return Reply(200, (("Content-Type", "application/json; charset=utf-8"),), body)


def _request_base(archive: Archive, method: str) -> Reply:
    """Answer at once, with the report from before the base."""
    if method != "POST":
        return Reply(405, (("Allow", "POST"), *TEXT), NOT_ALLOWED.body)
    archive.request_base()
    return Reply(202, (("Content-Type", "application/json"),), json.dumps(archive.report()).encode())


def _json(read: Callable[[], object]) -> Reply:
    return Reply(200, (("Content-Type", "application/json"),), json.dumps(read()).encode())


def _not_a_health_method(path: str) -> Reply:
    if path == "/health":
        _log.warn("/health error", {"status-code": 405})
    else:
        _log.warn("Health request error", {"path": path, "status-code": 405})
    return NOT_ALLOWED


def _problem(request: HttpRequest) -> Reply | None:
    """Return the response that Go's HTTP server gives before any handler runs, if there is one."""
    hosts = [value for key, value in request.headers if key == "host"]
    if len(hosts) > 1:
        return Reply(400, PLAIN, b"400 Bad Request")
    if hosts and not _HOST.fullmatch(hosts[0]):
        return Reply(400, PLAIN, b"400 Bad Request: malformed Host header")
    if request.method == "OPTIONS" and request.target == "*":
        return EMPTY
    return None


def _without_origin(target: str) -> str:
    """The path and query of a target; proxies send whole URLs."""
    match = _ORIGIN.match(target)
    return target if match is None else target[match.end() :] or "/"


def _clean(path: str) -> str:
    """The path Go's mux would serve: no empty, `.` or `..` parts; a slash at the end is kept."""
    if path == "" or path[0] != "/":
        path = "/" + path
    clean = posixpath.normpath(path)
    if clean.startswith("//"):
        clean = clean[1:]
    return clean + "/" if path.endswith("/") and clean != "/" else clean


def _redirect(path: str, query: str, method: str) -> Reply:
    location = f"{path}?{query}" if query else path
    headers: Sequence[tuple[str, str]] = (("Location", location),)
    if method not in ("GET", "HEAD"):
        return Reply(307, tuple(headers), b"")
    body = f'<a href="{escaped(location)}">Temporary Redirect</a>.\n\n'.encode()
    return Reply(307, (("Content-Type", "text/html; charset=utf-8"), *headers), body)
