"""Plain HTTP: the answers here were compared with those of etcd 3.7.4 on the same requests."""

import asyncio
import gzip
import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any

import pytest

from pyetcd._native import Meta
from pyetcd.base import logs
from pyetcd.base.metrics import Counter, Registry
from pyetcd.config.origins import parse_origins
from pyetcd.net.urls import UrlError
from pyetcd.proto.errors import USER_EMPTY, EtcdError
from pyetcd.server.api.plain_http import paths as http
from pyetcd.server.api.plain_http.access import AllowedHosts
from pyetcd.server.api.plain_http.health import HealthChecks
from pyetcd.server.api.plain_http.paths import ClientPaths, HttpRoutes
from pyetcd.server.port.failures import Failures
from pyetcd.server.port.metrics import Scrapes
from tests.support.metrics import exposed

CORS = [
    ("Access-Control-Allow-Headers", "accept, content-type, authorization"),
    ("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE"),
    ("Access-Control-Allow-Origin", "*"),
]
LEVEL = "/config/local/log"
TEXT = [("Content-Type", "text/plain; charset=utf-8"), ("X-Content-Type-Options", "nosniff")]
PLAIN_CLIENT_PORT = ClientPaths(AllowedHosts(), {}, dict, lambda: False, None, None, None, None)


@dataclass
class Member:
    leader: int = 1
    is_learner: bool = False
    alarms: list[str] = field(default_factory=list)
    failure: EtcdError | None = None
    version: str = "3.7.0"
    identity = SimpleNamespace(require_admin=lambda meta: None, caller=lambda meta: None)  # no authentication

    def damage(self) -> None:
        return None

    def alarm_names(self) -> Sequence[str]:
        return self.alarms

    def cluster_version(self) -> str:
        return self.version

    def storage_version(self) -> str:
        return self.version

    async def linearizable_read(self) -> None:
        if self.failure is not None:
            raise self.failure

    async def serializable_read(self) -> None:
        return None


class Wire:
    """Keeps what was answered, by call."""

    def __init__(self) -> None:
        self.answers: dict[int, tuple[int, list[tuple[str, str]], bytes]] = {}

    def http_reply(
        self,
        call: int,
        status: int,
        headers: Sequence[tuple[str, str]],
        body: bytes | Sequence[bytes],
        end: bool = True,
    ) -> None:
        assert call not in self.answers, "answered twice"
        self.answers[call] = (status, list(headers), body if isinstance(body, bytes) else b"".join(body))


class Port:
    """One port's routes over a wire that only remembers."""

    def __init__(self, member: Member | None = None, *, is_for_clients: bool = True, **parts: Any) -> None:
        self.member = member or Member()
        self.registry = Registry()
        self.passed, self.failed = Counter(), Counter()
        self.wire = Wire()
        self.is_secure = False
        checks = HealthChecks(
            self.member, self.registry, self.passed, self.failed, None, serves_as_learner=False
        )
        self.scrapes = Scrapes(self.registry)
        client = PLAIN_CLIENT_PORT._replace(**parts) if is_for_clients else None
        self.routes = HttpRoutes(self.wire, self.member, checks, self.scrapes, Failures(), client)

    def ask(
        self,
        target: str,
        method: str = "GET",
        host: str = "127.0.0.1:2379",
        body: bytes = b"",
        **headers: str,
    ) -> tuple[int, list[tuple[str, str]], bytes]:
        named = [(name.replace("_", "-"), value) for name, value in headers.items()]
        request = SimpleNamespace(method=method, target=target, headers=named, body=body)
        meta = SimpleNamespace(authority=host, is_secure=self.is_secure, peer="127.0.0.1:40000")

        async def one() -> None:
            self.routes.handle(1, request, meta)
            await asyncio.gather(*self.routes._tasks)

        self.wire.answers.clear()
        asyncio.run(one())
        return self.wire.answers[1]


