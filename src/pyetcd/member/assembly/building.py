"""Builds the parts of a member, and sets the hooks by which they call each other.

A part gets those that were built before it as arguments. It reaches a later one through a function.
"""

from __future__ import annotations

import asyncio
from abc import abstractmethod
from collections.abc import Callable

from pyetcd._native import Meta
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.applying import configuration
from pyetcd.member.applying.apply import Applier
from pyetcd.member.applying.inquiries import Inquiries
from pyetcd.member.applying.quota import Admit, Quota
from pyetcd.member.applying.room import Room
from pyetcd.member.applying.state import Effect, LoadedDatabase, ReplicatedState
from pyetcd.member.archive_seam import Archive
from pyetcd.member.bootstrap.checks import CannotOpen
from pyetcd.member.bootstrap.opening import Opened
from pyetcd.member.client_requests.callers import Callers
from pyetcd.member.client_requests.leader import Leader
from pyetcd.member.client_requests.lost_writes import LostWrites
from pyetcd.member.client_requests.outdated_writes import OutdatedWrites
from pyetcd.member.client_requests.reads import ImmediateReads, Reads
from pyetcd.member.client_requests.rights import Rights
from pyetcd.member.client_requests.token_waits import TokenWaits
from pyetcd.member.client_requests.writes import Meters, Pipeline, Writes
from pyetcd.member.flow.background import Background, wait_for
from pyetcd.member.flow.jobs import Jobs
from pyetcd.member.flow.memory_shares import MemoryShares
from pyetcd.member.flow.response_budget import ResponseBudget, Wire
from pyetcd.member.health.lost_files import FileWatch
from pyetcd.member.health.peer_disks import PeerDisks
from pyetcd.member.health.stall_guard import StallGuard
from pyetcd.member.health.stalls import Stalls
from pyetcd.member.health.stranding import Stranding
from pyetcd.member.integrity.corruption import Corruption
from pyetcd.member.integrity.key_pages import KeyPages
from pyetcd.member.integrity.self_check import SelfCheck
from pyetcd.member.integrity.shadow import Shadow
from pyetcd.member.leadership.damaged_leader import DamagedLeader
from pyetcd.member.leadership.early_election import EarlyElection
from pyetcd.member.leadership.links import Links
from pyetcd.member.leadership.priority import LeaderPriority
from pyetcd.member.leadership.slow_leader import SlowLeader
from pyetcd.member.leadership.stalled_leader import StalledLeader
from pyetcd.member.leadership.succession import Succession
from pyetcd.member.leadership.transfer import Transfer
from pyetcd.member.leasing.leader_leases import LeaderLeases
from pyetcd.member.leasing.leases import Leases, RaftView
from pyetcd.member.leasing.predecessor import Predecessor
from pyetcd.member.leasing.renewals import Renewals
from pyetcd.member.limiting.limits import Limits
from pyetcd.member.limiting.write_limits import WriteLimits
from pyetcd.member.membership.reconfigure import Reconfiguration
from pyetcd.member.membership.version_keeper import VersionKeeper
from pyetcd.member.peer.announcement import Announcement
from pyetcd.member.peer.calls import Calls
from pyetcd.member.peer.context import Timeouts
from pyetcd.member.peer.transport import Transport
from pyetcd.member.peer.wire import PeerWire
from pyetcd.member.peer.witness import Witness
from pyetcd.member.replication.ahead import Ahead
from pyetcd.member.replication.catch_up import CatchUp
from pyetcd.member.replication.consensus import Consensus, is_sole_voter
from pyetcd.member.replication.consensus_seams import ConsensusConfig, ConsensusListener
from pyetcd.member.replication.incarnation_guard import IncarnationGuard
from pyetcd.member.replication.pause_guard import PauseGuard
from pyetcd.member.replication.peers import Peers, PeersListener
from pyetcd.member.replication.retention import Retention
from pyetcd.member.replication.snapshot_in import Incoming, Installer
from pyetcd.member.replication.snapshot_out import SnapshotSender
from pyetcd.member.requests import RequestIds, Waiters
from pyetcd.member.telemetry.flow_reasons import FlowReasons
from pyetcd.member.telemetry.phases import Phases
from pyetcd.member.telemetry.request_samples import RequestSamples
from pyetcd.member.telemetry.request_times import RequestTimes
from pyetcd.member.telemetry.slow_requests import SlowRequests
from pyetcd.member.ticker import Ticker
from pyetcd.member.turn import Outbox, Turn
from pyetcd.member.upkeep.upkeep import Upkeep
from pyetcd.proto.splice import ResponseHeaders
from pyetcd.raft import AnyConfChange, ReadState, Snapshot
from pyetcd.store.auth.caller import Caller
from pyetcd.store.auth.passwords import effective_cost
from pyetcd.store.auth.tokens import Tokens
from pyetcd.store.mvcc.watch.hub import WatchHub
from pyetcd.store.storage.backend import CommitTimes
from pyetcd.store.storage.paging import Paging
from pyetcd.store.storage.snap import Saved


