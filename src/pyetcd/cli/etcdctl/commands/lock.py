"""`lock`: holds a lock while a program runs, or until a signal arrives.

A key under the lock's name marks our place in line. Its lease is kept alive while we wait for the lock or
hold it. If this process is killed, the lock becomes free when the lease expires. Unlike Go's etcdctl, we
end the program and fail if the lock is lost, because another holder may be at work.
"""

from __future__ import annotations

import os
import time
from threading import Thread

from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl import notes, programs
from pyetcd.cli.etcdctl.commands.keeper import RETRY_SECONDS, SLICE_SECONDS, HeldLease
from pyetcd.cli.etcdctl.connection import line
from pyetcd.cli.etcdctl.connection.balancer import CallError
from pyetcd.cli.etcdctl.connection.client import Client
from pyetcd.cli.etcdctl.formats.output import flush
from pyetcd.cli.etcdctl.interrupts import Canceled, Interrupts
from pyetcd.cli.etcdctl.session import Session, raw
from pyetcd.cli.exits import ERROR, Exit
from pyetcd.proto.lite import Message

SESSION_TTL_SECONDS = 60
LOST = "the lock was lost while the program ran, so its work may be incomplete, or have overlapped another's"


class Lock:
    """One contender for the lock `name`. The program receives `revision` as ETCD_LOCK_REV."""

    def __init__(self, client: Client, name: bytes, lease: int) -> None:
        self._client = client
        self._prefix = name + b"/"
        self._lease = lease
        self.key = self._prefix + f"{lease:x}".encode()
        self.revision = self._created = 0

    def take(self, interrupts: Interrupts) -> None:
        """Wait until the lock is ours.

        Raises CallError, LineBroken or Canceled. A failed wait gives up our place in line.
        """
        with interrupts.cancelable():
            answer = self._stand_in_line()
        created = answer.child("header").number("revision")
        if not answer.flag("succeeded"):
            mine = answer.children("responses")[0].child("response_range").children("kvs")
            created = mine[0].number("create_revision")
        owners = answer.children("responses")[1].child("response_range").children("kvs")
        if owners and owners[0].number("create_revision") != created:
            try:
                with interrupts.cancelable():
                    line.wait_for_turn(self._client, self._prefix, created - 1)
                    answer = self.read()
            except CallError, line.LineBroken, Canceled:
                self._give_up()
                raise
            if not answer.children("kvs"):
                raise line.LineBroken("mutex: session is expired")
        self.revision, self._created = answer.child("header").number("revision"), created

    def wait_until_gone(self) -> None:
        """Wait until our key, which is the oldest, is deleted. In an outage, the lease tells of a loss."""
        while True:
            try:
                return line.wait_for_turn(self._client, self._prefix, self._created)
            except CallError, line.LineBroken:
                time.sleep(RETRY_SECONDS)

    def read(self) -> Message:
        """Read our own key. Raises CallError."""
        return line.get(self._client, Message("etcdserverpb.RangeRequest", key=self.key))

    def give_back(self) -> bool:
        """Release the lock, and return whether it was still ours. Raises CallError."""
        return line.delete(self._client, self.key)

    def _give_up(self) -> None:
        try:
            self.give_back()
        except CallError:
            pass  # the key expires with its lease, and the original error matters more

    def _stand_in_line(self) -> Message:
        mine = Message("etcdserverpb.RangeRequest", key=self.key)
        owner = line.operation("request_range", line.first_created(self._prefix))
        request = Message("etcdserverpb.TxnRequest")
        request.values["compare"] = [line.created_at(self.key, 0)]
        request.values["success"] = [line.put(self.key, b"", self._lease), owner]
        request.values["failure"] = [line.operation("request_range", mine), owner]
        return line.txn(self._client, request)


def lock(call: Invocation) -> None:
    session = Session(call)
    name, program = raw(call.args[0]), call.args[1:]
    try:
        lease = HeldLease(session, _ttl(call))
        interrupts = Interrupts()
        try:
            held = Lock(session.client, name, lease.id)
            held.take(interrupts)
            if program:
                _run(held, lease, program)
            else:
                _hold(session, held, lease, interrupts)
        finally:
            lease.let_go()
    except (CallError, line.LineBroken, Canceled) as error:
        raise Exit(ERROR, str(error)) from None


def _ttl(call: Invocation) -> int:
    ttl = call.number("ttl")
    if ttl > 0:
        return ttl
    notes.warn(
        "WithTTL(): TTL should be > 0, preserving current TTL",
        {"current-session-ttl": SESSION_TTL_SECONDS},
        caller="concurrency/session.go:133",
        logger="etcd-client",
    )
    return SESSION_TTL_SECONDS


def _run(held: Lock, lease: HeldLease, program: list[str]) -> None:
    """Run the program, then release the lock.

    Raises Exit if the lock was lost or with a failed program's code, or CallError.
    """

    def is_lost() -> bool:
        return lease.is_lost() or not watcher.is_alive()

    variables = {"ETCD_LOCK_KEY": os.fsdecode(held.key), "ETCD_LOCK_REV": str(held.revision)}
    flush()
    watcher = Thread(target=held.wait_until_gone, daemon=True)
    watcher.start()
    failed: programs.Failed | None = None
    try:
        programs.run(program, {**os.environ, **variables}, is_lost)
    except programs.Failed as error:
        failed = error
    try:
        if is_lost() or not held.give_back():
            raise Exit(ERROR, LOST)
        watcher.join(SLICE_SECONDS)  # so that the release does not wake it while Python ends
    except CallError:
        if failed is None:
            raise
    if failed is not None:
        raise Exit(failed.code, str(failed))


def _hold(session: Session, held: Lock, lease: HeldLease, interrupts: Interrupts) -> None:
    """Print the lock's key and hold it until a signal arrives. Raises CallError, LineBroken or Canceled."""
    with interrupts.cancelable():
        answer = held.read()
    if not answer.children("kvs"):
        raise line.LineBroken("lock lost on init")
    session.printer.get(answer)
    flush()
    try:
        with interrupts.cancelable():
            lease.wait_until_lost()
    except Canceled:
        held.give_back()
        return
    raise line.LineBroken("session expired")