def test_version_names_server_cluster_and_storage() -> None:
    status, headers, body = Port().ask("/version")
    assert status == 200
    assert body == b'{"etcdserver":"3.7.5","etcdcluster":"3.7.0","storage":"3.7.0"}'
    assert headers == [*CORS, ("Content-Type", "application/json")]


def test_one_log_line_explains_why_clients_of_the_v2_api_get_404(capfd: pytest.CaptureFixture[str]) -> None:
    port = Port()
    assert [port.ask(path, user_agent=path)[0] for path in ("/other", "/v2/machines", "/v2/keys/a")] == [
        404
    ] * 3
    line = json.loads(capfd.readouterr().err)
    assert "v2 API" in line["msg"]
    assert (line["remote-addr"], line["user-agent"]) == ("127.0.0.1:40000", "/v2/machines")


def test_version_before_the_cluster_has_agreed() -> None:
    body = Port(Member(version="")).ask("/version")[2]
    assert body == b'{"etcdserver":"3.7.5","etcdcluster":"not_decided","storage":"unknown"}'


@pytest.mark.parametrize(
    "query", ["", "?exclude=NOSPACE", "?exclude=FOO", "?serializable=true", "?serializable=x"]
)
def test_health_of_a_sound_member(query: str) -> None:
    port = Port()
    status, headers, body = port.ask("/health" + query)
    assert (status, body) == (200, b'{"health":"true","reason":""}')
    assert headers == [*CORS, ("Content-Type", "text/plain; charset=utf-8")]
    assert (port.passed.value, port.failed.value) == (1, 0)


@pytest.mark.parametrize(
    ("member", "target", "reason"),
    [
        (Member(alarms=["NOSPACE"]), "/health", "ALARM NOSPACE"),
        (Member(alarms=["NOSPACE", "CORRUPT"]), "/health?exclude=NOSPACE", "ALARM CORRUPT"),
        (Member(alarms=["9"]), "/health", "ALARM UNKNOWN"),
        (Member(leader=0), "/health", "RAFT NO LEADER"),
        (
            Member(failure=EtcdError(14, "etcdserver: request timed out")),
            "/health?serializable=false",
            "RANGE ERROR:etcdserver: request timed out",
        ),
    ],
)
def test_health_names_the_first_thing_wrong(member: Member, target: str, reason: str) -> None:
    port = Port(member)
    status, headers, body = port.ask(target)
    assert (status, headers) == (503, [*CORS, *TEXT])
    assert body == b'{"health":"false","reason":"' + reason.encode() + b'"}\n'
    assert (port.passed.value, port.failed.value) == (0, 1)


def test_a_serializable_health_check_passes_without_a_leader() -> None:
    member = Member(leader=0, failure=EtcdError(14, "no leader"))
    assert Port(member).ask("/health?serializable=true")[0] == 200


@pytest.mark.parametrize(
    ("target", "body"),
    [
        ("/livez", b"ok\n"),
        ("/readyz", b"ok\n"),
        ("/livez?verbose", b"[+]serializable_read ok\nok\n"),
        (
            "/readyz?verbose=false",
            b"[+]data_corruption ok\n[+]serializable_read ok\n"
            b"[+]linearizable_read ok\n[+]non_learner ok\nok\n",
        ),
        (
            "/readyz?verbose&exclude=non_learner&exclude=linearizable_read",
            b"[+]data_corruption ok\n[+]serializable_read ok\nok\n",
        ),
        ("/readyz?exclude=foo", b"ok\n"),
        ("/readyz/data_corruption?verbose", b"[+]data_corruption ok\nok\n"),
        ("/livez/serializable_read", b"ok\n"),
    ],
)
def test_probes_of_a_sound_member(target: str, body: bytes) -> None:
    assert Port().ask(target) == (200, [*CORS, *TEXT], body)


