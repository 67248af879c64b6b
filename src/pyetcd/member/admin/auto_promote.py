"""Promotes learners without a client's request.

The leader promotes the learners that `autopilot/replacing.py` finds ready. A learner that has replaced a
voter promotes itself if no leader does, whatever the flags are.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from pyetcd import logs
from pyetcd.cluster.membership import Membership
from pyetcd.proto.errors import EtcdError

PROMOTE_CHECK_SECONDS = 1.0
LEADER_FIRST_SECONDS = 5.0

_log = logs.get("member")


async def promote_learners(
    ready: Callable[[], Sequence[int]], promote: Callable[[int], Awaitable[object]]
) -> None:
    """Keep promoting the learners that `ready` returns. It returns none unless this member leads."""
    while True:
        await asyncio.sleep(PROMOTE_CHECK_SECONDS)
        for id in ready():
            fields = {"member-id": f"{id:x}"}
            try:
                await promote(id)
            except EtcdError as error:  # tried again
                _log.warn("failed to auto-promote a learner", {**fields, "error": error.message})
            else:
                _log.info("auto-promoted a learner that is in sync", fields)


async def finish_healing(
    cluster: Membership, current: Callable[[], Awaitable[object]], promote: Callable[[], Awaitable[object]]
) -> None:
    """Make this member a voter. `current` is a linearizable read.

    The read shows that a quorum answers and that this member has caught up, so they are a quorum afterwards.
    """
    id, had_published = cluster.local_id, False
    while not any(voter.id == id for voter in cluster.voters()):
        try:
            if had_published:
                await current()
                if cluster.is_local_learner:
                    await promote()
                    _log.info("promoted this member, which has caught up", {"member-id": f"{id:x}"})
        except EtcdError as error:  # tried again
            _log.warn("failed to promote this member", {"member-id": f"{id:x}", "error": error.message})
        had_published = id in cluster.members and cluster.members[id].is_started
        await asyncio.sleep(LEADER_FIRST_SECONDS if had_published else PROMOTE_CHECK_SECONDS)
