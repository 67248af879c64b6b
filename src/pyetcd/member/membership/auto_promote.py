"""Promotes learners without a client's request.

The leader promotes the learners that `server/autopilot/replacing.py` finds ready. A learner that has replaced
a voter promotes itself if no leader does, whatever the flags are.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from pyetcd.base import logs
from pyetcd.base.gotext import decimal_size
from pyetcd.member.applying.alarms import Alarms
from pyetcd.member.applying.quota import ROOM_SHARE
from pyetcd.proto.errors import FAILED_PRECONDITION, STOPPED, EtcdError
from pyetcd.store.cluster.membership import Membership
from pyetcd.store.storage.backend import Backend, BackendFailed

PROMOTE_CHECK_SECONDS = 1.0
LEADER_FIRST_SECONDS = 5.0

_log = logs.get("member")


async def check_fits_quota(backend: Backend, quota_bytes: int | None, alarms: Alarms) -> None:
    """Raise EtcdError if all that has been applied makes a file for which a voter would raise NOSPACE.

    A cluster whose data has raised that alarm already loses nothing by one more full voter, and may need it.
    """
    try:
        await backend.commit()
    except BackendFailed:
        raise STOPPED() from None
    if quota_bytes is None or backend.size_bytes < quota_bytes:
        return
    is_packed = backend.packed_bytes > ROOM_SHARE * quota_bytes
    if not (is_packed and alarms.no_space):
        cure = "delete keys and compact" if is_packed else "defragment it"
        raise EtcdError(
            FAILED_PRECONDITION,
            f"its database exceeds its quota of {decimal_size(quota_bytes)}; "
            f"{cure}, or raise --quota-backend-bytes",
        )


async def promote_learners(
    ready: Callable[[], Sequence[int]],
    promote: Callable[[int], Awaitable[object]],
    is_fit: Callable[[int], Awaitable[bool]],
) -> None:
    """Keep promoting the learners that `ready` returns. It returns none unless this member leads.

    `is_fit` asks the learner itself.
    """
    while True:
        await asyncio.sleep(PROMOTE_CHECK_SECONDS)
        for id in ready():
            if not await is_fit(id):
                continue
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
    """Make this member a voter. `current` makes a linearizable read, and raises EtcdError if it is too soon.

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
