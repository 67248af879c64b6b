"""Fetches and parses a member's metrics. HTTP uses the same port and the same certificates as gRPC."""

from __future__ import annotations

import json
import math
import os
import re
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from pyetcd.logs import gotext
from pyetcd.net.endpoints import Target

if TYPE_CHECKING:
    from ssl import SSLContext

    from pyetcd.net.dialing import Tls

PUTS, READS = "etcd_mvcc_put_total", "etcd_mvcc_range_total"
FSYNC_SECONDS, FSYNCS = (f"etcd_disk_wal_fsync_duration_seconds_{end}" for end in ("sum", "count"))
QUOTA = "etcd_server_quota_backend_bytes"
HEALTH_CHECKS, HAS_ARCHIVE = "etcd_server_health_success", "pyetcd_archive_healthy"
ACTIONS = "pyetcd_autopilot_actions_total"
METRICS = frozenset({PUTS, READS, FSYNC_SECONDS, FSYNCS, QUOTA, HEALTH_CHECKS, HAS_ARCHIVE})
BYTES_MAX = 16 * 1024 * 1024  # etcd's are a quarter of a MiB

_LINE = re.compile(r"^([A-Za-z_]\w*)(?:\{(.*)\})? (\S+)$", re.MULTILINE)
_LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')
_ESCAPE = re.compile(r"\\(.)")

Series = tuple[Mapping[str, str], float]


class Unknown(Exception):
    """The metrics could not be fetched, or they lack the requested value."""


@dataclass(frozen=True, slots=True)
class Scrape:
    """It is empty if the member's metrics are out of reach. `at` is the Unix time of the scrape."""

    families: Mapping[str, list[Series]] = field(default_factory=dict)
    at: float = 0.0

    @classmethod
    def parse(cls, text: str, at: float) -> Scrape:
        families: dict[str, list[Series]] = {}
        for name, labels, number in _LINE.findall(text):
            with suppress(ValueError):
                if math.isfinite(value := float(number)):
                    families.setdefault(name, []).append((_labels(labels), value))
        return cls(families, at)

    def series(self, name: str, **wanted: str) -> list[Series]:
        return [each for each in self.families.get(name, ()) if wanted.items() <= each[0].items()]

    def value(self, name: str, **wanted: str) -> float | None:
        return next((value for _, value in self.series(name, **wanted)), None)

    def whole(self, name: str, **wanted: str) -> int:
        """Return a value as an integer, or 0 if it is missing."""
        return int(self.value(name, **wanted) or 0)

    def label(self, name: str, label: str) -> str:
        return next((labels.get(label, "") for labels, _ in self.series(name)), "")

    @property
    def member_id(self) -> int:
        """Whose metrics these are, or 0. A load balancer may send HTTP and gRPC to different members."""
        return int(self.label("etcd_server_id", "server_id") or "0", 16)

    def slower_than(self, histogram: str, seconds: float, **wanted: str) -> int:
        """Count the observations in the buckets that begin at `seconds` or later."""
        buckets = self.series(f"{histogram}_bucket", **wanted)
        within = [count for labels, count in buckets if round(float(labels["le"]), 9) >= seconds]
        return self.whole(f"{histogram}_count", **wanted) - int(min(within)) if within else 0

    def certificate_ends(self) -> dict[str, float]:
        """Return when pyetcd's certificates expire, by the flag of their file, or `clients` or `peers`."""
        series = self.series("pyetcd_certificate_expiry_timestamp_seconds")
        return {labels.get("of", ""): end for labels, end in series}

    def certificate_lifetime(self, of: str) -> float:
        """Return for how many seconds one of `certificate_ends` was issued, or infinity if unknown."""
        return self.value("pyetcd_certificate_lifetime_seconds", of=of) or math.inf

    def since(self, before: Scrape, histogram: str) -> Scrape:
        """Return the observations that a histogram has gained since an earlier scrape."""
        gained = {
            name: [
                (labels, value - (before.value(name, **labels) or 0)) for labels, value in self.series(name)
            ]
            for name in (f"{histogram}_{end}" for end in ("bucket", "count", "sum"))
        }
        return Scrape(gained, self.at)


