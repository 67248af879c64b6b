"""`make-mirror`: copies the keys with a prefix to another cluster, then follows their changes forever.

The keys are read in pages at one revision and are put one by one. A watch then delivers the later changes.
The changes of one revision reach the destination in one transaction, up to `--max-txn-ops`. A broken watch
resumes where it stopped. A write with an unknown outcome is not retried and ends the mirror.

Leases are not mirrored. So the keys of locks and elections are left out, because they would never end.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from functools import lru_cache
from threading import Event, Thread

from pyetcd.base.gotext import quote
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.connection import line
from pyetcd.cli.etcdctl.connection.balancer import CallError
from pyetcd.cli.etcdctl.connection.client import Client
from pyetcd.cli.etcdctl.connection.watcher import COMPACTED, WatchRunner
from pyetcd.cli.etcdctl.formats.output import emit, flush
from pyetcd.cli.etcdctl.session import Session, raw
from pyetcd.cli.etcdctl.settings import Settings, name_and_password, tls_of
from pyetcd.cli.exits import BAD_ARGS, ERROR, Exit
from pyetcd.net.dialing import Deadline
from pyetcd.proto import lite
from pyetcd.proto.key_ranges import is_contender, prefix_end
from pyetcd.proto.lite import KeyValue, Message

PUT = "/etcdserverpb.KV/Put"
PAGE = 1000
TELL_SECONDS = 30.0
NAMED_LOCKS_MAX = 10_000
NOTHING = b"\0"  # the smallest key, or an open range end
BOTH = "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one"
ONTO_ITSELF = (
    "the destination is the source, so the mirror would copy its own writes forever:"
    " name the source with --endpoints, or give a --dest-prefix outside --prefix"
)


def make_mirror(call: Invocation) -> None:
    destination = Client(_destination(call))
    session = Session(call)
    if call.on("no-dest-prefix") and call.text("dest-prefix"):
        raise Exit(BAD_ARGS, BOTH)
    mirror = Mirror(session.client, destination, call)
    if mirror.writes_under_its_prefix and _address(call.args[0]) in map(_address, session.settings.endpoints):
        raise Exit(BAD_ARGS, ONTO_ITSELF)
    done = Event()
    teller = Thread(target=_tell, args=(mirror, done), daemon=True)
    teller.start()
    try:
        mirror.run()
    except CallError as error:
        raise Exit(ERROR, str(error)) from None
    finally:
        done.set()
        teller.join()
    raise Exit(ERROR, "<nil>")  # the watch has ended without a reason


def _destination(call: Invocation) -> Settings:
    """Return the settings for the destination. Environment variables apply only to the source."""
    user, password = name_and_password(
        call.text("dest-user"), call.text("dest-password"), "Destination Password: "
    )
    plain = call.on("dest-insecure-transport")
    tls = tls_of(call.text("dest-cert"), call.text("dest-key"), call.text("dest-cacert"), plain=plain)
    return Settings.of_another(call, call.args[0], tls, user, password)


def _address(endpoint: str) -> str:
    """Return an endpoint's host and port. Cluster IDs would not do, since two clusters may have the same."""
    return endpoint.rpartition("://")[2].rstrip("/").replace("localhost:", "127.0.0.1:")


def _tell(mirror: Mirror, done: Event) -> None:
    """Periodically print how many keys have been written."""
    while not done.wait(TELL_SECONDS):
        emit(f"{mirror.total}\n")
        flush()


def _left_out(kv: KeyValue) -> bool:
    """Return whether a key holds or waits for a lock or an election, and if so, name that lock."""
    is_lock = is_contender(kv.key, kv.lease)
    if is_lock:
        _name_lock(kv.key.rpartition(b"/")[0])
    return is_lock


@lru_cache(NAMED_LOCKS_MAX)  # a busy lock is named once
def _name_lock(name: bytes) -> None:
    why = "without its lease, it would never be released"
    print(f"Warning: left out the lock or election {quote(name)}: {why}.", file=sys.stderr, flush=True)


class Mirror:
    """Copies from one cluster to another. `total` counts the keys put and deleted at the destination."""

    def __init__(self, source: Client, destination: Client, call: Invocation) -> None:
        self.total = 0
        self._source = source
        self._destination = destination
        self._prefix = raw(call.text("prefix"))
        self._ops_max = call.number("max-txn-ops")
        self._revision = max(call.number("rev") - 1, 0)
        self._replaced_by = (
            b"" if call.on("no-dest-prefix") else raw(call.text("dest-prefix")) or self._prefix
        )

    @property
    def writes_under_its_prefix(self) -> bool:
        return self._replaced_by.startswith(self._prefix)

    def run(self) -> None:
        """Mirror until the watch ends. Raise CallError if a call fails or the history is compacted."""
        if not self._revision:
            self._revision = self._present_revision()
            for kv in self._keys():
                if not _left_out(kv):
                    self._put(kv)
        self._follow()

    def _present_revision(self) -> int:
        request = Message("etcdserverpb.RangeRequest", key=self._prefix or b"foo")
        return line.get(self._source, request).child("header").number("revision")

    def _keys(self) -> Iterator[KeyValue]:
        """Yield all keys with the prefix, at the revision after which the watch starts."""
        key = self._prefix or NOTHING
        end = prefix_end(self._prefix) if self._prefix else NOTHING
        while True:
            request = Message(
                "etcdserverpb.RangeRequest", key=key, range_end=end, limit=PAGE, revision=self._revision
            )
            answer = line.get(self._source, request)
            kvs = answer.key_values("kvs")
            yield from kvs
            if not answer.flag("more"):
                return
            key = kvs[-1].key + b"\0"

    def _put(self, kv: KeyValue) -> None:
        request = Message("etcdserverpb.PutRequest", key=self._renamed(kv), value=kv.value)
        self._destination.call(PUT, request, "etcdserverpb.PutResponse", Deadline(), reads=False)
        self.total += 1

    def _follow(self) -> None:
        request = Message(
            "etcdserverpb.WatchCreateRequest",
            key=self._prefix or NOTHING,
            range_end=prefix_end(self._prefix) if self._prefix else NOTHING,
            start_revision=self._revision + 1,
        )
        watcher = WatchRunner(self._source, request, has_leader=False)
        try:
            for answer in watcher.answers():
                if answer.compact_revision:
                    raise CallError(0, COMPACTED)
                self._apply(answer.events)
        finally:
            watcher.close()

    def _apply(self, events: list[lite.Event]) -> None:
        """Apply the events at the destination. No transaction spans two revisions."""
        operations: list[Message] = []
        last = 0
        for event in events:
            if _left_out(event.kv):
                continue
            revision = event.kv.mod_revision
            if 0 < last < revision or len(operations) == self._ops_max:
                self._commit(operations)
                operations = []
            last = revision
            operations.append(self._operation(event))
            self.total += 1
        if operations:
            self._commit(operations)

    def _operation(self, event: lite.Event) -> Message:
        if event.type == line.DELETED:
            deletion = Message("etcdserverpb.DeleteRangeRequest", key=self._renamed(event.kv))
            return line.operation("request_delete_range", deletion)
        return line.put(self._renamed(event.kv), event.kv.value, 0)

    def _commit(self, operations: list[Message]) -> None:
        line.txn(self._destination, Message("etcdserverpb.TxnRequest", success=operations))

    def _renamed(self, kv: KeyValue) -> bytes:
        return kv.key.replace(self._prefix, self._replaced_by, 1)
