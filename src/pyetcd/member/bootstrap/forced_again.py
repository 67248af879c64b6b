"""Refuses a `--force-new-cluster` that was left in place after it had done its work.

It would remove the members that were added since, and discard the writes that only they have. A first use is
never refused. A later one is, if those members have a leader.

A supervisor repeats a refused start until a moment in which they have none, and they take writes meanwhile.
So after one refusal, it is enough that one of them runs. After two, the refusal stands even if none does.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from pyetcd.member.bootstrap.checks import CannotOpen
from pyetcd.member.peer.answers import CallFailed
from pyetcd.member.peer.calls import Calls
from pyetcd.net.urls import parse_url
from pyetcd.store.cluster.datadir import DataDir
from pyetcd.store.cluster.identity import DataOwner, write_identity
from pyetcd.store.cluster.members import Member
from pyetcd.store.storage.files import Files

ASK_AGAIN_SECONDS: Final = 0.2


class ForcedBefore(Exception):
    """The directory was forced before, and its cluster has got these `others` since. Nothing was changed."""

    def __init__(self, data_dir: DataDir, identity: DataOwner, others: Sequence[Member]) -> None:
        super().__init__(f"{data_dir.path} was started with --force-new-cluster before")
        self.data_dir = data_dir
        self.identity = identity
        self.others = others


async def check_forcing_again(forced: ForcedBefore, files: Files, calls: Calls, seconds: float) -> None:
    """Raise CannotOpen, and count that in `identity`, if the other members may still be in use."""
    refusals = forced.identity.refused_forcings
    if refusals < 2 and not await _are_in_use(forced, calls, seconds):
        return
    write_identity(files, forced.data_dir, forced.identity._replace(refused_forcings=refusals + 1))
    raise CannotOpen(
        f"{forced}, and the members that were added since have gone on with a leader. Forcing again would "
        "remove them, and discard their writes. Start without the flag. To force anyway, as on a copy of a "
        f"running cluster's data, delete {forced.data_dir.identity} first"
    )


async def _are_in_use(forced: ForcedBefore, calls: Calls, seconds: float) -> bool:
    """Ask the other members for `seconds`, in which the network may come up, and they may elect a leader."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + seconds
    while loop.time() < deadline:
        lists = await calls.lists_of(forced.others, seconds)
        running = [url for url, info in lists.items() if info.id == forced.identity.cluster_id]
        if running and forced.identity.refused_forcings:
            return True
        if any(await asyncio.gather(*(_has_leader(calls, url, seconds) for url in running))):
            return True
        await asyncio.sleep(ASK_AGAIN_SECONDS)
    return False


async def _has_leader(calls: Calls, url: str, seconds: float) -> bool:
    """Ask the one question that every member, also of Go etcd, answers only after a linearizable read."""
    try:
        await calls.downgrade_enabled(parse_url(url), seconds)
    except CallFailed:
        return False
    return True
