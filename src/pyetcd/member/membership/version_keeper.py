"""Maintains the cluster and storage versions in the background.

The leader proposes the highest version that all members support. Each member migrates its storage to the
cluster version. The leader ends a downgrade once all members run its target version.

The first two tasks run when something changes, and also every few seconds. The rules are in
`store.cluster.versions` and the migration steps in `store.cluster.migration`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from google.protobuf.message import Message

from pyetcd._native import Meta
from pyetcd.base import logs
from pyetcd.base.quorum import quorum_of
from pyetcd.base.runtime.version import SERVER_VERSION
from pyetcd.member.applying.position import Position
from pyetcd.member.peer.calls import Calls
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.raft import Entry, Node
from pyetcd.store.cluster.bootstrap import set_downgrade, set_version
from pyetcd.store.cluster.membership import Buckets, Membership
from pyetcd.store.cluster.migration import CannotMigrate, check_log, needed_version, plan, take
from pyetcd.store.cluster.versions import (
    SERVER,
    InvalidTarget,
    Version,
    check_downgrade,
    decide_cluster_version,
    decide_storage_version,
    is_downgraded,
    is_too_old,
    lowest_server_version,
    parse_target,
)

INTERVAL_SECONDS = 5.0
OLD_MEMBERS_SECONDS = 1.0
DECISION_POLL_SECONDS = 0.001
SLICE_ENTRIES = 20
CLUSTER_VERSION_SET = InternalRaftRequest.CLUSTER_VERSION_SET_FIELD_NUMBER
DOWNGRADE_INFO_SET = InternalRaftRequest.DOWNGRADE_INFO_SET_FIELD_NUMBER

_log = logs.get("member")


class VersionKeeper:
    """Run `settle`, `follow` and `end_downgrades` as tasks. Use it only on the loop."""

    def __init__(
        self,
        cluster: Membership,
        backend: Buckets,
        position: Position,
        node: Node,
        calls: Calls,
        request: Callable[[int, bytes, Message, int, Meta | None], Awaitable[object]],
        current: Callable[[], Awaitable[object]],
        entries: Callable[[], Awaitable[Sequence[Entry] | None]],
        timeout_seconds: float,
        downgrade_check_seconds: float,
    ) -> None:
        """`request` puts a request through the log. `current` waits until this member has applied all that
        the cluster had committed. `entries` returns the log after the last snapshot on disk, or None if it is
        not cached. `timeout_seconds` limits a version request to a peer. The leader checks every
        `downgrade_check_seconds` whether a downgrade is complete; 0 disables that."""
        self._cluster = cluster
        self._backend = backend
        self._position = position
        self._node = node
        self._calls = calls
        self._request = request
        self._read_barrier = current
        self._entries = entries
        self._timeout_seconds = timeout_seconds
        self._downgrade_check_seconds = downgrade_check_seconds
        self._changed = asyncio.Event()
        self._leads = asyncio.Event()

    def cluster_changed(self) -> None:
        """Wake `follow` after the cluster version has changed."""
        self._changed.set()

    def leads(self) -> None:
        """Wake `settle` once this member has committed an entry in its term as leader."""
        self._leads.set()

    async def until_understood(self) -> None:
        """On data from before etcd 3.5, wait until most voters answer and no member that does is that old."""
        while is_too_old(self._cluster.version):
            # 3.4 moved its consistent index only with keys, so members may be added by entries after it.
            committed = self._node.committed_index
            while self._position.index < committed:
                await asyncio.sleep(DECISION_POLL_SECONDS)
            servers = await self._servers()
            known = {id: version for id, version in servers.items() if version is not None}
            voters = servers.keys() - {learner.id for learner in self._cluster.learners()}
            has_quorum = len(voters & known.keys()) >= quorum_of(len(voters))
            if has_quorum and not is_too_old(lowest_server_version(known)):
                return
            _log.warn(
                "waiting for the other members to be upgraded: etcd before 3.5 would crash on our entries",
                {"member-versions": {f"{id:x}": version or "unknown" for id, version in servers.items()}},
            )
            await asyncio.sleep(OLD_MEMBERS_SECONDS)

    async def until_decided_alone(self) -> None:
        """As the only member, wait for the first cluster version, so that no client sees `not_decided`.

        In a larger cluster, one unreachable member would delay that by a timeout."""
        while self._cluster.version is None and len(self._cluster.members) == 1:
            await asyncio.sleep(DECISION_POLL_SECONDS)

    # Background tasks

    async def follow(self) -> None:
        """Let the storage's version follow the cluster's."""
        while True:
            await _wait(self._changed, INTERVAL_SECONDS)
            storage = self._position.storage_version
            known = Version.parse(storage) if storage else None
            target = decide_storage_version(self._cluster.version, known)
            if target is not None:
                await self._migrate(known, target)

    async def settle(self) -> None:
        """As leader, propose the highest version that all members support."""
        while True:
            await _wait(self._leads, INTERVAL_SECONDS)
            if not self._node.is_leader:
                continue
            try:
                version = decide_cluster_version(
                    self._cluster.version, await self._servers(), self._cluster.downgrade
                )
            except InvalidTarget as error:
                _log.error("Failed to monitor cluster version", {"error": error})
                continue
            if version is not None:
                await self._propose(version)

    async def end_downgrades(self) -> None:
        """As leader, end a downgrade when all members run its target version."""
        while self._downgrade_check_seconds:
            await asyncio.sleep(self._downgrade_check_seconds)
            downgrade = self._cluster.downgrade
            if not self._node.is_leader or not downgrade.enabled:
                continue
            if is_downgraded(await self._servers(), Version.parse(downgrade.target)):
                _log.info("the cluster has been downgraded", {"cluster-version": downgrade.target})
                try:
                    await self._set_downgrade(None, None)
                except EtcdError as error:  # tried again after the interval
                    _log.warn("failed to cancel downgrade", {"error": error.message})

    # Client requests. Each returns the cluster version, or raises the error for the client.

    async def validate_downgrade(self, target: str) -> Version:
        """Check that a downgrade to `target` could be enabled now."""
        version = parse_target(target)
        before = self._known_version()
        await self._check_downgrade(version)
        return before

    async def enable_downgrade(self, target: str, meta: Meta) -> Version:
        try:
            version = parse_target(target)
            await self._check_downgrade(version)
            await self._set_downgrade(version, meta)
        except EtcdError as error:
            _log.warn("reject downgrade request", {"error": error.message})
            raise
        return self._known_version()

    async def cancel_downgrade(self, meta: Meta) -> Version:
        """Cancel the downgrade. As in etcd, a failure is only logged."""
        try:
            await self._read_barrier()
            if not self._cluster.downgrade.enabled:
                raise errors.NO_INFLIGHT_DOWNGRADE
            await self._set_downgrade(None, meta)
        except EtcdError as error:
            _log.warn("failed to cancel downgrade", {"error": error.message})
        return self._known_version()

    # Helpers

    def _known_version(self) -> Version:
        if self._cluster.version is None:
            raise errors.CLUSTER_VERSION_UNAVAILABLE
        return self._cluster.version

    async def _check_downgrade(self, target: Version) -> None:
        await self._read_barrier()
        check_downgrade(self._known_version(), target, self._cluster.downgrade)

    async def _set_downgrade(self, target: Version | None, meta: Meta | None) -> None:
        request = set_downgrade(target)
        await self._request(DOWNGRADE_INFO_SET, request.SerializeToString(), request, 0, meta)

    async def _migrate(self, storage: Version | None, cluster: Version) -> None:
        """Migrate the storage. If entries in the log prevent that, `follow` retries after the interval."""
        if storage is not None:
            versions = {"cluster-version": str(cluster), "storage-version": str(storage)}
            _log.info("cluster version differs from storage version.", versions)
        try:
            if storage is None:
                raise CannotMigrate("cannot detect storage schema version: missing term information")
            steps = plan(storage, cluster)
            if cluster < storage:
                entries = await self._entries()
                if entries is None:
                    return
                check_log(cluster, await _needed(entries))
                if self._cluster.version != cluster or self._position.storage_version != str(storage):
                    return  # a version has changed meanwhile
            take(self._backend, steps)
        except CannotMigrate as error:
            fields = {"cluster-version": str(cluster), "error": error}
            _log.error("failed to update storage version", fields)
            return
        downgrade = self._cluster.downgrade
        if downgrade.enabled:
            fields = {"target-version": downgrade.target, "server-version": str(SERVER)}
            _log.info("The server is ready to downgrade", fields)

    async def _servers(self) -> dict[int, str | None]:
        """The server version of every member, None where it does not answer."""
        cluster = self._cluster
        others = [member for member in cluster.list() if member.id != cluster.local_id]
        reported = await self._calls.versions_of(others, self._timeout_seconds)
        servers = {id: None if each is None else each.server for id, each in reported.items()}
        servers[cluster.local_id] = SERVER_VERSION
        return servers

    async def _propose(self, version: Version) -> None:
        old = self._cluster.version
        if old is None:
            fields = {"cluster-version": version.short}
            _log.info("setting up initial cluster version using v3 API", fields)
        else:
            fields = {"from": old.short, "to": version.short}
            _log.info("updating cluster version using v3 API", fields)
        request = set_version(version)
        try:
            await self._request(CLUSTER_VERSION_SET, request.SerializeToString(), request, 0, None)
        except EtcdError as error:  # tried again after the interval
            _log.warn("failed to update cluster version", {"error": error.message})
        else:
            _log.info("cluster version is updated", {"cluster-version": version.short})


async def _needed(entries: Sequence[Entry]) -> Version | None:
    """Return the oldest etcd version that understands all these entries. There may be thousands, so this
    yields to the loop about every millisecond."""
    newest: Version | None = None
    for start in range(0, len(entries), SLICE_ENTRIES):
        version = needed_version(entries[start : start + SLICE_ENTRIES])
        if newest is None or (version is not None and newest < version):
            newest = version
        await asyncio.sleep(0)
    return newest


async def _wait(event: asyncio.Event, seconds: float) -> None:
    """Wait until the event is set or the time is up, then clear it."""
    try:
        async with asyncio.timeout(seconds):  # wait_for can swallow a cancellation
            await event.wait()
    except TimeoutError:
        pass
    event.clear()
