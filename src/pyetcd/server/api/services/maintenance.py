"""The Maintenance service: status, alarms, hashes, snapshots, defragmentation, downgrades and MoveLeader."""

from __future__ import annotations

from collections.abc import Mapping

from pyetcd._native import Meta
from pyetcd.base import logs
from pyetcd.base.runtime.version import SERVER_VERSION
from pyetcd.member.applying.alarms import name_of
from pyetcd.member.applying.quota import DEFAULT_BYTES
from pyetcd.member.member import Member
from pyetcd.proto import errors, strict
from pyetcd.proto.errors import INVALID_ARGUMENT, UNKNOWN, EtcdError
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import (
    AlarmMember,
    AlarmRequest,
    AlarmType,
    DefragmentRequest,
    DowngradeInfo,
    DowngradeRequest,
    DowngradeResponse,
    HashKVRequest,
    HashKVResponse,
    HashRequest,
    HashResponse,
    MoveLeaderRequest,
    StatusRequest,
    StatusResponse,
)
from pyetcd.server.api.services.health import Health
from pyetcd.server.api.services.snapshot import SnapshotStream
from pyetcd.server.port.dispatch import AsyncUnary, Body, OpenStream, Outbox, Unary
from pyetcd.store.storage.backend import BackendFailed
from pyetcd.store.storage.bolt import DatabaseError

ALARM = InternalRaftRequest.ALARM_FIELD_NUMBER

_log = logs.get("api")


def alarm_text(alarm: AlarmMember) -> str:
    """Format an alarm for Status.errors as Go does: `memberID:1 alarm:NOSPACE`, zeros left out."""
    kind = f"alarm:{name_of(alarm)}"
    return f"memberID:{alarm.memberID} {kind}" if alarm.memberID else kind


class Maintenance:
    """etcdserverpb.Maintenance."""

    def __init__(self, member: Member, outbox: Outbox, health: Health) -> None:
        self._member = member
        self._health = health
        self.streams: Mapping[str, OpenStream] = {
            "/etcdserverpb.Maintenance/Snapshot": lambda call, meta: SnapshotStream(
                member, outbox, call, meta
            ),
        }
        self.unary: Mapping[str, Unary] = {"/etcdserverpb.Maintenance/Status": self.status}
        self.coroutines: Mapping[str, AsyncUnary] = {
            "/etcdserverpb.Maintenance/Alarm": self.alarm,
            "/etcdserverpb.Maintenance/Defragment": self.defragment,
            "/etcdserverpb.Maintenance/Downgrade": self.downgrade,
            "/etcdserverpb.Maintenance/Hash": self.hash,
            "/etcdserverpb.Maintenance/HashKV": self.hash_kv,
            "/etcdserverpb.Maintenance/MoveLeader": self.move_leader,
        }

    def status(self, call: int, payload: bytes, meta: Meta) -> Body:
        strict.parse(StatusRequest, payload)
        member = self._member
        downgrade = member.cluster.downgrade
        response = StatusResponse(
            version=SERVER_VERSION,
            dbSize=member.backend.size_bytes,
            leader=member.leader,
            raftIndex=member.reported_index,
            raftTerm=member.term,
            raftAppliedIndex=member.applied_index,
            dbSizeInUse=member.backend.size_in_use_bytes,
            isLearner=member.is_learner,
            storageVersion=member.storage_version(),
            dbSizeQuota=member.config.quota_backend_bytes or DEFAULT_BYTES,
            downgradeInfo=DowngradeInfo(enabled=downgrade.enabled, targetVersion=downgrade.target),
        )
        if not member.leader:
            response.errors.append(errors.NO_LEADER.message)
        if member.peers.suspects_log_loss:
            response.errors.append(errors.DOES_NOT_VOTE)
        if member.damage():
            response.errors.append(errors.DAMAGED)
        response.errors.extend(map(alarm_text, member.alarms.active()))
        return [member.header(member.store.revision), response.SerializeToString()]

    async def alarm(self, call: int, payload: bytes, meta: Meta) -> Body:
        """List, raise or clear alarms through the log. An unknown action is refused, because applying it
        would crash Go members. An alarm of an unknown type can only be cleared."""
        request, payload = strict.parse_logged(AlarmRequest, payload)
        if request.action not in AlarmRequest.AlarmAction.values():
            raise EtcdError(INVALID_ARGUMENT, f"etcdserver: unknown alarm action {request.action}")
        if request.action == AlarmRequest.ACTIVATE and request.alarm not in AlarmType.values():
            raise EtcdError(INVALID_ARGUMENT, f"etcdserver: unknown alarm type {request.alarm}")
        if request.action == AlarmRequest.GET:
            self._member.identity.require(meta)
        else:
            self._member.identity.require_admin(meta)
        answer = await self._member.writes.request(ALARM, payload, request, meta=meta)
        return self._member.encode(answer)

    async def move_leader(self, call: int, payload: bytes, meta: Meta) -> Body:
        """Transfer the leadership. As in etcd, the response is empty and has no header."""
        request = strict.parse(MoveLeaderRequest, payload)
        await self._member.transfer.move(request.targetID, gives_up_early=False)
        return b""

    async def defragment(self, call: int, payload: bytes, meta: Meta) -> Body:
        """Defragment the database. As in etcd, the response is empty and has no header."""
        strict.parse(DefragmentRequest, payload)
        _log.info("starting defragment")
        if self._member.config.feature("StopGRPCServiceOnDefrag"):
            self._health.set_serving(False, "defrag is active")
        try:
            await self._member.upkeep.defragment()
        except (OSError, DatabaseError, BackendFailed) as error:
            _log.warn("failed to defragment", {"error": error})
            raise EtcdError(UNKNOWN, str(error)) from None
        finally:
            self._health.set_serving(True)
        _log.info("finished defragment")
        return b""

    async def downgrade(self, call: int, payload: bytes, meta: Meta) -> Body:
        """Validate, enable or cancel a downgrade. The response has the current cluster version."""
        request = strict.parse(DowngradeRequest, payload)
        versions = self._member.versions
        if request.action == DowngradeRequest.VALIDATE:
            version = await versions.validate_downgrade(request.version)
        elif request.action == DowngradeRequest.ENABLE:
            version = await versions.enable_downgrade(request.version, meta)
        elif request.action == DowngradeRequest.CANCEL:
            version = await versions.cancel_downgrade(meta)
        else:
            raise EtcdError(UNKNOWN, "etcdserver: unknown method")
        response = DowngradeResponse(version=version.short)
        return [self._member.header(self._member.store.revision), response.SerializeToString()]

    async def hash(self, call: int, payload: bytes, meta: Meta) -> Body:
        """CRC-32C over every bucket."""
        strict.parse(HashRequest, payload)
        digest, revision = await self._member.upkeep.hash()
        return [self._member.header(revision), HashResponse(hash=digest).SerializeToString()]

    async def hash_kv(self, call: int, payload: bytes, meta: Meta) -> Body:
        """CRC-32C over the revisions up to the one asked for."""
        request = strict.parse(HashKVRequest, payload)
        found = await self._member.upkeep.hash_kv(request.revision)
        response = HashKVResponse(
            hash=found.hash, compact_revision=found.compact_revision, hash_revision=found.revision
        )
        return [self._member.header(self._member.store.revision), response.SerializeToString()]