def _labels(text: str) -> dict[str, str]:
    return {name: _ESCAPE.sub(_unescaped, value) for name, value in _LABEL.findall(text)}


def _unescaped(escape: re.Match[str]) -> str:
    return "\n" if escape[1] == "n" else escape[1]


def scrape(target: Target, tls: Tls | None, seconds: float, token: str = "") -> Scrape:
    """Fetch a client port's metrics as the user of `token`. A Unix socket's are empty. Raises Unknown."""
    return Scrape.parse(text_at(target, "/metrics", tls, seconds, token), time.time())


def debug_variables(target: Target, tls: Tls | None, seconds: float) -> dict[str, Any]:
    """Return a member's `/debug/vars`, or nothing if they are out of reach."""
    try:
        return {**json.loads(text_at(target, "/debug/vars", tls, seconds))}
    except (Unknown, ValueError, TypeError):
        return {}


def learners_max_at(target: Target, tls: Tls | None, seconds: float) -> int:
    """Return a member's `--max-learners`, or 0 if that is unknown.

    No request tells this limit, but a member shows its command line. The default counts only if that has
    the member's other settings, because they may also come from variables or from a file.
    """
    words = " ".join(debug_variables(target, tls, seconds).get("cmdline", ()))
    if limits := re.findall(r"-max-learners[= ](\d+)", words):
        return int(limits[-1])
    return int("-advertise-client-urls" in words and "-config-file" not in words)


def text_at(target: Target, path: str, tls: Tls | None, seconds: float, token: str = "") -> str:
    """Fetch a path from an endpoint. At a Unix socket the text is empty. Raises Unknown."""
    if target.address.startswith("unix"):
        return ""
    scheme = "https" if target.speaks_tls(tls is not None) else "http"
    return fetch(f"{scheme}://{target.name}{path}", tls, seconds, token)


def counters(endpoint: str, tls: Tls | None, seconds: float) -> dict[str, float]:
    """Return the METRICS of an endpoint, or none if it does not serve them over TCP."""
    try:
        return values(text_at(Target(endpoint), "/metrics", tls, seconds), METRICS)
    except Unknown:
        return {}


def quota(found: dict[str, float]) -> int:
    """Return the quota among a member's METRICS, or 0. Before 3.6, etcd's status lacks it."""
    return int(found.get(QUOTA, 0))


def fetch(url: str, tls: Tls | None, seconds: float, token: str = "", method: str = "GET") -> str:
    """Return the text at a URL, as the user of `token` if there is one. Raises Unknown."""
    from http.client import HTTPException
    from urllib.error import HTTPError, URLError
    from urllib.request import ProxyHandler, Request, build_opener

    from pyetcd.net._http import Handler

    try:
        opener = build_opener(ProxyHandler({}), Handler(tls_context(tls)))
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

    authorities = b"".join(tls.authorities()) if tls is not None and tls.ca else None
    if authorities == b"":  # ssl would trust the system's instead
        raise Unknown("the CA file has no certificate, or only some with OpenSSL's trust attributes")
    context = ssl.create_default_context(cadata=authorities)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # on since Python 3.13; refuses what Go accepts
    if tls is None:
        return context
    if tls.skip_verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    if tls.cert and tls.key:
        with _as_file(tls.cert + b"\n" + tls.key) as path:  # ssl takes certificates from files only
            try:
                context.load_cert_chain(path)
            except ssl.SSLError as error:
                raise Unknown(f"client certificate error: {error}") from None
    return context


@contextmanager
def _as_file(data: bytes) -> Iterator[str]:
    """Yield the path of a file with these bytes. On Linux it is in memory, as /tmp may be read-only."""
    from tempfile import NamedTemporaryFile

    if hasattr(os, "memfd_create") and os.path.isdir("/proc/self/fd"):
        with open(os.memfd_create("certificate"), "wb", buffering=0) as memory:
            memory.write(data)
            yield f"/proc/self/fd/{memory.fileno()}"
    else:
        with NamedTemporaryFile(buffering=0) as file:
            file.write(data)
            yield file.name


def values(text: str, names: frozenset[str]) -> dict[str, float]:
    """Return the values of the named metrics that occur in the text without labels."""
    found = Scrape.parse(text, 0.0)
    return {name: value for name in names for labels, value in found.series(name) if not labels}
