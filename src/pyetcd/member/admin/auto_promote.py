"""`--auto-promote-learners`: the leader promotes a learner as soon as a client's request would succeed."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from pyetcd import logs
from pyetcd.proto.errors import EtcdError

PROMOTE_CHECK_SECONDS = 1.0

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
