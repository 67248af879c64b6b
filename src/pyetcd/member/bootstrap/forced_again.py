"""Refuses a `--force-new-cluster` that was left in place after it had done its work.

It would remove the members that were added since, and discard the writes that only they have. A first use is
never refused, and neither is one beside members that have no leader.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from pyetcd.cluster.datadir import DataDir
from pyetcd.cluster.members import Member
from pyetcd.member.bootstrap._checks import CannotOpen
from pyetcd.net.urls import parse_url
from pyetcd.peer.calls import CallFailed, Calls

ASK_AGAIN_SECONDS: Final = 0.2


class ForcedBefore(Exception):
    """The directory was forced before, and its cluster has got these `others` since. Nothing was changed."""

    def __init__(self, place: DataDir, cluster_id: int, others: Sequence[Member]) -> None:
        super().__init__(f"{place.path} was started with --force-new-cluster before")
        self.place = place
        self.cluster_id = cluster_id
        self.others = others


async def check_leaderless(forced: ForcedBefore, calls: Calls, seconds: float) -> None:
    """Raise CannotOpen if one of the other members has a leader. They get `seconds` to elect one."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + seconds
    while loop.time() < deadline:
        lists = await calls.lists_of(forced.others, seconds)
        running = [url for url, info in lists.items() if info.id == forced.cluster_id]
        if not running:
            return
        if any(await asyncio.gather(*(_has_leader(calls, url, seconds) for url in running))):
            raise CannotOpen(
                f"{forced}, and the members that were added since have a leader ({', '.join(running)}). "
                "Forcing again would remove them, and discard their writes. Start without the flag. To force "
                f"anyway, as on a copy of a running cluster's data, delete {forced.place.identity} first"
            )
        await asyncio.sleep(ASK_AGAIN_SECONDS)


async def _has_leader(calls: Calls, url: str, seconds: float) -> bool:
    """Ask the one question that every member, also of Go etcd, answers only after a linearizable read."""
    try:
        await calls.downgrade_enabled(parse_url(url), seconds)
    except CallFailed:
        return False
    return True
