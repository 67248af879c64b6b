"""The actions that fill the lower half of Cluster: the doctor's findings, and what members report over HTTP.

Each member's entry for a topic has its `report`, or a sentence that says why that is `missing`, or the rest
of a sentence about the member's `problem`. A member is asked only for what its metrics show that it has, and
that the user may see, because it logs each refusal.
"""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from pyetcd import explore
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import EtcdError
from pyetcd.explore.fetching import Unknown, text_at
from pyetcd.explore.metrics import ACTIONS, HAS_ARCHIVE
from pyetcd.explore.observing.connections import heavy_connections
from pyetcd.explore.observing.facts import Seen
from pyetcd.tools import doctor
from pyetcd.tools.ui.cluster import latest, report_on
from pyetcd.tools.ui.context import Context
from pyetcd.tools.ui.outages import cause_of

REPORTS_SECONDS: Final = 2.5  # each tab asks every three
FETCH_SECONDS: Final = 3.0
# With an alarm, the member would log a failed health check.
ARCHIVE_PATH: Final = "/health?verbose&serializable=true&exclude=NOSPACE&exclude=CORRUPT"
PATHS: Final = {"archive": (ARCHIVE_PATH, "archive"), "autopilot": ("/pyetcd/autopilot/actions", "actions")}
ONLY_ROOT: Final = "Only a user with the root role may see this."
NOT_IN_GO: Final = {
    "clients": "Go etcd does not report its clients' connections.",
    "archive": "Go etcd keeps no archive.",
    "autopilot": "Go etcd has no autopilot.",
}
# For each topic: a metric that shows that a pyetcd member has it, and what to say otherwise.
NEEDS: Final = {
    "clients": ("pyetcd_wire_held_bytes", "This release of pyetcd does not report its clients' connections."),
    "archive": (HAS_ARCHIVE, "No archive is kept. Start members with --archive to keep one."),
    "autopilot": (ACTIONS, "The autopilot is off. Start members with --autopilot to turn it on."),
}


def findings(context: Context, *, thorough: bool = False) -> object:
    """Only a `thorough` examination compares hashes and reads certificates and keys."""
    if thorough:
        context.thorough = doctor.observe(context.client, doctor.Effort.BOUNDED)
    return report_on(context, latest(context))


def reports(context: Context) -> object:
    def ask(seen: Seen) -> object:
        return {"name": seen.name, **{topic: _entry(context, seen, topic) for topic in NEEDS}}

    def ask_all() -> object:
        observed = latest(context)
        # The findings already name the members that are merely out of reach.
        members = [seen for seen in observed.members if seen.status or observed.presence(seen) == "down"]
        with ThreadPoolExecutor() as pool:
            return list(pool.map(ask, members or observed.members))

    return context.reports.get(ask_all, REPORTS_SECONDS)


def _entry(context: Context, seen: Seen, topic: str) -> dict[str, object]:
    metric, without = NEEDS[topic]
    if not seen.status or not seen.metrics.series("etcd_server_version"):
        return {"missing": "This needs HTTP over TCP at the gRPC address." if seen.status else "No response."}
    if not seen.metrics.series(metric):
        return {"missing": NOT_IN_GO[topic] if seen.is_go else without}
    if topic == "clients":
        found = heavy_connections(seen)
        return {"report": [each._asdict() | {"weight": each.weight, "waits": each.waits} for each in found]}
    try:
        entry = _as_root(context, context.monitor.client_at(seen.endpoint), *PATHS[topic])
    except (Unknown, EtcdError) as error:
        return {"problem": cause_of(str(error))}
    if seen.is_balanced:  # the answer may be any member's
        entry["source"] = f"a member behind {seen.endpoint}"
    return entry


def _as_root(context: Context, client: Client, path: str, field: str) -> dict[str, object]:
    """Report a field of the JSON at a path that needs the root role."""
    if context.is_root is None:
        context.is_root = explore.rights(context.client).is_root
    if not context.is_root:
        return {"missing": ONLY_ROOT}
    text = text_at(client.config.targets[0], path, client.config.tls, FETCH_SECONDS, client.auth.token())
    try:
        return {"report": json.loads(text)[field]}
    except ValueError, TypeError, KeyError:
        context.is_root = None  # the user may have lost the role
        raise Unknown(text) from None
