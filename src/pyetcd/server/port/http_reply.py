"""The value type of plain HTTP responses, and a few common ones. Errors look like Go's `http.Error`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple, Protocol

Body = bytes | Sequence[bytes]

Headers = tuple[tuple[str, str], ...]
PLAIN: Final[Headers] = (("Content-Type", "text/plain; charset=utf-8"),)
TEXT: Final[Headers] = (
    ("Content-Type", "text/plain; charset=utf-8"),
    ("X-Content-Type-Options", "nosniff"),
)
_ESCAPES: Final = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&#34;", "'": "&#39;"})


def escaped(text: str) -> str:
    """Escape text for HTML as Go's packages do."""
    return text.translate(_ESCAPES)


class Replier(Protocol):
    """The part of the wire's server that sends HTTP responses."""

    def http_reply(
        self, call: int, status: int, headers: Sequence[tuple[str, str]], body: Body, end: bool = True
    ) -> None: ...


class Reply(NamedTuple):
    """An HTTP response. The wire adds the Date and Content-Length headers."""

    status: int
    headers: Headers
    body: bytes

    @classmethod
    def error(cls, status: int, text: str) -> Reply:
        """Return a plain-text error, with a newline appended."""
        return cls(status, TEXT, text.encode() + b"\n")


NOT_FOUND: Final = Reply.error(404, "404 page not found")
NOT_ALLOWED: Final = Reply(405, (("Allow", "GET"), *TEXT), b"Method Not Allowed\n")
