"""Parses `--cors`: the origins of the web pages, extensions and desktop tools that may call a member."""

from __future__ import annotations

import re
from typing import Final

from pyetcd.net.passwords import without_passwords
from pyetcd.net.urls import UrlError

_DEFAULT_PORTS: Final = {"http": "80", "https": "443"}
_ORIGIN: Final = re.compile(r"([a-z][a-z0-9+.-]*)://([a-z0-9._-]+|\[[0-9a-f:.]+\])(?::([0-9]+))?/?")


def parse_origins(text: str) -> tuple[str, ...]:
    """Return `*`, or the canonical forms of comma-separated origins. Raise UrlError."""
    if text == "*":
        return (text,)
    origins = set()
    for given in text.split(","):
        origin = canonical_origin(given.strip())
        if origin is None:
            raise UrlError(
                "an origin has a scheme, one host and no path, such as https://ui.example.com: "
                + without_passwords(given)
            )
        origins.add(origin)
    return tuple(sorted(origins))


def canonical_origin(text: str) -> str | None:
    """Return an origin in lower case and with the port that browsers omit, or None if the text is none."""
    found = _ORIGIN.fullmatch(text.lower())
    if found is None:
        return None
    scheme, host, port = found.groups()
    port = port or _DEFAULT_PORTS.get(scheme)
    return f"{scheme}://{host}:{port}" if port else f"{scheme}://{host}"
