"""Plans changes to many keys, for an import or a revert, and writes them in guarded transactions."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import chain
from typing import Literal

from pyetcd.client import txn
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import EtcdError, LeaseNotFound
from pyetcd.client.results import KeyValue
from pyetcd.explore.cursor import Cursor
from pyetcd.explore.editing import refuse_kubernetes
from pyetcd.explore.holders import is_contender
from pyetcd.explore.values import is_kubernetes, key_text
from pyetcd.explore.work import Progress, Refused, Work

READS_MAX = 16  # in one transaction
WRITES_MAX = 128  # etcd's default --max-txn-ops
WRITE_BYTES = 1 << 20  # below its default --max-request-bytes
_TOO_MUCH = ("too many operations", "too large", "larger than max")


@dataclass(frozen=True, slots=True)
class Change:
    """Replaces `old`, written at `mod_revision`, with `new`. None stands for an absent key.

    A `lease` of None keeps the key's lease.
    """

    key: bytes
    old: bytes | None
    new: bytes | None
    mod_revision: int
    lease: int | None = None

    @property
    def action(self) -> Literal["create", "update", "delete", "same"]:
        if self.old == self.new and self.lease is None:
            return "same"
        if self.new is None:
            return "delete"
        return "create" if self.old is None else "update"

    @property
    def read_only(self) -> bool:
        return any(value and is_kubernetes(self.key, value) for value in (self.old, self.new))


@dataclass(frozen=True, slots=True)
class Written:
    """`conflicts` are the keys that were skipped, because they or their leases changed after the plan."""

    count: int
    conflicts: list[bytes]
    revision: int


@dataclass(frozen=True, slots=True)
class RevertPlan:
    """The `changes` that lead from `revision` back to the past.

    `expired` would restore keys whose leases have ended since. They would have no lease, and stay for ever.
    """

    changes: list[Change]
    expired: list[Change]
    revision: int
    from_archive: bool = False


def compare(client: Client, items: Mapping[bytes, bytes]) -> Work[list[Change]]:
    """Compare values with those in the cluster. Each step has the next changes, in key order."""
    keys = sorted(items)
    yield Progress(0, len(keys), [])
    for at in range(0, len(keys), READS_MAX):
        reads = {key: txn.get(key) for key in keys[at : at + READS_MAX]}
        result = client.txn(txn.when().then(*reads.values()))
        changes = [_change(key, result[read].first, items[key]) for key, read in reads.items()]
        yield Progress(at + len(changes), len(keys), changes)


def plan_revert(client: Client, prefix: bytes, past: int | Iterable[KeyValue]) -> Work[RevertPlan]:
    """Compare a prefix with its `past`: a revision, or the keys of that time in order. Skip locks.

    Each step has the plan so far. Raises Compacted, FutureRevision and Refused.
    """
    cursor = Cursor(client, prefix, revision=0)
    if cursor.restricted:
        raise Refused("permission denied: you may read only a part of this prefix")
    plan = RevertPlan([], [], cursor.revision, from_archive=not isinstance(past, int))
    if isinstance(past, int):
        if past < 1:
            raise Refused(f"the revision must be at least 1, not {past}")
        past = chain.from_iterable(Cursor(client, prefix, revision=past).pages())
    lease_info = cache(client.leases.info)
    for number, (key, then, now) in enumerate(_paired(iter(past), chain.from_iterable(cursor.pages()))):
        if any(kv and is_contender(kv) for kv in (then, now)):
            pass  # a deletion would admit a second holder, and a return would block the waiters
        elif then is None:
            plan.changes.append(_change(key, now, None))
        elif then.lease and not (now and now.lease == then.lease) and lease_info(then.lease) is None:
            if now is None or now.value != then.value:
                plan.expired.append(_change(key, now, then.value, 0))
        elif now is None or (now.value, now.lease) != (then.value, then.lease):
            plan.changes.append(_change(key, now, then.value, then.lease))
        if number % WRITES_MAX == 0:
            yield cursor.progress(plan)
    yield cursor.progress(plan)


def write(client: Client, changes: Sequence[Change], *, allow_kubernetes: bool = False) -> Work[Written]:
    """Write the changes, one transaction in each step. Each step has the totals so far. Raises Refused."""
    changes = [change for change in changes if change.action != "same"]
    if not allow_kubernetes:
        for change in changes:
            refuse_kubernetes(change.key, change.old, change.new)
    yield from write_checked(client, changes, len(changes))


def write_checked(client: Client, changes: Iterable[Change], total: int) -> Work[Written]:
    """Write `total` changes that the caller has checked. Only those of one transaction are held in memory."""
    written = Written(0, [], 0)
    yield Progress(0, total, written)
    for whole in _batches(changes):
        batches = [whole]
        while batches:
            batch = batches.pop()
            if revision := _commit(client, batch):
                written = Written(written.count + len(batch), written.conflicts, revision)
            elif len(batch) == 1:
                written.conflicts.append(batch[0].key)
            else:
                batches += batch[len(batch) // 2 :], batch[: len(batch) // 2]
            yield Progress(written.count + len(written.conflicts), total, written)


def _change(key: bytes, now: KeyValue | None, new: bytes | None, lease: int | None = None) -> Change:
    return Change(key, now.value, new, now.mod_revision, lease) if now else Change(key, None, new, 0, lease)


def _paired(
    past: Iterator[KeyValue], present: Iterator[KeyValue]
) -> Iterator[tuple[bytes, KeyValue | None, KeyValue | None]]:
    then = next(past, None)
    for now in present:
        while then and then.key < now.key:
            yield then.key, then, None
            then = next(past, None)
        if then and then.key == now.key:
            yield now.key, then, now
            then = next(past, None)
        else:
            yield now.key, None, now
    if then:
        yield from ((kv.key, kv, None) for kv in chain([then], past))


def _batches(changes: Iterable[Change]) -> Iterator[list[Change]]:
    batch: list[Change] = []
    batch_bytes = 0
    for change in changes:
        size = 2 * len(change.key) + len(change.new or b"")
        if batch and (len(batch) == WRITES_MAX or batch_bytes + size > WRITE_BYTES):
            yield batch
            batch, batch_bytes = [], 0
        batch.append(change)
        batch_bytes += size
    if batch:
        yield batch


def _commit(client: Client, batch: list[Change]) -> int:
    """Return the new revision, or 0 if the batch has a conflict or must be split. Raises Refused."""
    guards = [txn.mod_revision(change.key) == change.mod_revision for change in batch]
    try:
        result = client.txn(txn.when(*guards).then(*map(_operation, batch)))
    except LeaseNotFound:
        return 0
    except EtcdError as error:
        if not any(words in error.message for words in _TOO_MUCH):
            raise
        if len(batch) == 1:
            raise Refused(
                f"{key_text(batch[0].key)} cannot be written: {error.message}. --max-request-bytes must have "
                "room for the value, and for the comparison that protects a concurrent write"
            ) from None
        return 0
    return result.revision if result.succeeded else 0


def _operation(change: Change) -> txn.AnyOperation:
    if change.new is None:
        return txn.delete(change.key)
    keeps = change.lease is None and change.mod_revision != 0
    return txn.put(change.key, change.new, lease=change.lease or 0, keep_lease=keeps)
