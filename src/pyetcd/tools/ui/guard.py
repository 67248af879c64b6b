"""Decides which HTTP requests come from the user's own page.

Other programs and other web sites can reach a loopback port too. Three checks keep them out:

* The Host header must name this server. This defeats DNS rebinding.
* The Origin header must be the page's own. Only GET and HEAD, which serve the page's files, may omit it.
* Actions need the session's token. The page gets it once, in exchange for the code in the printed address.
  The token travels in a header, because browsers send a cookie to every port of a host.
"""

from __future__ import annotations

import secrets
from collections.abc import Mapping
from http import HTTPStatus
from typing import Final

LOOPBACK: Final = "127.0.0.1"
HTTP_PORT: Final = 80
FILE_METHODS: Final = ("GET", "HEAD")
# Trusted Types make the browser refuse innerHTML and its relatives, so no value can become markup.
CONTENT_POLICY: Final = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'"
)
RESPONSE_HEADERS: Final = (
    ("Content-Security-Policy", CONTENT_POLICY),
    ("X-Content-Type-Options", "nosniff"),
    ("Referrer-Policy", "no-referrer"),
    ("Cross-Origin-Opener-Policy", "same-origin"),
    ("Cross-Origin-Resource-Policy", "same-origin"),
    ("Cache-Control", "no-store"),
)


class NotServed(Exception):
    """A request is not served. The message tells the user why."""

    def __init__(self, status: HTTPStatus, message: str) -> None:
        super().__init__(message)
        self.status = status


class Guard:
    """The secrets of one run. Each check raises NotServed. Header names are in lower case."""

    def __init__(self, port: int) -> None:
        suffix = "" if port == HTTP_PORT else f":{port}"
        self._hosts = (LOOPBACK + suffix, "localhost" + suffix)
        self._code: str | None = secrets.token_urlsafe(24)
        self._token = secrets.token_urlsafe(32)
        self.address = f"http://{self._hosts[0]}/#code={self._code}"

    def check_source(self, method: str, headers: Mapping[str, str]) -> None:
        """Refuse a request that was meant for another host, or made by another site."""
        host, origin = headers.get("host"), headers.get("origin")
        if host not in self._hosts:
            raise NotServed(HTTPStatus.FORBIDDEN, f"The Host header must be {' or '.join(self._hosts)}.")
        if origin != f"http://{host}" and (origin is not None or method not in FILE_METHODS):
            raise NotServed(HTTPStatus.FORBIDDEN, f"The Origin header must be http://{host}.")

    def open_session(self, headers: Mapping[str, str]) -> str:
        """Exchange the code for the session's token. This works once."""
        if self._code is None or not _bears(headers, self._code):
            raise NotServed(HTTPStatus.UNAUTHORIZED, "The code in this address is wrong or already used.")
        self._code = None
        return self._token

    def check_session(self, headers: Mapping[str, str]) -> None:
        """Refuse a request without the session's token."""
        if not _bears(headers, self._token):
            raise NotServed(HTTPStatus.UNAUTHORIZED, "This tab has no session.")


def _bears(headers: Mapping[str, str], secret: str) -> bool:
    return secrets.compare_digest(headers.get("authorization", "").encode(), f"Bearer {secret}".encode())
