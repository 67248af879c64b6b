"""The queue behind locks and elections: the keys under a prefix, ordered by create revision. The owner of the
first key holds the lock or leads.

Each key is the prefix plus a lease ID in hexadecimal, and is attached to that lease. It leaves the queue when
the lease ends, and no lease can queue twice. A waiter watches only its predecessor. etcd's client recipes
(client/v3/concurrency) use the same keys, so they share these queues.
"""

from __future__ import annotations

from pyetcd.proto.errors import UNKNOWN, EtcdError
from pyetcd.proto.kv_pb2 import Event, KeyValue
from pyetcd.proto.retries import TOO_LATE
from pyetcd.proto.rpc_pb2 import Compare, RangeRequest, RequestOp, TxnRequest
from pyetcd.server.api.local_client import LocalClient

SESSION_TTL_SECONDS = 60  # for the lease granted to a caller without one


def prefix_of(name: bytes) -> bytes:
    return name + b"/"


def end_of(prefix: bytes) -> bytes:
    """Return the range end of a prefix that ends in a slash."""
    return prefix[:-1] + b"0"


def key_of(prefix: bytes, lease: int) -> bytes:
    return prefix + b"%x" % lease


def first_in(prefix: bytes) -> RangeRequest:
    """Return a request for the first key in the queue."""
    return RangeRequest(
        key=prefix,
        range_end=end_of(prefix),
        limit=1,
        sort_order=RangeRequest.ASCEND,
        sort_target=RangeRequest.CREATE,
    )


def created_at(key: bytes, revision: int) -> Compare:
    """Return a comparison that holds if the key was created at `revision`, or, for 0, does not exist."""
    return Compare(key=key, target=Compare.CREATE, result=Compare.EQUAL, create_revision=revision)


def only_if(compare: Compare, then: RequestOp) -> TxnRequest:
    return TxnRequest(compare=[compare], success=[then])


async def session(client: LocalClient, lease: int) -> int:
    """Return the caller's lease. If it has none, grant one, which nobody keeps alive."""
    return lease or await client.grant(SESSION_TTL_SECONDS)


async def until_first(client: LocalClient, prefix: bytes, created: int) -> None:
    """Return once every key in the queue that was created before revision `created` is gone."""
    before = RangeRequest(
        key=prefix,
        range_end=end_of(prefix),
        limit=1,
        sort_order=RangeRequest.DESCEND,
        sort_target=RangeRequest.CREATE,
        max_create_revision=created - 1,
    )
    while True:
        found = await client.get(before)
        if not found.kvs:
            return
        await until_deleted(client, found.kvs[0].key, found.header.revision)


async def until_deleted(client: LocalClient, key: bytes, revision: int) -> None:
    """Return once the key is deleted, at `revision` or later."""
    watch = client.watch(key, None, revision)
    try:
        while all(event.type != Event.DELETE for event in (await watch.next()).events):
            continue
    finally:
        watch.close()


async def until_put(client: LocalClient, prefix: bytes, revision: int) -> KeyValue:
    """The first key that is put under the prefix, at `revision` or later."""
    watch = client.watch(prefix, end_of(prefix), revision)
    try:
        while True:
            for event in (await watch.next()).events:
                if event.type == Event.PUT:
                    return event.kv
    finally:
        watch.close()


def as_told(error: EtcdError) -> EtcdError:
    """Convert an error inside a recipe to the one that its client sees.

    etcd drops the code of its own errors, but not that of an expired context. Go's client repeats the call
    after the latter, which is safe: it means that the write was never proposed.
    """
    return EtcdError(error.code if error.message == TOO_LATE else UNKNOWN, error.message)
