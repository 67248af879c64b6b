"""Runs the compactor, the defragmentation and the disarming of `member/upkeep` so that they work together.

An operator's flag for one of them overrides this module, and so does the leader's retention.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Coroutine, Iterator
from functools import partial

from pyetcd.base import logs
from pyetcd.base.gotext import decimal_size
from pyetcd.member.member import Member
from pyetcd.member.upkeep.auto_disarm import DISARM_CHECK_SECONDS, Disarming
from pyetcd.member.upkeep.chores import by_size, compact_at, defragmenting, may_compact
from pyetcd.member.upkeep.tombstones import KeptTombstones
from pyetcd.proto.rpc_pb2 import AlarmRequest
from pyetcd.server.autopilot.decisions import COMPACTING_LEVEL, CROWDED_LEVEL
from pyetcd.server.autopilot.logbook import REPEAT_SECONDS, Action, Logbook
from pyetcd.store.storage.free_space import more_space

POLL_SECONDS = 0.1
FOLLOWER_LEVEL = 0.75  # a follower compacts here, in case its leader has a larger quota or no autopilot

_log = logs.get("autopilot")


class Space:
    """Keeps one member's database below its quota."""

    def __init__(self, member: Member, logbook: Logbook, clock: Callable[[], float]) -> None:
        self._member = member
        self._backend = member.backend
        self._logbook = logbook
        self._clock = clock
        self._quota_bytes = member.config.quota_limit_bytes or 0
        self._warned_at = -math.inf

    def chores(self) -> Iterator[Coroutine[None, None, None]]:
        """Yield the background tasks that the flags ask for."""
        config = self._member.config
        may_defragment = config.autopilot_may("auto-defrag")
        may_disarm = config.autopilot_may("auto-disarm")
        if may_defragment:
            yield self._defragmentation_task()
        if not self._quota_bytes:
            return
        averts_alarm = may_defragment and config.autopilot
        if averts_alarm or may_disarm:
            yield self._alarm_task(averts_alarm=averts_alarm, may_disarm=may_disarm)
        if config.autopilot and not config.chooses_compaction:
            yield self._compaction_task()

    def _defragmentation_task(self) -> Coroutine[None, None, None]:
        """Return the task that defragments a file with many free pages."""
        member = self._member
        why = f"{member.config.auto_defrag_free_percent}% of it or more were free"
        return defragmenting(
            config=member.config,
            state=member.state,
            node=member.consensus.node,
            upkeep=member.upkeep,
            calls=member.calls,
            on_done=partial(self._log_defragmentation, why),
            fits=self._copy_fits,
        )

    def _alarm_task(self, *, averts_alarm: bool, may_disarm: bool) -> Coroutine[None, None, None]:
        """Return the task that averts the alarm NOSPACE by defragmenting, or clears it, or both."""
        member = self._member
        disarming = Disarming(
            member.id,
            self._quota_bytes,
            member.alarms,
            self._backend,
            defragment=self._defragment,
            send=self._disarm if may_disarm else None,
            clock=self._clock,
            fits=self._copy_fits,
            is_learner=lambda: member.is_learner,
            tombstones=KeptTombstones(member.state.store, member.writes, self._compact_tombstones),
        )
        seconds = POLL_SECONDS if member.config.autopilot else DISARM_CHECK_SECONDS
        crowded_bytes = CROWDED_LEVEL * self._quota_bytes if averts_alarm else math.inf
        return disarming.for_ever(seconds, crowded_bytes)

    def _compaction_task(self) -> Coroutine[None, None, None]:
        """Return the task that compacts the history when the database nears its quota."""
        compactor = by_size(
            state=self._member.state,
            compact=self._compact,
            is_responsible=self._is_responsible,
            used_bytes=self._used_bytes,
            limit_bytes=int(COMPACTING_LEVEL * self._quota_bytes),
            urgent_bytes=int(CROWDED_LEVEL * self._quota_bytes),
        )
        return compactor.run(POLL_SECONDS)

    def _is_responsible(self) -> bool:
        """Return whether this member may have to compact. This spares a measurement, which commits."""
        member = self._member
        level = COMPACTING_LEVEL if member.consensus.node.is_leader else FOLLOWER_LEVEL
        is_able = member.leader != 0 and not member.is_learner and not member.alarms.corrupt
        return is_able and self._backend.size_in_use_bytes > level * self._quota_bytes

    async def _used_bytes(self) -> int:
        """Return the bytes in use, or 0 to keep the compactor from overriding the leader's retention."""
        member = self._member
        used = await member.upkeep.used_bytes()
        if await may_compact(member.config, member.ask_leader, member.calls):
            return used
        self._logbook.note_lasting(Action.WAIT, "not compacting, because the leader may have a retention")
        return 0

    async def _compact(self, revision: int) -> None:
        percent = 100 * self._backend.size_in_use_bytes // self._quota_bytes
        await compact_at(self._member.writes, revision)
        why = f"{percent}% of the quota was in use"
        self._logbook.note(Action.COMPACT, f"compacted the history before revision {revision}, because {why}")

    async def _compact_tombstones(self, revision: int) -> None:
        await compact_at(self._member.writes, revision)
        why = "the tombstones of a large deletion filled the database"
        self._logbook.note(Action.COMPACT, f"compacted the history before revision {revision}, because {why}")

    async def _copy_fits(self) -> bool:
        """Return whether the disk has the space for a defragmentation. If not, say so once a minute."""
        disk = self._member.upkeep.disk
        await disk.measure()
        missing = disk.missing_bytes
        if missing and self._clock() >= self._warned_at + REPEAT_SECONDS:
            self._warned_at = self._clock()
            sentence = f"waiting to defragment the database: its copy needs {more_space(missing)}"
            if self._member.config.autopilot:
                self._logbook.note(Action.WAIT, sentence)
            else:
                _log.warn(sentence)
        return not missing

    async def _defragment(self) -> None:
        percent = 100 * self._backend.size_bytes // self._quota_bytes
        await self._member.upkeep.defragment()
        self._log_defragmentation(f"its file took {percent}% of the quota")

    def _log_defragmentation(self, why: str) -> None:
        size = decimal_size(self._backend.size_bytes)
        self._logbook.note(Action.DEFRAGMENT, f"defragmented the database to {size}, because {why}")

    async def _disarm(self, request: AlarmRequest) -> None:
        await self._member.writes.send_alarm(request)
        self._logbook.note(Action.DISARM, "cleared the alarm NOSPACE, because there is room again")
