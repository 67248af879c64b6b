"""`elect`: campaigns in an election and leads until a signal arrives, or observes the leader."""

from __future__ import annotations

from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.commands.keeper import HeldLease
from pyetcd.cli.etcdctl.connection import line
from pyetcd.cli.etcdctl.connection.balancer import CallError
from pyetcd.cli.etcdctl.connection.client import Client
from pyetcd.cli.etcdctl.connection.watcher import WatchRunner
from pyetcd.cli.etcdctl.formats.output import flush
from pyetcd.cli.etcdctl.interrupts import Canceled, Interrupts
from pyetcd.cli.etcdctl.session import Session, raw
from pyetcd.cli.exits import BAD_ARGS, ERROR, Exit
from pyetcd.proto.key_ranges import prefix_end
from pyetcd.proto.lite import KeyValue, Message

SESSION_TTL_SECONDS = 60
LOST = "elect: observer lost"


def elect(call: Invocation) -> None:
    session = Session(call)
    listens = call.on("listen")
    if len(call.args) == 1 and not listens:
        raise Exit(BAD_ARGS, "no proposal argument but -l not set")
    if len(call.args) == 2 and listens:
        raise Exit(BAD_ARGS, "proposal given but -l is set")
    prefix = raw(call.args[0]) + b"/"
    try:
        lease = HeldLease(session, SESSION_TTL_SECONDS)
        interrupts = Interrupts()
        try:
            if listens:
                _observe(session, prefix, interrupts)
            else:
                _campaign(session, prefix, raw(call.args[1]), lease, interrupts)
        finally:
            lease.let_go()
    except (CallError, line.LineBroken, Canceled) as error:
        raise Exit(ERROR, str(error)) from None


def _campaign(
    session: Session, prefix: bytes, proposal: bytes, lease: HeldLease, interrupts: Interrupts
) -> None:
    """Wait to be elected, then lead. Raises CallError, LineBroken or Canceled."""
    client = session.client
    key = prefix + f"{lease.id:x}".encode()
    request = Message("etcdserverpb.TxnRequest")
    # The key is named after our new lease, so it cannot exist yet and no failure branch is needed.
    request.values["compare"] = [line.created_at(key, 0)]
    request.values["success"] = [line.put(key, proposal, lease.id)]
    with interrupts.cancelable():
        created = line.txn(client, request).child("header").number("revision")
    try:
        with interrupts.cancelable():
            line.wait_for_turn(client, prefix, created - 1)
    except Canceled:
        _resign(client, key, created)
        raise
    with interrupts.cancelable():
        answer = line.get(client, Message("etcdserverpb.RangeRequest", key=key))
    session.printer.get(answer)
    flush()
    try:
        with interrupts.cancelable():
            lease.wait_until_lost()
    except Canceled:
        _resign(client, key, created)
        return
    raise line.LineBroken("elect: session expired")


def _resign(client: Client, key: bytes, created: int) -> None:
    """Delete the key if its create revision is still `created`. Raises CallError."""
    request = Message("etcdserverpb.TxnRequest")
    request.values["compare"] = [line.created_at(key, created)]
    deletion = Message("etcdserverpb.DeleteRangeRequest", key=key)
    request.values["success"] = [line.operation("request_delete_range", deletion)]
    line.txn(client, request)


def _observe(session: Session, prefix: bytes, interrupts: Interrupts) -> None:
    """Print each change of leader until a signal arrives. Raise LineBroken if observing fails."""
    try:
        with interrupts.cancelable():
            while True:
                header, leader = _leader(session.client, prefix)
                _show(session, header, leader)
                _follow(session, leader.key, header.number("revision") + 1)
    except Canceled:
        return
    except CallError:
        raise line.LineBroken(LOST) from None


def _show(session: Session, header: Message, kv: KeyValue) -> None:
    session.printer.get(Message("etcdserverpb.RangeResponse", header=header, kvs=[kv]))
    flush()


def _leader(client: Client, prefix: bytes) -> tuple[Message, KeyValue]:
    """Return a header and the leader's KeyValue, waiting for a leader if there is none.

    The header has the revision of the read or, after a wait, that of the key's change. Raises CallError or
    LineBroken.
    """
    answer = line.get(client, line.first_created(prefix))
    header, kvs = answer.child("header"), answer.key_values("kvs")
    if kvs:
        return header, kvs[0]
    request = Message(
        "etcdserverpb.WatchCreateRequest",
        key=prefix,
        range_end=prefix_end(prefix),
        start_revision=header.number("revision"),
    )
    watcher = WatchRunner(client, request, has_leader=False)
    try:
        for response in watcher.answers():
            if response.error:
                break
            for event in response.events:
                if not event.type and response.header is not None:
                    response.header.values["revision"] = event.kv.mod_revision
                    return response.header, event.kv
    finally:
        watcher.close()
    raise line.LineBroken(LOST)


def _follow(session: Session, key: bytes, revision: int) -> None:
    """Print each update of the leader's key until it is deleted. Raises LineBroken."""
    request = Message("etcdserverpb.WatchCreateRequest", key=key, start_revision=revision)
    watcher = WatchRunner(session.client, request, has_leader=False)
    try:
        for response in watcher.answers():
            for event in response.events:
                if event.type == line.DELETED:
                    return
                if response.header is not None:
                    _show(session, response.header, event.kv)
    finally:
        watcher.close()
    raise line.LineBroken(LOST)
