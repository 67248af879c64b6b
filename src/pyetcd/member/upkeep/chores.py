"""Builds the loops of hash checks, compaction and defragmentation from a member's settings."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping
from functools import partial

from pyetcd.config.checks import compaction_retention_bytes, compaction_retention_ns
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.applying.state import ReplicatedState
from pyetcd.member.client_requests.leader import Leader, WeLead
from pyetcd.member.client_requests.writes import Writes
from pyetcd.member.integrity.corruption import Corruption
from pyetcd.member.integrity.self_check import SelfCheck
from pyetcd.member.peer.calls import Calls
from pyetcd.member.peer.defrag import DefragState
from pyetcd.member.upkeep.compactor import ByRevision, Compact, Periodic, Size
from pyetcd.member.upkeep.upkeep import Upkeep
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import CompactionRequest
from pyetcd.raft import Node


def hash_checks(
    config: ServerConfig, asked: Corruption | SelfCheck, unasked: SelfCheck
) -> Iterator[Coroutine[None, None, None]]:
    """Yield the loops that compare hashes. `asked` runs the checks that the operator has asked for."""
    if config.shadow:  # it reports differences, and acts on none
        return
    gates = config.feature("InitialCorruptCheck"), config.feature("CompactHashCheck")
    if any(gates) or config.corrupt_check_time_seconds > 0:
        yield unasked.check_late()
        yield unasked.check_snapshots()
    if config.corrupt_check_time_seconds > 0:
        checker = asked if config.asks_for_periodic_check else unasked
        yield checker.check_for_ever(config.corrupt_check_time_seconds)
    if config.feature("CompactHashCheck"):
        checker = asked if config.asks_for_compaction_check else unasked
        yield checker.check_compactions_for_ever(config.compact_hash_check_time_seconds)


def auto_compaction(
    config: ServerConfig, state: ReplicatedState, node: Node, writes: Writes, upkeep: Upkeep
) -> Iterator[Coroutine[None, None, None]]:
    """Yield the compactor's loop, if the settings ask for one."""
    if config.auto_compaction_mode == "size" or compaction_retention_ns(config):
        yield _compactor(config, state, node, writes, upkeep).run()


async def defragmenting(
    config: ServerConfig,
    state: ReplicatedState,
    node: Node,
    upkeep: Upkeep,
    calls: Calls,
    on_done: Callable[[], None],
    fits: Callable[[], Awaitable[bool]],
) -> None:
    async def ask_peers() -> Mapping[int, DefragState]:
        peers = [member for member in state.cluster.list() if member.id != node.id and not member.is_replica]
        return await calls.defrag_states(peers, config.request_timeout_seconds)

    percent = config.auto_defrag_free_percent
    await upkeep.auto_defrag.for_ever(percent, node.id, lambda: node.lead, ask_peers, on_done, fits)


async def may_compact(config: ServerConfig, leader: Leader, calls: Calls) -> bool:
    """Whether this member leads, or the leader says that no flag decides which history is kept."""
    try:
        return await leader.ask(lambda url: calls.leaves_compaction(url, config.peer_answer_seconds))
    except WeLead:
        return True
    except EtcdError:
        return False


async def compact_at(writes: Writes, revision: int) -> None:
    request = CompactionRequest(revision=revision)
    await writes.request(InternalRaftRequest.COMPACTION_FIELD_NUMBER, request.SerializeToString(), request)


def by_size(
    state: ReplicatedState,
    compact: Compact,
    is_responsible: Callable[[], bool],
    used_bytes: Callable[[], Awaitable[int]],
    limit_bytes: int,
    urgent_bytes: float = math.inf,
) -> Size:
    store = state.store
    return Size(
        revision=lambda: store.revision,
        compact=compact,
        is_leader=is_responsible,
        limit_bytes=limit_bytes,
        compact_revision=lambda: store.compact_revision,
        used_bytes=used_bytes,
        is_alarmed=lambda: state.alarms.no_space,
        urgent_bytes=urgent_bytes,
    )


def _compactor(
    config: ServerConfig, state: ReplicatedState, node: Node, writes: Writes, upkeep: Upkeep
) -> Periodic | ByRevision | Size:
    compact, is_leader = partial(compact_at, writes), lambda: node.is_leader
    if config.auto_compaction_mode == "size":
        return by_size(state, compact, is_leader, upkeep.used_bytes, compaction_retention_bytes(config))
    arguments = (lambda: state.store.revision, compact, is_leader)
    kept = compaction_retention_ns(config)
    if config.auto_compaction_mode == "revision":
        return ByRevision(*arguments, kept)
    return Periodic(*arguments, kept / 1e9)
