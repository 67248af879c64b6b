"""Lists leases, and the locks, elections and semaphores that are built on them."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, replace
from heapq import nsmallest
from itertools import groupby
from typing import Literal

from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import PermissionDenied
from pyetcd.client.results import KeyValue
from pyetcd.client.semaphores import name_and_size
from pyetcd.explore.cursor import Cursor
from pyetcd.explore.work import Refused, Work
from pyetcd.proto.key_ranges import is_contender

KEYS_MAX = 100  # listed for one lease or one queue
QUEUES_MAX = 10_000


@dataclass(frozen=True, slots=True)
class LeaseInfo:
    """Times are in seconds. `key_count` is None if the user may not read all keys of the lease."""

    id: int
    ttl: int
    granted_ttl: int
    keys: list[bytes]
    key_count: int | None


@dataclass(frozen=True, slots=True)
class LeasePage:
    leases: list[LeaseInfo]
    next: int | None
    total: int


@dataclass(frozen=True, slots=True)
class Queue:
    """A lock, an election or a semaphore. `waiters` are the first of the `waiting` contenders, in order.

    A lock whose holder has given its name has the keys of an election, and counts as one. A semaphore may
    have `size` holders, of which `holder` is the oldest.

    Contenders wait for every older key under `name/`. So the `holder` of `/db` may be that of `/db/users`.
    """

    name: bytes
    kind: Literal["lock", "election", "semaphore"]
    holder: KeyValue
    waiters: list[KeyValue]
    waiting: int
    size: int = 1
    other_holders: tuple[KeyValue, ...] = ()


def leases(client: Client, *, start: int | None = None, limit: int = 100) -> LeasePage:
    """Return up to `limit` leases by ascending ID. Pass a page's `next` as `start` to go on."""
    if limit < 1:
        raise Refused(f"the limit must be at least 1, not {limit}")
    ids = client.leases.ids()
    first = nsmallest(limit + 1, (id for id in ids if start is None or id >= start))
    found = [lease for id in first[:limit] if (lease := _lease(client, id))]
    return LeasePage(found, first[limit] if len(first) > limit else None, len(ids))


def _lease(client: Client, id: int) -> LeaseInfo | None:
    try:
        info = client.leases.info(id, keys=True)
        count = len(info.keys) if info else 0
    except PermissionDenied:
        info, count = client.leases.info(id), None
    return LeaseInfo(id, info.ttl, info.granted_ttl, nsmallest(KEYS_MAX, info.keys), count) if info else None


def locks(client: Client, prefix: bytes = b"") -> Work[list[Queue]]:
    """Find up to QUEUES_MAX locks, elections and semaphores. Each step has all that were found so far.

    etcd's recipes name a contender's key NAME/LEASE, and attach it to that lease. The oldest key wins.
    """
    queues: dict[bytes, Queue] = {}  # as if each had only its own contenders
    found: dict[bytes, Queue] = {}
    cursor = Cursor(client, prefix)
    for page in cursor.pages():
        contenders = (kv for kv in page if is_contender(kv.key, kv.lease))
        for name, kvs in groupby(contenders, lambda kv: kv.key.rpartition(b"/")[0]):
            if name in queues or len(queues) < QUEUES_MAX:
                queues[name] = _joined(name, queues.get(name), list(kvs))
                found[name] = _behind_older_keys(client, queues[name])
        yield cursor.progress(list(found.values()))


def _behind_older_keys(client: Client, queue: Queue) -> Queue:
    """Return the queue with the oldest key under its name as the holder, even if that is no contender."""
    if queue.kind == "semaphore":  # it admits no other keys
        return queue
    with suppress(PermissionDenied):
        oldest = client.range(queue.name + b"/", prefix=True, limit=1, sort_by="create_revision").first
        if oldest and oldest.create_revision < queue.holder.create_revision:
            waiters = [queue.holder, *queue.waiters][:KEYS_MAX]
            return replace(queue, holder=oldest, waiters=waiters, waiting=queue.waiting + 1)
    return queue


def _joined(name: bytes, queue: Queue | None, kvs: list[KeyValue]) -> Queue:
    contenders = [queue.holder, *queue.other_holders, *queue.waiters, *kvs] if queue else kvs
    unlisted = queue.waiting - len(queue.waiters) if queue else 0
    name, semaphore_size = name_and_size(name)
    size = semaphore_size or 1
    holder, *others = nsmallest(KEYS_MAX + size, contenders, key=lambda kv: kv.create_revision)
    return Queue(
        name,
        "semaphore" if semaphore_size else "election" if holder.value else "lock",
        holder,
        waiters=others[size - 1 :],
        waiting=max(0, len(contenders) + unlisted - size),
        size=size,
        other_holders=tuple(others[: size - 1]),
    )
