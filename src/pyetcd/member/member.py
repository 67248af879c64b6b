"""Builds a member from its parts, passes events between them, and starts and stops them.

The `api` room reaches the parts through this class: `writes` to propose, `store`, `auth`, `cluster` and
`alarms` to read, `leases` and `renewals`, `upkeep`, `reconfiguration`, `transfer` and `versions`. Only the
event loop calls them. `turn.py` gives the order in which they work.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Sequence
from typing import Final

from pyetcd import logs
from pyetcd.auth.passwords import effective_cost
from pyetcd.auth.simple_tokens import SimpleTokens
from pyetcd.auth.tokens import Tokens
from pyetcd.cluster.heirs import is_meant_to_vote
from pyetcd.cluster.members import Member as ClusterMember
from pyetcd.cluster.membership import Applied
from pyetcd.cluster.side_files import GaveWay, condemn_database
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.admin.auto_promote import finish_healing
from pyetcd.member.admin.corruption import Corruption, Inconsistent
from pyetcd.member.admin.reconfigure import Reconfiguration
from pyetcd.member.admin.self_check import SelfCheck
from pyetcd.member.admin.transfer import Transfer
from pyetcd.member.admin.trial import Trial
from pyetcd.member.admin.upkeep import Upkeep
from pyetcd.member.admin.version_keeper import VersionKeeper
from pyetcd.member.applying.alarms import name_of
from pyetcd.member.applying.apply import Applier
from pyetcd.member.applying.inquiries import Inquiries
from pyetcd.member.applying.state import (
    Effect,
    LoadedDatabase,
    MembershipChanged,
    NewTerm,
    ReplicatedState,
    VersionSet,
)
from pyetcd.member.archive_seam import Archive
from pyetcd.member.background import Background, wait_for
from pyetcd.member.bootstrap.opening import CannotOpen, Opened
from pyetcd.member.chores import chores
from pyetcd.member.client_requests.identity import Identity
from pyetcd.member.client_requests.leader import Leader, WeLead
from pyetcd.member.client_requests.quota import Admit, Quota
from pyetcd.member.client_requests.reads import ImmediateReads, Reads
from pyetcd.member.client_requests.requests import RequestIds, Waiters
from pyetcd.member.client_requests.token_waits import TokenWaits
from pyetcd.member.client_requests.writes import Writes
from pyetcd.member.jobs import Jobs
from pyetcd.member.leasing.leader_leases import LeaderLeases
from pyetcd.member.leasing.leases import Leases
from pyetcd.member.leasing.renewals import Renewals
from pyetcd.member.lost_files import FileWatch
from pyetcd.member.memory_shares import MemoryShares
from pyetcd.member.replication import configuration
from pyetcd.member.replication.consensus import Consensus
from pyetcd.member.replication.incarnation_guard import IncarnationGuard
from pyetcd.member.replication.pacing import Pacing
from pyetcd.member.replication.pause_guard import PauseGuard
from pyetcd.member.replication.peers import Peers
from pyetcd.member.replication.retention import Retention
from pyetcd.member.replication.snapshot_in import Incoming, Installer
from pyetcd.member.replication.snapshot_out import SnapshotSender
from pyetcd.member.replication.ticker import Ticker
from pyetcd.member.response_budget import ResponseBudget, Wire
from pyetcd.member.telemetry.flow_reasons import FlowReasons
from pyetcd.member.telemetry.phases import Phases
from pyetcd.member.telemetry.raft_log import leader_line
from pyetcd.member.telemetry.request_samples import RequestSamples
from pyetcd.member.telemetry.request_times import RequestTimes
from pyetcd.member.telemetry.slow_requests import SlowRequests
from pyetcd.member.turn import Outbox, Turn
from pyetcd.mvcc.answer import Answer
from pyetcd.mvcc.watch.hub import WatchHub
from pyetcd.peer.calls import Calls
from pyetcd.peer.context import Timeouts
from pyetcd.peer.transport import Transport
from pyetcd.peer.wire import PeerWire
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.rpc_pb2 import RangeRequest
from pyetcd.proto.splice import ResponseHeaders
from pyetcd.raft import AnyConfChange, Message, Snapshot
from pyetcd.storage.backend import CommitTimes
from pyetcd.storage.paging import Paging
from pyetcd.storage.snap import Saved
from pyetcd.storage.threads import in_thread

MAX_INT64: Final = (1 << 63) - 1

_log = logs.get("member")
_HEALTH = RangeRequest(limit=1, keys_only=True, serializable=True)


class Member:
    """A running member. `start` it; `stop` it."""

    def __init__(
        self,
        config: ServerConfig,
        opened: Opened,
        loop: asyncio.AbstractEventLoop,
        unix_ms: int,
        wire: PeerWire,
        on_failure: Callable[[BaseException], None],
        on_removed: Callable[[], None],
        tokens: Tokens | None = None,
        admit: Admit | None = None,
    ) -> None:
        """`on_removed` is called if the cluster removes this member. `tokens` defaults to simple tokens."""
        self.config = config
        self.id = opened.member_id
        self.cluster_id = opened.cluster_id
        self.bcrypt_cost = effective_cost(config.bcrypt_cost)
        self.leader_changes = 0
        self.archive: Archive | None = None  # set before `start`
        self._last_leader = 0
        self._difference = ""  # why this member has taken itself out
        self._opened = opened
        self._loop = loop
        self._file_watch = FileWatch(opened, on_failure)
        self._on_failure: Callable[[BaseException], None] = self._file_watch.fail
        self._headers = ResponseHeaders(self.cluster_id, self.id)
        self._request_ids = RequestIds(self.id, unix_ms)
        self.inquiries = Inquiries()
        self.samples = RequestSamples()
        self.log_cache = opened.storage
        self._has_applied = asyncio.Event()
        self.flow_reasons = FlowReasons()
        self.responses = ResponseBudget(loop, config.effective_memory_budget_bytes)
        self.jobs = Jobs(loop, self.responses, self.flow_reasons.waits)
        self.background = Background(loop, self.jobs, self._on_failure)
        if opened.position.index:  # otherwise raft may count founders whose entries are not applied yet
            configuration.check(opened.node.config.conf_state(), opened.cluster, opened.position.index)
            if config.shadow and any(voter.id == self.id for voter in opened.cluster.voters()):
                raise CannotOpen(f"{config.data_dir} belongs to a voter, and --shadow is only for a learner")
        self.incarnation_guard = IncarnationGuard(
            opened, wire, loop.time, self.background.spawn, self._reconnect, self._end_at_once
        )
        self._build_state(config, opened, tokens)
        self.quota = Quota(self.backend, config.quota_limit_bytes, config.max_request_bytes, admit)
        self.incarnation_guard.begin(self.store.revision, self.state)
        self._build_peers(config, opened, wire, on_removed)
        self._build_log(config, opened)
        self._build_requests(config, opened)
        self._build_administration(config, opened)
        self._connect_parts()

    def _build_state(self, config: ServerConfig, opened: Opened, tokens: Tokens | None) -> None:
        clock = self._loop.time
        if tokens is None:
            tokens = SimpleTokens(clock, random.SystemRandom(), config.auth_token_ttl_seconds)
        state = self.state = ReplicatedState(
            opened, tokens, config, clock, self.background.start_job, self.incarnation_guard.first_published
        )
        self.backend, self.store, self.cluster = state.backend, state.store, state.cluster
        self.alarms, self.auth, self.checks = state.alarms, state.auth, state.checks
        self._position = state.position
        self.backend.paused_bytes_max = MemoryShares(config.effective_memory_budget_bytes).paused_writes
        self.identity = Identity(self.auth, config.client_tls.client_cert_auth)
        self.upkeep = Upkeep(config, opened, self.store, self.jobs, self.background, self._loop)

    def _build_peers(
        self, config: ServerConfig, opened: Opened, wire: PeerWire, on_removed: Callable[[], None]
    ) -> None:
        loop = self._loop
        advertised = [url.text for url in config.initial_advertise_peer_urls]
        self.incoming = Incoming(opened.files, opened.place, opened.executor)
        self.calls = Calls(wire)
        self.peers = Peers(
            self.cluster,
            opened.node,
            self.calls,
            self.incoming,
            loop.time,
            self.background.spawn,
            self._forward,
            on_removed,
            self._on_failure,
            opened.amnesia,
            config.peer_answer_seconds,
            config.initial_cluster_token,
        )
        timeouts = Timeouts(config.raft_read_timeout_seconds, config.raft_write_timeout_seconds)
        self.transport = Transport(self.id, self.cluster_id, advertised, wire, self.peers, loop, timeouts)
        self._outgoing = SnapshotSender(
            self.id,
            self.backend,
            self.transport,
            opened.executor,
            self.background.spawn,
            opened.node.report_snapshot,
            self.upkeep.snapshot_seconds,
        )
        self.peers.connect(self.transport, self._outgoing)
        self.ask_leader = Leader(self.cluster, opened.node, config.request_timeout_seconds)

    def _build_log(self, config: ServerConfig, opened: Opened) -> None:
        loop, on_failure, timeout = self._loop, self._on_failure, config.request_timeout_seconds
        phases = Phases(loop.time)
        self.slow_requests = SlowRequests(loop.time, phases)
        self.times = RequestTimes(loop.time, config.warning_apply_duration_seconds, self.slow_requests)
        self.reads = Reads(
            loop.time,
            opened.node.read_index,
            self._request_ids.next,
            self._applied_index,
            timeout,
            self.slow_requests,
        )
        self._immediate_reads = ImmediateReads(self.reads, opened.node, self.state)
        self._waiters = Waiters(self._request_ids, timeout)
        self._applier = Applier(
            self.state,
            self._waiters,
            self.inquiries,
            self.quota,
            self.jobs,
            self.times,
            self._react,
            on_failure,
        )
        self.installer = Installer(
            config,
            opened.files,
            opened.place,
            opened.snapshots,
            self.backend,
            self.state.lessor,
            self.jobs,
            opened.executor,
            self.background.spawn,
            self._adopt,
            on_failure,
        )
        self.consensus = Consensus(
            opened.node,
            opened.storage,
            opened.wal,
            apply=self._applier.apply,
            on_applied=self._applied,
            on_leadership=self._leadership_changed,
            on_read_state=self.reads.answered,
            on_dropped=self._dropped,
            on_failure=on_failure,
            send=self.peers.send,
            is_full=self._defers_proposals,
            snapshots=self.installer,
            phases=phases,
            pacing=Pacing(loop.time),
            loop=loop,
            is_behind=lambda: self.backend.is_behind,
            look_ahead=self._applier.look_ahead,
        )
        self.retention = Retention(
            config,
            self.id,
            opened.node,
            opened.storage,
            self.consensus,
            opened.wal,
            self.backend,
            self.cluster,
            opened.snapshots,
            executor=opened.executor,
            loop=loop,
            spawn=self.background.spawn,
            in_flight=lambda: self.backend.size_bytes if self._outgoing.in_flight else 0,
            on_failure=on_failure,
        )

    def _build_requests(self, config: ServerConfig, opened: Opened) -> None:
        loop, timeout = self._loop, config.request_timeout_seconds
        turn = self.turn = Turn(loop, self.reads, self.consensus, self.transport.outbox, self.times)
        self.ticker = Ticker(config, opened, self.reads, turn, self._tick, loop)
        self.pause_guard = PauseGuard(loop, config.heartbeat_interval_ms / 1000, turn.run)
        self.token_waits = TokenWaits(
            self.identity, self._applied_index, loop.time, timeout, loop.call_soon, turn.run
        )
        self.writes = Writes(
            config,
            self.state,
            self.identity,
            self.quota,
            self._waiters,
            self.consensus,
            self.transport,
            turn,
            self.times,
            self.samples,
            self.background,
            loop,
            self.flow_reasons,
        )
        self.leases = Leases(
            config,
            self.state.lessor,
            self.backend,
            self,
            loop,
            propose=self.writes.propose_as_leader,
            flush_soon=turn.soon,
            background=self.background.start_job,
        )
        self.renewals = Renewals(self.leases, self, config.feature("FastLeaseKeepAlive"))
        self.leader_leases = LeaderLeases(
            self.leases,
            opened.node,
            self.ask_leader,
            self.calls,
            self.background.spawn,
            config.peer_answer_seconds,
        )

    def _build_administration(self, config: ServerConfig, opened: Opened) -> None:
        self.transfer = Transfer(self.cluster, self.consensus, self.transport, config.request_timeout_seconds)
        self.reconfiguration = Reconfiguration(
            config,
            self.cluster,
            opened.node,
            self.transport,
            self._loop.time,
            self._request_ids.next,
            self._propose_change,
            self._until_applied,
            self.writes.timed_out,
        )
        self.versions = VersionKeeper(
            self.cluster,
            self.backend,
            self._position,
            opened.node,
            self.calls,
            self.writes.request,
            self.current,
            self.retention.entries_since,
            config.request_timeout_seconds,
            config.downgrade_check_time_seconds,
        )
        self.corruption = Corruption(
            self.cluster,
            self.calls,
            self.upkeep.hash_kv,
            lambda: self.store.revision,
            lambda: self.store.hashes,
            self.current,
            lambda: opened.node.is_leader,
            self.writes.raise_corrupt,
            config.request_timeout_seconds,
        )
        self.self_check = SelfCheck(
            self.cluster,
            self.store,
            self.calls,
            self.corruption,
            leave=self._end_at_once,
            raise_alarm=self.writes.raise_corrupt,
        )
        self.trial = Trial(
            self.cluster, self.calls, self.upkeep.hash_kv, lambda: self.store.revision, self._loop.time
        )

    def _connect_parts(self) -> None:
        """Set the hooks by which a part calls one that was built after it."""
        self.backend.on_failure = self._on_failure
        self.jobs.kept = lambda: self.store.kept_bytes
        self.quota.on_exceeded = self.writes.raise_no_space
        self._waiters.on_failed = self.writes.proposal_failed
        self._applier.resume = self.consensus.resume
        self.consensus.on_leader_found = self._leader_found

    def connect_client_port(
        self,
        wire: Wire,
        watches: WatchHub,
        answers: Outbox,
        has_backlog: Callable[[], bool],
        on_named: Callable[[str, str], None] | None,
    ) -> None:
        """Set the hooks by which the parts call `api/server.py`. `on_named` is the audit log's."""
        self.store.watch(watches.on_change, watches.on_bulk, watches.restored)
        self.responses.wire = wire
        self.turn.watches, self.turn.answers = watches, answers
        self.pause_guard.has_backlog = has_backlog
        self.identity.on_named = on_named

    def disconnect_client_port(self) -> None:
        """Stop sending events and responses at the end of each turn, because the wire is shutting down."""
        self.turn.watches = self.turn.answers = None

    def connect_metrics(
        self,
        on_commit: Callable[[CommitTimes], None],
        on_saved: Callable[[Saved], None],
        on_grant: Callable[[int], object],
    ) -> None:
        """Set the hooks by which the parts feed the histograms of `telemetry/instruments.py`."""
        self.backend.on_commit = on_commit
        self.retention.on_saved = on_saved
        self.leases.lessor.on_grant = on_grant

    def wait_by(self, paging: Paging) -> None:
        """Make jobs sleep while `paging` fetches the database pages that they need."""
        self.jobs.awaited = paging.awaited
        self.installer.paging = paging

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
    def committed_index(self) -> int:
        return self.consensus.node.committed_index

    @property
    def applied_index(self) -> int:
        return self.state.applied_index

    def _applied_index(self) -> int:
        return self.state.applied_index

    @property
    def pending_bytes(self) -> int:
        """The size of this member's unanswered proposals."""
        return self._waiters.bytes

    @property
    def pending_proposals(self) -> int:
        """Proposed and not yet applied, refused or given up."""
        return len(self._waiters)

    @property
    def failed_proposals(self) -> int:
        return self._waiters.failed

    @property
    def log_bytes_written(self) -> int:
        """The bytes written to the log since the start."""
        return self._opened.wal.bytes_written

    def new_lease_id(self) -> int:
        """Return an ID for a lease whose client chose none. It is positive and unused by any request."""
        while not (lease_id := self._request_ids.next() & MAX_INT64):
            continue
        return lease_id

    def damage(self) -> Exception | None:
        return self.backend.database.pages.damage

    def alarm_names(self) -> Sequence[str]:
        return [name_of(alarm) for alarm in self.alarms.active()]

    def cluster_version(self) -> str:
        return str(self.cluster.version) if self.cluster.version is not None else ""

    def storage_version(self) -> str:
        return self._position.storage_version

    def header(self, revision: int) -> bytes:
        """The encoded header field of an answer."""
        return self._headers.encode(revision, self._position.term)

    def encode(self, answer: Answer) -> bytes | Sequence[bytes]:
        """An answer with its header, in parts unless the header is all there is."""
        header = self._headers.encode(answer.revision, self._position.term)
        return [header, *answer.body] if answer.body else header

    # Reads

    @property
    def reads_are_current(self) -> bool:
        """Linearizable reads need not wait."""
        return self.reads.are_current

    def when_current(
        self, run: Callable[[], None], fail: Callable[[Exception], None], call: int | None = None
    ) -> None:
        """Call `run` once everything acknowledged before now is applied here, or `fail` when that takes too
        long or the client of `call` has gone."""
        self.reads.add(run, fail, call)

    async def current(self, call: int | None = None) -> None:
        """Wait until every write acknowledged before now is applied here."""
        self.turn.soon()
        await wait_for(lambda run, fail: self.reads.add(run, fail, call))

    @property
    def is_certain(self) -> bool:
        """False if this member acts as leader, but may have missed an election (see `ticker.py`)."""
        return self.ticker.is_certain or not (self.consensus.node.is_leader or self.leases.lessor.is_primary)

    async def _until_applied(self) -> None:
        """Wait until all entries committed so far are applied, or raise TIMEOUT_WAIT_APPLIED_INDEX."""
        await wait_for(self.leases.when_applied)

    async def linearizable_read(self) -> None:
        asked = self._loop.time()
        try:
            await self.current()
        except errors.EtcdError as error:
            self.times.read(_HEALTH, asked, 0.0, None, error)
            raise
        await self._read_once(asked)

    async def serializable_read(self) -> None:
        await self._read_once(self._loop.time())

    async def _read_once(self, asked: float) -> None:
        """Make the read that etcd's health checks make: a keys-only read of an empty range."""
        begun = self._loop.time()
        work = self.store.range(_HEALTH)
        answer = work if isinstance(work, Answer) else await self.jobs.run(work, goes_first=True)
        self.times.read(_HEALTH, asked, begun, answer, None)

    # Members

    async def promote(self, id: int, token: str | None) -> Sequence[ClusterMember]:
        """Promote a learner and return the member list. Only the leader knows the learner's progress, so a
        follower forwards the request with the client's token."""
        seconds = self.config.request_timeout_seconds
        while True:
            try:
                return await self.reconfiguration.promote_here(id)
            except errors.NOT_LEADER:
                pass
            try:
                return await self.ask_leader.ask(lambda url: self.calls.promote(url, id, seconds, token))
            except WeLead:
                continue

    async def become_voter(self) -> None:
        """Return once this member votes. It promotes itself if no leader does."""
        await finish_healing(self.cluster, self.current, self.reconfiguration.promote_self)

    # Events, and the parts that each one concerns

    def _tick(self) -> None:
        now = self._loop.time()
        self.pause_guard.ticked()
        self.writes.end_late()
        self.consensus.tick()
        if self.consensus.applied_index == self.state.applied_index:  # nothing is half done
            self.retention.tick()
        self.leases.tick(now)
        self.reads.tick(now)
        self.transfer.look()
        self.auth.tokens.sweep()
        self.token_waits.expire(now)
        self.incarnation_guard.update_headers()

    def _end_at_once(self, error: BaseException) -> None:
        """End the member, and acknowledge nothing in the turns until it has stopped."""
        self.consensus.stop()
        if isinstance(error, (Inconsistent, GaveWay)):
            self._difference = str(error)
        self._on_failure(error)

    def _segment_named(self) -> None:
        """Called in a worker thread. Appends to a new log segment count as durable once it has its name."""
        self._loop.call_soon_threadsafe(self.turn.run)

    def _reconnect(self, id: int) -> None:
        self.peers.reconnect(id)

    def _forward(self, message: Message) -> None:
        self.writes.forward(message)

    def _propose_change(self, change: AnyConfChange) -> None:
        self.writes.propose_change(change)
        self._immediate_reads.decide()

    def _leader_found(self) -> None:
        self.writes.end_late()
        if self.consensus.waiting_bytes:
            self.pause_guard.leader_found()

    def _defers_proposals(self) -> bool:
        return self.pause_guard.is_needed() or self.writes.waits_for_backend

    def _dropped(self, proposals: list[bytes]) -> None:
        for data in proposals:
            self._waiters.drop(data, errors.TIMEOUT())

    def _applied(self) -> None:
        self._has_applied.set()
        self._immediate_reads.applied()
        self.reads.applied()
        self.leases.applied()
        if self.token_waits.waiting:
            self.token_waits.applied()
        if self.archive is not None:  # before retention drops the entries
            self.archive.applied(self.state.applied_index, self.store.revision)
        self.retention.after_apply()

    def _adopt(self, database: LoadedDatabase, snapshot: Snapshot) -> None:
        """Switch all parts to a snapshot's database, within this one turn."""
        self.jobs.abort(errors.LEADER_CHANGED())  # jobs may have read part of the old database
        # Entries covered by the snapshot are never applied here, so their waiters would never be answered.
        self.consensus.withdraw(set(self._waiters.fail_all(errors.TIMEOUT())))
        self.state.replace(database)
        node = self.consensus.node
        is_overtaken = node.restoring_index > snapshot.index  # raft has the configuration of a newer one
        counted = snapshot.metadata.conf_state if is_overtaken else node.config.conf_state()
        configuration.check(counted, self.cluster, snapshot.index)
        self.peers.replaced()
        self.retention.installed(snapshot.index)
        self.store.resume_compaction()
        self._immediate_reads.decide()
        self.versions.cluster_changed()
        self.inquiries.skipped()
        self.consensus.resume()

    def _react(self, effect: Effect) -> None:
        if isinstance(effect, NewTerm):
            self._new_term()
        elif isinstance(effect, MembershipChanged):
            self._membership_changed(effect.request_id, effect.result)
        else:
            assert isinstance(effect, VersionSet), "every effect has a reaction"
            self.versions.cluster_changed()
            if effect.lowered:
                self.retention.force()

    def _membership_changed(self, request_id: int, applied: Applied | EtcdError) -> None:
        """A change of the configuration has been applied, or refused."""
        if isinstance(applied, EtcdError):
            self.reconfiguration.applied(request_id, applied)
            return
        self.peers.changed(applied)
        self.ask_leader.changed()
        self._immediate_reads.decide()
        self.reconfiguration.applied(request_id, None)

    def _leadership_changed(self) -> None:
        leader = self.consensus.node.lead
        leader_line(self.id, self._last_leader, leader, self.consensus.node.term)
        is_new = leader and leader != self._last_leader
        self._last_leader = leader
        if is_new:
            self.leader_changes += 1
            if leader == self.id:
                self.writes.leads_since = self._loop.time()
                self.ticker.elected()
            if self.leader_changes > 1:  # the first leader is not a change
                self.reads.leader_changed()
        self.ask_leader.changed()
        self.transfer.look()
        self._immediate_reads.decide()
        if not self.consensus.node.is_leader:
            self.leases.demote()

    def _new_term(self) -> None:
        self._immediate_reads.decide()
        self.reads.first_commit_in_term()
        if self.archive is not None:
            self.archive.leader_changed()
        node = self.consensus.node
        if node.is_leader and self._position.term == node.term:
            self.leases.promote(node.term)
            self.versions.leads()

    # Start and stop

    async def compare_at_first(self) -> None:
        """Run the initial corruption check before `start`. Raises corruption.Inconsistent."""
        config = self.config
        if not config.shadow:  # it starts anyway, to report the difference
            majority_starts = config.autopilot or not config.asks_for_initial_check
            await self.corruption.check_initially(config.initial_check_timeout_seconds, majority_starts)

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
        self.background.spawn(self.ticker.advance_election(self.transport))
        self.background.spawn(self._file_watch.run())
        for chore in chores(
            self.config,
            self.state,
            self.consensus.node,
            self.writes,
            self.upkeep,
            self.versions,
            self.retention,
            self.reconfiguration,
            self.corruption,
            self.calls,
            self._loop.time,
            self.self_check,
        ):
            self.background.spawn(chore)
        if self.config.shadow:
            self.background.spawn(self.trial.run())
        elif is_meant_to_vote(self.id):
            self.background.spawn(self.become_voter())
        if self.archive is not None:
            self.retention.is_needed = self.archive.needs_log
            self.background.spawn(self.archive.run())

    async def publish(self) -> None:
        """Publish this member's name and client URLs, retrying until that is applied.

        A published member without a log counts as having lost it (see `amnesia`). So this first waits until
        an entry has been applied, which proves that part of the log is on disk.
        """
        await self._has_applied.wait()
        await self.versions.until_understood()
        await self.writes.publish()
        fields = {"local-member-id": f"{self.id:x}", "cluster-id": f"{self.cluster_id:x}"}
        _log.info("published local member to cluster through raft", fields)
        self.background.spawn(self.incarnation_guard.learn())

    def cease(self) -> None:
        """Stop proposing, applying and reading, and fail all waiting requests."""
        self.consensus.stop()
        self.pause_guard.stop()
        self.reads.stop()
        self.leases.cease()
        self.reconfiguration.stop()
        self._applier.cease()
        self.token_waits.stop()
        self.jobs.close()
        self._waiters.fail_all(errors.STOPPED())

    def _condemn_database(self) -> None:
        condemn_database(self._opened.files, self._opened.place, self._difference)

    async def stop(self) -> None:
        """Call `cease`, end the background work, commit the database and close the files."""
        self.cease()
        self.ticker.stop()
        await self.background.cancel_tasks()
        self.leases.stop()
        await self.store.close()
        failure: Exception | None = None
        try:
            await self.backend.close()
            if self._difference:  # the next start may find no peer to compare with
                await in_thread(self._opened.executor, self._condemn_database)
        except Exception as error:  # an embedded member's process lives on, and must not keep the log locked
            failure = error
        await in_thread(self._opened.executor, self._opened.wal.close)
        if failure is not None:
            raise failure
        if self.archive is not None:
            await self.archive.close()
