"""Refuses writes before they are proposed, near the quota. It also records what a `--prefix-quota` refuses.

A refusal raises no alarm and never reaches the log, so members cannot differ by it. Each member judges only
its own clients. It refuses only puts, so deletions, leases and compactions always pass.
"""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import Callable, Coroutine, Iterator

from pyetcd.base.gotext import decimal_size
from pyetcd.base.logs import quote
from pyetcd.member.applying.quota import put_cost
from pyetcd.member.limiting.meters import PrefixQuota, key_and_value_bytes
from pyetcd.member.limiting.write_limits import puts_of
from pyetcd.member.member import Member
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.plain_put import PlainPut, Request
from pyetcd.proto.rpc_pb2 import PutRequest, RangeRequest
from pyetcd.proto.splice import view
from pyetcd.server.autopilot import decisions
from pyetcd.server.autopilot.decisions import Sample, Write
from pyetcd.server.autopilot.logbook import Action, Logbook
from pyetcd.store.mvcc.answer import Job
from pyetcd.store.mvcc.store import Store

POLL_SECONDS = 0.1
REST_FACTOR = 10  # reading keys takes at most a tenth of the time
STEP_KEYS = 32  # their values may be large
SURVEYING_LEVEL = 0.5
SURVEY_STEP = 0.01  # of the quota: the change that makes a new survey worthwhile
ROOMY_BYTES = 256 << 20  # so much cannot be written between two commits
FREE_PAGES_SHARE = 0.1  # of the quota; more free pages count as used, because the quota bounds the file
SAMPLES = 2048
RECORD_OVERHEAD_BYTES = 40  # in a page

