"""Serves the peer requests that are not raft messages."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from pyetcd.base.runtime.outcome import Outcome
from pyetcd.base.runtime.version import SERVER_VERSION
from pyetcd.member.abandoned_lock_keys import release_here
from pyetcd.member.flow.background import wait_for
from pyetcd.member.health.stalls import UNFIT_SYNC_SECONDS
from pyetcd.member.leasing.renewals import STALE_SECONDS
from pyetcd.member.member import Member
from pyetcd.member.peer.answers import LinkReport, PeerHash, Versions, token_hash
from pyetcd.member.peer.defrag import DefragState
from pyetcd.member.peer.endpoints import LeaseLife, NotPrimary
from pyetcd.member.peer.lease_batch import ASK_AGAIN, ASK_PATIENTLY, BATCH_MAX
from pyetcd.member.peer.lock_key_release import Release
from pyetcd.member.peer.protocol import DATABASE_BYTES, DATABASE_STALL, LOG_STALL, TOKEN_HASH
from pyetcd.member.peer.witness import Witness
from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import CORRUPT
from pyetcd.store.cluster.members import Member as ClusterMember

_RECENT_SECONDS = 30.0


class PeerService:
    """Implements `member.peer.endpoints.Serving`. Use it only on the loop."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._leases = member.leases

    @property
    def cluster_id(self) -> int:
        return self._member.cluster_id

    def members(self) -> Sequence[ClusterMember]:
        return self._member.cluster.list()

    def about(self) -> Sequence[tuple[str, str]]:
        """The headers by which a member without data can tell whether this is its cluster, and its size.
        Peers and the chart's steward read the stalls."""
        member = self._member
        token = member.config.initial_cluster_token
        return (
            *member.incarnation_guard.headers(),
            (TOKEN_HASH, token_hash(token)),
            (DATABASE_BYTES, str(member.backend.size_bytes)),
            (LOG_STALL, f"{member.stalls.log.seconds:.1f}"),
            (DATABASE_STALL, f"{member.stalls.database.seconds:.1f}"),
        )

    def versions(self) -> Versions:
        member = self._member
        cluster, storage = member.cluster_version(), member.storage_version()
        return Versions(SERVER_VERSION, cluster or "not_decided", storage or "unknown")

    async def promote(self, member_id: int, token: str | None) -> Sequence[ClusterMember]:
        asker = partial(self._member.identity.require_admin_token, token or None)
        return await self._member.promote(member_id, token, asker)

    @property
    def is_caught_up(self) -> bool:
        return self._leases.is_applied

    async def catch_up(self) -> None:
        try:
            await wait_for(self._leases.when_applied)
        except errors.TIMEOUT_WAIT_APPLIED_INDEX:
            raise TimeoutError from None

    async def renew(self, lease_id: int) -> int:
        renewal = _Renewal()
        self._member.renewals.renew(lease_id, renewal)
        if not renewal.ttl.has_ended:
            self._member.turn.soon()
        return await renewal.ttl.wait()

    async def renew_all(self, leases: Sequence[int]) -> Sequence[int]:
        """Renew a batch, and once more if its waits have left answers stale. The follower would ask for each
        of those alone."""
        ttls = await self._renew_side_by_side(leases)
        return await self._renew_side_by_side(leases) if ASK_AGAIN in ttls else ttls

    async def _renew_side_by_side(self, leases: Sequence[int]) -> Sequence[int]:
        renewals = [_Renewal() for _ in leases]
        for lease_id, renewal in zip(leases, renewals, strict=True):
            self._member.renewals.renew(lease_id, renewal)
        self._member.turn.soon()
        ttls = []
        for renewal in renewals:
            try:
                ttls.append(await renewal.ttl.wait())
            except errors.EtcdError as error:
                ttls.append(0 if isinstance(error, errors.LEASE_NOT_FOUND) else ASK_AGAIN)
        # A client counts a TTL from its answer, and an ID that was unknown may have been granted since.
        stale = asyncio.get_running_loop().time() - STALE_SECONDS
        return [
            ASK_AGAIN if renewal.decided_at < stale else ttl
            for renewal, ttl in zip(renewals, ttls, strict=True)
        ]

    def renew_at_once(self, lease_id: int) -> int:
        renewal = _Attempt(may_wait=self._leases.hold_count < BATCH_MAX)
        self._member.renewals.renew(lease_id, renewal)
        renewal.is_over = True
        if renewal.ttl != ASK_AGAIN:
            return renewal.ttl
        self._member.turn.soon()
        return ASK_PATIENTLY if self._waits_for_disk(lease_id) else ASK_AGAIN

    def _waits_for_disk(self, lease_id: int) -> bool:
        """Return whether a renewal that has to wait needs an entry, and not only a quorum's confirmation."""
        lessor = self._leases.lessor
        if not lessor.is_primary:
            return False
        is_changing = self._leases.unapplied.last_change(lease_id) > 0
        return is_changing or (self._member.is_certain and lessor.exists(lease_id))

    def renew_without_waiting(self, lease_id: int) -> int:
        return self._member.renewals.renew_without_waiting(lease_id)

    async def time_to_live(self, lease_id: int, keys: bool, witness: Witness | None = None) -> LeaseLife:
        lessor = self._leases.lessor
        # A leader that is cut off lacks its successor's grants and renewals.
        if witness is None or not self._is_current_by(witness):
            await self._member.read_barrier()
        if not lessor.is_primary:
            raise NotPrimary
        lease = lessor.lookup(lease_id)
        if lease is None:
            raise errors.LEASE_NOT_FOUND
        remaining = int(lessor.remaining_seconds(lease))  # before the wait, which may end the leadership
        if keys:
            await self._member.jobs.run(self._member.store.settle(), goes_first=True)
        return LeaseLife(remaining, lease.ttl_seconds, list(lease.keys) if keys else ())

    def _is_current_by(self, witness: Witness) -> bool:
        """Return whether all is applied that had been acknowledged when the witness sent its request."""
        member = self._member
        if not member.config.feature("FastFollowerReads") or member.reads.are_held:
            return False
        index = member.consensus.node.witnessed_read_index(witness.id, witness.term)
        return 0 < index <= member.state.applied_index

    async def release_lock_key(self, place: Release) -> None:
        await release_here(self._member, place)

    async def hash_kv(self, revision: int, as_etcd: bool = False) -> PeerHash:
        member = self._member
        member.check_shares_hashes()
        found = member.store.hashes.at_zero if as_etcd and not revision else None
        if found is None:
            found = await member.upkeep.hash_kv(revision)
        return PeerHash(member.id, member.store.revision, found.hash, found.compact_revision, found.revision)

    async def downgrade_enabled(self) -> bool:
        await self._member.read_barrier()
        return self._member.cluster.downgrade.enabled

    def defrag_state(self) -> DefragState:
        return self._member.upkeep.defrag_state

    def chooses_compaction(self) -> bool:
        return self._member.config.chooses_compaction

    async def why_unfit_to_lead(self) -> str:
        return await self._why_unfit(self._member.read_barrier)

    async def _why_unfit(self, catch_up: Callable[[], Awaitable[None]]) -> str:
        member = self._member
        if any(alarm.memberID == member.id for alarm in member.alarms.active(CORRUPT)):
            return "it has the alarm CORRUPT"
        if member.damage() is not None:
            return "its database has a damaged page"
        if member.stalls.log.makes_unfit:
            return "its log is waiting for its disk"
        if member.backend.full or member.stalls.database.hangs:
            return "its database is waiting for its disk"
        sync_seconds = member.phases.median_sync_seconds(within_seconds=_RECENT_SECONDS)
        if sync_seconds >= UNFIT_SYNC_SECONDS:
            return f"writes to its log take {1000 * sync_seconds:.0f} ms"
        try:
            await catch_up()  # the asker gives up if much is left to apply
        except errors.EtcdError as error:
            return error.message
        return ""

    def linked_ids(self) -> Sequence[int]:
        member = self._member
        return [id for id in member.cluster.members if member.transport.active_since(id) is not None]

    async def survey(self) -> LinkReport:
        log_hangs = self._member.stalls.log.makes_unfit
        # A read barrier would measure the slow leader.
        return await self._member.slow_leader.survey(lambda: self._why_unfit(self.catch_up), log_hangs)


