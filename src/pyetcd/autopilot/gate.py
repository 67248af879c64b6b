"""Refuses writes before they are proposed: near the quota, and beyond a `--prefix-quota`.

A refusal raises no alarm and never reaches the log, so members cannot differ by it. Each member judges only
its own clients. It refuses only puts, so deletions, leases and compactions always pass.
"""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import Callable, Coroutine, Iterator
from dataclasses import dataclass

from pyetcd.autopilot import decisions
from pyetcd.autopilot.decisions import Sample, Write
from pyetcd.autopilot.logbook import Action, Logbook
from pyetcd.config.checks import prefix_quotas
from pyetcd.logs import quote
from pyetcd.logs.gotext import decimal_size
from pyetcd.member.client_requests.quota import put_cost
from pyetcd.member.member import Member
from pyetcd.mvcc.answer import Job
from pyetcd.mvcc.store import Store
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.plain_put import PlainPut, PlainPuts, PlainUpdate, Request
from pyetcd.proto.rpc_pb2 import PutRequest, TxnRequest
from pyetcd.proto.splice import view

LOOK_SECONDS = 0.1
REST_FACTOR = 10  # reading keys takes at most a tenth of the time
MEASURE_SECONDS = 60.0  # at the latest, because a snapshot changes the keys without any put
SURVEYING_LEVEL = 0.5
SURVEY_STEP = 0.01  # of the quota: the change that makes a new survey worthwhile
ROOMY_BYTES = 256 << 20  # so much cannot be written between two commits
FREE_PAGES_SHARE = 0.1  # of the quota; more free pages count as used, because the quota bounds the file
SAMPLES = 2048
RECORD_OVERHEAD_BYTES = 40  # in a page
STEP_KEYS = 32  # their values may be large

Put = PutRequest | PlainPut


@dataclass(slots=True)
class _Bound:
    """A `--prefix-quota`. `admitted_bytes` is the growth that has passed here since the measurement began."""

    prefix: bytes
    limit_bytes: int
    measured_bytes: int = 0
    admitted_bytes: int = 0

    def forbids(self, growth: int) -> bool:
        return self.measured_bytes + self.admitted_bytes + growth > self.limit_bytes


