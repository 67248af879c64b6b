"""Decides which web pages and host names a client port serves, by `--cors` and `--host-whitelist`.

Programs get etcd's answers, with its CORS headers. Those headers do not stop a page's simple POST or its
websocket, so a page is refused unless the operator has allowed its origin. A browser that may be showing a
foreign page gets only what needs no login, even while authentication is off.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from pyetcd.base.logs import quote
from pyetcd.config.origins import canonical_origin
from pyetcd.net.browsers import is_from_a_browser
from pyetcd.net.urls import is_ip
from pyetcd.server.api.gateway.handshake import header, is_upgrade
from pyetcd.server.port.http_reply import Headers

if TYPE_CHECKING:
    from pyetcd._native import HttpRequest, Meta

FOREIGN_NAME: Final = (
    "A browser gets this only under the member's IP address, over TLS, or under a name in --host-whitelist."
)


class AllowedHosts(NamedTuple):
    """The allowed origins and plaintext host names. `*` allows all, and so does an empty set of names."""

    cors: frozenset[str] = frozenset()
    host_whitelist: frozenset[str] = frozenset(("*",))

    def origin_headers(self, origin: str) -> Headers:
        """Return the CORS headers for a request of this origin, or none if `cors` lists only others."""
        if "*" in self.cors or not self.cors:
            allowed = "*"
        elif self.origin_allowed(origin):
            allowed = origin
        else:
            return ()
        return (
            # Without `user-agent`, no page of another origin can hide from `is_from_a_page`.
            ("Access-Control-Allow-Headers", "accept, content-type, authorization"),
            ("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE"),
            ("Access-Control-Allow-Origin", allowed),
        )

    def origin_allowed(self, origin: str) -> bool:
        return "*" in self.cors or canonical_origin(origin) in self.cors

    def host_allowed(self, host: str) -> bool:
        return not self.host_whitelist or "*" in self.host_whitelist or host in self.host_whitelist

    def may_be_a_foreign_page(self, request: HttpRequest, meta: Meta) -> bool:
        """Return whether a browser has reached the member under a name that anybody may have pointed at it.

        A GET to a page's own site has no origin, so it looks the same as one from the address bar.
        """
        if meta.is_secure or not is_from_a_browser(request.headers):
            return False
        authority = authority_of(request, meta)
        host = hostname(authority)
        is_own = host == "localhost" or is_ip(host) or host in self.host_whitelist - {"*"}
        return not is_own and not self.origin_allowed(f"http://{authority}")


def authority_of(request: HttpRequest, meta: Meta) -> str:
    return meta.authority or header(request, "host")


def hostname(authority: str) -> str:
    """Strip the port and IPv6 brackets."""
    if authority.startswith("["):
        return authority[1:].partition("]")[0]
    return authority.rpartition(":")[0] if authority.count(":") == 1 else authority


def is_from_a_page(request: HttpRequest, authority: str) -> bool:
    """Return whether a browser has sent this for a page. Libraries of websockets name origins too.

    A page whose own name was pointed at the member (DNS rebinding) may choose its user agent, though not for
    a websocket. Its origin is then the request's host, or hidden.
    """
    origin = header(request, "origin")
    if origin and header(request, "user-agent").startswith("Mozilla/"):
        return True
    return origin in ("null", f"http://{authority}") and not is_upgrade(request)


def wrong_origin(origin: str) -> str:
    remedy = (
        "Add its origin to --cors."
        if canonical_origin(origin)
        else "Serve it from a host, and add that to --cors."
    )
    return f"A web page from {quote(origin)} may not use this server. {remedy}"


def wrong_host(host: str) -> str:
    return (
        f"The host name of this request, {quote(host)}, is not one this server answers to over plaintext\n"
        '(a guard against "DNS Rebinding" attacks, CVE-2018-5702).\n'
        "Serve TLS, or add the name to the whitelist:\n"
        f"  etcd --host-whitelist {quote(host)}\n"
    )
