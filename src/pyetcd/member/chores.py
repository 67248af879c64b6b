"""Lists the loops that run for as long as a member does, and the settings that switch them on."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Iterator, Mapping

from pyetcd.config.checks import compaction_retention_bytes, compaction_retention_ns
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.admin.auto_disarm import Disarming
from pyetcd.member.admin.auto_promote import promote_learners
from pyetcd.member.admin.compactor import ByRevision, Periodic, Size
from pyetcd.member.admin.corruption import Corruption
from pyetcd.member.admin.reconfigure import Reconfiguration
from pyetcd.member.admin.upkeep import Upkeep
from pyetcd.member.admin.version_keeper import VersionKeeper
from pyetcd.member.applying.state import (
    ReplicatedState,
)
from pyetcd.member.client_requests.writes import Writes
from pyetcd.member.replication.retention import Retention
from pyetcd.mvcc.store import Store
from pyetcd.peer.calls import Calls
from pyetcd.peer.defrag import DefragState
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import CompactionRequest
from pyetcd.raft import Node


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
) -> Iterator[Coroutine[None, None, None]]:
    yield versions.follow()
    yield versions.settle()
    yield versions.end_downgrades()
    yield retention.purge_for_ever()
    quota = config.quota_limit_bytes
    if config.auto_disarm and quota is not None:
        yield Disarming(
            node.id, quota, state.alarms, state.backend, upkeep.defragment, writes.send_alarm, clock
        ).for_ever()
    if config.auto_defrag:

        async def ask_peers() -> Mapping[int, DefragState]:
            peers = [member for member in state.cluster.list() if member.id != node.id]
            return await calls.defrag_states(peers, config.request_timeout_seconds)

        percent = config.auto_defrag_free_percent
        yield upkeep.auto_defrag.for_ever(percent, node.id, lambda: node.lead, ask_peers)
    if config.auto_promote_learners:
        yield promote_learners(reconfiguration.ready_learners, reconfiguration.promote_here)
    yield corruption.check_late()
    if config.corrupt_check_time_seconds:
        yield corruption.check_for_ever(config.corrupt_check_time_seconds)
    if config.feature("CompactHashCheck"):
        yield corruption.check_compactions_for_ever(config.compact_hash_check_time_seconds)
    if config.auto_compaction_mode == "size" or compaction_retention_ns(config):
        yield _compactor(config, state.store, node, writes, upkeep).run()


def _compactor(
    config: ServerConfig, store: Store, node: Node, writes: Writes, upkeep: Upkeep
) -> Periodic | ByRevision | Size:
    async def compact(revision: int) -> None:
        request = CompactionRequest(revision=revision)
        await writes.request(
            InternalRaftRequest.COMPACTION_FIELD_NUMBER, request.SerializeToString(), request
        )

    arguments = (lambda: store.revision, compact, lambda: node.is_leader)
    if config.auto_compaction_mode == "size":
        limit = compaction_retention_bytes(config)
        return Size(*arguments, limit, lambda: store.compact_revision, upkeep.used_bytes)
    kept = compaction_retention_ns(config)
    if config.auto_compaction_mode == "revision":
        return ByRevision(*arguments, kept)
    return Periodic(*arguments, kept / 1e9)