def test_readyz_always_says_why_not() -> None:
    member = Member(is_learner=True, alarms=["CORRUPT"], failure=EtcdError(14, "etcdserver: leader changed"))
    port = Port(member)
    status, _, body = port.ask("/readyz")
    assert status == 503
    assert body == (
        b"[-]data_corruption failed: alarm activated: CORRUPT\n[+]serializable_read ok\n"
        b"[-]linearizable_read failed: etcdserver: leader changed\n"
        b"[-]non_learner failed: not supported for learner\n\n"
    )
    text = exposed(port.registry).decode()
    assert 'etcd_server_healthcheck{name="linearizable_read",type="readyz"} 0' in text
    assert 'etcd_server_healthchecks_total{name="serializable_read",status="success",type="readyz"} 1' in text


def test_probes_pass_during_a_nospace_alarm() -> None:
    port = Port(Member(alarms=["NOSPACE"]))
    assert port.ask("/livez")[0] == port.ask("/readyz")[0] == 200


@pytest.mark.parametrize(
    "target",
    [
        "/",
        "/foo",
        "/version/",
        "/health/",
        "/readyz/",
        "/readyz/foo",
        "/livez/linearizable_read",
        "/debug/pprof/",
    ],
)
def test_other_paths_are_not_found(target: str) -> None:
    assert Port().ask(target) == (404, [*CORS, *TEXT], b"404 page not found\n")


@pytest.mark.parametrize("path", ["/version", "/health", "/livez", "/readyz/non_learner", "/debug/vars"])
@pytest.mark.parametrize("method", ["POST", "PUT", "HEAD", "DELETE"])
def test_reading_paths_allow_get_alone(path: str, method: str) -> None:
    assert Port().ask(path, method) == (405, [*CORS, ("Allow", "GET"), *TEXT], b"Method Not Allowed\n")


def test_options_is_answered_for_every_path() -> None:
    assert Port().ask("/foo", "OPTIONS") == (200, CORS, b"")


@pytest.mark.parametrize(
    ("target", "location"),
    [
        ("//version?a=1", "/version?a=1"),
        ("/./version", "/version"),
        ("/foo/../version", "/version"),
        ("/foo//bar/", "/foo/bar/"),
        ("/a&b//c", "/a&b/c"),
        ("/it's//c", "/it's/c"),
    ],
)
def test_a_path_that_is_not_clean_is_redirected(target: str, location: str) -> None:
    status, headers, body = Port().ask(target)
    shown = location.replace("&", "&amp;").replace("'", "&#39;")
    assert (status, body) == (307, f'<a href="{shown}">Temporary Redirect</a>.\n\n'.encode())
    assert headers[-2:] == [("Content-Type", "text/html; charset=utf-8"), ("Location", location)]
    assert Port().ask(target, "POST")[1:] == ([*CORS, ("Location", location)], b"")


@pytest.mark.parametrize(
    ("target", "method", "status"),
    [
        ("/%76ersion", "GET", 200),
        ("/version%2f", "GET", 404),
        ("/%2e%2e/version", "GET", 404),
        ("//version", "CONNECT", 404),
        ("http://127.0.0.1:2379/version", "GET", 200),
        ("http://other.com", "GET", 404),
        ("/version?a=%zz", "GET", 200),
    ],
)
def test_escapes_and_whole_urls_are_understood_as_by_go(target: str, method: str, status: int) -> None:
    assert Port().ask(target, method)[0] == status


def test_an_asterisk_is_not_served_as_a_path() -> None:
    assert Port().ask("*") == (400, CORS, b"")
    assert Port().ask("*", "OPTIONS") == (200, [], b"")


@pytest.mark.parametrize(
    ("hosts", "text"),
    [
        (["a b"], b"400 Bad Request: malformed Host header"),
        (["a/b"], b"400 Bad Request: malformed Host header"),
        (["a@b"], b"400 Bad Request: malformed Host header"),
        (["a", "evil.com"], b"400 Bad Request"),
    ],
)
def test_hosts_that_are_malformed_or_too_many_are_refused(hosts: list[str], text: bytes) -> None:
    port = Port(access=AllowedHosts(host_whitelist=frozenset(("a",))))
    headers = [("host", host) for host in hosts]
    request = SimpleNamespace(method="GET", target="/version", headers=headers, body=b"")
    port.routes.handle(1, request, Meta(peer="", authority="a", headers=()))
    assert port.wire.answers[1] == (400, [("Content-Type", "text/plain; charset=utf-8")], text)


