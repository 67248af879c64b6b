"""Fetches a member's metrics and other pages. HTTP uses the same port and the same certificates as gRPC."""

from __future__ import annotations

import json
import os
import re
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from pyetcd import _native
from pyetcd.base import gotext
from pyetcd.explore.metrics import METRICS, Scrape, values
from pyetcd.net.endpoints import Target

if TYPE_CHECKING:
    from ssl import SSLContext

    from pyetcd.net.dialing import Tls

BYTES_MAX = 16 * 1024 * 1024  # etcd's metrics are a quarter of a MiB


class Unknown(Exception):
    """The metrics could not be fetched, or they lack the requested value."""


def scrape(target: Target, tls: Tls | None, seconds: float, token: str = "") -> Scrape:
    """Fetch a client port's metrics as the user of `token`. A Unix socket's are empty. Raises Unknown."""
    return Scrape.parse(text_at(target, "/metrics", tls, seconds, token), time.time())


def debug_variables(target: Target, tls: Tls | None, seconds: float) -> dict[str, Any]:
    """Return a member's `/debug/vars`, or nothing if they are out of reach."""
    try:
        return {**json.loads(text_at(target, "/debug/vars", tls, seconds))}
    except Unknown, ValueError, TypeError:
        return {}


def learners_max_at(target: Target, tls: Tls | None, seconds: float) -> int:
    """Return a member's `--max-learners`, or 0 if that is unknown.

    No request tells this limit, and a Go member shows only its command line. The default counts only if that
    has the member's other settings, because they may also come from variables or from a file.
    """
    variables = debug_variables(target, tls, seconds)
    if isinstance(limit := variables.get("pyetcd_learners_max"), int):
        return limit
    words = " ".join(variables.get("cmdline", ()))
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


def fetch(url: str, tls: Tls | None, seconds: float, token: str = "", method: str = "GET") -> str:
    """Return the text at a URL, as the user of `token` if there is one. Raises Unknown."""
    from http.client import HTTPException
    from urllib.error import HTTPError, URLError
    from urllib.request import ProxyHandler, Request, build_opener

    from pyetcd.net.http import Handler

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
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # it refuses what Go accepts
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

    if sys.platform == "linux" and os.path.isdir("/proc/self/fd"):
        with open(_native.memory_file(), "wb", buffering=0) as memory:
            memory.write(data)
            yield f"/proc/self/fd/{memory.fileno()}"
    else:
        with NamedTemporaryFile(buffering=0) as file:
            file.write(data)
            yield file.name
