"""Feeds committed entries to the replicated state, times them, and answers the clients that wait for them.

`state.py` decides what an entry does, alike on all members. This module does the part that is local:

* It skips entries that the database already contains.
* It gives the error of a refused entry to the client that waits for it, and goes on.
* Any other failure is this member's own: its disk, its memory or a bug. To go on without the entry would make
  the member differ from the others. So it commits nothing more and ends. The next start replays the entry.
* A request beyond this member's quota is applied, because it may fit on other members. It raises the alarm.
* A request that is applied never gets an error that says it was refused.
* Flow control knows only the size of entries. So after one that copies values, a full write buffer is
  committed before the next entry follows.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from itertools import islice
from typing import Any, Final

from google.protobuf.message import DecodeError

from pyetcd._native import FAILURES
from pyetcd.base import logs
from pyetcd.base.logs import duration
from pyetcd.member.applying import old_entries
from pyetcd.member.applying.inquiries import Inquiries
from pyetcd.member.applying.outcomes import Outcomes
from pyetcd.member.applying.quota import Quota
from pyetcd.member.applying.state import (
    TXN,
    Effect,
    NoRequest,
    Outcome,
    ReplicatedState,
    decode,
)
from pyetcd.member.flow.background import Background
from pyetcd.member.flow.jobs import Jobs
from pyetcd.member.requests import LoggedRequest, Waiter, Waiters
from pyetcd.member.telemetry.request_times import RequestTimes, shown_proposal
from pyetcd.member.telemetry.slow_requests import SLOW_SECONDS, response_revision
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.raft import Entry, Snapshot
from pyetcd.store.mvcc.answer import Answer, Applied, Unfinished
from pyetcd.store.mvcc.checks import copies_values
from pyetcd.store.storage.backend import BackendFailed

REFUSED: Final = (EtcdError, NoRequest)  # on every member alike
AHEAD_ENTRIES: Final = 64  # with AHEAD_BYTES, the most whose records are paged in together
AHEAD_BYTES: Final = 1 << 20

_log = logs.get("member")


class Running:
    """An entry that is being applied, since the loop time `begun`."""

    __slots__ = ("begun", "command", "index", "waiter")

    def __init__(self, index: int, command: LoggedRequest, waiter: Waiter[Any] | None, begun: float) -> None:
        self.index = index
        self.command = command
        self.waiter = waiter
        self.begun = begun


class Applier:
    """Calls `resume`, which the member sets, when an entry that took several turns is done.

    `takes_outdated`, which it sets too, may take over the waiter of an entry with an old auth revision.
    """

    def __init__(
        self,
        state: ReplicatedState,
        waiters: Waiters,
        inquiries: Inquiries,
        quota: Quota,
        jobs: Jobs,
        background: Background,
        times: RequestTimes,
        on_effect: Callable[[Effect], None],
        on_failure: Callable[[BaseException], None],
    ) -> None:
        self.resume: Callable[[], None] = lambda: None
        self.outcomes: Outcomes | None = None  # only an archive needs them
        self.takes_outdated: Callable[[Waiter[Any] | None], bool] = lambda waiter: False
        self._state = state
        self._waiters = waiters
        self._inquiries = inquiries
        self._quota = quota
        self._jobs = jobs
        self._background = background
        self._times = times
        self._on_effect = on_effect
        self._on_failure = on_failure
        self._clock = times.clock
        self._slow_requests = times.slow_requests
        self._index = 0  # of the current entry
        self._unfinished: Running | None = None  # the entry that takes several turns

    def apply(self, entry: Entry) -> bool:
        """Apply the next entry. Return False if it takes more turns; `resume` follows then."""
        if entry.index <= self._state.position.index:
            return True
        self._index = entry.index
        if entry.type or not entry.data:
            return self._apply_without_request(entry)
        waiter = self._waiters.take(entry.data)
        if waiter is not None:
            if waiter.data == entry.data:
                return self._run(entry, waiter, waiter)
            # Request IDs repeat if the clock was set back before this start. The waiter's outcome is unknown.
            waiter.done(waiter.token, None, errors.TIMEOUT())
        try:
            command = decode(entry.data)
        except (DecodeError, EtcdError, NoRequest) as error:
            old_entries.tell(entry.index, entry.data, error)
            return self._apply_without_request(entry)
        except FAILURES as error:
            return self._end(None, error)
        return self._run(entry, command, None)

    def look_ahead(self, later: Iterable[Entry | Snapshot]) -> None:
        """Start paging in the records that the next entries need. Otherwise each would wait for the disk in
        its turn, and a slow disk would limit the rate of writes."""
        if self._state.backend.paging is None:
            return
        size = 0
        for entry in islice(later, AHEAD_ENTRIES):
            if isinstance(entry, Snapshot) or size >= AHEAD_BYTES:
                return
            size += len(entry.data)
            if not entry.type:
                with suppress(*FAILURES):  # applying the entry meets the failure again, and deals with it
                    self._state.store.waits_for(decode(entry.data).request)

    def _apply(self, entry: Entry, command: LoggedRequest | None) -> Outcome:
        if self.outcomes is None:
            return self._state.apply(entry, command)
        return self.outcomes.apply(entry, command)

    def _apply_without_request(self, entry: Entry) -> bool:
        try:
            self._react(self._apply(entry, None))
        except FAILURES as error:
            return self._end(None, error)
        return True

    def stop(self) -> None:
        """Fail the waiter of the unfinished entry, because the member stops before that entry ends."""
        running, self._unfinished = self._unfinished, None
        if running is not None and running.waiter is not None:
            running.waiter.done(running.waiter.token, None, errors.STOPPED())

    def _run(self, entry: Entry, command: LoggedRequest, waiter: Waiter[Any] | None) -> bool:
        running = Running(entry.index, command, waiter, self._clock())
        if command.kind == TXN and self._inquiries.counts:
            self._inquiries.applied(command.request)
        try:
            fits = self._quota.fits(command.request)
            result = self._react(self._apply(entry, command))
            if not fits:
                self._quota.on_exceeded()
        except REFUSED as error:
            if isinstance(error, errors.AUTH_OLD_REVISION) and self.takes_outdated(waiter):
                running.waiter = None
            self._failed(running, error)
            return True
        except FAILURES as error:
            return self._end(waiter, error)
        return self._answer(running, result) and not self._waits_for_commit(command)

    def _waits_for_commit(self, applied: LoggedRequest) -> bool:
        """Return whether the next entry must wait for a commit. If so, `resume` follows."""
        if not self._state.backend.full or not copies_values(applied.request):
            return False
        self._background.spawn(self._resume_after_commit())
        return True

    async def _resume_after_commit(self) -> None:
        try:
            await self._state.backend.commit()
        except BackendFailed:  # the backend has ended the member
            return
        self.resume()

    def _react(self, outcome: Outcome) -> Applied:
        """Hand an effect to the member, and return what to answer."""
        if isinstance(outcome, Effect):
            self._on_effect(outcome)
            return Answer(self._state.store.revision, ())
        return outcome

    def _answer(self, running: Running, result: Applied) -> bool:
        """Answer, or start a job for the rest of the work. Return whether the next entry may follow."""
        if isinstance(result, Unfinished):
            self._unfinished = running
            self._state.is_unfinished = True
            self._state.backend.pause_commits()
            self._jobs.start(
                result.steps,
                lambda outcome: self._finished(running, outcome),
                lambda error: self._finished(running, error),
                goes_first=True,
            )
            return False
        if isinstance(result, Answer):
            self._done(running, result, None)
        elif running.waiter is None:
            result.close()
            self._done(running, None, None)
        else:
            self._jobs.start(
                result,
                lambda answer: self._done(running, answer, None),
                lambda error: self._lost_answer(running, error),
                call=running.waiter.call,
                meta=running.waiter.meta,
            )
        return True

    def _lost_answer(self, running: Running, error: Exception) -> None:
        """Tell the client of an applied entry that the outcome is unknown, because its answer has failed."""
        if not isinstance(error, errors.CANCELED):
            _log.error("failed to answer an applied request", {"index": running.index, "error": error})
            cause, error = error, errors.TIMEOUT()
            error.__cause__ = cause  # the client port reports it if it is damage
        self._done(running, None, error)

    def _finished(self, running: Running, outcome: Applied | Exception) -> None:
        self._unfinished = None
        if isinstance(outcome, Exception) and not isinstance(outcome, REFUSED):
            self._end(running.waiter, outcome)
            return
        self._state.is_unfinished = False
        self._state.backend.resume_commits()
        try:
            if isinstance(outcome, REFUSED):
                self._failed(running, outcome)
            else:
                self._answer(running, outcome)
        finally:  # even if answering fails
            if not self._waits_for_commit(running.command):
                self.resume()

    def _done(self, running: Running, answer: Answer | None, error: Exception | None) -> None:
        """Record the times of an applied entry and answer its waiter."""
        command, waiter, now = running.command, running.waiter, self._clock()
        kind, index, took = command.kind, running.index, now - running.begun
        self._times.applied(kind, error is None or isinstance(error, errors.COMPACTED)).later.append(took)
        if took > self._times.warn_seconds:
            spent = self._slow_requests.phases.of(index, waiter.since if waiter is not None else 0.0, now)
            self._times.slow_apply(took, kind, command.request, command.data, answer, error, spent)
        if waiter is not None:
            self._times.answered(kind, True).later.append(now - waiter.since)
            waiter.done(waiter.token, answer, error)
            if now - waiter.since > SLOW_SECONDS:
                revision = response_revision(answer)
                self._slow_requests.wrote(
                    kind, command.request, index, waiter.since, running.begun, now, revision
                )

    def _failed(self, running: Running, error: EtcdError | NoRequest) -> None:
        took = self._clock() - running.begun
        self._done(running, None, error)
        command, index = running.command, running.index
        if isinstance(error, errors.COMPACTED):
            pass  # etcd does not log this as a failure
        elif isinstance(error, EtcdError):
            fields = {
                "index": index,
                "took": duration(took),
                "request": shown_proposal(command.kind, command.request, command.data),
                "response": "",
                "error": error,
            }
            _log.warn("failed to apply request", fields)
        else:
            old_entries.tell_skipped(index, error)

    def _end(self, waiter: Waiter[Any] | None, error: Exception) -> bool:
        """End the member. Return False, because no further entry may be applied."""
        self._state.backend.pause_commits()  # half an entry must never reach the disk
        _log.error("failed to apply a log entry; stopping", {"index": self._index, "error": error})
        if waiter is not None:
            waiter.done(waiter.token, None, errors.STOPPED())  # the next start decides the outcome
        self._on_failure(error)
        return False