Put = PutRequest | PlainPut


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
        self._random = chance
        self._quota_bytes = 0  # then it refuses nothing
        if member.config.autopilot:
            self._quota_bytes = member.config.quota_limit_bytes or 0
        self._filling_prefix: bytes | None = None  # by the latest survey
        self._live_bytes = 0  # likewise
        # Writes that were admitted in the last two periods of POLL_SECONDS may not be committed yet.
        self._period = 0
        self._period_bytes = 0
        self._previous_period_bytes = 0
        self._second = 0
        self._written: Counter[bytes] = Counter()  # by key, in that second

    def connect(self) -> None:
        """Have the member report what a `--prefix-quota` refuses."""
        self._member.limits.writes.on_full = self._note_full

    def chores(self) -> Iterator[Coroutine[None, None, None]]:
        """Yield the background task that samples the keys."""
        if self._quota_bytes:
            yield self._survey_for_ever()

    def admit(self, request: Request) -> None:
        """Raise NO_SPACE or TOO_MANY_REQUESTS unless the request may be proposed."""
        quota = self._quota_bytes
        is_near = quota > 0 and self._backend.size_bytes > min(quota - ROOMY_BYTES, quota * SURVEYING_LEVEL)
        if is_near and (puts := puts_of(request)):
            self._check_space(puts)

    def _describe_put(self, put: Put) -> Write:
        """Work out how much a put would add to the live data."""
        store = self._store
        size = len(put.key) + len(put.value)
        if store.waits_for(RangeRequest(key=put.key)):  # the key exists, but its size is on the disk
            return Write(key=put.key, growth_bytes=0, is_new=False, is_leased=bool(put.lease))
        record = store.record_at(put.key, store.revision)
        if record is None:
            growth = size
        else:
            growth = max(size - key_and_value_bytes(record), 0)
        return Write(key=put.key, growth_bytes=growth, is_new=record is None, is_leased=bool(put.lease))

    def _note_full(self, quota: PrefixQuota, growth: int) -> None:
        label = _quoted(quota.limit.subject)
        self._logbook.refusals.note("prefix-quota", label, lambda: quota.forbids(growth))
        self._logbook.note_lasting(
            Action.REFUSE,
            f"refusing growth under the prefix {label}, because it would exceed its "
            f"--prefix-quota of {decimal_size(quota.limit.maximum)}",
        )

    # Near the quota

    def _check_space(self, puts: list[Put]) -> None:
        """Raise EtcdError if the database is too full for these puts. Otherwise count them as admitted."""
        level = self._level()
        if level >= decisions.CROWDED_LEVEL:
            self._check_while_crowded(puts, level)
            for put in puts:
                self._written[put.key] += put_cost(put)
        self._period_bytes += sum(map(put_cost, puts))

    def _check_while_crowded(self, puts: list[Put], level: float) -> None:
        """Raise NO_SPACE for forbidden growth, and TOO_MANY_REQUESTS for a key that is rewritten too fast."""
        # Unless the data itself takes the space, a defragmentation gets until FULL_LEVEL to make room.
        is_packed = self._backend.packed_bytes >= decisions.CROWDED_LEVEL * self._quota_bytes
        fillers = []
        if self._filling_prefix and (is_packed or level >= decisions.FULL_LEVEL):
            fillers.append(self._filling_prefix)
        # Nothing is compacted for a replica, so no deletion would end a refusal that its history has caused.
        may_refuse = not self._member.is_learner or self._live_bytes >= SURVEYING_LEVEL * self._quota_bytes
        for put in puts:
            prefix = decisions.refused_prefix(self._describe_put(put), level, fillers) if may_refuse else None
            if prefix is not None:
                self._refuse(prefix, is_packed)
            if decisions.is_throttled(level, self._written[put.key]):
                sentence = "throttling keys that are rewritten faster than their history is compacted"
                self._logbook.note_lasting(Action.THROTTLE, sentence)
                self._logbook.refusals.note("history", "", self._is_crowded)
                raise errors.TOO_MANY_REQUESTS

    def _is_crowded(self) -> bool:
        return self._level() >= decisions.CROWDED_LEVEL

    def _level(self) -> float:
        """Return the share of the quota that is used, with the writes that may not be committed yet."""
        self._expire_counts()
        backend = self._backend
        used = max(backend.size_in_use_bytes, backend.size_bytes - FREE_PAGES_SHARE * self._quota_bytes)
        if backend.database.giving_way:  # a snapshot gives up its pages before the quota is reached
            used -= backend.pinned_size_bytes
        recent = self._previous_period_bytes + self._period_bytes
        return (used + recent) / self._quota_bytes

    def _expire_counts(self) -> None:
        """Reset the counts of admitted bytes whose period or second is over."""
        now = self._clock()
        period = int(now / POLL_SECONDS)
        if period != self._period:
            if period == self._period + 1:
                self._previous_period_bytes = self._period_bytes
            else:
                self._previous_period_bytes = 0
            self._period_bytes = 0
            self._period = period
        if int(now) != self._second:
            self._second = int(now)
            self._written = Counter()

    def _refuse(self, prefix: bytes, is_packed: bool) -> None:
        """Record that growth under a prefix is refused, and raise NO_SPACE. The empty one means all keys."""
        if prefix:
            label = _quoted(prefix)
            why = f"growth under the prefix {label}, because it is filling the database"
        else:
            label = ""
            why = "nearly all growth, because the database is nearly full"
        if is_packed:
            cure = "delete keys, or raise --quota-backend-bytes"
        else:
            cure = "defragmenting may make room"
        self._logbook.note_lasting(Action.REFUSE, f"refusing {why}; {cure}")
        self._logbook.refusals.note("space", label, self._is_crowded)
        raise errors.NO_SPACE

    async def _survey_for_ever(self) -> None:
        """Sample the keys whenever a large database has changed in size, to find a prefix that fills it.

        A crowded replica samples them after any change, because a deletion may not change its size.
        """
        quota = self._quota_bytes
        surveyed = surveyed_revision = 0
        while True:
            await asyncio.sleep(POLL_SECONDS)
            used = self._backend.size_in_use_bytes
            began = self._clock()
            is_due = (
                self._member.is_learner and self._store.revision != surveyed_revision and self._is_crowded()
            )
            if used < SURVEYING_LEVEL * quota:
                self._filling_prefix = None
                self._live_bytes = surveyed = 0
            elif is_due or abs(used - surveyed) >= SURVEY_STEP * quota:
                surveyed_revision = self._store.revision
                try:
                    samples = await self._member.jobs.run(_sample(self._store, self._random))
                except EtcdError:  # a snapshot has replaced the database
                    continue
                self._filling_prefix = decisions.filler(samples, used)
                self._live_bytes = sum(sample.size_bytes for sample in samples)
                surveyed = used
                await asyncio.sleep(min(REST_FACTOR * (self._clock() - began), 1.0))


def _sample(store: Store, chance: random.Random) -> Job[list[Sample]]:
    """Draw one key from each of at most SAMPLES runs of live keys."""
    samples = []
    start = b""
    run = store.key_count // SAMPLES + 1
    while keys := store.keys_from(start, run):
        key = chance.choice(keys)
        start = keys[-1] + b"\0"
        records = yield from store.latest_records([key])
        for record in records:
            size = len(keys) * (len(record) + RECORD_OVERHEAD_BYTES)
            samples.append(Sample(key, size, view(record).create_revision))
        if len(samples) % STEP_KEYS == 0:
            yield
    return samples


def _quoted(prefix: bytes) -> str:
    return quote(prefix.decode("utf-8", "backslashreplace"))
