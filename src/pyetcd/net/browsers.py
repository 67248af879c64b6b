"""Tells a browser's HTTP requests from those of programs."""

from __future__ import annotations

from collections.abc import Iterable


def is_from_a_browser(headers: Iterable[tuple[str, str]]) -> bool:
    """Return whether a request has a browser's headers, judging by those that no page can drop or forge.

    Browsers always send `Accept-Language`. So does the `fetch` of Node.js, but it adds `Sec-Fetch-Mode`
    without `Sec-Fetch-Site`. A browser sends both or neither, and lets no page set them.
    """
    names = {name for name, _ in headers}
    return "accept-language" in names and ("sec-fetch-site" in names or "sec-fetch-mode" not in names)
