"""Says in plain words why a member does not serve."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from pyetcd.proto.retries import TURNED_AWAY

# What a client's error may contain, and what that says about the member. The first match counts.
CAUSES: Final = (
    ("no leader", "has no leader"),
    (TURNED_AWAY, "sends its clients elsewhere"),
    ("leader changed", "is electing a leader"),
    ("connection refused", "refuses connections, so it is probably not running"),
    ("x509", "has a certificate that is not trusted"),
    ("tls:", "does not accept the TLS connection"),
    ("no such host", "has a name that cannot be resolved"),
    ("dial tcp: lookup ", "has a name for which the name server gives no answer"),
    ("permission denied", "does not tell its state to this user"),
    ("authentication failed", "does not accept the password"),
)


def cause_of(error: str) -> str:
    """Return the rest of a sentence that begins with the member."""
    return next((words for text, words in CAUSES if text in error.lower()), "does not respond")


def outage_at(endpoints: Sequence[str], error: str) -> str:
    """Return a sentence for each endpoint that a client's error names, or else for all of them.

    A failure says nothing about the members that were not asked, so no sentence is about the cluster.
    """
    parts = error.split("; ")
    named = {url: part for url in endpoints for part in parts if re.search(re.escape(url) + "[: ]", part)}
    causes = named or dict.fromkeys(endpoints, error)
    return " ".join(f"The endpoint {url} {cause_of(part)}." for url, part in causes.items())
