"""Says in plain words why a member or the cluster does not serve."""

from __future__ import annotations

from typing import Final

from pyetcd import explore
from pyetcd._quorum import quorum_of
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


def trouble_of(overview: explore.Overview) -> dict[str, str] | None:
    """Describe why the cluster serves no requests, although members respond."""
    voters = [member for member in overview.members if not member.is_learner]
    up = [member for member in voters if member.role != "unreachable"]
    if any(member.read_seconds is not None for member in up):
        return None  # a quorum has confirmed a read, even if its members are out of reach from here
    needed = quorum_of(len(voters))
    if len(up) < needed:
        counts = f"{len(up)} of {len(voters)} voting members can be reached, and {needed} must work together"
        advice = "Nothing can be read or written until enough of them are back."
        return {"state": "No quorum", "text": f"The cluster has lost its quorum: {counts}. {advice}"}
    if not overview.leader:
        advice = "If this lasts for more than a few seconds, they cannot reach each other."
        return {"state": "No leader", "text": f"The members run, but have no leader. {advice}"}
    advice = "It is overloaded, its disks hang, or its members cannot reach each other."
    return {"state": "Stalled", "text": f"The cluster takes more than a second to confirm a read. {advice}"}
