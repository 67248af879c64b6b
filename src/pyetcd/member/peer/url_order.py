"""Remembers which peer URLs have failed, so that a request to a member begins with one that works.

The wire reports every outcome, also of raft's streams and of probes. So a request seldom has to find out.
"""

from __future__ import annotations

from typing import Final

FAILED_MAX: Final = 256  # unknown senders can claim URLs


class UrlOrder:
    """Orders the texts of URLs: first those that have not failed, then by the time of the last failure."""

    def __init__(self) -> None:
        self._failures = 0
        self._failed: dict[str, int] = {}  # the number of each URL's last failure, the oldest first

    def rank(self, url: str) -> int:
        """Return the key by which to sort a member's URLs."""
        return self._failed.get(url, 0)

    def answered(self, url: str) -> None:
        self._failed.pop(url, None)

    def failed(self, url: str) -> None:
        self._failed.pop(url, None)
        self._failures += 1
        self._failed[url] = self._failures
        if len(self._failed) > FAILED_MAX:
            del self._failed[next(iter(self._failed))]
