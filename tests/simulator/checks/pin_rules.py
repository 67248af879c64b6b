"""Asserts that whoever reads a revision holds a pin, whether or not a compaction comes by.

A compaction can only run while a reader pauses, and a reader pauses only as a job. So the store's pins are
noted before each slice of a job, and judged once the job has told its revision. The rules:

* A response that is read after a pause has a pin at its header's revision or before. A job may wait unpinned
  for pages before it has chosen a revision.
* A list that is sent in pieces has a pin at its revision or before, for each piece.
* A hash has a pin that holds back every compaction.

Pins do not name their job, so another reader's pin can hide a missing one for a moment. Range streams,
watches and the autopilot's samples pin nothing by design, and the log waits for a write's conditions.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Any

from pyetcd.member.flow.jobs import JobHandle
from pyetcd.member.member import Member
from pyetcd.server.api.services.reply_in_pieces import ReplyInPieces
from pyetcd.store.mvcc.answer import Answer, Job
from pyetcd.store.mvcc.hash import KeyValueHash
from pyetcd.store.mvcc.revision import whole_main
from pyetcd.store.mvcc.store import Store
from tests.simulator.rare_states import State, enter


def watch_pins(member: Member, fail: Callable[[str], None]) -> None:
    """Check the member's jobs from now on. `fail` takes what it does wrong."""
    start, store = member.jobs.start, member.store

    def start_watched(job: Job[Any], done: Callable[[Any], None], *more: Any, **options: Any) -> JobHandle:
        if options.get("goes_first"):
            return start(job, done, *more, **options)
        owner, listed = getattr(done, "__self__", None), None
        if isinstance(owner, ReplyInPieces):
            listings = [gap.listing for gap in owner._left_out.gaps if hasattr(gap, "listing")]
            listed = min((whole_main(listing.bound) for listing in listings), default=None)
        return start(_WatchedJob(job, store, listed, fail), done, *more, **options)

    member.jobs.start = start_watched


class _WatchedJob:
    """A job, as far as `Jobs` uses one. `listed` is the revision of the list that it sends, if it does."""

    def __init__(self, job: Job[Any], store: Store, listed: int | None, fail: Callable[[str], None]) -> None:
        self._job = job
        self._store = store
        self._listed = listed
        self._fail = fail
        self._has_ended = False
        self._pauses: list[float] = []  # the lowest pin at the end of each
        self._reads: list[tuple[int, float]] = []  # the store's revision and lowest pin before each

    def close(self) -> None:
        enter(State.JOB_CANCELLED, self._reads and not self._has_ended)
        self._job.close()

    def __next__(self) -> None:
        reader = self._store._reader
        pins, cost, revision = reader.pins._counts, reader.cost_bytes, self._store.revision
        pinned = min(pins)[0] if pins else math.inf
        self._pauses.append(pinned)
        result = None
        try:
            next(self._job)
        except StopIteration as stop:
            result, self._has_ended = stop.value, True
            raise
        finally:
            if reader.cost_bytes != cost:
                self._reads.append((revision, pinned))
                if self._listed is not None and pinned > self._listed:
                    self._fail(f"sends a list without a pin on its revision, {self._listed}")
            self._judge(result)

    def _judge(self, result: object) -> None:
        if isinstance(result, Answer):
            for count, (current, pinned) in enumerate(self._reads):
                enter(State.READ_OVERTAKEN, current > result.revision)
                has_chosen = count > 0 or current > result.revision
                if has_chosen and pinned > result.revision:
                    self._fail(f"reads without a pin on its revision, {result.revision}")
        elif isinstance(result, KeyValueHash) and len(self._pauses) > 1:  # a kept hash needs no slice
            compacted = max(result.compact_revision, 0)
            if max(self._pauses) > compacted:
                self._fail(f"hashes without a pin, up to revision {result.revision}")
