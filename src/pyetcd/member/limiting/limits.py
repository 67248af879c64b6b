"""Keeps a meter for each limit of a prefix or a user, as the stored limits come, change and go."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from pyetcd.base import logs
from pyetcd.config.checks import prefix_quotas
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.flow.jobs import JobHandle, Jobs
from pyetcd.member.limiting.meters import Meter, PrefixQuota, Rate
from pyetcd.member.limiting.stored import StoredLimits
from pyetcd.member.limiting.write_limits import WriteLimits
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.limits import Kind, Limit
from pyetcd.store.mvcc.answer import Job
from pyetcd.store.mvcc.store import Store

LOOK_SECONDS: Final = 0.5  # between two looks at the keys; a change must hold within two seconds
SAMPLE_SECONDS: Final = 5.0  # over which the use of a rate is averaged
REPEAT_SECONDS: Final = 60.0  # between two log lines about one exceeded limit

_log = logs.get("member")


class Limits:
    """The limits of one member. `writes` enforces those of prefixes, and the client port those in `users`."""

    def __init__(
        self, config: ServerConfig, store: Store, writes: WriteLimits, jobs: Jobs, clock: Callable[[], float]
    ) -> None:
        self.writes = writes
        self.users: dict[str, Rate] = {}  # by name; always the same object
        self.stored = StoredLimits(store)
        self._store = store
        self._jobs = jobs
        self._clock = clock
        self._of_flags = [
            PrefixQuota(Limit(Kind.LIVE_BYTES, prefix, size), is_stored=False)
            for prefix, size in prefix_quotas(config).items()
        ]
        self._of_keys: dict[bytes, Meter] = {}
        self._measuring: dict[PrefixQuota, JobHandle] = {}  # the latest job of each, which may have ended
        self._told: dict[Meter, tuple[int, float]] = {}  # `exceeded` at its last log line, and the time
        self._formerly_exceeded: Counter[tuple[Kind, bool]] = Counter()
        self._enforce()

    @property
    def meters(self) -> list[Meter]:
        return [*self._of_flags, *self._of_keys.values()]

    def exceeded(self) -> Counter[tuple[Kind, bool]]:
        """Count the requests that have exceeded a stored limit, by its kind and its `count_only`."""
        counts = self._formerly_exceeded.copy()
        for meter in self._of_keys.values():
            counts[meter.limit.kind, meter.limit.count_only] += meter.exceeded
        return counts

    async def follow(self) -> None:
        """Follow the keys and sample the rates, for ever."""
        self.measure_anew()
        sampled_at = self._clock()
        while True:
            if self.stored.have_changed():
                with suppress(EtcdError):  # a snapshot has replaced the database
                    await self._jobs.run(self.stored.read(), goes_first=True)
                    self._adopt(self.stored.valid)
            if (now := self._clock()) >= sampled_at + SAMPLE_SECONDS:
                self._sample(now, now - sampled_at)
                sampled_at = now
            await asyncio.sleep(LOOK_SECONDS)

    def measure_anew(self) -> None:
        """Measure all prefixes, because the keys were loaded without any put."""
        for meter in self.meters:
            if isinstance(meter, PrefixQuota):
                self._forget(meter)
                self._measure(meter)

    def _adopt(self, limits: dict[bytes, Limit]) -> None:
        lifted = [self._of_keys.pop(key) for key in list(self._of_keys) if key not in limits]
        for meter in lifted:
            self._end_counts(meter)
            if isinstance(meter, PrefixQuota):
                self._forget(meter)
        for key, limit in limits.items():
            known = self._of_keys.get(key)
            if known is None and limit.kind is Kind.LIVE_BYTES:
                quota = self._of_keys[key] = PrefixQuota(limit, is_stored=True)
                self._measure(quota)
            elif known is None:
                self._of_keys[key] = Rate(limit, is_stored=True)
            elif known.limit != limit:
                if known.limit.count_only != limit.count_only:
                    self._end_counts(known)
                known.change(limit)
        self._enforce()
        _log.info("the stored limits have changed", {"limits": len(limits), "ignored": self.stored.ignored})

    def _enforce(self) -> None:
        self.users.clear()
        of_prefixes = []
        for meter in self.meters:
            if isinstance(meter, Rate) and meter.limit.kind is Kind.REQUEST_RATE:
                self.users[meter.limit.subject.decode()] = meter
            else:
                of_prefixes.append(meter)
        self.writes.enforce(of_prefixes)

    def _end_counts(self, meter: Meter) -> None:
        """Move a meter's count into the totals, because its series ends."""
        self._formerly_exceeded[meter.limit.kind, meter.limit.count_only] += meter.exceeded
        meter.exceeded = 0
        self._told.pop(meter, None)

    def _measure(self, quota: PrefixQuota) -> None:
        """Give each prefix a job of its own, so that a small one does not wait for a large one."""
        self.writes.measuring.add(quota)
        self._measuring[quota] = self._start(self._measured(quota))

    def _measured(self, quota: PrefixQuota) -> Job[None]:
        try:
            yield from quota.measure(self._store)
        finally:
            self.writes.measuring.discard(quota)

    def _forget(self, quota: PrefixQuota) -> None:
        if quota in self._measuring:
            self._measuring.pop(quota).cancel()
        self.writes.measuring.discard(quota)
        self._start(quota.forget())

    def _start(self, job: Job[None]) -> JobHandle:
        return self._jobs.start(job, lambda result: None, _log_failure)

    def _sample(self, now: float, seconds: float) -> None:
        for meter in self._of_keys.values():
            if isinstance(meter, Rate):
                meter.sample(seconds)
            told, told_at = self._told.get(meter, (0, now - 2 * REPEAT_SECONDS))
            if meter.exceeded > told and now >= told_at + REPEAT_SECONDS:
                self._told[meter] = meter.exceeded, now
                limit = meter.limit
                fields = {"kind": limit.kind.value, "subject": meter.subject, "max": limit.maximum}
                counts = {"requests": meter.exceeded - told, "count-only": limit.count_only}
                _log.warn("requests have exceeded a limit", {**fields, **counts})


def _log_failure(error: Exception) -> None:
    if not isinstance(error, EtcdError):  # else a snapshot has come, after which all is measured anew
        _log.error("failed to measure a prefix; its quota counts too little", {"error": repr(error)})
