"""The lessor tracks leases, their keys and their expiries.

Every member applies the same grants, revocations and checkpoints, in log order. Only the **primary**, the
raft leader, keeps deadlines and renews leases. It ends an expired lease by proposing a revocation, as a
client would. The end of a lease is therefore a log entry, and members agree on it whatever their clocks say.

A lease must not expire early after a leader change, but a new primary cannot know how much time is left. So
every lease gets its full TTL again, or what its last checkpoint left, plus an election timeout in which
clients can find the new leader. For that long the old one may still renew it, so no renewal takes it away.

Updating a million leases would stall the loop, so `promote` only records the time and starts a new epoch. A
lease whose `epoch` differs from the lessor's is untouched since then, and its expiry is computed from that
time. A job then queues all leases in slices.

Rules that hold here:

* The replicated state (`_leases`, `_lease_of`, the bucket) never depends on the clock. Only `grant`,
  `revoke`, `checkpoint`, `attach`, `detach` and `replace` change it.
* An ordinary renewal changes only the lease's expiry. It writes no log entry and does not touch the queue.
* A renewal that must wait counts from its arrival (`extend`). Meanwhile no lease ends that was alive then
  (`hold_at`).
* A key is attached to at most one lease. The store detaches the keys of a revoked lease as it deletes them,
  which may be later. Until then, `_lease_of` names a lease that no longer exists.
* No step handles all leases or all keys at once. `background` frees large containers.

Source: etcd's server/lease/lessor.go.
"""

from __future__ import annotations

import heapq
import math
from collections.abc import Callable, Collection, Generator, Iterator
from enum import Enum
from itertools import islice
from typing import NamedTuple, Protocol

from pyetcd.base.containers.key_list import KeyList
from pyetcd.base.containers.shards import Shards
from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import LeaseCheckpoint
from pyetcd.store.lease.deadlines import TICK_SECONDS, Deadlines
from pyetcd.store.lease.lease import MAX_TTL_SECONDS, NO_LEASE, NOT_QUEUED, Lease, from_record
from pyetcd.store.storage import schema

CHECKPOINT_INTERVAL_SECONDS = 300
SLICE_LEASES = 1000  # about 1 ms
SCAN_MAX = 2000  # queue entries looked at in one turn

type Job = Generator[None]
type DeleteKeys = Callable[[Collection[bytes]], object]
"""Deletes keys under one revision (`Store.delete_keys`). For a KeyList, it returns a job that does so."""


class LeaseBackend(Protocol):
    """The part of `store.storage.backend.Backend` that is used here."""

    def scan(
        self, bucket: bytes, start: bytes, end: bytes | None = None, limit: int = 0
    ) -> list[tuple[bytes, bytes]]: ...
    def put(self, bucket: bytes, key: bytes, value: bytes) -> None: ...
    def delete(self, bucket: bytes, key: bytes) -> None: ...


class Held(NamedTuple):
    """The leases read from a database: each lease by ID, and each key's lease ID."""

    leases: Shards[int, Lease]
    lease_of: Shards[bytes, int]


class NotRenewed(Enum):
    """The reason why a lease could not be renewed immediately."""

    NOT_PRIMARY = 1  # ask the leader
    UNKNOWN = 2  # there is no such lease, as far as the log is applied
    EXPIRED = 3  # its revocation is pending: retry through `when_ended`
    CHECKPOINTED = 4  # its checkpoint must be cleared first, through the log


