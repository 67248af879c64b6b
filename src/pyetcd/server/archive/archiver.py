"""Continues the archive from a running member, in one round per interval.

Safety does not depend on who leads, or on clocks:

* Only applied entries are archived, and they are the same on all members.
* Segments are numbered, and the store gives each number to one writer. The loser reads the winner's segment.
* A member joins a timeline if its own log has the entry at the tip (see `Backlog.fingerprint`). It leaves a
  timeline whose tip contradicts its log. So a restored cluster starts a new one, whatever its ID.
* A member whose log begins after a tip, as after a snapshot, goes by the incarnation that began the timeline.
* A base is completed only after the timeline's log has reached it.
* A segment claims that nothing else happened up to some time only after a linearizable read.
* A batch is stored with no better times than this member can prove (see `backlog`).
* A member begins no timeline in an archive whose other timelines have another key.
* The writer keeps reading the newest base and the segments after it. If they do not lead to the tip, its next
  segment names no base. That makes every member report it, and calls for a new base.

The choice of the writer merely avoids duplicate work. The preferred member takes over at once. Any other does
when the tip has stood still for a while, for example under a leader that does not archive. A member that
would leave a gap, or has restarted since the tip, waits longest: another may still have the entries and
their times.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from pyetcd._native import FAILURES
from pyetcd.base import logs
from pyetcd.base.metrics import Registry
from pyetcd.member.bootstrap.opening import Opened
from pyetcd.member.client_requests.reads import ROUTINE
from pyetcd.member.member import Member
from pyetcd.member.upkeep.running_compaction import RunningCompaction
from pyetcd.proto.errors import EtcdError
from pyetcd.server.archive.backlog import SEGMENT_BYTES, SKEW_MS, Backlog, ProvingRecorder
from pyetcd.server.archive.bases import BaseCopy
from pyetcd.server.archive.batches import AppliedEntries, Moment
from pyetcd.server.archive.calls import aside
from pyetcd.server.archive.errors import ArchiveError, Damaged, Taken
from pyetcd.server.archive.expiry import expire_cluster
from pyetcd.server.archive.inspection import Inspection
from pyetcd.server.archive.layout import HASH_BYTES_PER_SECOND, Base, Origin, SegmentHeader, Timeline
from pyetcd.server.archive.objects import Objects
from pyetcd.server.archive.patience import outlast
from pyetcd.server.archive.status import ArchiveStatus
from pyetcd.server.archive.tips import Tip, check_key, find_tips, follow
from pyetcd.server.archive.twins import Twins
from pyetcd.store.cluster.datadir import restored_from
from pyetcd.store.cluster.incarnation import ADOPTED, Incarnation

TAKE_OVER_INTERVALS: Final = 2
GAP_INTERVALS: Final = 4
QUORUM_SECONDS: Final = 1.0  # without a quorum, applied entries are archived after this wait
CONFIRM_SECONDS: Final = 0.25  # between linearizable reads; a follower knows a write's time to within this
STOP_SECONDS: Final = 5.0
BASE_RETRY_SECONDS_MAX: Final = 3600.0

_log = logs.get("archive")


def _has_no_gap(earlier: SegmentHeader, later: SegmentHeader) -> bool:
    """Return whether no entry is missing between two segments of a timeline.

    Different runs do not prove a gap, because a run also begins when a clock was set back.
    """
    is_adjacent = later.start.entry <= earlier.end.entry
    return earlier.origin == later.origin and (earlier.run == later.run or is_adjacent)


class Archiver:
    """The `Member.archive` of a member with `--archive`. `unix` returns the seconds since 1970."""

    def __init__(
        self, member: Member, opened: Opened, objects: Objects, registry: Registry, unix: Callable[[], float]
    ) -> None:
        self._member = member
        self._id = f"{member.id:x}"
        self._node = opened.node
        self._executor = opened.executor
        self._config = member.config.archive
        self._objects = objects
        self._restored_from = restored_from(opened.files, opened.data_dir)
        self._unix = unix
        self._started_ms = int(unix() * 1000)
        self._clock = asyncio.get_running_loop().time
        self._backlog = Backlog(opened.storage, self._config.max_pending_bytes, member.note_outcomes().take)
        self._status = ArchiveStatus(
            member=member, backlog=self._backlog, registry=registry, clock=self._clock, unix=unix
        )
        self._tip: Tip | None = None
        self._gapless_from = 0  # no entry is missing between the segment with this number and the tip
        self._quiet_since = self._clock()  # since then the store has answered, and the tip has not moved
        self._wake = asyncio.Event()
        self._recorder = ProvingRecorder(
            backlog=self._backlog,
            node=opened.node,
            state=member.state,
            reads=member.reads,
            unix=unix,
            wake=self._wake.set,
        )
        self.begin_turn = self._recorder.begin_turn
        self.applied = self._recorder.applied
        self._has_written = False
        self._is_stopping = False
        self._is_copying = False
        self._is_expiring = False
        self._uploaded_base: Base | None = None  # it waits for the log to reach it
        self._completed_base: Base | None = None  # the next segment tells the other members of it
        self._base_retry_at = 0.0
        self._base_retry_seconds = self._config.interval_seconds
        self._base_requests = 0
        self._compaction: RunningCompaction | None = None  # that a due base waits for
        self._base_requests_served = 0
        self._inspection: Inspection | None = None
        self._inspect_at = 0.0
        self._is_chain_broken = False  # the chain that `_inspection` concerns
        self._repair_seconds = 0.0  # a store that spoils everything gets new bases ever more rarely
        self._hash: Sequence[int] = ()  # for the next segment
        self._hashed_revision = 0
        self._hashed_at = self._clock()

    def leader_changed(self) -> None:
        self._wake.set()

    def needs_log(self, index: int) -> bool:
        """Return whether the raft log must keep the entry at `index` for the archive."""
        return self._backlog.needs_log(index)

    def report(self) -> dict[str, object]:
        """Return the archive's part of `/health?verbose`."""
        is_pending = self._base_requests > self._base_requests_served or self._has_base_under_way
        return {**self._status.report(), "base_pending": is_pending}

    def request_base(self) -> None:
        """Make a base on this member, which takes over the writing for that."""
        self._base_requests += 1
        self._base_retry_at = 0.0
        self._wake.set()

    async def run(self) -> None:
        """Run a round in every interval, and sooner when woken, until cancelled."""
        interval = self._config.interval_seconds
        recorder = self._recorder
        early_bytes = min(SEGMENT_BYTES, self._config.max_pending_bytes // 4)
        self._member.background.spawn(self._keep_confirming())
        self._member.background.spawn(self._watch_for_second_timeline())
        while True:
            due = self._clock() + interval
            self._wake.clear()
            if self._backlog.newest:
                recorder.wake_at_bytes = self._backlog.size_bytes + early_bytes
            else:
                recorder.wake_at_bytes = 0
            if not await self._try_round():
                await asyncio.sleep(min(interval, 1.0))
                self._quiet_since = self._clock()
            recorder.wake_at_bytes = min(recorder.wake_at_bytes, self._backlog.size_bytes + early_bytes)
            with suppress(TimeoutError):
                async with asyncio.timeout(due - self._clock()):
                    await self._wake.wait()

    async def close(self) -> None:
        """Archive the remaining entries, unless the store is slow. Call this after `run` was cancelled."""
        self._is_stopping = True
        try:
            async with asyncio.timeout(STOP_SECONDS):
                await self._try_round()
        except TimeoutError:
            _log.warn("stopping before the archive has the last entries; the store is too slow")

    async def _try_round(self) -> bool:
        """Run a round, again if another writer takes its segment's number. Return False if it fails."""
        while True:
            try:
                await self._round()
            except Taken:
                await asyncio.sleep(min(self._config.interval_seconds, 0.1))
            except FAILURES as error:  # no failure of the archive may end the member, or the archiving
                self._status.failed("log", error)
                return False
            else:
                self._status.succeeded("log")
                return True

    async def _round(self) -> None:
        """Find the timeline's tip, write segments if it is this member's turn, and start what else is due."""
        tips, unused = await self._read_tips()
        current_ms = await self._catch_up()
        if not current_ms and any(tip.segment.end.entry > self._backlog.recorded for tip in tips):
            self._quiet_since = self._clock()
            return  # this member may simply be behind
        tip = self._choose_tip(tips)
        self._set_tip(tip)
        if tip is None:
            in_doubt = not all(map(self._can_compare, tips))
            if unused is not None and current_ms and self._may_begin(in_doubt):
                await self._begin(unused, None, current_ms)
        elif not self._backlog.reaches(tip.segment.end.entry):
            if current_ms and self._may_begin(in_doubt=True):
                await self._begin(tip.timeline, tip, current_ms)
        elif self._may_continue(tip.segment):
            await self._continue(tip, current_ms)
        await self._complete_base()
        if self._tip is not None and self._tip.segment.member == self._id:
            self._start_inspection(self._tip)
            if current_ms:
                await self._start_base(self._tip)
                self._start_hash()

    async def _read_tips(self) -> tuple[list[Tip], Timeline | None]:
        """Return the tips that may be this cluster's, and the timeline to start if none of them is.

        Following the known tip saves a listing of the store, but names no timeline to start.
        """
        if self._tip is not None and self._can_compare(self._tip):
            followed = await aside(follow, self._tip)
            if followed is not None:
                return [followed], None
        return await aside(find_tips, self._objects, self._member.cluster_id)

    async def _catch_up(self) -> int:
        """Return a time before which all acknowledged writes are applied here, or 0 without a quorum."""
        now = self._unix()
        is_current = False
        if not self._is_stopping:
            with suppress(EtcdError, TimeoutError):
                async with asyncio.timeout(QUORUM_SECONDS):
                    await self._member.read_barrier(ROUTINE)
                is_current = True
        self._backlog.record()
        is_between_batches = self._backlog.recorded == self._member.applied_index
        if not is_current or not is_between_batches:
            return 0
        self._recorder.confirm(now)
        return int(now * 1000)

    async def _keep_confirming(self) -> None:
        """Keep making linearizable reads, which bound the times of the entries after them.

        Only a round trip shows that this member is not behind, and it must precede the entries.
        """
        while True:
            if self._member.leader:
                await self._catch_up()
            await asyncio.sleep(CONFIRM_SECONDS)

    # Which timeline, and whose turn

    @property
    def _incarnation(self) -> Incarnation:
        return self._member.incarnation_guard.incarnation

    def _can_compare(self, tip: Tip) -> bool:
        """Return whether the backlog reaches back to a tip's last entry."""
        return self._backlog.reaches(tip.segment.end.entry - 1)

    def _choose_tip(self, tips: Sequence[Tip]) -> Tip | None:
        """Return the tip of this cluster's timeline, if there is one.

        A timeline that the log proves to be ours comes first, then the present one, then the newest.
        """
        for tip in tips:
            if self._backlog.fingerprint(tip.segment.end.entry) == tip.segment.fingerprint:
                return tip
        older = [tip for tip in tips if not self._can_compare(tip) and self._may_be_ours(tip.segment)]
        for tip in older:
            if self._tip is not None and self._tip.segment.origin == tip.segment.origin:
                return tip
        return next(iter(older), None)

    def _may_be_ours(self, last: SegmentHeader) -> bool:
        """Return whether a timeline that ends before the backlog may belong to this cluster."""
        ours = self._incarnation
        theirs = Origin.parse(last.origin).incarnation
        if ours.conflicts_with(theirs) or last.end.revision > self._member.store.revision:
            return False
        if self._tip and self._tip.segment.origin == last.origin:
            return True
        if ours.origin not in (0, ADOPTED):  # then it would be recorded
            return bool(theirs.origin)
        cluster = self._member.cluster  # it was begun by Go etcd or an earlier release
        return last.member in {f"{id:x}" for id in (*cluster.members, *cluster.removed)}

    def _set_tip(self, tip: Tip | None) -> None:
        """Adopt a tip, and release the entries before it from the backlog."""
        old = self._tip.segment if self._tip else None
        new = tip.segment if tip else None
        if new != old:
            self._quiet_since = self._clock()
            self._status.moved(tip)
        self._tip = tip
        if new is None:
            return
        if old is None or not _has_no_gap(old, new):
            self._gapless_from = new.run
        self._backlog.release(new.end.entry)

    @property
    def _preferred_term(self) -> int:
        """The raft term if this member has the role that `--archive-from` names, otherwise 0."""
        has_role = self._node.is_leader == (self._config.source == "leader")
        if has_role and not self._is_stopping:
            return self._node.term
        return 0

    def _has_waited(self, intervals: int) -> bool:
        """Return whether the tip has stood still for so many intervals, or no other member could move it."""
        is_alone = len(self._member.cluster.members) == 1
        return is_alone or self._clock() - self._quiet_since >= intervals * self._config.interval_seconds

    def _may_begin(self, in_doubt: bool) -> bool:
        """Return whether this member may start a timeline, or resume one after a gap.

        `in_doubt` says that another member might be able to continue without a gap.
        """
        if self._preferred_term and not in_doubt:
            return True
        return self._has_waited(GAP_INTERVALS)

    def _may_continue(self, last: SegmentHeader) -> bool:
        """Return whether it is this member's turn to write the segment after `last`."""
        if self._is_stopping or self._backlog.size_bytes > self._config.max_pending_bytes // 2:
            return True
        is_asked = self._base_requests > self._base_requests_served and self._may_copy
        if is_asked or self._completed_base or self._base_ms(last) != last.base_ms:
            return True  # only a writer makes a base, or tells the others about one
        has_restarted = not self._has_written and last.end.unix_ms < self._started_ms
        if has_restarted and self._member.store.revision > last.end.revision:
            return self._has_waited(GAP_INTERVALS)
        return (
            last.member == self._id
            or self._preferred_term > last.term
            or self._has_waited(TAKE_OVER_INTERVALS)
        )

    # Segments

    async def _begin(self, timeline: Timeline, before: Tip | None, now_ms: int) -> None:
        """Start a timeline, or resume one after a gap, with an empty segment that calls for a base."""
        if before is None:
            await aside(check_key, self._objects)
            now_ms = await self._catch_up()
        newest = self._backlog.newest
        if newest is None or not now_ms:
            return
        if newest.unix_ms <= self._unix() * 1000:  # or else the clock was set back
            now_ms = max(now_ms, newest.unix_ms)  # it may have been requested during the read
        moment = newest._replace(unix_ms=now_ms)
        fingerprint = self._fingerprint(newest)
        if before is None:
            number = 1
            origin = str(
                Origin(
                    fingerprint=fingerprint,
                    unix_ms=now_ms,
                    restored_from=self._restored_from,
                    revision=moment.revision,
                    incarnation=self._incarnation,
                )
            )
        else:
            number = before.free
            origin = before.segment.origin
        segment = SegmentHeader(
            number=number,
            origin=origin,
            run=number,
            start=moment,
            end=moment,
            fingerprint=fingerprint,
            base_ms=0,
        )
        await self._write(timeline, segment, batches=())
        fields = {"timeline": timeline.name, "revision": moment.revision}
        if before is None:
            _log.info("started a new timeline in the archive", fields)
        else:
            self._status.gaps += 1
            fields["last-archived-revision"] = before.segment.end.revision
            _log.warn("the archive has a gap, because it fell too far behind; starting a new base", fields)

    async def _continue(self, tip: Tip, current_ms: int) -> None:
        """Archive everything that is applied now. An empty segment records that nothing has changed."""
        goal = (self._backlog.newest or tip.segment.end).entry
        while self._backlog.reaches(tip.segment.end.entry):
            last = tip.segment
            self._recorder.drop_unproven_times()
            if last.member != self._id and last.end.unix_ms <= self._unix() * 1000 + SKEW_MS:
                self._backlog.postpone(last.end)
            batches = self._backlog.next_segment(last.end)
            if not batches and not current_ms:
                return
            segment = self._next_header(tip, batches, goal=goal, current_ms=current_ms)
            tip = await self._write(tip.timeline, segment, batches)
            self._completed_base = None
            if batches and not batches[0].has_outcomes_after(0):  # a restart has lost them
                self._hashed_at = -math.inf
            if segment.end.entry >= goal:
                return

    def _next_header(
        self, tip: Tip, batches: Sequence[AppliedEntries], *, goal: int, current_ms: int
    ) -> SegmentHeader:
        """Describe the segment that holds `batches` and follows `tip`.

        If it reaches the entry `goal`, it also claims that nothing else happened until `current_ms`.
        """
        last = tip.segment
        start = last.end
        run = last.run
        first_ms = batches[0].end.unix_ms if batches else current_ms
        if first_ms < start.unix_ms - SKEW_MS:
            _log.warn(
                "this member's clock is behind the archive's newest time; check the clocks",
                {"milliseconds": start.unix_ms - first_ms},
            )
            start = start._replace(unix_ms=first_ms)
            run = tip.free
        if batches:
            end = batches[-1].end
            fingerprint = self._fingerprint(end)
        else:
            end = start
            fingerprint = last.fingerprint
        if end.entry >= goal:
            end = end._replace(unix_ms=max(end.unix_ms, current_ms))
        return SegmentHeader(
            number=tip.free,
            origin=last.origin,
            run=run,
            start=start,
            end=end,
            fingerprint=fingerprint,
            base_ms=self._base_ms(last),
        )

    def _fingerprint(self, moment: Moment) -> str:
        fingerprint = self._backlog.fingerprint(moment.entry)
        assert fingerprint is not None, "the moment has just come from the backlog"
        return fingerprint

    async def _write(
        self, timeline: Timeline, segment: SegmentHeader, batches: Sequence[AppliedEntries]
    ) -> Tip:
        """Store a segment in this member's name, and return it as the new tip. Raises Taken."""
        segment = segment._replace(member=self._id, term=self._preferred_term, hash=self._hash)
        await aside(timeline.write_segment, segment, batches)
        self._has_written = True
        if self._hash is segment.hash:  # a newer one may have been computed during the write
            self._hash = ()
        tip = Tip(timeline, segment, segment.number + 1)
        self._set_tip(tip)
        return tip

    # Bases

    def _base_ms(self, last: SegmentHeader) -> int:
        """Return the time of the base that the segment after `last` should name, or 0 for none."""
        base = self._completed_base
        if base is not None and base.origin == last.origin and base.segment >= self._gapless_from:
            return base.moment.unix_ms
        if self._is_chain_broken and self._inspection and self._inspection.concerns(last):
            return 0
        return last.base_ms

    @property
    def _has_base_under_way(self) -> bool:
        return self._is_copying or self._uploaded_base is not None or self._completed_base is not None

    @property
    def _may_copy(self) -> bool:
        return not self._has_base_under_way and self._clock() >= self._base_retry_at

    async def _start_base(self, tip: Tip) -> None:
        """Start copying the database in the background, if a base is due or was requested.

        While a compaction runs, a later round does that, so that the base lacks what was compacted away.
        """
        base_ms = tip.segment.base_ms
        requests = self._base_requests
        is_due = not base_ms or abs(self._unix() - base_ms / 1000) >= self._config.base_interval_seconds
        if not self._may_copy or not (is_due or requests > self._base_requests_served):
            self._compaction = None
            return
        self._compaction = self._compaction or RunningCompaction(self._member.store, self._member.backend)
        if not self._compaction.has_ended:
            return
        self._compaction = None
        await self._member.backend.commit()
        self._backlog.record()
        copy = BaseCopy(self._member, self._executor, tip)
        moment = self._backlog.moment_at(copy.index, tip.segment.end)
        if moment is None:
            copy.close()
            return
        moment = moment._replace(unix_ms=max(moment.unix_ms, tip.segment.end.unix_ms))
        self._is_copying = True
        self._member.background.spawn(self._upload(copy, moment, requests))

    async def _upload(self, copy: BaseCopy, moment: Moment, requests: int) -> None:
        """Upload a base's parts, which serves the first `requests` requests. Back off after a failure."""
        try:
            self._uploaded_base = await copy.upload(moment, self._status)
        except FAILURES as error:
            self._status.failed("base", error)
            self._base_retry_at = self._clock() + self._base_retry_seconds
            self._base_retry_seconds = min(2 * self._base_retry_seconds, BASE_RETRY_SECONDS_MAX)
            await copy.discard()
        else:
            self._base_requests_served = requests
            self._base_retry_seconds = self._config.interval_seconds
            self._wake.set()
        finally:
            copy.close()
            self._is_copying = False

    async def _complete_base(self) -> None:
        """Write an uploaded base's description once the archived log has reached it, and start an expiry."""
        base = self._uploaded_base
        tip = self._tip
        if base is None or tip is None or base.origin != tip.segment.origin:
            self._uploaded_base = None
        elif base.moment.entry <= tip.segment.end.entry:
            with suppress(Taken):  # by an earlier attempt whose answer was lost
                await aside(tip.timeline.write_base, base)
            self._uploaded_base = None
            self._completed_base = base
            # Every base gets a hash after it.
            self._hashed_at = -math.inf
            self._hashed_revision = 0
            self._wake.set()
            _log.info("archived a base", {"name": base.name, "revision": base.moment.revision})
            if self._config.retention_seconds and not self._is_expiring and not self._is_stopping:
                self._is_expiring = True
                self._member.background.spawn(self._expire(tip.timeline))

    async def _expire(self, own: Timeline) -> None:
        """Remove the objects that the retention no longer needs."""
        expire = partial(expire_cluster, self._objects, own.cluster_id, self._config, self._unix(), own.name)
        try:
            await outlast(partial(aside, expire), self._status, "expiry")
        except FAILURES as error:
            self._status.failed("expiry", error)
        else:
            self._status.succeeded("expiry")
        finally:
            self._is_expiring = False

    # Reading back

    async def _watch_for_second_timeline(self) -> None:
        """Check in every interval that this cluster has only one timeline."""
        twins = Twins(self._objects)
        while True:
            await asyncio.sleep(self._config.interval_seconds)
            try:
                if self._tip is not None:
                    await aside(twins.check, self._tip)
            except FAILURES as error:
                self._status.failed("timelines", error)
            else:
                self._status.succeeded("timelines")

    def _start_inspection(self, tip: Tip) -> None:
        """Start reading back the next objects in the background, if that is due."""
        if not tip.segment.base_ms or self._is_stopping or self._clock() < self._inspect_at:
            return
        if self._inspection is None or not self._inspection.concerns(tip.segment):
            self._inspection = Inspection(tip)
            self._is_chain_broken = False
        if not self._is_chain_broken:
            self._inspect_at = math.inf
            self._member.background.spawn(self._inspect(self._inspection, tip))

    async def _inspect(self, inspection: Inspection, tip: Tip) -> None:
        """Run one step of an inspection, and record its outcome."""
        due = self._clock() + self._config.interval_seconds / 2  # once a round, unless rounds come early
        try:
            await aside(inspection.step, tip)
        except Damaged as error:
            # After a newer base, the objects may simply have expired.
            if self._tip and inspection.concerns(self._tip.segment) and not self._completed_base:
                self._schedule_repair(error)
        except FAILURES as error:
            self._status.failed("inspection", error)
        else:
            self._status.inspected()
            if inspection.passes:
                self._repair_seconds = 0.0
        finally:
            self._inspect_at = due

    def _schedule_repair(self, damage: Damaged) -> None:
        """Mark the chain as broken, so that the next segment calls for a new base."""
        self._is_chain_broken = True
        self._status.failed("base", ArchiveError(f"the archive needs a new base, because {damage}"))
        self._base_retry_at = self._clock() + self._repair_seconds
        self._repair_seconds = min(
            2 * self._repair_seconds or self._config.interval_seconds, BASE_RETRY_SECONDS_MAX
        )
        self._wake.set()

    # Hashes, for `etcdutl archive verify --restore`

    def _start_hash(self) -> None:
        """Start hashing the database in the background, if it has changed and a hash is due."""
        member = self._member
        pause_seconds = member.backend.size_in_use_bytes / HASH_BYTES_PER_SECOND
        is_due = self._clock() >= self._hashed_at + pause_seconds
        if is_due and member.store.revision != self._hashed_revision:
            self._hashed_at = self._clock()
            self._hashed_revision = member.store.revision
            member.background.spawn(self._take_hash())

    async def _take_hash(self) -> None:
        with suppress(EtcdError):  # a snapshot has replaced the database
            result = await self._member.jobs.run(self._member.store.hash_kv(0))
            if result.certain:
                self._hash = (result.hash, result.compact_revision, result.revision)
