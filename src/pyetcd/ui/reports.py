"""The actions that fill the lower half of Cluster: the doctor's findings, and what members report over HTTP.

Only pyetcd's members have these reports, and with authentication only root may read them. Each member's entry
therefore has either its `report`, or the rest of a sentence that says why it is `missing`.
"""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from pyetcd import doctor, explore
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import EtcdError
from pyetcd.explore.metrics import Unknown, fetch
from pyetcd.net.endpoints import Target
from pyetcd.ui.cluster import latest_overview
from pyetcd.ui.context import Context
from pyetcd.ui.outages import cause_of

FINDINGS_SECONDS: Final = 10.0
REPORTS_SECONDS: Final = 3.0
FETCH_SECONDS: Final = 3.0
ONLY_ROOT: Final = "tells this only to a user with the root role"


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
            return list(pool.map(partial(_reports_of, context.monitor), members))

    return context.reports.get(ask_all, REPORTS_SECONDS)


def _reports_of(monitor: explore.Monitor, member: explore.MemberState) -> object:
    found: dict[str, object] = {"name": member.name or f"{member.id:016x}"}
    for name, read in ("archive", _archive), ("autopilot", _autopilot):
        try:
            if member.role == "unreachable":
                raise Unknown("does not respond")
            found[name] = {"report": read(monitor.client_of(member.id))}
        except Unknown as error:
            found[name] = {"missing": str(error)}
        except (EtcdError, explore.Refused) as error:
            found[name] = {"missing": cause_of(str(error))}
    return found


def _archive(client: Client) -> object:
    health = _get(client, "/health?verbose&serializable=true")
    if "archive_refused" in health:
        raise Unknown(ONLY_ROOT)
    if "archive" not in health:
        raise Unknown("keeps no archive. pyetcd does with --archive, and Go etcd cannot")
    return health["archive"]


def _autopilot(client: Client) -> object:
    return _get(client, "/autopilot", "has no autopilot. Only pyetcd has one")


def _get(
    client: Client, path: str, if_unknown: str = "does not serve HTTP at this address"
) -> dict[str, object]:
    target, tls = Target(client.endpoints[0]), client.config.tls
    if target.address.startswith("unix"):
        raise Unknown("is reached through a Unix socket, and the page asks for this only over TCP")
    url = f"{'https' if target.speaks_tls(tls is not None) else 'http'}://{target.name}{path}"
    try:
        text = fetch(url, tls, FETCH_SECONDS, client.auth.token())
    except Unknown as error:
        raise Unknown(cause_of(str(error))) from None
    try:
        return {**json.loads(text)}
    except (ValueError, TypeError):
        raise Unknown(ONLY_ROOT if "etcdserver: " in text else if_unknown) from None
