"""Runs the compactor, the defragmentation and the disarming of `member/admin` so that they work together.

An operator's flag for one of them overrides this module, and so does the leader's retention.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Coroutine, Iterator
from functools import partial

from pyetcd import logs
from pyetcd.autopilot.decisions import COMPACTING_LEVEL, CROWDED_LEVEL
from pyetcd.autopilot.logbook import REPEAT_SECONDS, Action, Logbook
from pyetcd.logs.gotext import decimal_size
from pyetcd.member.admin.auto_disarm import DISARM_CHECK_SECONDS, Disarming
from pyetcd.member.chores import by_size, compact_at, defragmenting, may_compact
from pyetcd.member.member import Member
from pyetcd.proto.rpc_pb2 import AlarmRequest
from pyetcd.storage._free_space import more_space

LOOK_SECONDS = 0.1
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
        member, quota = self._member, self._quota_bytes
        config, node = member.config, member.consensus.node
        may_defragment, may_disarm = config.autopilot_may("auto-defrag"), config.autopilot_may("auto-disarm")
        if may_defragment:
            done = partial(self._shrunk, f"{config.auto_defrag_free_percent}% of it or more were free")
            yield defragmenting(config, member.state, node, member.upkeep, member.calls, done, self._fits)
        averts_alarm = may_defragment and config.autopilot
        if quota and (averts_alarm or may_disarm):
            seconds = LOOK_SECONDS if config.autopilot else DISARM_CHECK_SECONDS
            disarm = self._disarm if may_disarm else None
            yield Disarming(
                member.id,
                quota,
                member.alarms,
                self._backend,
                defragment=self._defragment,
                send=disarm,
                clock=self._clock,
                fits=self._fits,
            ).for_ever(seconds, CROWDED_LEVEL * quota if averts_alarm else math.inf)
        if quota and config.autopilot and not config.chooses_compaction:
            limit, urgent = int(COMPACTING_LEVEL * quota), int(CROWDED_LEVEL * quota)
            size = by_size(member.state, self._compact, self._is_responsible, self._used_bytes, limit, urgent)
            yield size.run(LOOK_SECONDS)

    def _is_responsible(self) -> bool:
        """Whether to measure the database, which costs a commit."""
        member = self._member
        level = COMPACTING_LEVEL if member.consensus.node.is_leader else FOLLOWER_LEVEL
        is_able = member.leader != 0 and not member.is_learner and not member.alarms.corrupt
        return is_able and self._backend.size_in_use_bytes > level * self._quota_bytes

    async def _used_bytes(self) -> int:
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

    async def _fits(self) -> bool:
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
        self._shrunk(f"its file took {percent}% of the quota")

    def _shrunk(self, why: str) -> None:
        size = decimal_size(self._backend.size_bytes)
        self._logbook.note(Action.DEFRAGMENT, f"defragmented the database to {size}, because {why}")

    async def _disarm(self, request: AlarmRequest) -> None:
        await self._member.writes.send_alarm(request)
        self._logbook.note(Action.DISARM, "cleared the alarm NOSPACE, because there is room again")
