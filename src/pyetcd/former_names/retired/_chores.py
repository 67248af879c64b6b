"""The former list of a member's loops, and the hash checks that `SelfCheck` and `judge` have replaced."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Hashable, Iterator, Mapping, Sequence
from typing import cast

from pyetcd import logs
from pyetcd._quorum.verdict import Outcome, judge
from pyetcd.cluster.members import Member
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.admin._peer_hashes import FromGo
from pyetcd.member.admin.corruption import LATE_SECONDS, UNREADABLE, Corruption
from pyetcd.member.admin.reconfigure import Reconfiguration
from pyetcd.member.admin.self_check import SelfCheck
from pyetcd.member.admin.upkeep import Upkeep
from pyetcd.member.admin.version_keeper import VersionKeeper
from pyetcd.member.applying.state import ReplicatedState
from pyetcd.member.chores import auto_compaction, hash_checks
from pyetcd.member.client_requests.writes import Writes
from pyetcd.member.replication.retention import Retention
from pyetcd.peer.calls import Calls
from pyetcd.proto.errors import EtcdError
from pyetcd.raft import Node

_log = logs.get("member")


def chores(
    config: ServerConfig,
    state: ReplicatedState,
    node: Node,
    writes: Writes,
    upkeep: Upkeep,
    versions: VersionKeeper,
    retention: Retention,
    reconfiguration: Reconfiguration,
    corruption: Corruption,
    calls: Calls,
    clock: Callable[[], float],
    self_check: SelfCheck | None = None,
) -> Iterator[Coroutine[None, None, None]]:
    """Yield the loops of these parts. `reconfiguration`, `calls` and `clock` are unused."""
    yield versions.follow()
    yield versions.settle()
    yield versions.end_downgrades()
    yield retention.purge_for_ever()
    yield upkeep.disk.measure_for_ever()
    unasked = self_check or cast(SelfCheck, corruption)  # with its former names, it has the same loops
    yield from hash_checks(config, asked=corruption, unasked=unasked)
    yield from auto_compaction(config, state, node, writes, upkeep)


async def check_late(corruption: Corruption) -> None:
    """Retry an initial check that did not pass. Each mismatch raises the alarm, which may get lost."""
    while corruption.is_late:
        await asyncio.sleep(LATE_SECONDS)
        try:
            verdict = await corruption._initial_verdict(corruption._timeout_seconds, FromGo.NOTHING)
        except (EtcdError, *UNREADABLE) as error:  # tried again; a snapshot aborts a running hash
            _log.warn("failed to check hash KV", {"error": str(error)})
            continue
        corruption.is_late = verdict.outcome is not Outcome.AGREE
        for id in minority(verdict.hashes, corruption._cluster.list()):
            corruption._raise_alarm(id)


def minority(hashes: Mapping[int, Hashable], members: Sequence[Member]) -> list[int]:
    """Return the members that differ from a quorum of the voters, or the ID 0 if no quorum agrees."""
    verdict = judge(hashes, {member.id for member in members if not member.is_learner})
    return [0] if verdict.outcome is Outcome.SPLIT else verdict.minority


def differs_alone(own_id: int, hashes: Mapping[int, Hashable], members: Sequence[Member]) -> bool:
    return own_id in minority(hashes, members)
