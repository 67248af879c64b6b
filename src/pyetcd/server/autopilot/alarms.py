"""The leader clears the alarms that have lost their reason, and that no other member would clear.

It keeps no state between two checks, so the next leader continues where this one has stopped.
"""

from __future__ import annotations

import asyncio

from pyetcd.base.quorum.verdict import agreeing_with, differ
from pyetcd.member.applying.alarms import name_of
from pyetcd.member.applying.quota import ROOM_SHARE
from pyetcd.member.integrity.corruption import UNREADABLE
from pyetcd.member.member import Member
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.rpc_pb2 import CORRUPT, NOSPACE, AlarmMember, AlarmRequest
from pyetcd.server.autopilot.logbook import Action, Logbook

POLL_SECONDS = 0.5
REST_FACTOR = 3  # hashing takes at most a quarter of the time


async def clear_alarms(member: Member, logbook: Logbook) -> None:
    """Clear outdated alarms whenever this member leads. Runs until it is cancelled."""
    clock = asyncio.get_running_loop().time
    while True:
        await asyncio.sleep(POLL_SECONDS)
        began = clock()
        try:
            if member.consensus.node.is_leader:
                await _clear_no_space(member, logbook)
                await _clear_corrupt(member, logbook)
        except (EtcdError, *UNREADABLE) as error:
            logbook.note_lasting(Action.WAIT, f"could not clear an alarm yet: {error}")
        await asyncio.sleep(REST_FACTOR * (clock() - began))


async def _clear_no_space(member: Member, logbook: Logbook) -> None:
    """Clear the NOSPACE alarms of disconnected members, if the leader's database is small enough.

    A member normally clears its own alarm. It cannot if it is down, removed, or left behind by a restore. One
    that comes back with a full database raises the alarm again.
    """
    quota = member.config.quota_limit_bytes
    has_room = quota is None or member.backend.size_bytes <= ROOM_SHARE * quota
    if has_room and member.config.autopilot_may("auto-disarm"):
        for alarm in member.alarms.active(NOSPACE):
            if not _is_connected(member, alarm.memberID):
                await _clear(member, logbook, alarm, "that member is away or gone, and the leader has room")


async def _clear_corrupt(member: Member, logbook: Logbook) -> None:
    """Clear all CORRUPT alarms once every member holds the same data.

    The alarm may name a sound member, if the leader that raised it was the one that differed.
    """
    if not member.alarms.corrupt:
        return
    await member.read_barrier()
    alarms = member.alarms.active(CORRUPT)
    why = await _disagreement(member)
    if why:
        logbook.note_lasting(Action.WAIT, f"keeping the alarm CORRUPT, because {why}")
        return
    for alarm in alarms:
        await _clear(member, logbook, alarm, "all members now hold the same data")


async def _disagreement(member: Member) -> str:
    """Return why it is not certain that all members hold the same data, or an empty string if it is."""
    listed = member.cluster.list()
    ids = {each.id for each in listed if not each.is_learner or (each.has_served and not each.stays_learner)}
    away = [id for id in sorted(ids) if not _is_connected(member, id)]
    if away:
        return f"member {away[0]:x} is away; start it, or remove it"
    others = ids - agreeing_with(member.id, await member.corruption.holdings_of(ids))
    if others:
        return f"member {min(others):x} does not report the leader's data"
    if differ(await member.corruption.compaction_hashes()):
        return "the members' compacted histories differed"
    return ""


def _is_connected(member: Member, id: int) -> bool:
    return id == member.id or member.transport.active_since(id) is not None


async def _clear(member: Member, logbook: Logbook, alarm: AlarmMember, why: str) -> None:
    request = AlarmRequest(memberID=alarm.memberID, action=AlarmRequest.DEACTIVATE, alarm=alarm.alarm)
    await member.writes.send_alarm(request)
    logbook.note(Action.DISARM, f"cleared the alarm {name_of(alarm)} of {alarm.memberID:x}, because {why}")
