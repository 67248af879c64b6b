"""Plans changes to many keys, for an import, a revert or an undo, and writes them in guarded transactions."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import chain
from typing import Literal, NamedTuple

from pyetcd.client import txn
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import EtcdError, LeaseNotFound
from pyetcd.client.results import KeyValue
from pyetcd.explore.cursor import Cursor
from pyetcd.explore.editing import refuse_kubernetes
from pyetcd.explore.values import is_kubernetes, key_text
from pyetcd.explore.work import Progress, Refused, Work
from pyetcd.proto.key_ranges import is_contender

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
    """`conflicts` are the keys that were skipped, because they or their leases changed after the plan.

    `revisions` are those of all the writes, so undoing them takes the writes back.
    """

    count: int
    conflicts: list[bytes]
    revisions: list[int] = field(default_factory=list)

    @property
    def revision(self) -> int:
        return self.revisions[-1] if self.revisions else 0


class Left(NamedTuple):
    """A key that an undo leaves, because a later `revision` has put this `value` or, for None, deleted it."""

    key: bytes
    revision: int
    value: bytes | None


@dataclass(frozen=True, slots=True)
class RevertPlan:
    """The `changes` that lead from `revision` back to the past, and what is left out.

    `expired` would restore keys whose leases have ended since. They would have no lease, and stay for ever.
    One that still has its old value is only named, because its present lease may be in use.
    `locks` would change keys that are named after their leases, as those of locks and elections are. A
    deletion would admit a second holder, and a return would block the waiters. A plan is `restricted` if it
    covers only the keys that the user may read.
    """

    changes: list[Change]
    expired: list[Change]
    revision: int
    from_archive: bool = False
    locks: list[Change] = field(default_factory=list)
    left: list[Left] = field(default_factory=list)
    restricted: bool = False

    @property
    def restorable_expired(self) -> list[Change]:
        """The `expired` that bring back a value."""
        return [change for change in self.expired if change.old != change.new]

    @property
    def restorable_locks(self) -> list[Change]:
        """The `locks` that bring back a deleted key whose lease still lives."""
        return [change for change in self.locks if change.action == "create" and change.lease]

    def add(
        self, key: bytes, then: KeyValue | None, now: KeyValue | None, lease_info: Callable[[int], object]
    ) -> None:
        """Plan one key's way back. `lease_info` returns None for a lease that has ended."""
        if not differ(then, now):
            return
        has_ended = bool(then and then.lease and lease_info(then.lease) is None)
        change = (
            _change(key, now, then.value, 0 if has_ended else then.lease) if then else _change(key, now, None)
        )
        if any(kv and is_contender(kv.key, kv.lease) for kv in (then, now)):
            self.locks.append(change)
        else:
            (self.expired if has_ended else self.changes).append(change)


def differ(one: KeyValue | None, other: KeyValue | None) -> bool:
    """Return whether two states of a key differ in existence, value or lease."""
    return (one and (one.value, one.lease)) != (other and (other.value, other.lease))


def compare(client: Client, items: Mapping[bytes, bytes]) -> Work[list[Change]]:
    """Compare values with those in the cluster. Each step has the next changes, in key order."""
    keys = sorted(items)
    yield Progress(0, len(keys), [])
    for at in range(0, len(keys), READS_MAX):
        reads = {key: txn.get(key) for key in keys[at : at + READS_MAX]}
        result = client.txn(txn.when().then(*reads.values()))
        changes = [_change(key, result[read].first, items[key]) for key, read in reads.items()]
        yield Progress(at + len(changes), len(keys), changes)


def plan_revert(
    client: Client, prefix: bytes, past: int | Iterable[KeyValue], *, one_key: bool = False
) -> Work[RevertPlan]:
    """Compare a prefix with its `past`: a revision, or the keys of that time in order.

    With `one_key`, compare only the key of that name. Each step has the plan so far. Raises Compacted,
    FutureRevision and Refused.
    """
    if isinstance(past, int) and past < 1:
        raise Refused(f"the revision must be at least 1, not {past}")
    lease_info = cache(client.leases.info)
    if one_key:
        if not prefix:
            raise Refused("the key must not be empty")
        present = client.range(prefix)
        plan = RevertPlan([], [], present.revision, from_archive=not isinstance(past, int))
        old = client.range(prefix, revision=past).items if isinstance(past, int) else past
        plan.add(prefix, next((kv for kv in old if kv.key == prefix), None), present.first, lease_info)
        yield Progress(1, 1, plan)
        return
    cursor = Cursor(client, prefix, revision=0)
    if cursor.restricted:
        raise Refused("permission denied: you may read only a part of this prefix")
    plan = RevertPlan([], [], cursor.revision, from_archive=not isinstance(past, int))
    if isinstance(past, int):
        past = chain.from_iterable(Cursor(client, prefix, revision=past).pages())
    for number, (key, then, now) in enumerate(_paired(iter(past), chain.from_iterable(cursor.pages()))):
        plan.add(key, then, now, lease_info)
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
    written = Written(0, [])
    yield Progress(0, total, written)
    for whole in _batches(changes):
        batches = [whole]
        while batches:
            batch = batches.pop()
            if revision := _commit(client, batch):
                written.revisions.append(revision)
                written = replace(written, count=written.count + len(batch))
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
