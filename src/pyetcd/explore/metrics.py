"""Fetches a member's metrics over HTTP, from the same port and with the same certificates as gRPC."""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Generic, Protocol, TypeVar

from pyetcd.logs import gotext
from pyetcd.net.endpoints import Target

if TYPE_CHECKING:
    from ssl import SSLContext

    from pyetcd.net.dialing import Tls

PUTS, READS = "etcd_mvcc_put_total", "etcd_mvcc_range_total"
FSYNC_SECONDS, FSYNCS = (f"etcd_disk_wal_fsync_duration_seconds_{end}" for end in ("sum", "count"))
QUOTA = "etcd_server_quota_backend_bytes"
HEALTH_CHECKS, HAS_ARCHIVE = "etcd_server_health_success", "pyetcd_archive_healthy"
METRICS = frozenset({PUTS, READS, FSYNC_SECONDS, FSYNCS, QUOTA, HEALTH_CHECKS, HAS_ARCHIVE})
BYTES_MAX = 16 * 1024 * 1024  # etcd's are a quarter of a MiB


class Unknown(Exception):
    """The metrics could not be fetched, or they lack the requested value."""


class Poll(Protocol):
    at: float  # monotonic seconds
    counters: dict[str, float]


P = TypeVar("P", bound=Poll)


class Rates(Generic[P]):
    """Compares the last two polls of a member's counters."""

    def __init__(self, last: P | None, before: P | None) -> None:
        self.last = last
        self.before = before

    def growth(self, counter: str) -> float | None:
        """Return the counter's increase between the polls, or None if it is unknown, as after a restart."""
        if self.last is None or self.before is None:
            return None
        new, old = self.last.counters.get(counter), self.before.counters.get(counter)
        return None if new is None or old is None or new < old else new - old

    def rate(self, counter: str) -> float | None:
        """Return the counter's increase per second."""
        growth = self.growth(counter)
        if growth is None or self.last is None or self.before is None or self.last.at <= self.before.at:
            return None
        return growth / (self.last.at - self.before.at)

    def fsync_seconds(self) -> float | None:
        """Return the mean duration of a WAL fsync between the polls."""
        seconds, count = self.growth(FSYNC_SECONDS), self.growth(FSYNCS)
        return seconds / count if seconds is not None and count else None


def counters(endpoint: str, tls: Tls | None, seconds: float) -> dict[str, float]:
    """Return the METRICS of an endpoint, or none if it does not serve them over TCP."""
    target = Target(endpoint)
    if target.address.startswith("unix"):
        return {}
    scheme = "https" if target.speaks_tls(tls is not None) else "http"
    try:
        return values(fetch(f"{scheme}://{target.name}/metrics", tls, seconds), METRICS)
    except Unknown:
        return {}


def quota(found: dict[str, float]) -> int:
    """Return the quota among a member's METRICS, or 0. Before 3.6, etcd's status lacks it."""
    return int(found.get(QUOTA, 0))


def fetch(url: str, tls: Tls | None, seconds: float, token: str = "", method: str = "GET") -> str:
    """Return the text at a URL, as the user of `token` if there is one. Raises Unknown."""
    from http.client import HTTPException
    from urllib.error import HTTPError, URLError
    from urllib.request import HTTPSHandler, ProxyHandler, Request, build_opener

    try:
        opener = build_opener(ProxyHandler({}), HTTPSHandler(context=tls_context(tls)))
        request = Request(url, method=method)
        if token:
            request.add_unredirected_header("Authorization", token)
        with opener.open(request, timeout=seconds) as answer:
            return str(answer.read(BYTES_MAX).decode("utf-8", "replace"))
    except HTTPError as error:
        # Ignore the status. The caller only looks for metrics in the body.
        return str(error.read(BYTES_MAX).decode("utf-8", "replace"))
    except URLError as error:
        raise Unknown(f"fetch error: Get {gotext.quote(url)}: {_reason(url, error.reason)}") from None
    except (OSError, HTTPException, ValueError) as error:
        raise Unknown(f"fetch error: Get {gotext.quote(url)}: {error}") from None


def _reason(url: str, reason: object) -> str:
    """Describe a connection failure. A refused connection gets Go's wording."""
    if isinstance(reason, ConnectionRefusedError):
        host = url.partition("://")[2].partition("/")[0]
        return f"dial tcp {host}: connect: connection refused"
    return str(reason)


@lru_cache(maxsize=16)
def tls_context(tls: Tls | None) -> SSLContext:
    """Build a TLS context with the client's certificate and certificate authorities. Raises Unknown."""
    import ssl
    from tempfile import NamedTemporaryFile

    context = ssl.create_default_context(cadata=tls.ca.decode() if tls is not None and tls.ca else None)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # on since Python 3.13; refuses what Go accepts
    if tls is None:
        return context
    if tls.skip_verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    if tls.cert and tls.key:
        with NamedTemporaryFile() as pair:  # ssl takes certificates from files only
            pair.write(tls.cert + b"\n" + tls.key)
            pair.flush()
            try:
                context.load_cert_chain(pair.name)
            except ssl.SSLError as error:
                raise Unknown(f"client certificate error: {error}") from None
    return context


def values(text: str, names: frozenset[str]) -> dict[str, float]:
    """Return the values of the named metrics that occur in the text without labels."""
    found: dict[str, float] = {}
    for line in text.splitlines():
        name, _, value = line.partition(" ")
        if name in names:
            try:
                found[name] = float(value)
            except ValueError:
                continue
    return found
