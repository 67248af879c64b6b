"""Claims the jobs of a queue, one after the other. `client.queue_keys` describes the keys.

A worker is a lease. It goes on to another job only after the end of its last one was confirmed. After any
doubt it is revoked, which removes its keys, and makes the server refuse a request of it that arrives late.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from pyetcd.client import txn
from pyetcd.client.aio import runtime
from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.leases import RENEWALS_PER_TTL
from pyetcd.client.aio.persisting import confirm, send
from pyetcd.client.aio.tenure import Tenure
from pyetcd.client.deadlines import CancellableDeadline
from pyetcd.client.log import logger
from pyetcd.client.queue_keys import Entry, QueueKeys, in_line, not_taken_by
from pyetcd.client.results import KeyValue
from pyetcd.net.dialing import Deadline

CLAIM_DELETED = "its claim was deleted"


class Crew:
    """What the workers of one queue object have in common."""

    def __init__(self, connection: Connection, keys: QueueKeys, title: str, ttl: int, attempts: int) -> None:
        self.connection, self.keys, self.title = connection, keys, title
        self.ttl, self.attempts = ttl, attempts
        self.stopped = runtime.Flag()
        self.seeking: set[Worker] = set()
        self.spare: list[Worker] = []  # between two jobs
        self.entries_to_read = 1

    def take_spare(self) -> Worker | None:
        with suppress(IndexError):
            while (worker := self.spare.pop()).lost:
                worker._drop()
            return worker
        return None

    def stop(self) -> None:
        self.stopped.set()
        for worker in self.seeking.copy():
            if worker._reactor is not None and not worker._inherited:
                runtime.call_in(worker._reactor, worker._wake)


class Claimed(NamedTuple):
    entry: Entry
    body: KeyValue
    revision: int
    mark: bytes  # unlike the revision, no claim after a restore can have it too


class _View(NamedTuple):
    revision: int
    unclaimed: list[KeyValue]  # the first entries without a claim
    ahead: list[KeyValue]  # the workers before this one


class Worker(Tenure):
    """A lease that asks for a job, waits for one, and holds its claim."""

    claimed: Claimed  # while it has an `owner`

    def __init__(self, crew: Crew) -> None:
        self._crew, self._keys = crew, crew.keys
        self.on_end: Callable[[], None] = lambda: None
        self.is_ending = False  # its job is removing the claim
        self._is_in_line = False
        super().__init__(crew.connection, crew.ttl, crew.title)

    @property
    def key(self) -> bytes:
        return self.claimed.entry.claim_key

    @property
    def guard(self) -> txn.Condition:
        return txn.value(self.key) == self.claimed.mark

    @property
    def _line_key(self) -> bytes:
        return b"%s%x" % (self._keys.workers, self.id)

    async def seek(self, deadline: Deadline) -> bool:
        """Claim a job, and return False if there is none by `deadline`."""
        asks = True
        while not self._crew.stopped.is_set():
            view = await self._look(asks=asks)
            self.check()
            # A worker that was woken takes the first job, because those ahead of it may have died.
            if jobs := not_taken_by(view.ahead, view.unclaimed) if asks else view.unclaimed:
                if await self._take(self._keys.entry(jobs[0])):
                    return True
                asks = True
            elif not deadline.passed():
                await self._wait(view, deadline)
                asks = not self._is_in_line
            elif view.unclaimed:
                asks = False
            else:
                break
        return False

    def rest(self) -> None:
        """Become a spare worker."""
        self.owner, self.title, self.is_ending = None, self._crew.title, False
        self._crew.spare.append(self)

    async def _look(self, *, asks: bool) -> _View:
        """Read the front of the queue. If it `asks`, go to the end of the workers' line too."""
        crew, keys = self._crew, self._keys
        joins = [txn.put(self._line_key, b"", lease=self)] if asks else []
        claims = txn.get(keys.claims, prefix=True)  # with `keys_only`, Go etcd would omit the leases
        workers = txn.get(keys.workers, prefix=True)
        while True:
            entries = txn.get(keys.entries, prefix=True, limit=crew.entries_to_read)
            look = txn.when().then(*joins, claims, workers, entries)
            result = await send(self._connection, look, self._call_deadline())
            line, first = in_line(result[workers].items), result[entries]
            needed = result[claims].total + len(line) + 1
            crew.entries_to_read = 2 * needed  # more workers may have come by the next look
            if len(first.items) >= needed or not first.more:
                break
            joins = []
        if any(item.lease == self.id for item in result[claims].items):  # our renewals would keep it for ever
            self._lose("a restore has brought back the claim of its earlier job")
        place = next((at for at, item in enumerate(line) if item.key == self._line_key), None)
        self._is_in_line = place is not None
        return _View(result.revision, keys.unclaimed(first.items, result[claims].items), line[:place])

    async def _wait(self, view: _View, deadline: Deadline) -> None:
        """Wait for a job, or behind another worker until that moves. It may have died, so not for long."""
        if view.ahead:
            patience = CancellableDeadline(deadline.cap(self.ttl / RENEWALS_PER_TTL), deadline.passed)
            await self._wait_for(bool, (view.ahead[-1].key, b""), view.revision, patience)
        else:
            await self._wait_for(
                self._keys.frees_a_job, self._keys.claims_and_entries, view.revision, deadline
            )

    async def _take(self, entry: Entry) -> bool:
        """Claim a job, or set it aside if it has had its attempts. Return whether it is ours."""
        is_free = txn.mod_revision(entry.item.key) == entry.item.mod_revision, txn.missing(entry.claim_key)
        if entry.attempts >= self._crew.attempts:
            await self._set_aside(
                entry, txn.when(*is_free), "its last worker has ended, or has lost its claim"
            )
            return False
        mark, claim, body = os.urandom(8).hex().encode(), txn.get(entry.claim_key), txn.get(entry.id_key)
        take = txn.when(*is_free, txn.exists(entry.id_key)).then(
            txn.put(entry.item.key, b"%d" % (entry.attempts + 1)),
            txn.put(entry.claim_key, mark, lease=self),
            txn.delete(self._line_key),
        )
        # Giving up after a lost answer would cost the job an attempt.
        deadline = CancellableDeadline(None, lambda: self.lost)
        result = await confirm(
            self._connection, take.then(claim, body).otherwise(claim, body), deadline, self.title
        )
        claimed, stored = result[claim].first, result[body].first
        if stored is None:
            await self._set_aside(entry, txn.when(*is_free), "its body was deleted")
        if stored is None or claimed is None or claimed.value != mark:
            return False
        self.claimed = Claimed(entry, stored, claimed.create_revision, mark)
        self.title, self.is_handed_out = f"job {entry.id!r} of {self._crew.title}", True
        self.owner = runtime.current_task()
        return True

    async def _set_aside(self, entry: Entry, condition: txn.Txn, reason: str) -> None:
        move = condition.then(txn.delete(entry.item.key), txn.put(entry.failed_key, reason))
        if await send(self._connection, move, self._call_deadline()):
            logger().error("job %r of %s is set aside: %s", entry.id, self._crew.title, reason)

    def _call_deadline(self) -> Deadline:
        return CancellableDeadline(self._connection.config.timeout, self._crew.stopped.is_set)

    def _end(self) -> None:
        super()._end()
        self.on_end()

    async def _renew(self) -> None:
        """Renew the lease and look at the claim, which a restore may have undone. A spare worker ends."""
        with suppress(ValueError):
            self._crew.spare.remove(self)
            self._drop()
            return
        await super()._renew()
        if self.owner is not None and not self._ended.is_set():
            claimed, deadline = self.claimed, Deadline(self._until_renewal())
            is_ours = await self._read(txn.when(self.guard).then(txn.get(self.key)), deadline)
            if not (is_ours or self.is_ending) and self.owner is not None and self.claimed is claimed:
                self._lose(CLAIM_DELETED)
