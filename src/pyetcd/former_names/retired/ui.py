"""Former helpers of the page's actions."""

from __future__ import annotations

from pyetcd._quorum import quorum_of
from pyetcd.explore.overview import Overview, overview_of
from pyetcd.ui.cluster import latest
from pyetcd.ui.context import Context


def latest_overview(context: Context) -> Overview:
    return overview_of(latest(context))


def trouble_of(overview: Overview) -> dict[str, str] | None:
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