class Lessor:
    """All leases of one member. Call every method on the loop.

    `persists_checkpoints()` is true from cluster version 3.6 on, or if it was configured. `background` runs
    jobs that free memory. The lessor calls `on_deadline(time)` when it queues an expiry, and
    `on_checkpoint(time)` when it queues a checkpoint.
    """

    def __init__(
        self,
        backend: LeaseBackend,
        clock: Callable[[], float],
        delete_keys: DeleteKeys,
        *,
        min_ttl: int,
        checkpoints: bool,
        persists_checkpoints: Callable[[], bool],
        background: Callable[[Job], object] = lambda job: None,
    ) -> None:
        self.is_primary = False
        self.granted = 0
        self.revoked = 0
        self.renewed = 0
        self.being_checkpointed: set[int] = set()  # the IDs in a proposal that is on its way through the log
        self.in_doubt: set[int] = set()  # those of a proposal that has failed, and may yet be applied
        self.on_grant: Callable[[int], object] = lambda ttl: None  # for the metrics
        self.on_deadline: Callable[[float], object] = lambda when: None  # wakes the `Revoker`
        self.on_checkpoint: Callable[[float], object] = lambda when: None  # wakes the `Checkpointer`
        self._backend = backend
        self._clock = clock
        self._delete_keys = delete_keys
        self.min_ttl = min_ttl
        self._checkpoints = checkpoints
        self._persists_checkpoints = persists_checkpoints
        self._background = background
        self._leases: Shards[int, Lease] = Shards()
        self._lease_of: Shards[bytes, int] = Shards()
        self._epoch = 0
        self._refreshed_at = 0.0  # the time of the promotion plus its extension
        self._held_at = math.inf
        self._expiries = Deadlines()
        self._checkpoint_times = Deadlines()
        self._waiting: dict[int, list[Callable[[], object]]] = {}

    def read(
        self, backend: LeaseBackend, lease_of: Shards[bytes, int], keys: KeyList
    ) -> Generator[None, None, Held]:
        """Read the leases of a database in slices, for `replace`. Raises BadLease.

        `lease_of` maps those of the database's `keys` that name a lease to its ID. A key whose lease no
        longer exists is left unattached.
        """
        leases: Shards[int, Lease] = Shards()
        start = b""
        while rows := backend.scan(schema.LEASE, start, None, SLICE_LEASES):
            for key, record in rows:
                lease = from_record(key, record)
                lease.ttl_seconds = max(lease.ttl_seconds, self.min_ttl)
                leases[lease.id] = lease
            start = rows[-1][0] + b"\0"
            yield
        start = b""
        while len(lease_of) and (part := keys.slice(start, None, SLICE_LEASES)):
            attached: dict[int, list[bytes]] = {}
            for key in part:
                lease_id = lease_of.get(key)
                if lease_id is not None:
                    attached.setdefault(lease_id, []).append(key)
            for lease_id, leased in attached.items():
                found = leases.get(lease_id)
                if found is not None:
                    found.attach_all(leased)
                else:
                    for key in leased:
                        del lease_of[key]
            start = part[-1] + b"\0"
            yield
        return Held(leases, lease_of)

    def replace(self, held: Held) -> None:
        """Install the result of `read`, at start-up or after the database was replaced."""
        assert not self.is_primary, "a leader's database is not replaced"
        self._background(self._leases.drop())
        self._background(self._lease_of.drop())
        self._leases, self._lease_of = held

    # The interface for the store (`store.mvcc.seams.LeaseBook`)

    def __len__(self) -> int:
        return len(self._leases)

    def exists(self, lease: int) -> bool:
        return lease in self._leases

    def lease_of(self, key: bytes) -> int:
        return self._lease_of.get(key) or NO_LEASE

    def attach(self, lease: int, key: bytes) -> None:
        """Raises LEASE_NOT_FOUND."""
        found = self._leases.get(lease)
        if found is None:
            raise errors.LEASE_NOT_FOUND
        found.attach(key)
        self._lease_of[key] = lease

    def detach(self, lease: int, key: bytes) -> None:
        found = self._leases.get(lease)
        if found is not None:
            found.detach(key)
        self._lease_of.pop(key)

    # Entries of the log

    def grant(self, lease_id: int, ttl: int) -> Lease:
        """Raises LEASE_NOT_FOUND (ID 0), LEASE_TTL_TOO_LARGE or LEASE_EXISTS, in that order, as etcd does."""
        if lease_id == NO_LEASE:
            raise errors.LEASE_NOT_FOUND
        if ttl > MAX_TTL_SECONDS:
            raise errors.LEASE_TTL_TOO_LARGE
        if lease_id in self._leases:
            raise errors.LEASE_EXISTS
        lease = self._leases[lease_id] = Lease(lease_id, max(ttl, self.min_ttl))
        self._backend.put(schema.LEASE, schema.lease_key(lease_id), lease.record())
        self.granted += 1
        self.on_grant(lease.ttl_seconds)
        if self.is_primary:
            self._live_until(lease, lease.expiry_from(self._clock()))
        return lease

    def revoke(self, lease_id: int) -> Job | None:
        """End a lease and delete its keys, if any, under one revision. Raises LEASE_NOT_FOUND.

        For a lease with very many keys, return a job that does the work. The job must finish before another
        entry is applied.
        """
        lease = self._leases.get(lease_id)
        if lease is None:
            raise errors.LEASE_NOT_FOUND
        keys = lease.keys
        if isinstance(keys, KeyList):
            return self._revoke_many(lease, keys)
        if keys:
            self._delete_keys(list(keys))
        self._end(lease)
        return None

    def _revoke_many(self, lease: Lease, keys: KeyList) -> Job:
        job = self._delete_keys(keys)
        assert isinstance(job, Generator), "so many keys are deleted in slices"
        yield from job
        self._end(lease)
        lease.detach_all()
        self._background(keys.drop())

    def _end(self, lease: Lease) -> None:
        lease_id = lease.id
        del self._leases[lease_id]
        self._backend.delete(schema.LEASE, schema.lease_key(lease_id))
        self.revoked += 1
        if lease.epoch == self._epoch:
            self._expiries.discard(lease.expiry_tick, lease_id)
            self._checkpoint_times.discard(lease.checkpoint_tick, lease_id)
        for run in self._waiting.pop(lease_id, ()):
            run()

    def checkpoint(self, lease_id: int, remaining_ttl: int) -> None:
        """Record a lease's remaining seconds for the next primary.

        Zero clears the checkpoint. An unknown lease is ignored.
        """
        lease = self._leases.get(lease_id)
        if lease is None:
            return
        if self.is_primary:
            self._adopt(lease)
        lease.checkpoint_seconds = remaining_ttl
        self.in_doubt.discard(lease_id)
        if self._persists_checkpoints():
            self._backend.put(schema.LEASE, schema.lease_key(lease_id), lease.record())
        if self.is_primary:
            self._schedule_checkpoint(lease)

    # The primary

    def promote(self, extend_seconds: float) -> Job:
        """Become primary.

        Every lease gets its full TTL again, or what its last checkpoint left, plus `extend_seconds`. The call
        takes constant time, and the new expiries hold as soon as it returns.

        The returned job queues the expiries, `SLICE_LEASES` per step. Run it soon: `take_expired` finds only
        queued leases.
        """
        self._end_epoch()
        self.is_primary = True
        self._refreshed_at = self._clock() + extend_seconds
        return self._queue_all()

    def _queue_all(self) -> Job:
        epoch = self._epoch
        for leases in self._in_slices():
            for lease in leases:
                if self._leases.get(lease.id) is lease:
                    self._adopt(lease)
            yield
            if self._epoch != epoch:
                return

    def _in_slices(self) -> Iterator[list[Lease]]:
        """Yield all leases in slices. Each shard is copied only when the iteration reaches it."""
        leases: list[Lease] = []
        for part in self._leases.parts:
            leases += part.values()
            while len(leases) >= SLICE_LEASES:
                yield leases[:SLICE_LEASES]
                del leases[:SLICE_LEASES]
        if leases:
            yield leases

    def demote(self) -> None:
        """Stop being primary, so that no lease expires here.

        Callers that wait in `when_ended` are woken, so that they can ask the new leader.
        """
        if not self.is_primary:
            return
        self._end_epoch()
        self.is_primary = False
        waiting, self._waiting = self._waiting, {}
        for runs in waiting.values():
            for run in runs:
                run()

    def _end_epoch(self) -> None:
        self._epoch += 1
        self.in_doubt.clear()
        self._background(self._expiries.clear())
        self._background(self._checkpoint_times.clear())

    def renew(self, lease_id: int, *, keep_checkpoint: bool = False) -> int | NotRenewed:
        """Renew a lease and return its TTL in seconds (0.5 us).

        Pass `keep_checkpoint` if the checkpoint could not be cleared. The lease then gets only the time that
        the checkpoint left.
        """
        if not self.is_primary:
            return NotRenewed.NOT_PRIMARY
        lease = self._leases.get(lease_id)
        if lease is None:
            return NotRenewed.UNKNOWN
        now = self._clock()
        expiry = lease.expiry if lease.epoch == self._epoch else self._expiry(lease)
        if expiry <= now and expiry <= self._held_at:
            return NotRenewed.EXPIRED
        if self._checkpoints and not keep_checkpoint and self._has_checkpoint(lease):
            return NotRenewed.CHECKPOINTED
        if lease.epoch != self._epoch or lease.checkpoint_seconds:
            self._live_until(lease, max(expiry, lease.expiry_from(now)))
        else:
            lease.expiry = max(expiry, now + lease.ttl_seconds)  # so its queue entry can stay
        self.renewed += 1
        return lease.ttl_seconds

    def extend(self, lease_id: int) -> None:
        """Give a lease that is alive its full TTL, for a renewal that cannot be confirmed yet."""
        lease = self._leases.get(lease_id)
        if self.is_primary and lease is not None and (expiry := self._expiry(lease)) > self._judged_at():
            self._live_until(lease, max(expiry, self._clock() + lease.ttl_seconds))

    def hold_at(self, when: float) -> None:
        """End no lease that was alive at this time, until the next call. Infinity ends the hold."""
        self._held_at = when
        if (due := self.next_expiry) is not None:
            self.on_deadline(due)

    def _judged_at(self) -> float:
        """The time up to which leases have run out."""
        return min(self._clock(), self._held_at)

    def _has_checkpoint(self, lease: Lease) -> bool:
        return (
            lease.checkpoint_seconds > 0 or lease.id in self.being_checkpointed or lease.id in self.in_doubt
        )

    def age(self, seconds: float) -> list[int]:
        """Take `seconds` off every lease, and return the IDs of those that have run out.

        This is one long step. Only the test fixtures call it.
        """
        assert self.is_primary, "only the primary keeps deadlines"
        now = self._clock()
        expired: list[int] = []
        for leases in self._in_slices():
            for lease in leases:
                self._live_until(lease, max(now, self._expiry(lease) - seconds))
                if lease.expiry <= now:
                    expired.append(lease.id)
        return expired

    def when_ended(self, lease_id: int, run: Callable[[], object]) -> None:
        """Call `run` when an expired lease is revoked or this member is demoted.

        The caller should then retry. `run` is called immediately if the lease is gone or this member is not
        primary.
        """
        if self.is_primary and lease_id in self._leases:
            self._waiting.setdefault(lease_id, []).append(run)
        else:
            run()

    def take_expired(self, cost_max: int) -> list[Lease]:
        """Return expired leases that are not being revoked yet, and mark them as being revoked.

        Their total cost is about `cost_max`: the last lease may exceed it. One call examines at most
        `SCAN_MAX` entries, so more may remain while `next_expiry` is not in the future.
        """
        now = self._judged_at()
        taken: list[Lease] = []
        cost = 0
        for _ in range(SCAN_MAX):
            if cost >= cost_max or (lease_id := self._expiries.take_due(now)) is None:
                break
            lease = self._leases[lease_id]
            lease.expiry_tick = NOT_QUEUED
            if lease.expiry > now:  # renewed since it was queued
                lease.expiry_tick = self._expiries.add(lease.expiry, lease_id)
            elif not lease.revoking:
                lease.revoking = lease.cost
                taken.append(lease)
                cost += lease.revoking
        return taken

    def take(self, lease_id: int) -> Lease | None:
        """Like `take_expired` for one lease. Return None if it is gone, alive or already being revoked."""
        lease = self._leases.get(lease_id)
        if lease is None or lease.revoking or self._expiry(lease) > self._judged_at():
            return None
        lease.revoking = lease.cost
        return lease

    def not_revoked(self, lease: Lease, retry_at: float) -> None:
        """Queue a lease again at `retry_at`, because its revocation was lost."""
        lease.revoking = 0
        if self.is_primary and self._leases.get(lease.id) is lease:
            self._adopt(lease)
            self._expiries.discard(lease.expiry_tick, lease.id)
            lease.expiry_tick = self._expiries.add(retry_at, lease.id)
            self.on_deadline(retry_at)

    @property
    def next_expiry(self) -> float | None:
        """The loop time at which `take_expired` may next find a lease, or None if that is not known."""
        first = self._expiries.first
        return None if first is None or first > self._held_at else first

    @property
    def next_checkpoint(self) -> float | None:
        return self._checkpoint_times.first

    def take_checkpoints(self, limit: int) -> list[LeaseCheckpoint]:
        """Return up to `limit` checkpoints that are due.

        A lease that was just renewed needs none, and is scheduled again one interval later.
        """
        now = self._clock()
        taken: list[LeaseCheckpoint] = []
        for _ in range(SCAN_MAX):
            if len(taken) == limit or (lease_id := self._checkpoint_times.take_due(now)) is None:
                break
            lease = self._leases[lease_id]
            lease.checkpoint_tick = NOT_QUEUED
            remaining = math.ceil(lease.expiry - now)
            if remaining >= lease.ttl_seconds:
                self._schedule_checkpoint(lease)
            elif remaining > 0:
                taken.append(LeaseCheckpoint(ID=lease_id, remaining_TTL=remaining))
        return taken

    # Queries

    def lookup(self, lease_id: int) -> Lease | None:
        return self._leases.get(lease_id)

    def remaining_seconds(self, lease: Lease) -> float:
        """Return the time until expiry: negative after it, and infinite if this member is not primary."""
        expiry = self._expiry(lease)
        remaining = expiry - self._clock()
        return max(remaining, 0.0) if expiry > self._held_at else remaining  # -1 would say that it is gone

    def ids_by_expiry(self) -> Generator[None, None, list[int]]:
        """Return all lease IDs, earliest expiry first. Up to `SLICE_LEASES` leases take a single step."""
        is_long = len(self._leases) > SLICE_LEASES
        runs: list[list[tuple[float, int]]] = []
        for leases in self._in_slices():
            run = [(self._expiry(lease), lease.id) for lease in leases]
            run.sort()
            runs.append(run)
            if is_long:
                yield
        ids: list[int] = []
        merged = heapq.merge(*runs)
        while part := [lease_id for _, lease_id in islice(merged, SLICE_LEASES)]:
            ids += part
            if is_long:
                yield
        return ids

    # Expiry times

    def _expiry(self, lease: Lease) -> float:
        if not self.is_primary:
            return math.inf
        return lease.expiry if lease.epoch == self._epoch else lease.expiry_from(self._refreshed_at)

    def _adopt(self, lease: Lease) -> None:
        """Bring a lease into the current epoch, unless it is there already."""
        if lease.epoch != self._epoch:
            self._live_until(lease, lease.expiry_from(self._refreshed_at))

    def _live_until(self, lease: Lease, expiry: float) -> None:
        lease.expiry = expiry
        if lease.epoch != self._epoch:
            lease.epoch = self._epoch
            lease.expiry_tick = lease.checkpoint_tick = NOT_QUEUED
            self._schedule_checkpoint(lease)
        elif expiry < lease.expiry_tick * TICK_SECONDS:
            self._expiries.discard(lease.expiry_tick, lease.id)
            lease.expiry_tick = NOT_QUEUED
        if lease.expiry_tick == NOT_QUEUED:
            lease.expiry_tick = self._expiries.add(expiry, lease.id)
            self.on_deadline(lease.expiry_tick * TICK_SECONDS)

    def _schedule_checkpoint(self, lease: Lease) -> None:
        """Queue a checkpoint if the lease lives longer than the checkpoint interval."""
        if not self._checkpoints:
            return
        now = self._clock()
        when = now + CHECKPOINT_INTERVAL_SECONDS
        if lease.expiry_from(now) <= when:
            return
        self._checkpoint_times.discard(lease.checkpoint_tick, lease.id)
        lease.checkpoint_tick = self._checkpoint_times.add(when, lease.id)
        self.on_checkpoint(lease.checkpoint_tick * TICK_SECONDS)
