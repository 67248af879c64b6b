"""The maintenance commands.

`endpoint health`, `endpoint status`, `endpoint hashkv` and `defrag` call each member. `alarm` and `downgrade`
call any one member.
"""

from __future__ import annotations

import sys
import time

from pyetcd.base import gotext
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.connection.balancer import CallError
from pyetcd.cli.etcdctl.connection.client import Client
from pyetcd.cli.etcdctl.formats.output import EndpointHealth, emit, flush
from pyetcd.cli.etcdctl.session import Session, asked_endpoints, printer_for, settings_of
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import BAD_ARGS, ERROR, Exit
from pyetcd.net.dialing import Deadline
from pyetcd.proto import lite
from pyetcd.proto.lite import Message

ALARM = "/etcdserverpb.Maintenance/Alarm"
GET, DEACTIVATE = 0, 2
DOWNGRADE = "/etcdserverpb.Maintenance/Downgrade"
DOWNGRADE_ACTIONS = {"validate": 0, "enable": 1, "cancel": 2}
PERMISSION_DENIED = "etcdserver: permission denied"


def _ask(settings: Settings, endpoint: str, method: str, request: Message) -> Message:
    """Call one member. Raise CallError if that fails."""
    client = Client(settings, [endpoint])
    deadline = Deadline(settings.command_timeout)
    answer_type = f"etcdserverpb.{method}Response"
    try:
        return client.call(
            f"/etcdserverpb.Maintenance/{method}",
            request,
            answer_type,
            deadline,
            reads=method != "Defragment",
        )
    finally:
        client.close()


def endpoint_status(call: Invocation) -> None:
    settings = settings_of(call)
    printer = printer_for(settings)
    statuses: list[tuple[str, Message]] = []
    endpoints = asked_endpoints(call, settings)
    for endpoint in endpoints:
        try:
            answer = _ask(settings, endpoint, "Status", Message("etcdserverpb.StatusRequest"))
        except CallError as error:
            _complain(f"Failed to get the status of endpoint {endpoint} ({error})")
        else:
            statuses.append((endpoint, answer))
    printer.endpoint_status(statuses)
    if len(statuses) < len(endpoints):
        raise Exit(ERROR)


def endpoint_hash_kv(call: Invocation) -> None:
    settings = settings_of(call)
    printer = printer_for(settings)
    hashes: list[tuple[str, Message]] = []
    last = ""
    for endpoint in asked_endpoints(call, settings):
        request = Message("etcdserverpb.HashKVRequest", revision=call.number("rev"))
        try:
            hashes.append((endpoint, _ask(settings, endpoint, "HashKV", request)))
        except CallError as error:
            last = str(error)
            _complain(f"Failed to get the hash of endpoint {endpoint} ({error})")
    printer.endpoint_hash_kv(hashes)
    if last:
        raise Exit(ERROR, last)


def endpoint_health(call: Invocation) -> None:
    settings = settings_of(call)
    printer = printer_for(settings)
    endpoints = asked_endpoints(call, settings)
    if len(endpoints) == 1:
        healths = [_health(settings, endpoints[0])]
    else:
        from concurrent.futures import ThreadPoolExecutor, as_completed

        # Check in parallel, so that dead members' timeouts do not add up. Print in order of completion.
        pool = ThreadPoolExecutor(max_workers=max(1, len(endpoints)))
        asked = [pool.submit(_health, settings, endpoint) for endpoint in endpoints]
        pool.shutdown(wait=False)  # or Ctrl-C would wait for a silent member
        healths = [health.result() for health in as_completed(asked)]
    printer.endpoint_health(healths)
    if any(health.error for health in healths):
        raise Exit(ERROR, "unhealthy cluster")