class _Renewal:
    """A renewal that a follower has forwarded; fulfils `renewals.Requester`."""

    def __init__(self) -> None:
        self.ttl: Outcome[int] = Outcome(asyncio.get_running_loop())
        self.decided_at = 0.0

    def may_renew(self, lease_id: int) -> bool:
        return not self.ttl.has_ended  # the follower has checked the client's permission

    def may_wait(self) -> bool:
        return True  # the follower has room for it

    def renewed(self, lease_id: int, ttl_seconds: int) -> None:
        self.decided_at = asyncio.get_running_loop().time()
        if ttl_seconds:
            self.ttl.succeed(ttl_seconds)
        else:
            self.failed(errors.LEASE_NOT_FOUND())

    def not_primary(self, lease_id: int, retry: Callable[[], None]) -> None:
        self.failed(NotPrimary())

    def failed(self, error: Exception) -> None:
        self.ttl.fail(error)


class _Attempt:
    """A renewal that gets no outcome if it has to wait; fulfils `renewals.Requester`.

    If it `may_wait`, it holds the other leases until the follower asks again. A few are enough for that, and
    no follower's room bounds their number.
    """

    def __init__(self, may_wait: bool) -> None:
        self._may_wait = may_wait
        self.ttl = ASK_AGAIN
        self.is_over = False

    def may_renew(self, lease_id: int) -> bool:
        return not self.is_over

    def may_wait(self) -> bool:
        return self._may_wait

    def renewed(self, lease_id: int, ttl_seconds: int) -> None:
        self.ttl = ttl_seconds

    def not_primary(self, lease_id: int, retry: Callable[[], None]) -> None:
        """The follower learns this when it asks again."""

    def failed(self, error: Exception) -> None:
        """The follower learns this when it asks again."""
