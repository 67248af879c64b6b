"""The waiting line that `lock` and `elect` share.

Each contender puts a key under the name of the lock or election and attaches it to a lease. The oldest key
wins. Every other contender waits for the deletion of the key just before its own. Other etcd clients use the
same keys and protocol, so they can share locks and elections with etcdctl.
"""

from __future__ import annotations

import time

from pyetcd.cli.etcdctl.connection.client import Client
from pyetcd.cli.etcdctl.connection.watcher import NO_LEADER, WatchRunner
from pyetcd.net.dialing import Deadline
from pyetcd.proto.key_ranges import prefix_end
from pyetcd.proto.lite import Message

RANGE = "/etcdserverpb.KV/Range"
TXN = "/etcdserverpb.KV/Txn"
DELETE_RANGE = "/etcdserverpb.KV/DeleteRange"
ASCEND, DESCEND = 1, 2
BY_CREATION = 2
EQUAL, CREATE = 0, 1  # a comparison's result and target
DELETED = 1
_LEADERLESS_PAUSE_SECONDS = 0.25


class LineBroken(Exception):
    """Waiting in line has failed. `str()` says why."""


def get(client: Client, request: Message) -> Message:
    """Send a Range without a deadline. Raises CallError."""
    return client.call(RANGE, request, "etcdserverpb.RangeResponse", Deadline(), reads=True)


def txn(client: Client, request: Message) -> Message:
    """Send a Txn without a deadline. Raises CallError."""
    return client.call(TXN, request, "etcdserverpb.TxnResponse", Deadline(), reads=False)


def delete(client: Client, key: bytes) -> bool:
    """Delete a key without a deadline, and return whether it existed. Raises CallError."""
    request = Message("etcdserverpb.DeleteRangeRequest", key=key)
    answer = client.call(DELETE_RANGE, request, "etcdserverpb.DeleteRangeResponse", Deadline(), reads=False)
    return answer.number("deleted") > 0


def first_created(prefix: bytes) -> Message:
    """Build the RangeRequest for the oldest key with `prefix`."""
    return Message(
        "etcdserverpb.RangeRequest",
        key=prefix,
        range_end=prefix_end(prefix),
        limit=1,
        sort_order=ASCEND,
        sort_target=BY_CREATION,
    )


def created_at(key: bytes, revision: int) -> Message:
    """Build a Compare that holds if `key` was created at `revision`. 0 means that the key does not exist."""
    compare = Message("etcdserverpb.Compare", result=EQUAL, target=CREATE, key=key)
    compare.values["create_revision"] = revision
    return compare


def operation(kind: str, request: Message) -> Message:
    """Wrap a request in a RequestOp."""
    return Message("etcdserverpb.RequestOp", **{kind: request})


def put(key: bytes, value: bytes, lease: int) -> Message:
    return operation("request_put", Message("etcdserverpb.PutRequest", key=key, value=value, lease=lease))


def wait_for_turn(client: Client, prefix: bytes, before: int) -> None:
    """Wait until all keys with `prefix` that were created at revision `before` or earlier are gone.

    Raises CallError or LineBroken.
    """
    request = Message(
        "etcdserverpb.RangeRequest",
        key=prefix,
        range_end=prefix_end(prefix),
        limit=1,
        sort_order=DESCEND,
        sort_target=BY_CREATION,
        max_create_revision=before,
    )
    while True:
        answer = get(client, request)
        kvs = answer.children("kvs")
        if not kvs:
            return
        while not _wait_for_deletion(client, kvs[0].data("key"), answer.child("header").number("revision")):
            time.sleep(_LEADERLESS_PAUSE_SECONDS)


def _wait_for_deletion(client: Client, key: bytes, revision: int) -> bool:
    """Return True once the key may be gone, or False if no endpoint has a leader."""
    request = Message("etcdserverpb.WatchCreateRequest", key=key, start_revision=revision)
    watcher = WatchRunner(client, request, has_leader=client.has_others)
    try:
        for answer in watcher.answers():
            if answer.compact_revision or any(event.type == DELETED for event in answer.events):
                return True
            if answer.error == NO_LEADER:
                return False
            if answer.error:
                raise LineBroken(answer.error)
    finally:
        watcher.close()
    raise LineBroken("lost watcher waiting for delete")