def _health(settings: Settings, endpoint: str) -> EndpointHealth:
    """Check one member. It is healthy if a linearizable read proves a quorum and no alarm is active."""
    try:
        client = Client(settings, [endpoint], "client")
    except Exit as unusable:
        return EndpointHealth(endpoint, False, "", unusable.message or "")
    started = time.monotonic_ns()
    deadline = Deadline(settings.command_timeout)
    error = ""
    try:
        request = Message("etcdserverpb.RangeRequest", key=b"health")
        client.call("/etcdserverpb.KV/Range", request, "etcdserverpb.RangeResponse", deadline, reads=True)
    except CallError as failure:
        error = "" if failure.message == PERMISSION_DENIED else str(failure)
    took = gotext.duration_ns(time.monotonic_ns() - started)
    if not error:
        error = _alarms_of(client, deadline)
    client.close()
    return EndpointHealth(endpoint, not error, took, error)


def _alarms_of(client: Client, deadline: Deadline) -> str:
    """Return an error text that lists the active alarms, or "" if there are none."""
    try:
        answer = client.call(
            ALARM, Message("etcdserverpb.AlarmRequest"), "etcdserverpb.AlarmResponse", deadline, reads=True
        )
    except CallError:
        return "Unable to fetch the alarm list"
    names = [lite.enum_name("etcdserverpb.AlarmType", a.number("alarm")) for a in answer.children("alarms")]
    known = [name if name in ("NOSPACE", "CORRUPT") else "UNKNOWN" for name in names]
    return "Active Alarm(s): " + "".join(f"{name} " for name in known) if known else ""


def defragment(call: Invocation) -> None:
    settings = settings_of(call)
    failed = False
    for endpoint in asked_endpoints(call, settings):
        started = time.monotonic_ns()
        error = ""
        try:
            _ask(settings, endpoint, "Defragment", Message("etcdserverpb.DefragmentRequest"))
        except CallError as failure:
            error = str(failure)
        took = gotext.duration_ns(time.monotonic_ns() - started)
        if error:
            failed = True
            _complain(f"Failed to defragment etcd member[{endpoint}]. took {took}. ({error})")
        else:
            emit(f"Finished defragmenting etcd member[{endpoint}]. took {took}\n")
            flush()
    if failed:
        raise Exit(ERROR)


def alarm_list(call: Invocation) -> None:
    session = Session(call)
    session.printer.alarms(_alarm(session, GET, reads=True))


def alarm_disarm(call: Invocation) -> None:
    """Deactivate the active alarms one by one."""
    session = Session(call)
    disarmed = Message("etcdserverpb.AlarmResponse")
    for alarm in _alarm(session, GET, reads=True).children("alarms"):
        answer = _alarm(session, DEACTIVATE, alarm.number("memberID"), alarm.number("alarm"))
        disarmed.values["alarms"] = [*disarmed.children("alarms"), *answer.children("alarms")]
    session.printer.alarms(disarmed)


def _alarm(session: Session, action: int, member: int = 0, alarm: int = 0, *, reads: bool = False) -> Message:
    request = Message("etcdserverpb.AlarmRequest", action=action, memberID=member, alarm=alarm)
    return session.call(ALARM, request, "etcdserverpb.AlarmResponse", reads=reads)


def downgrade_validate(call: Invocation) -> None:
    _downgrade(call, "validate", _target(call))


def downgrade_enable(call: Invocation) -> None:
    _downgrade(call, "enable", _target(call))


def downgrade_cancel(call: Invocation) -> None:
    _downgrade(call, "cancel", "")


def _target(call: Invocation) -> str:
    if not call.args[0]:
        raise Exit(BAD_ARGS, "target version not provided")
    return call.args[0]


def _downgrade(call: Invocation, what: str, version: str) -> None:
    session = Session(call)
    request = Message("etcdserverpb.DowngradeRequest", action=DOWNGRADE_ACTIONS[what], version=version)
    answer = session.call(DOWNGRADE, request, "etcdserverpb.DowngradeResponse", reads=what == "validate")
    session.printer.downgrade(what, answer)


def _complain(text: str) -> None:
    print(text, file=sys.stderr, flush=True)
