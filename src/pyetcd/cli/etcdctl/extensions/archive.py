"""`archive status` shows what each member reports in `/health?verbose`. `archive base` asks for a base."""

from __future__ import annotations

import json
import sys
import time

from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.connection.client import Client
from pyetcd.cli.etcdctl.formats.output import emit
from pyetcd.cli.etcdctl.session import asked_endpoints, settings_of
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import BAD_FEATURE, ERROR, Exit
from pyetcd.cli.table import table
from pyetcd.explore.fetching import Unknown, fetch
from pyetcd.net.endpoints import Target
from pyetcd.server.archive.patience import NOTICE_SECONDS, PATIENCE_SECONDS, Notices

POLL_SECONDS = 0.2
_ATTEMPTS_MAX = 100  # to meet one member again behind a balancer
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
            reports[endpoint] = report_of(endpoint, settings)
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


def base(call: Invocation) -> None:
    """Ask the first endpoint that archives, and wait until a restore can use the base."""
    settings = Settings(call)
    problems = []
    for endpoint in settings.endpoints:
        try:
            report, token = _report_and_token(endpoint, settings, settings.token)
            if "base_pending" not in report:
                raise Unknown("it has no --archive" if report is OFF else "its release cannot be asked")
            before = _ask(endpoint, settings, token, "POST", "/pyetcd/archive/base")
        except Unknown as error:
            problems.append(f"{endpoint}: {error}")
        else:
            return _await_base(endpoint, settings, token, before)
    raise Exit(ERROR, f"no member can make a base ({'; '.join(problems)})")


def _await_base(endpoint: str, settings: Settings, token: str, before: dict[str, object]) -> None:
    """Wait while the member works, or waits for trouble that may pass. Raises Exit."""
    notices = Notices()
    report = before
    began = moved_at = time.monotonic()
    while True:
        time.sleep(POLL_SECONDS)
        previous = report
        try:
            report, token = _report_from(before.get("member"), endpoint, settings, token)
        except Unknown as error:
            raise Exit(ERROR, f"lost {endpoint} before the base was complete ({error})") from None
        if not report.get("base_pending"):
            break
        has_failed = report["last_error_time"] != before["last_error_time"]
        if has_failed and not report.get("last_error_may_pass"):
            raise Exit(ERROR, f"{report['last_error']}; the member will try again")
        trouble = str(report["last_error"]) if has_failed and report["state"] == "failing" else ""
        if report["state"] == "stalled":
            trouble = "it has stalled, because its store hangs or the quorum is lost"
        if not trouble or report["archived_until"] != previous["archived_until"]:
            moved_at = time.monotonic()
        elif time.monotonic() > moved_at + PATIENCE_SECONDS:
            raise Exit(ERROR, f"gave up waiting for the archive: {trouble}; the member will try again")
        if trouble or time.monotonic() > began + NOTICE_SECONDS:
            notices.waiting(trouble or "the member is still making the base")
    if report.get("last_base") in (None, "", before["last_base"]):
        raise Exit(ERROR, f"{endpoint} has made no base; it may have restarted")
    if settings.format == "json":
        emit(_text({endpoint: report}, "json"))
    else:
        emit(f"Archived a base at {report['last_base']} in timeline {report['timeline']}.\n")


def _report_from(
    member: object, endpoint: str, settings: Settings, token: str
) -> tuple[dict[str, object], str]:
    """Ask until this member answers, because the endpoint may be a balancer. Raises Unknown."""
    for _ in range(_ATTEMPTS_MAX):
        report, token = _report_and_token(endpoint, settings, token)
        if report.get("member") == member:
            return report, token
    raise Unknown("only other members answer there")


def report_of(endpoint: str, settings: Settings) -> dict[str, object]:
    """Return a member's report, or OFF. Raises Unknown."""
    return _report_and_token(endpoint, settings, settings.token)[0]


def _report_and_token(endpoint: str, settings: Settings, token: str) -> tuple[dict[str, object], str]:
    """Log in only if the member demands it, because the address may serve no gRPC."""
    health = _ask(endpoint, settings, token)
    if "archive_refused" in health and settings.username:
        try:
            client = Client(settings, [endpoint])
        except Exit as failed:
            raise Unknown(failed.message) from None
        client.close()
        token = client.token
        health = _ask(endpoint, settings, token)
    if "archive_refused" in health:
        raise Unknown(health["archive_refused"])
    report = health.get("archive")
    return report if isinstance(report, dict) else OFF, token


def _ask(
    endpoint: str,
    settings: Settings,
    token: str,
    method: str = "GET",
    path: str = "/health?verbose&serializable=true",
) -> dict[str, object]:
    target = Target(endpoint)
    scheme = "https" if target.speaks_tls(settings.tls is not None) else "http"
    text = fetch(f"{scheme}://{target.name}{path}", settings.tls, settings.command_timeout, token, method)
    try:
        return {**json.loads(text)}
    except ValueError, TypeError:
        unserved = path.partition("?")[0]
        raise Unknown(f"it does not serve {unserved}; use an address that serves HTTP") from None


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
