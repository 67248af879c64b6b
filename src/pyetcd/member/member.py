"""A member as other packages see it: its status, its reads, and its start and stop.

`server.api` reaches the parts through this class: `writes` to propose, `store`, `auth`, `cluster` and
`alarms` to read, `leases` and `renewals`, `upkeep`, `reconfiguration`, `transfer` and `versions`. Only the
event loop calls them. `assembly/` builds them, and `turn.py` gives the order in which they work.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Sequence
from typing import Final

from pyetcd._native import FAILURES, Meta
from pyetcd.base import logs
from pyetcd.member.applying.alarms import name_of
from pyetcd.member.applying.outcomes import Outcomes
from pyetcd.member.assembly.reacting import ReactingParts
from pyetcd.member.client_requests.health_read import health_read
from pyetcd.member.client_requests.leader import WeLead
from pyetcd.member.integrity.peer_hashes import FromGo
from pyetcd.member.membership.auto_promote import check_fits_quota, finish_healing
from pyetcd.member.membership.reconfigure import Asker
from pyetcd.member.membership.replica import watch_replica
from pyetcd.member.upkeep.chores import auto_compaction, hash_checks
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.store.cluster.members import Member as ClusterMember
from pyetcd.store.cluster.replacement_ids import is_meant_to_vote
from pyetcd.store.cluster.side_files import condemn_database
from pyetcd.store.mvcc.answer import Answer
from pyetcd.store.storage.threads import in_thread

MAX_INT64: Final = (1 << 63) - 1

_log = logs.get("member")


class Member(ReactingParts):
    """One member of a cluster, with all its parts. Call `start` to run it, and `stop` to close it.

    `on_removed` is called if the cluster removes this member.
    """

    # Status

    @property
    def leader(self) -> int:
        return self.consensus.node.lead

    @property
    def is_learner(self) -> bool:
        return self.cluster.is_local_learner

    @property
    def term(self) -> int:
        return self._position.term

    @property
    def pending_bytes(self) -> int:
        """The size of this member's unanswered proposals."""
        return self._waiters.bytes

    @property
    def pending_proposals(self) -> int:
        """The number of proposals that are not yet applied, refused or given up."""
        return len(self._waiters)

    @property
    def failed_proposals(self) -> int:
        return self._waiters.failed

    @property
    def reported_index(self) -> int:
        """The commit index, but no more than a stalled log has synced."""
        return self._stall_guard.reported_index

    @property
    def log_bytes_written(self) -> int:
        """The bytes written to the log since the start."""
        return self._opened.wal.bytes_written

    def new_lease_id(self) -> int:
        """Return an ID for a lease whose client chose none. It is positive and unused by any request."""
        lease_id = 0
        while lease_id == 0:
            lease_id = self._request_ids.next() & MAX_INT64
        return lease_id

    def damage(self) -> Exception | None:
        """Return the damage that has been found in the database's pages, if any."""
        return self.backend.database.pages.damage

    def alarm_names(self) -> Sequence[str]:
        return [name_of(alarm) for alarm in self.alarms.active()]

    def cluster_version(self) -> str:
        return str(self.cluster.version) if self.cluster.version is not None else ""

    def storage_version(self) -> str:
        return self._position.storage_version

    def header(self, revision: int) -> bytes:
        """Return the encoded header field of a response."""
        return self._headers.encode(revision, self._position.term)

    def encode(self, answer: Answer) -> bytes | Sequence[bytes]:
        """Return a response with its header: as a list of parts, or as bytes if it has no body."""
        header = self._headers.encode(answer.revision, self._position.term)
        return [header, *answer.body] if answer.body else header

    # Reads

    @property
    def reads_are_current(self) -> bool:
        """Whether linearizable reads may be answered without a read index."""
        return self.reads.are_current

    def refuse_waiting(self, applies: Callable[[int, Meta], bool], error: EtcdError) -> None:
        """Fail the waiting reads and the queued writes for whose call `applies` is true."""
        self.reads.refuse(applies, error)
        self.writes.refuse_queued(applies, error)

    async def linearizable_read(self) -> None:
        """Make the linearizable read of a health check, which also waits out a long stall of the disks or of
        the commits. Raises EtcdError."""
        deadline = self._loop.time() + self.config.request_timeout_seconds
        await health_read(self.store, self.jobs, self.times, self.read_barrier)
        await self._stall_guard.until_healthy(deadline)

    async def serializable_read(self) -> None:
        """Make the serializable read of a health check."""
        await health_read(self.store, self.jobs, self.times)

    # Members

    async def promote(self, id: int, token: str | None, asker: Asker) -> Sequence[ClusterMember]:
        """Promote a learner and return the member list. Only the leader knows the learner's progress, so a
        follower forwards the request with the client's token."""
        seconds = self.config.request_timeout_seconds
        while True:
            try:
                return await self.reconfiguration.promote_here(id, asker)
            except errors.NOT_LEADER:
                pass
            try:
                return await self.ask_leader.ask(lambda url: self.calls.promote(url, id, seconds, token))
            except WeLead:
                continue

    async def become_voter(self) -> None:
        """Return once this member votes. It promotes itself if no leader does."""
        await finish_healing(self.cluster, self.check_fit_to_vote, self.reconfiguration.promote_self)

    async def check_fit_to_vote(self) -> None:
        """Wait until this member has applied its log. Raise EtcdError unless it then fits its quota."""
        if self.is_replica:  # the leader learns of a new --replica only once this member has published it
            raise EtcdError(errors.FAILED_PRECONDITION, "it is a replica")
        await self.read_barrier()
        await check_fits_quota(self.backend, self.quota.limit_bytes, self.alarms)

    def check_shares_hashes(self) -> None:
        """Raise EtcdError if peers get no hash, because a Go leader would raise CORRUPT if it differs."""
        if self.config.shadow or self.is_replica:
            kind = "shadow" if self.config.shadow else "replica"
            raise EtcdError(errors.UNAVAILABLE, f"a {kind} withholds its hashes, so that it raises no alarm")

    # Start and stop

    async def check_initial_corruption(self) -> None:
        """Run the initial corruption check before `start`. Raises corruption.Inconsistent."""
        config = self.config
        if not config.shadow:  # it starts anyway, to report the difference
            majority_starts = config.autopilot or not config.asks_for_initial_check
            from_go = FromGo.COMPUTED if config.asks_for_initial_check else FromGo.NOTHING
            await self.corruption.check_initially(
                config.initial_check_timeout_seconds, majority_starts, from_go
            )

    def note_outcomes(self) -> Outcomes:
        """Note the outcome of each entry from now on. The caller must keep taking them."""
        outcomes = self._applier.outcomes = Outcomes(self.state)
        return outcomes

    def start(self) -> None:
        """Connect to the peers, and start the ticks and the background tasks."""
        self._opened.wal.on_named = self._segment_named
        if self.archive is not None:
            self.turn.on_begin = self.archive.begin_turn
        self.store.resume_compaction()  # before replaying the log, which may hold the next compaction
        self.peers.begin(self._opened.peers, self._opened.remotes)
        if self.applied_index:
            self._has_applied.set()
        self.ticker.tick()
        if self.archive is not None:
            self.retention.is_needed = self.archive.needs_log
        for background_loop in self._background_loops():
            self.background.spawn(background_loop)

    def _background_loops(self) -> list[Coroutine[None, None, None]]:
        """Return the loops that start with the member.

        This package may not import the autopilot or the archive. They list theirs in `Autopilot.start` and
        at the top of `Archiver.run`.
        """
        config = self.config
        asked = self.self_check if self.is_replica else self.corruption  # whose checks only a leader runs
        loops: list[Coroutine[None, None, None]] = [
            self.ticker.advance_election(self.transport),
            self._file_watch.run(),
            self.versions.follow(),
            self.versions.settle(),
            self.versions.end_downgrades(),
            self.retention.purge_for_ever(),
            self.upkeep.disk.measure_for_ever(),
            self.limits.follow(),
            *hash_checks(config, asked=asked, unasked=self.self_check),
            *auto_compaction(config, self.state, self.consensus.node, self.writes, self.upkeep),
        ]
        if config.shadow:
            loops.append(self.shadow.run())
        elif config.replica:
            loops.append(watch_replica(lambda: self.is_replica, self.quota, self.backend))
        elif is_meant_to_vote(self.id):
            loops.append(self.become_voter())
        if self.archive is not None:
            loops.append(self.archive.run())
        return loops

    async def publish(self) -> None:
        """Publish this member's name and client URLs, retrying until that is applied.

        A published member without a log counts as having lost it (see `bootstrap.amnesia`). So this first
        waits until an entry has been applied, which proves that part of the log is on disk.
        """
        await self._has_applied.wait()
        await self.versions.until_understood()
        await self.writes.publish()
        self._ahead.is_allowed = self.config.feature("ApplyAheadOfDisk")
        fields = {"local-member-id": f"{self.id:x}", "cluster-id": f"{self.cluster_id:x}"}
        _log.info("published local member to cluster through raft", fields)
        self.background.spawn(self.incarnation_guard.learn())

    def stop_serving(self) -> None:
        """Stop proposing, applying and reading, and fail all waiting requests."""
        self.consensus.stop()
        self.pause_guard.stop()
        self._early_election.stop()
        self.reads.stop()
        self.leases.fail_waiting()
        self.reconfiguration.stop()
        self._applier.stop()
        self.token_waits.stop()
        self.jobs.close()
        self._waiters.fail_all(errors.STOPPED())

    def _condemn_database(self) -> None:
        condemn_database(self._opened.files, self._opened.data_dir, self._exit_reason)

    async def stop(self) -> None:
        """Call `stop_serving`, end the background work, commit the database and close the files."""
        self.stop_serving()
        self.ticker.stop()
        await self.background.cancel_tasks()
        self.leases.stop()
        await self.store.close()
        failure: Exception | None = None
        try:
            await self.backend.close()
            if self._exit_reason:  # the next start may find no peer to compare with
                await in_thread(self._opened.executor, self._condemn_database)
        except FAILURES as error:  # an embedded member's process lives on, and must not keep the log locked
            failure = error
        await in_thread(self._opened.executor, self._opened.wal.close)
        if failure is not None:
            raise failure
        if self.archive is not None:
            await self.archive.close()
