"""`archive status`: shows what each member reports about the archive in `/health?verbose`."""

from __future__ import annotations

import json
import sys

from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.commands.maintenance import asked_endpoints, settings_of
from pyetcd.cli.etcdctl.connection.client import Client
from pyetcd.cli.etcdctl.formats.output import emit
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import BAD_FEATURE, ERROR, Exit
from pyetcd.cli.table import table
from pyetcd.explore.metrics import Unknown, fetch
from pyetcd.net.endpoints import Target

OFF: dict[str, object] = {"state": "off"}
DETAILS = {
    "timeline": "{timeline}",
    "archived": "revision {revision} at {archived_until}",
    "behind": "{behind_revisions} revisions, {behind_seconds:.1f}s",
    "next base": "{next_base}",
    "last error": "{last_error_time} {last_error}",
}


def status(call: Invocation) -> None:
    """Fail unless every endpoint answers, at least one archives, and all that archive are healthy."""
    settings = settings_of(call)
    if settings.format not in ("simple", "json", "table"):
        raise Exit(
            BAD_FEATURE, f"{settings.format} not supported as output format; use simple, json or table"
        )
    endpoints = asked_endpoints(call, settings)
    reports: dict[str, dict[str, object]] = {}
    for endpoint in endpoints:
        try:
            reports[endpoint] = _report(endpoint, settings)
        except Unknown as error:
            print(f"Failed to get the archive's status from endpoint {endpoint} ({error})", file=sys.stderr)
    emit(_text(reports, settings.format))
    archiving = [report for report in reports.values() if report is not OFF]
    if set(endpoints) != set(reports):
        raise Exit(ERROR)
    if not archiving:
        raise Exit(ERROR, "none of these members was started with --archive")
    if not all(report["healthy"] for report in archiving):
        raise Exit(ERROR, "unhealthy archive")


def _report(endpoint: str, settings: Settings) -> dict[str, object]:
    """Log in only if the member demands it, because the address may serve no gRPC."""
    health = _health(endpoint, settings, settings.token)
    if "archive_refused" in health and settings.username:
        try:
            client = Client(settings, [endpoint])
        except Exit as failed:
            raise Unknown(failed.message) from None
        client.close()
        health = _health(endpoint, settings, client.token)
    if "archive_refused" in health:
        raise Unknown(health["archive_refused"])
    report = health.get("archive")
    return report if isinstance(report, dict) else OFF


def _health(endpoint: str, settings: Settings, token: str) -> dict[str, object]:
    target = Target(endpoint)
    scheme = "https" if target.speaks_tls(settings.tls is not None) else "http"
    url = f"{scheme}://{target.name}/health?verbose&serializable=true"
    try:
        return {**json.loads(fetch(url, settings.tls, settings.command_timeout, token))}
    except (ValueError, TypeError):
        raise Unknown("it does not serve /health; use an address that serves HTTP") from None


def _details(report: dict[str, object]) -> dict[str, str]:
    if report is OFF:
        return {}
    details = {label: form.format_map(report).strip() or "none" for label, form in DETAILS.items()}
    return details if report["timeline"] else {**details, "archived": "nothing"}


def _text(reports: dict[str, dict[str, object]], form: str) -> str:
    if form == "json":
        listed = [{"endpoint": endpoint, **report} for endpoint, report in reports.items()]
        return json.dumps(listed, separators=(",", ":")) + "\n"
    if form == "table":
        rows = [
            [endpoint, str(report["state"]), *(_details(report).get(label, "") for label in DETAILS)]
            for endpoint, report in reports.items()
        ]
        return table(["endpoint", "state", *DETAILS], rows)
    lines = []
    for endpoint, report in reports.items():
        lines.append(f"{endpoint}: {report['state']}\n")
        lines += [f"  {label:<10}  {text}\n" for label, text in _details(report).items()]
    return "".join(lines)