def test_metrics_are_served_whole_and_counted() -> None:
    port = Port()
    port.ask("/metrics")
    status, headers, body = port.ask("/metrics", "POST")
    assert status == 200
    assert headers[-1] == ("Content-Type", "text/plain; version=0.0.4; charset=utf-8; escaping=underscores")
    assert b'promhttp_metric_handler_requests_total{code="200"} 1\n' in body
    assert b"promhttp_metric_handler_requests_in_flight 1\n" in body


def test_ports_of_one_server_count_scrapes_together() -> None:
    port = Port()
    other = HttpRoutes(port.wire, port.member, port.routes._checks, port.scrapes, Failures(), None)
    port.ask("/metrics")
    port.routes, port.wire.answers = other, {}
    assert b'promhttp_metric_handler_requests_total{code="200"} 1\n' in port.ask("/metrics")[2]


@pytest.mark.parametrize(
    ("accepted", "packed"),
    [("gzip", True), ("deflate, GZIP;q=0.5", True), ("gzip;q=0", False), ("identity", False), ("", False)],
)
def test_metrics_are_compressed_for_who_takes_that(accepted: str, packed: bool) -> None:
    _, headers, body = Port().ask("/metrics", accept_encoding=accepted)
    assert (("Content-Encoding", "gzip") in headers) == packed
    text = gzip.decompress(body) if packed else body
    assert b"promhttp_metric_handler_requests_in_flight 1\n" in text


def test_a_scrape_that_breaks_is_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    port = Port()

    def broken() -> None:
        raise RuntimeError("boom")

    with monkeypatch.context() as patched:
        patched.setattr(port.registry, "parts", broken)
        assert port.ask("/metrics")[0] == 500
    assert b'promhttp_metric_handler_requests_total{code="500"} 1\n' in port.ask("/metrics")[2]


def test_variables_are_one_json_object() -> None:
    read: dict[str, Callable[[], object]] = {"b": lambda: 1, "a": lambda: ["x"]}
    status, _, body = Port(variables=read).ask("/debug/vars")
    assert (status, body) == (200, b'{\n"a": ["x"],\n"b": 1\n}\n')
    assert json.loads(body) == {"a": ["x"], "b": 1}


def test_only_listed_origins_get_cors_headers() -> None:
    port = Port(access=AllowedHosts(cors=frozenset(("http://a:1",))))
    assert ("Access-Control-Allow-Origin", "http://a:1") in port.ask("/version", origin="http://a:1")[1]
    assert port.ask("/version", origin="http://b:1")[1] == [("Content-Type", "application/json")]


BROWSER = {"user_agent": "Mozilla/5.0 (X11; Linux x86_64)"}
WEBSOCKET = {"connection": "Upgrade", "upgrade": "websocket"}


