"""Sends HTTP errors to other members, in the formats of Go's `http.Error` and etcd's `HTTPError`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from pyetcd.member.peer.seams import PeerRefusal
from pyetcd.store.cluster import gojson

if TYPE_CHECKING:
    from pyetcd._native import Server

Headers = Sequence[tuple[str, str]]

TEXT: Final[Headers] = (
    ("Content-Type", "text/plain; charset=utf-8"),
    ("X-Content-Type-Options", "nosniff"),
)
JSON: Final[Headers] = (("Content-Type", "application/json"),)


def error(server: Server, call: int, status: int, text: str, headers: Headers = ()) -> None:
    """Respond with a plain-text error and a trailing newline."""
    server.http_reply(call, status, (*headers, *TEXT), text.encode("utf-8", "replace") + b"\n")


def not_allowed(server: Server, call: int, allowed: str) -> None:
    error(server, call, 405, "Method Not Allowed", (("Allow", allowed),))


def not_found(server: Server, call: int) -> None:
    error(server, call, 404, "404 page not found")


def refused(server: Server, call: int, why: PeerRefusal, headers: Headers = ()) -> None:
    """Respond with the member's refusal as JSON."""
    server.http_reply(call, why.status, (*headers, *JSON), refusal_body(why))


def refusal_body(why: PeerRefusal) -> bytes:
    return f'{{"message":{gojson.string(why.text)}}}'.encode()