class Gate:
    """Judges the writes of one member's clients. `admit` needs the `chores` to run."""

    def __init__(
        self, member: Member, logbook: Logbook, clock: Callable[[], float], chance: random.Random
    ) -> None:
        self._member = member
        self._store = member.store
        self._backend = member.backend
        self._logbook = logbook
        self._clock = clock
        self._chance = chance
        self._quota_bytes = (member.config.autopilot and member.config.quota_limit_bytes) or 0
        self._bounds = [_Bound(*each) for each in prefix_quotas(member.config).items()]
        self._suspect: bytes | None = None  # by the latest survey
        self._look = 0  # the number of the present span of LOOK_SECONDS
        self._recent_bytes = [0, 0]  # admitted in the last span and in this one, and perhaps not committed
        self._second = 0
        self._written: Counter[bytes] = Counter()  # by key, in that second

    def chores(self) -> Iterator[Coroutine[None, None, None]]:
        yield from map(self._measure_for_ever, self._bounds)
        if self._quota_bytes:
            yield self._survey_for_ever()

    def admit(self, request: Request) -> None:
        """Raise NO_SPACE or TOO_MANY_REQUESTS unless the request may be proposed."""
        quota = self._quota_bytes
        is_near = quota > 0 and self._backend.size_bytes > min(quota - ROOMY_BYTES, quota * SURVEYING_LEVEL)
        if not (is_near or self._bounds) or not (puts := list(_puts(request))):
            return
        growths = [(bound, self._growth_within(bound, puts)) for bound in self._bounds]
        if is_near:
            self._check_room(puts)
        for bound, growth in growths:
            bound.admitted_bytes += growth

    def _write(self, put: Put) -> Write:
        store, size = self._store, len(put.key) + len(put.value)
        if store.waits_for(put):  # the key exists, but its size is on the disk
            return Write(put.key, 0, False, bool(put.lease))
        record = store.record_at(put.key, store.revision)
        growth = size if record is None else max(size - _size(record), 0)
        return Write(put.key, growth, record is None, bool(put.lease))

    # Bounds by hand

    def _growth_within(self, bound: _Bound, puts: list[Put]) -> int:
        # Both branches of a transaction may put the same key.
        writes = sorted(self._write(put) for put in puts if put.key.startswith(bound.prefix))
        growth = sum({write.key: write.growth_bytes for write in writes}.values())
        if growth and bound.forbids(growth):
            self._logbook.refusals.note("prefix-quota", _shown(bound.prefix), lambda: bound.forbids(growth))
            self._logbook.note_lasting(
                Action.REFUSE,
                f"refusing growth under the prefix {_shown(bound.prefix)}, because it would exceed its "
                f"--prefix-quota of {decimal_size(bound.limit_bytes)}",
            )
            raise errors.NO_SPACE
        return growth

    async def _measure_for_ever(self, bound: _Bound) -> None:
        store = self._store
        while True:
            began, admitted = self._clock(), bound.admitted_bytes
            revision, put_bytes = store.revision, store.counts.put_bytes
            try:
                bound.measured_bytes = await self._member.jobs.run(_measure(store, bound.prefix))
                bound.admitted_bytes -= admitted
            except EtcdError:  # a snapshot has replaced the database
                began -= MEASURE_SECONDS
            else:
                await asyncio.sleep(REST_FACTOR * (self._clock() - began))
            await asyncio.sleep(LOOK_SECONDS)
            while self._clock() < began + MEASURE_SECONDS:
                grown = max(store.counts.put_bytes - put_bytes, bound.admitted_bytes)
                is_stale = store.revision != revision or bound.admitted_bytes
                if is_stale and bound.measured_bytes + grown > decisions.CROWDED_LEVEL * bound.limit_bytes:
                    break
                await asyncio.sleep(LOOK_SECONDS)

    # Near the quota

    def _check_room(self, puts: list[Put]) -> None:
        level = self._level()
        if level >= decisions.CROWDED_LEVEL:
            # Unless the data itself takes the space, a defragmentation gets until FULL_LEVEL to make room.
            is_packed = self._backend.packed_bytes >= decisions.CROWDED_LEVEL * self._quota_bytes
            is_blamed = is_packed or level >= decisions.FULL_LEVEL
            fillers = [self._suspect] if self._suspect and is_blamed else []
            for put in puts:
                prefix = decisions.refused_prefix(self._write(put), level, fillers)
                if prefix is not None:
                    self._refuse(prefix, is_packed)
                if decisions.is_throttled(level, self._written[put.key]):
                    sentence = "throttling keys that are rewritten faster than their history is compacted"
                    self._logbook.note_lasting(Action.THROTTLE, sentence)
                    self._logbook.refusals.note("history", "", self._is_crowded)
                    raise errors.TOO_MANY_REQUESTS
            for put in puts:
                self._written[put.key] += put_cost(put)
        self._recent_bytes[1] += sum(map(put_cost, puts))

    def _is_crowded(self) -> bool:
        return self._level() >= decisions.CROWDED_LEVEL

    def _level(self) -> float:
        now, backend = self._clock(), self._backend
        if (look := int(now / LOOK_SECONDS)) != self._look:
            self._recent_bytes = [self._recent_bytes[1] if look == self._look + 1 else 0, 0]
            self._look = look
        if int(now) != self._second:
            self._second, self._written = int(now), Counter()
        used = max(backend.size_in_use_bytes, backend.size_bytes - FREE_PAGES_SHARE * self._quota_bytes)
        return (used + sum(self._recent_bytes)) / self._quota_bytes

    def _refuse(self, prefix: bytes, is_packed: bool) -> None:
        why = "nearly all growth, because the database is nearly full"
        if prefix:
            why = f"growth under the prefix {_shown(prefix)}, because it is filling the database"
        cure = "delete keys, or raise --quota-backend-bytes" if is_packed else "defragmenting may make room"
        self._logbook.note_lasting(Action.REFUSE, f"refusing {why}; {cure}")
        self._logbook.refusals.note("space", _shown(prefix) if prefix else "", self._is_crowded)
        raise errors.NO_SPACE

    async def _survey_for_ever(self) -> None:
        quota, surveyed = self._quota_bytes, 0
        while True:
            await asyncio.sleep(LOOK_SECONDS)
            used, began = self._backend.size_in_use_bytes, self._clock()
            if used < SURVEYING_LEVEL * quota:
                self._suspect, surveyed = None, 0
            elif abs(used - surveyed) >= SURVEY_STEP * quota:
                try:
                    samples = await self._member.jobs.run(_sample(self._store, self._chance))
                except EtcdError:  # a snapshot has replaced the database
                    continue
                self._suspect, surveyed = decisions.filler(samples, used), used
                await asyncio.sleep(min(REST_FACTOR * (self._clock() - began), 1.0))


def _puts(request: Request) -> Iterator[Put]:
    if isinstance(request, PlainPut | PutRequest):
        yield request
    elif isinstance(request, PlainUpdate):
        yield request.put
    elif isinstance(request, PlainPuts):
        yield from request.puts
    elif isinstance(request, TxnRequest):
        for operation in (*request.success, *request.failure):
            if kind := operation.WhichOneof("request"):
                yield from _puts(getattr(operation, kind))


def _measure(store: Store, prefix: bytes) -> Job[int]:
    """Add up the live keys and values under a prefix."""
    total, start = 0, prefix
    while keys := [key for key in store.keys_from(start, STEP_KEYS) if key.startswith(prefix)]:
        total += sum(map(_size, (yield from store.latest_records(keys))))
        start = keys[-1] + b"\0"
        yield
    return total


def _sample(store: Store, chance: random.Random) -> Job[list[Sample]]:
    """Draw one key from each of at most SAMPLES runs of live keys."""
    samples, start, run = [], b"", store.key_count // SAMPLES + 1
    while keys := store.keys_from(start, run):
        key, start = chance.choice(keys), keys[-1] + b"\0"
        for record in (yield from store.latest_records([key])):
            size = len(keys) * (len(record) + RECORD_OVERHEAD_BYTES)
            samples.append(Sample(key, size, view(record).create_revision))
        if len(samples) % STEP_KEYS == 0:
            yield
    return samples


def _size(record: bytes) -> int:
    found = view(record)
    return found.key_end - found.key_start + found.value_end - found.value_start


def _shown(prefix: bytes) -> str:
    return quote(prefix.decode("utf-8", "backslashreplace"))