@pytest.mark.parametrize(
    ("cors", "headers", "status"),
    [
        ("", {"origin": "https://a", **BROWSER}, 403),
        ("", {"origin": "http://member:2379", **BROWSER, **WEBSOCKET}, 403),
        ("", {"origin": "http://member:2379", "user_agent": "chosen by a rebound page"}, 403),
        ("", {"origin": "null", "user_agent": "chosen by a rebound page"}, 403),
        ("", BROWSER, 200),  # the address bar, or PowerShell
        ("", {"origin": "https://a", "user_agent": "curl/8"}, 200),
        ("", {"origin": "http://member:2379", **WEBSOCKET}, 200),  # as libraries of websockets send it
        ("*", {"origin": "https://a", **BROWSER}, 200),
        ("https://a:443", {"origin": "https://a", **BROWSER}, 200),
        ("http://a:80", {"origin": "http://a", **BROWSER}, 200),
        ("http://a:80", {"origin": "http://a:8080", **BROWSER}, 403),
        ("https://a:80", {"origin": "https://a", **BROWSER}, 403),
        ("https://a", {"origin": "https://a", **BROWSER}, 200),
        ("https://a", {"origin": "https://a:8443", **BROWSER}, 403),
        ("HTTPS://UI.a:443/", {"origin": "https://ui.a", **BROWSER}, 200),
        ("http://[::1]:81", {"origin": "http://[::1]:81", **BROWSER}, 200),
        ("https://a,tauri://localhost", {"origin": "tauri://localhost", **BROWSER}, 200),
        ("tauri://localhost", {"origin": "http://localhost", **BROWSER}, 403),
        ("safari-web-extension://AB-12", {"origin": "safari-web-extension://AB-12", **BROWSER}, 200),
    ],
)
def test_a_web_page_needs_its_origin_listed(cors: str, headers: dict[str, str], status: int) -> None:
    port = Port(access=AllowedHosts(cors=frozenset(parse_origins(cors) if cors else ())))
    assert port.ask("/version", host="member:2379", **headers)[0] == status


@pytest.mark.parametrize(
    "text", ["null", "https://*.a:443", "https://a/page", "https://a,*", "http://me:hush@a"]
)
def test_what_would_match_no_single_origin_is_refused(text: str) -> None:
    with pytest.raises(UrlError, match="an origin has a scheme") as refusal:
        parse_origins(text)
    assert "hush" not in str(refusal.value)


def with_secrets(**parts: Any) -> Port:
    """Return a port whose metrics, variables and actions each have the word `secret`."""
    port = Port(variables={"cmdline": lambda: ["secret"]}, autopilot=lambda: "secret", **parts)
    family = port.registry.rows("named", "gauge", "A prefix.", ("prefix",))
    family.rows, family.is_private = lambda: [(("secret",), 1)], True
    return port


SECRET_PATHS = ("/metrics", "/debug/vars", "/pyetcd/autopilot/actions")
PAGE = {"accept_language": "*", "user_agent": "node"}  # a page may choose both


@pytest.mark.parametrize(
    ("host", "headers", "access", "is_shown"),
    [
        ("site:2379", PAGE, AllowedHosts(), False),
        ("site:2379", {**PAGE, "sec_fetch_mode": "cors", "sec_fetch_site": "none"}, AllowedHosts(), False),
        ("site:2379", {**PAGE, "sec_fetch_mode": "cors"}, AllowedHosts(), True),  # Node.js
        ("site:2379", {"user_agent": "Prometheus/3"}, AllowedHosts(), True),
        ("localhost:2379", PAGE, AllowedHosts(), True),
        ("[::1]:2379", PAGE, AllowedHosts(), True),
        ("site:2379", PAGE, AllowedHosts(host_whitelist=frozenset({"site"})), True),
        ("site:2379", PAGE, AllowedHosts(cors=frozenset({"http://site:2379"})), True),
    ],
)
def test_a_browser_under_a_foreign_name_gets_only_what_needs_no_login(
    host: str, headers: dict[str, str], access: AllowedHosts, is_shown: bool
) -> None:
    port = with_secrets(access=access)
    assert [b"secret" in port.ask(path, host=host, **headers)[2] for path in SECRET_PATHS] == [is_shown] * 3
    assert {port.ask(path, host=host, **headers)[0] for path in ("/health", "/version", "/metrics")} == {200}


def test_a_caller_who_is_not_root_reads_neither_flags_nor_prefixes() -> None:
    def refuse(meta: Meta) -> None:
        raise USER_EMPTY

    port = with_secrets()
    port.member.identity = SimpleNamespace(require_admin=refuse)
    assert not any(b"secret" in port.ask(path)[2] for path in SECRET_PATHS)
    assert json.loads(port.ask("/debug/vars")[2]) == {"cmdline": ["etcd"]}


