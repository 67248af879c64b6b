"""The actions that fill the lower half of Cluster: the doctor's findings, and what members report over HTTP.

Each member's entry for a topic has its `report`, or a sentence that says why that is `missing`, or the rest
of a sentence about the member's `problem`. A member is asked only for what its metrics show that it has, and
that the user may see, because it logs each refusal.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from pyetcd import doctor, explore
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import EtcdError
from pyetcd.doctor.scrapes import Scrape
from pyetcd.explore.metrics import Unknown, fetch
from pyetcd.net.endpoints import Target
from pyetcd.ui.cluster import latest_overview
from pyetcd.ui.connections import heaviest
from pyetcd.ui.context import Context
from pyetcd.ui.outages import cause_of

FINDINGS_SECONDS: Final = 10.0
REPORTS_SECONDS: Final = 2.5  # each tab asks every three
FETCH_SECONDS: Final = 3.0
# With an alarm, the member would log a failed health check.
ARCHIVE_PATH: Final = "/health?verbose&serializable=true&exclude=NOSPACE&exclude=CORRUPT"
ONLY_ROOT: Final = "Only a user with the root role may see this."
NOT_IN_GO: Final = {
    "clients": "Go etcd does not report its clients' connections.",
    "archive": "Go etcd keeps no archive.",
    "autopilot": "Go etcd has no autopilot.",
}


class _Missing(Exception):
    """A member that works has no such report for this user."""


def findings(context: Context, *, thorough: bool = False) -> object:
    """Only a `thorough` examination compares hashes and reads certificates and keys."""
    if thorough:
        return doctor.examine(context.client, doctor.Effort.BOUNDED)
    return context.findings.get(
        partial(doctor.examine, context.client, doctor.Effort.LIGHT), FINDINGS_SECONDS
    )


def reports(context: Context) -> object:
    def ask_all() -> object:
        members = latest_overview(context).members
        with ThreadPoolExecutor(len(members)) as pool:
            found = list(pool.map(partial(_reports_of, context), members))
        context.scrapes = {member.id: scrape for member, (scrape, _) in zip(members, found, strict=True)}
        return [
            {"name": member.name or f"{member.id:016x}", **entries}
            for member, (_, entries) in zip(members, found, strict=True)
        ]

    return context.reports.get(ask_all, REPORTS_SECONDS)


def _reports_of(context: Context, member: explore.MemberState) -> tuple[Scrape, dict[str, object]]:
    if member.role == "unreachable":
        return Scrape(), {topic: {"missing": "No response."} for topic in NOT_IN_GO}
    try:
        client = context.monitor.client_of(member.id)
        scrape = Scrape.parse(_text(client, "/metrics"), time.time())
        if not scrape.series("etcd_server_version"):
            raise _Missing("This needs HTTP, which is not served at the address for gRPC.")
    except (_Missing, Unknown, EtcdError, explore.Refused) as error:
        return Scrape(), dict.fromkeys(NOT_IN_GO, _absence(error))
    if not any(name.startswith("pyetcd_") for name in scrape.families):
        return Scrape(), {topic: {"missing": why} for topic, why in NOT_IN_GO.items()}
    return scrape, {
        "clients": _entry(lambda: _clients(scrape, context.scrapes.get(member.id, Scrape()))),
        "archive": _entry(lambda: _archive(context, client, scrape)),
        "autopilot": _entry(lambda: _autopilot(context, client, scrape)),
    }


def _entry(read: Callable[[], object]) -> dict[str, object]:
    try:
        return {"report": read()}
    except (_Missing, Unknown, EtcdError) as error:
        return _absence(error)


def _absence(error: Exception) -> dict[str, object]:
    return {"missing": str(error)} if isinstance(error, _Missing) else {"problem": cause_of(str(error))}


def _clients(scrape: Scrape, before: Scrape) -> object:
    if not scrape.series("pyetcd_wire_held_bytes"):
        raise _Missing("This release of pyetcd does not report its clients' connections.")
    if (found := heaviest(scrape, before)) is None:
        raise _Missing("Measuring…")
    return found


def _archive(context: Context, client: Client, scrape: Scrape) -> object:
    if not any(name.startswith("pyetcd_archive_") for name in scrape.families):
        raise _Missing("No archive is kept. Start members with --archive to keep one.")
    return _as_root(context, client, ARCHIVE_PATH, "archive")


def _autopilot(context: Context, client: Client, scrape: Scrape) -> object:
    if not scrape.series("pyetcd_autopilot_actions_total"):
        raise _Missing("The autopilot is off. Start members with --autopilot to turn it on.")
    return _as_root(context, client, "/pyetcd/autopilot/actions", "actions")


def _as_root(context: Context, client: Client, path: str, field: str) -> object:
    """Return a field of the JSON at a path that needs the root role."""
    if context.is_root is None:
        context.is_root = explore.rights(context.client).is_root
    if not context.is_root:
        raise _Missing(ONLY_ROOT)
    text = _text(client, path, client.auth.token())
    try:
        return json.loads(text)[field]
    except (ValueError, TypeError, KeyError):
        context.is_root = None  # the user may have lost the role
        raise Unknown(text) from None


def _text(client: Client, path: str, token: str = "") -> str:
    target, tls = Target(client.endpoints[0]), client.config.tls
    if target.address.startswith("unix"):
        raise _Missing("This needs HTTP, which the page does not speak over a Unix socket.")
    scheme = "https" if target.speaks_tls(tls is not None) else "http"
    return fetch(f"{scheme}://{target.name}{path}", tls, FETCH_SECONDS, token)