def _announcement(config: ServerConfig) -> Announcement:
    is_seamless = config.feature("SeamlessFailover")
    timeout_ms = config.election_ticks * config.heartbeat_interval_ms
    return Announcement(
        takes_bound_proposals=is_seamless,
        early_election_timeout_ms=timeout_ms if is_seamless and config.pre_vote else 0,
        election_timeout_ms=timeout_ms,
        leader_priority=config.leader_priority,
        takes_bound_reads=config.feature("FastFollowerReads"),
        takes_receipts=config.feature("ApplyAheadOfDisk"),
        is_paced=True,
    )


class Parts:
    """All parts of one member, connected but not started."""

    def __init__(
        self,
        config: ServerConfig,
        opened: Opened,
        loop: asyncio.AbstractEventLoop,
        unix_ms: int,
        wire: PeerWire,
        on_failure: Callable[[BaseException], None],
        on_removed: Callable[[], None],
        tokens: Tokens,
        admit: Admit | None,
    ) -> None:
        self.config = config
        self.id = opened.member_id
        self.cluster_id = opened.cluster_id
        self.bcrypt_cost = effective_cost(config.bcrypt_cost)
        self.leader_changes = 0
        self.archive: Archive | None = None  # set before `start`
        self._last_leader = 0
        self._tick_client_port: Callable[[], None] = lambda: None
        self._exit_reason = ""  # set if the member ends because its data must not be used again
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
            opened=opened,
            wire=wire,
            clock=loop.time,
            spawn=self.background.spawn,
            reconnect=lambda id: self.peers.reconnect(id),
            on_failure=self._abort,
        )
        self._build_state(config, opened, tokens)
        self.quota = Quota(
            self.backend, self.store, config.quota_limit_bytes, config.max_request_bytes, admit
        )
        self.incarnation_guard.begin(self.store.revision, self.state, sets_up_root=config.initial_auth)
        self._build_peers(config, opened, wire, on_removed)
        self._build_log(config, opened)
        self._build_requests(config, opened, wire)
        self._build_administration(config, opened)
        self._connect_parts(wire)

    def _build_state(self, config: ServerConfig, opened: Opened, tokens: Tokens) -> None:
        """Build the replicated state, and the parts that only read or maintain it."""
        clock = self._loop.time
        state = ReplicatedState(
            opened=opened,
            tokens=tokens,
            config=config,
            clock=clock,
            background=self.background.start_job,
            first_published=self.incarnation_guard.first_published,
        )
        self.state = state
        self.backend = state.backend
        self.store = state.store
        self.cluster = state.cluster
        self.alarms = state.alarms
        self.auth = state.auth
        self.checks = state.checks
        self._position = state.position
        self.backend.paused_bytes_max = MemoryShares(config.effective_memory_budget_bytes).paused_writes
        self.identity = Callers(self.auth, config.client_tls.client_cert_auth)
        write_limits = WriteLimits(self.store, self.auth, self.flow_reasons.refusals)
        self.limits = Limits(config, self.store, write_limits, self.jobs, clock)
        self.upkeep = Upkeep(
            config=config,
            opened=opened,
            store=self.store,
            jobs=self.jobs,
            background=self.background,
            loop=self._loop,
        )

    def _build_peers(
        self, config: ServerConfig, opened: Opened, wire: PeerWire, on_removed: Callable[[], None]
    ) -> None:
        """Build the parts that talk to other members."""
        loop = self._loop
        advertised = [url.text for url in config.initial_advertise_peer_urls]
        self.incoming = Incoming(opened.files, opened.data_dir, opened.executor)
        self.calls = Calls(wire, wire.url_order.rank)
        self.peers: Peers = Peers(
            cluster=self.cluster,
            node=opened.node,
            calls=self.calls,
            incoming=self.incoming,
            clock=loop.time,
            spawn=self.background.spawn,
            listener=PeersListener(
                admits=self.incarnation_guard.admits,
                admits_pre_vote=lambda request: self._early_election.admits_pre_vote(request),
                forward=lambda message: self.writes.forward(message),
                on_removed=on_removed,
                on_failure=self._on_failure,
            ),
            amnesia=opened.amnesia,
            ask_seconds=config.peer_answer_seconds,
            token=config.initial_cluster_token,
        )
        timeouts = Timeouts(config.raft_read_timeout_seconds, config.raft_write_timeout_seconds)
        self.transport = Transport(
            local_id=self.id,
            cluster_id=self.cluster_id,
            advertised=advertised,
            wire=wire,
            raft=self.peers,
            loop=loop,
            timeouts=timeouts,
            announcement=_announcement(config),
            on_refused=lambda: self._early_election.check(),
        )
        self._outgoing = SnapshotSender(
            node=opened.node,
            backend=self.backend,
            transport=self.transport,
            spooling=self.upkeep.spooling,
            spawn=self.background.spawn,
            seconds=self.upkeep.snapshot_seconds,
        )
        self.peers.connect(self.transport, self._outgoing)
        self.ask_leader = Leader(
            self.cluster, opened.node, config.request_timeout_seconds, wire.url_order.rank
        )

    def _build_log(self, config: ServerConfig, opened: Opened) -> None:
        """Build the parts that replicate, apply and trim the log."""
        loop = self._loop
        on_failure = self._on_failure
        timeout = config.request_timeout_seconds
        self.phases = Phases(loop.time)
        self.slow_requests = SlowRequests(loop.time, self.phases)
        self.times = RequestTimes(loop.time, config.warning_apply_duration_seconds, self.slow_requests)
        self.reads = Reads(
            clock=loop.time,
            ask=opened.node.read_index,
            next_id=self._request_ids.next,
            applied=lambda: self.state.applied_index,
            timeout_seconds=timeout,
            slow_requests=self.slow_requests,
        )
        self._immediate_reads = ImmediateReads(self.reads, opened.node, self.state)
        self._waiters = Waiters(self._request_ids, timeout)
        self.lost_writes = LostWrites(opened.node, self._waiters, self.transport.announcement)
        self.outdated_writes = OutdatedWrites(config, self.identity, self._waiters, self._loop.time)
        self._rights = Rights(self.state, opened.node, self.identity, self._waiters)
        self._applier = Applier(
            state=self.state,
            waiters=self._waiters,
            inquiries=self.inquiries,
            quota=self.quota,
            jobs=self.jobs,
            background=self.background,
            times=self.times,
            on_effect=self._handle_effect,
            on_failure=on_failure,
        )
        room = Room(
            state=self.state,
            node=opened.node,
            quota_bytes=config.quota_limit_bytes,
            after_compaction=self.upkeep.after_compaction,
            spawn=self.background.spawn,
            wake=lambda: self.turn.soon(),
        )
        self.installer = Installer(
            config=config,
            opened=opened,
            lessor=self.state.lessor,
            jobs=self.jobs,
            spawn=self.background.spawn,
            adopt=self._adopt_snapshot,
            on_failure=on_failure,
        )
        self.succession = Succession(
            node=opened.node,
            priority_of=lambda id: self.transport.announcement(id).leader_priority,
            active_since=self.transport.active_since,
            clock=loop.time,
        )
        shares = MemoryShares(config.effective_memory_budget_bytes)
        self._build_view_of_disks(config, opened, shares)
        stalled_leader = StalledLeader(opened.node, self.succession.choose, self.stalls, self._peer_disks)
        predecessor = Predecessor(opened.node, loop.time, self._longest_election_seconds)
        self.consensus = Consensus(
            ConsensusConfig(
                node=opened.node,
                storage=opened.storage,
                wal=opened.wal,
                snapshots=self.installer,
                lost_writes=self.lost_writes,
                rights=self._rights,
                ahead=self._ahead,
                phases=self.phases,
                loop=loop,
                window_bytes_max=shares.window,
            ),
            ConsensusListener(
                may_apply=room.admits,
                apply=self._applier.apply,
                look_ahead=self._applier.look_ahead,
                on_applied=self._applied,
                send=self.peers.send,
                on_tick=stalled_leader.tick,
                on_leadership=self._leadership_changed,
                on_leader_found=self._leader_found,
                on_read_state=self._read_index_answered,
                on_dropped=self._dropped,
                on_failure=self._log_failed,
                is_full=lambda: self.writes.must_wait(),
                is_paused=lambda: self.pause_guard.is_needed(),
                is_behind=lambda: self.backend.is_behind,
                holds_revocations=predecessor.may_renew,
            ),
        )
        self.retention = Retention(
            config=config,
            opened=opened,
            consensus=self.consensus,
            loop=loop,
            spawn=self.background.spawn,
            in_flight=lambda: self.backend.size_bytes if self._outgoing.in_flight else 0,
            on_failure=on_failure,
        )
        self.catch_up = CatchUp(
            config=config,
            opened=opened,
            quota=self.quota,
            is_paced=lambda id: self.transport.announcement(id).is_paced,
            spawn=self.background.spawn,
            wake=lambda: self.turn.soon(),
        )
        opened.node.use_older_entries(self.catch_up)

    def _build_view_of_disks(self, config: ServerConfig, opened: Opened, shares: MemoryShares) -> None:
        """Build the parts that know the stalls of disks, and bound how far the member runs ahead of them."""
        self.stalls: Stalls = Stalls(
            opened.node, config.heartbeat_interval_ms, config.disk_stall_limit_seconds
        )
        self._ahead: Ahead = Ahead(
            node=opened.node,
            backend=self.backend,
            unsynced_bytes_max=shares.unsynced_log,
            takes_receipts=lambda id: self.transport.announcement(id).takes_receipts,
        )
        self._stall_guard = StallGuard(
            stalls=self.stalls,
            node=opened.node,
            log_cache=opened.storage,
            backend=self.backend,
            incoming=self.incoming,
            installer=self.installer,
            ahead=self._ahead,
            reads=self._immediate_reads,
            backlog_bytes_max=shares.log_for_snapshot,
        )
        self._peer_disks: PeerDisks = PeerDisks(
            node=opened.node,
            stalls=self.stalls,
            cluster=self.cluster,
            transport=self.transport,
            calls=self.calls,
            spawn=self.background.spawn,
            clock=self._loop.time,
        )

    def _build_requests(self, config: ServerConfig, opened: Opened, wire: PeerWire) -> None:
        """Build the parts that take the clients' writes and lease requests."""
        loop = self._loop
        timeout = config.request_timeout_seconds
        turn = Turn(
            loop=loop,
            reads=self.reads,
            consensus=self.consensus,
            peers=self.transport.outbox,
            times=self.times,
            pause_seconds=config.effective_election_timeout_seconds,
            on_woken=self._woken,
        )
        self.turn = turn
        self.ticker = Ticker(config=config, opened=opened, turn=turn, on_tick=self._tick, loop=loop)
        tick_seconds = config.heartbeat_interval_ms / 1000
        self.pause_guard: PauseGuard = PauseGuard(loop, tick_seconds, turn.run)
        self._early_election: EarlyElection = EarlyElection(
            opened.node, self.transport, loop, tick_seconds, turn.run
        )
        self.stranding = Stranding(
            consensus=self.consensus,
            peers=self.transport,
            incoming=self.incoming,
            next_id=self._request_ids.next,
            stalls=self.stalls,
            guard=self._stall_guard,
            peer_disks=self._peer_disks,
            is_enabled=config.feature("TurnAwayWhenStranded"),
        )
        self.token_waits = TokenWaits(
            identity=self.identity,
            applied_index=lambda: self.state.applied_index,
            clock=loop.time,
            timeout_seconds=timeout,
            soon=loop.call_soon,
            flush=turn.run,
            when_current=self.when_current,
        )
        self.writes: Writes = Writes(
            config=config,
            state=self.state,
            identity=self.identity,
            rights=self._rights,
            quota=self.quota,
            limits=self.limits.writes,
            pipeline=Pipeline(self._waiters, self.consensus, self.transport, self.outdated_writes),
            turn=turn,
            meters=Meters(self.times, self.samples, self.flow_reasons),
            background=self.background,
            loop=loop,
        )
        self.leases = Leases(
            config=config,
            lessor=self.state.lessor,
            backend=self.backend,
            log=self,
            loop=loop,
            propose=self.writes.propose_as_leader,
            flush_soon=turn.soon,
            background=self.background.start_job,
            raft=RaftView(
                last_index=lambda: opened.node.last_index,
                entries_after=opened.node.entries_after,
                longest_election_seconds=self._longest_election_seconds,
                is_sole_voter=lambda: is_sole_voter(opened.node),
            ),
            has_alarm=lambda: bool(self.alarms.active()),
        )
        self.renewals = Renewals(self.leases, self, self.reads.confirm)
        self.leader_leases = LeaderLeases(
            leases=self.leases,
            node=opened.node,
            leader=self.ask_leader,
            calls=self.calls,
            spawn=self.background.spawn,
            ask_seconds=config.peer_answer_seconds,
            again_seconds=config.request_timeout_seconds,
            connections=wire.connections,
        )

    def _build_administration(self, config: ServerConfig, opened: Opened) -> None:
        """Build the parts that change members, leaders and versions, and that check for corruption."""
        self.transfer = Transfer(
            self.cluster,
            self.consensus,
            self.transport,
            config.request_timeout_seconds,
            self.succession.choose,
        )
        self.links = Links(self.cluster, self.transport, self.calls, config.peer_answer_seconds)
        self.slow_leader = SlowLeader(
            node=opened.node,
            cluster=self.cluster,
            transport=self.transport,
            calls=self.calls,
            transfer=self.transfer,
            choose=self.succession.choose,
            spawn=self.background.spawn,
            clock=self._loop.time,
            heartbeat_seconds=config.heartbeat_interval_ms / 1000,
            is_enabled=config.feature("SeamlessFailover"),
        )
        self._damaged_leader = DamagedLeader(
            node=opened.node,
            backend=self.backend,
            cluster=self.cluster,
            choose=self.succession.choose,
            transfer=self.transfer,
            calls=self.calls,
            links=self.links,
            spawn=self.background.spawn,
            ask_seconds=config.peer_answer_seconds,
        )
        self._leader_priority = LeaderPriority(
            node=opened.node,
            cluster=self.cluster,
            succession=self.succession,
            transfer=self.transfer,
            calls=self.calls,
            links=self.links,
            slow_leader=self.slow_leader,
            spawn=self.background.spawn,
            ask_seconds=config.peer_answer_seconds,
        )
        self.reconfiguration = Reconfiguration(
            config=config,
            cluster=self.cluster,
            node=opened.node,
            connections=self.transport,
            clock=self._loop.time,
            next_id=self._request_ids.next,
            propose=self._propose_change,
            when_applied=self._until_applied,
            timed_out=self.writes.timed_out,
            hung_voters=self._peer_disks.hung_voters,
            read_barrier=self.read_barrier,
        )
        self.versions = VersionKeeper(
            cluster=self.cluster,
            backend=self.backend,
            position=self._position,
            node=opened.node,
            calls=self.calls,
            request=self.writes.request,
            current=self.read_barrier,
            entries=self.retention.entries_since,
            timeout_seconds=config.request_timeout_seconds,
            downgrade_check_seconds=config.downgrade_check_time_seconds,
        )
        self.corruption = Corruption(
            cluster=self.cluster,
            calls=self.calls,
            hash_kv=self.upkeep.hash_kv,
            revision=lambda: self.store.revision,
            hashes=lambda: self.store.hashes,
            current=self.read_barrier,
            is_leader=lambda: opened.node.is_leader,
            raise_alarm=self.writes.raise_corrupt,
            timeout_seconds=config.request_timeout_seconds,
            size_bytes=lambda: self.backend.size_bytes,
        )
        self.self_check = SelfCheck(
            self.cluster,
            self.store,
            self.calls,
            self.corruption,
            leave=self._abort,
            raise_alarm=self.writes.raise_corrupt,
        )
        self.shadow = Shadow(
            cluster=self.cluster,
            calls=self.calls,
            hash_kv=self.upkeep.hash_kv,
            revision=lambda: self.store.revision,
            clock=self._loop.time,
            hashes=lambda: self.store.hashes,
            pages=KeyPages(self.store, self.jobs, self.calls),
            go_hash_seconds=config.corrupt_check_time_seconds if config.asks_for_periodic_check else None,
        )

    def _connect_parts(self, wire: PeerWire) -> None:
        """Set the hooks by which a part calls one that was built after it."""
        wire.on_stream = self.incarnation_guard.note_connected
        self.backend.on_failure = self._on_failure
        self.backend.watch_log = self.consensus.watch_log
        self.backend.size_max = self._size_max
        self.jobs.kept = lambda: self.store.kept_bytes
        self.quota.on_exceeded = self.writes.raise_no_space
        self.writes.check_change = self.reconfiguration.check_forwarded
        self._waiters.on_failed = self.writes.proposal_failed
        self._applier.resume = self.consensus.resume
        self._applier.takes_outdated = self.outdated_writes.takes
        self.outdated_writes.queue = self.writes.queue
        self.state.lessor.on_deadline = self.leases.revoker.wake_up.at
        self.state.lessor.on_checkpoint = self.leases.checkpointer.wake_up.at

    def _size_max(self) -> int:
        """Return the size of the file for which snapshots give way, or 0 if they would avert no alarm."""
        if self.state.alarms.no_space or not self.writes.may_raise_alarms():
            return 0
        return self.quota.size_with_room(self.config.max_txn_ops)

    def connect_client_port(
        self,
        wire: Wire,
        watches: WatchHub,
        answers: Outbox,
        has_backlog: Callable[[], bool],
        on_named: Callable[[str, str], None] | None,
        on_tick: Callable[[], None],
        pin_seconds: Callable[[], float],
    ) -> None:
        """Set the hooks by which the parts call `server/api/server.py`. `on_named` is the audit log's."""
        self.store.watch(watches.on_change, watches.on_bulk, watches.restored)
        self.responses.wire = wire
        self.jobs.pin_seconds = pin_seconds
        self.turn.watches = watches
        self.turn.answers = answers
        self.pause_guard.has_backlog = has_backlog
        self.identity.on_named = on_named
        self._tick_client_port = on_tick

    def disconnect_client_port(self) -> None:
        """Stop sending events and responses at the end of each turn, because the wire is shutting down."""
        self.turn.watches = None
        self.turn.answers = None

    def connect_metrics(
        self,
        on_commit: Callable[[CommitTimes], None],
        on_saved: Callable[[Saved], None],
        on_grant: Callable[[int], object],
    ) -> None:
        """Set the hooks by which the parts feed the histograms of `instruments.py`."""
        self.backend.on_commit = on_commit
        self.retention.on_saved = on_saved
        self.leases.lessor.on_grant = on_grant

    def wait_by(self, paging: Paging) -> None:
        """Make jobs sleep while `paging` fetches the database pages that they need."""
        self.jobs.awaited = paging.awaited
        self.installer.paging = paging

    # What parts ask of the member as a whole

    @property
    def committed_index(self) -> int:
        return self.consensus.node.committed_index

    @property
    def applied_index(self) -> int:
        return self.state.applied_index

    def when_current(
        self,
        run: Callable[[], None],
        fail: Callable[[Exception], None],
        call: int | None = None,
        meta: Meta | None = None,
    ) -> None:
        """Call `run` once everything acknowledged before now is applied here, or `fail` when that takes too
        long or the client of `call` has gone."""
        self.reads.add(run, fail, call, meta)

    async def read_barrier(self, call: int | None = None, meta: Meta | None = None) -> None:
        """Wait until every write acknowledged before now is applied here."""
        self.turn.soon()
        await wait_for(lambda run, fail: self.reads.add(run, fail, call, meta))

    def witness(self) -> Witness | None:
        """Return this member's word that it has voted in no later term than its present one, if it may."""
        if self._opened.amnesia.is_in_doubt or not self.config.feature("FastFollowerReads"):
            return None
        return Witness(self.id, self.consensus.node.term)

    @property
    def is_certain(self) -> bool:
        """False if this member acts as leader, but may have a successor (see `ticker.py`). A handover needs
        no election timeout, and the lessor learns of a demotion only at the end of the turn."""
        node = self.consensus.node
        if node.is_leader:
            return self.ticker.is_certain and not node.transferee
        return not self.leases.lessor.is_primary

    def _longest_election_seconds(self) -> float:
        announced = [self.transport.announcement(id) for id in self.consensus.node.config.voters.ids()]
        return max([each.election_timeout_ms for each in announced], default=0) / 1000

    async def _until_applied(self) -> None:
        """Wait until all entries committed so far are applied, or raise TIMEOUT_WAIT_APPLIED_INDEX."""
        await wait_for(self.leases.when_applied)

    # The events that parts report. `reacting.py` handles them.

    @abstractmethod
    def _tick(self) -> None: ...
    @abstractmethod
    def _woken(self) -> None: ...
    @abstractmethod
    def _abort(self, error: BaseException) -> None: ...
    @abstractmethod
    def _log_failed(self, error: Exception) -> None: ...
    @abstractmethod
    def _propose_change(self, change: AnyConfChange, caller: Caller) -> None: ...
    @abstractmethod
    def _read_index_answered(self, state: ReadState) -> None: ...
    @abstractmethod
    def _leader_found(self) -> None: ...
    @abstractmethod
    def _dropped(self, proposals: list[bytes]) -> None: ...
    @abstractmethod
    def _applied(self) -> None: ...
    @abstractmethod
    def _adopt_snapshot(self, database: LoadedDatabase, snapshot: Snapshot) -> None: ...
    @abstractmethod
    def _handle_effect(self, effect: Effect) -> None: ...
    @abstractmethod
    def _leadership_changed(self) -> None: ...