@pytest.mark.parametrize(
    ("host", "status"), [("a.b:2379", 200), ("evil.com", 421), ("[::1]:2379", 200), ("", 421)]
)
def test_a_foreign_host_name_is_refused_over_plaintext(host: str, status: int) -> None:
    port = Port(access=AllowedHosts(host_whitelist=frozenset(("a.b", "::1"))))
    assert port.ask("/version", host=host)[0] == status


def test_any_host_name_is_taken_over_tls() -> None:
    port = Port(access=AllowedHosts(host_whitelist=frozenset(("a.b",))))
    port.is_secure = True
    assert port.ask("/version", host="evil.com")[0] == 200


def test_the_gateway_takes_its_paths() -> None:
    taken: list[str] = []
    port = Port(gateway=lambda call, request, meta, path, headers: taken.append(path))

    async def two() -> None:
        for target in ("/v3/kv/put", "/v3beta/kv/put"):
            request = SimpleNamespace(method="POST", target=target, headers=[], body=b"")
            port.routes.handle(1, request, Meta(peer="", authority="a", headers=()))

    asyncio.run(two())
    assert taken == ["/v3/kv/put", "/v3/kv/put"]
    assert port.ask("/v3?a=1")[1][-1] == ("Location", "/v3/?a=1")
    assert Port().ask("/v3")[0] == 404, "without a gateway it is a path like any other"


def test_a_metrics_port_has_fewer_paths_and_no_cors() -> None:
    port = Port(is_for_clients=False)
    assert port.ask("/version") == (404, TEXT, b"404 page not found\n")
    assert port.ask("/livez") == (200, TEXT, b"ok\n")
    assert port.ask("/metrics")[0] == 200


@pytest.mark.parametrize("name", ["debug", "DEBUG", "Debug"])
def test_the_log_level_is_changed_while_running(name: str, capfd: pytest.CaptureFixture[str]) -> None:
    log = logs.get("tried")
    log.debug("before")
    try:
        assert Port().ask(LEVEL, "PUT", body=b'{"Level":"%s"}' % name.encode()) == (204, CORS, b"")
        log.debug("meanwhile")
    finally:
        assert Port().ask(LEVEL, "PUT", body=b'{"level":"info"}')[0] == 204
    log.debug("after")
    written = capfd.readouterr().err
    assert "meanwhile" in written
    assert "before" not in written
    assert "after" not in written


@pytest.mark.parametrize(
    ("body", "message"),
    [
        (b"", "Invalid json body"),
        (b"[]", "Invalid json body"),
        (b'{"Level":7}', "Invalid json body"),
        (b"[" * 100_000, "Invalid json body"),
        (b"{}", "Invalid log level "),
        (b'{"Level":"loud"}', "Invalid log level loud"),
    ],
)
def test_what_names_no_log_level_is_refused(body: bytes, message: str) -> None:
    status, _, text = Port().ask(LEVEL, "PUT", body=body)
    assert (status, json.loads(text)) == (400, {"message": message})
    assert Port().ask(LEVEL, "GET")[0] == 405
    assert Port(is_for_clients=False).ask(LEVEL, "PUT", body=body)[0] == 404


def test_a_check_that_breaks_is_answered_and_logged() -> None:
    class Broken(Member):
        async def serializable_read(self) -> None:
            raise RuntimeError("boom")

    assert Port(Broken()).ask("/livez")[0] == 500


def test_waiting_answers_are_bounded_and_dropped_at_the_end(monkeypatch: pytest.MonkeyPatch) -> None:
    class Hanging(Member):
        async def serializable_read(self) -> None:
            await asyncio.Event().wait()

    monkeypatch.setattr(http, "TASKS_MAX", 1)
    port = Port(Hanging())
    request = SimpleNamespace(method="GET", target="/livez", headers=[], body=b"")

    async def two() -> None:
        for call in (1, 2):
            port.routes.handle(call, request, Meta(peer="", authority="a", headers=()))
            await asyncio.sleep(0)
        await port.routes.close()

    asyncio.run(two())
    assert port.wire.answers[2][0] == 503
    assert 1 not in port.wire.answers, "a closed port answers nothing more"
