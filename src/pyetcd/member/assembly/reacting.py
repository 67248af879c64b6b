"""Passes each event that one part of a member reports to the other parts that it concerns.

The calls are direct, and their order matters. The parts decide what to do; this module only tells them.
"""

from __future__ import annotations

from pyetcd.member.applying import configuration
from pyetcd.member.applying.state import Effect, LoadedDatabase, MembershipChanged, NewTerm, VersionSet
from pyetcd.member.assembly.building import Parts
from pyetcd.member.health.stranding import PROBE
from pyetcd.member.membership.replica import forget_silent_leader, trusts_read_indexes
from pyetcd.member.telemetry.raft_log import leader_line
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.raft import NONE, AnyConfChange, ReadState, Snapshot
from pyetcd.store.auth.caller import Caller
from pyetcd.store.cluster.membership import Applied
from pyetcd.store.cluster.side_files import text_to_store
from pyetcd.store.cluster.standing.errors import row_of


class ReactingParts(Parts):
    """The parts of one member, with a method for each event."""

    @property
    def is_replica(self) -> bool:
        """Whether this member runs with `--replica`, and has not been promoted."""
        return self.config.replica and self.id not in self.consensus.node.config.voters

    def _tick(self) -> None:
        now = self._loop.time()
        self.pause_guard.ticked()
        self.writes.expire()
        self.writes.retry_change()
        self.writes.judge_measured()
        is_leader = self.consensus.node.is_leader
        is_cut_off = self.ticker.is_cut_off(now) if is_leader else self.stranding.is_cut_off
        if is_cut_off:
            self.lost_writes.stop_repeating()
            self.outdated_writes.stop_repeating()
            self.writes.note_cut_off()
        self.outdated_writes.release()
        self._early_election.check()
        if self.is_replica:
            forget_silent_leader(self.consensus.node, self.consensus.contact)
        self.succession.tick()
        self._ahead.follow_leader()
        self.consensus.tick()
        self._stall_guard.tick()
        self._peer_disks.tick()
        if self.consensus.applied_index == self.state.applied_index:  # nothing is half done
            self.retention.tick()
        self.catch_up.tick()
        self.leases.tick(now)
        self.reads.tick(now)
        self.stranding.tick()
        self._tick_client_port()
        self.transfer.wake()
        self._damaged_leader.tick()
        self._leader_priority.tick()
        self.slow_leader.tick()
        self.auth.tokens.sweep()
        self.token_waits.expire(now)
        self.incarnation_guard.update_headers()

    def _woken(self) -> None:
        """Distrust what this member knew before a pause, in which the cluster may have been restored.

        Ticks did not count that time, and the sockets may still hold the former leader's heartbeats.
        """
        self.transport.doubt_peers()
        if self.is_replica:
            self.consensus.node.forget_leader()

    def _abort(self, error: BaseException) -> None:
        """End the member, and acknowledge nothing in the turns until it has stopped."""
        self.consensus.stop()
        if row_of(error).condemns_database:
            self._exit_reason = text_to_store(error)
        self._on_failure(error)

    def _log_failed(self, error: Exception) -> None:
        """End the member without a last commit of the database, which would wait for the log."""
        self.backend.pause_commits()
        self._on_failure(error)

    def _segment_named(self) -> None:
        """Schedule a turn, from a worker thread, because a new log segment has got its name.

        Appends to a segment count as durable only from then on.
        """
        self._loop.call_soon_threadsafe(self.turn.run)

    def _propose_change(self, change: AnyConfChange, caller: Caller) -> None:
        self.writes.propose_change(change, caller)
        self._immediate_reads.decide()

    def _read_index_answered(self, state: ReadState) -> None:
        self.stranding.answered(state)
        if not state.context.startswith(PROBE) and trusts_read_indexes(self.consensus):
            self.reads.answered(state)

    def _leader_found(self) -> None:
        """Keep expired and cancelled writes from going to the leader that has just become known."""
        self.writes.expire()
        self.writes.release_held()
        if self.consensus.waiting_bytes:
            self.pause_guard.leader_found()

    def _dropped(self, proposals: list[bytes]) -> None:
        """Fail the writes whose proposals raft has dropped."""
        for data in proposals:
            self._waiters.drop(data, errors.TIMEOUT())

    def _applied(self) -> None:
        """Notify the parts that wait for the applied index to advance."""
        self._has_applied.set()
        lost = self.lost_writes.take(self.consensus.applied_term)
        if lost:
            self.consensus.propose_again(lost)
            self._leader_found()
        self.outdated_writes.release()
        self._immediate_reads.applied()
        self.reads.applied()
        self.leases.applied()
        if self.token_waits.waiting:
            self.token_waits.applied()
        if self.archive is not None:  # before retention drops the entries
            self.archive.applied(self.state.applied_index, self.store.revision)
        self.retention.after_apply()

    def _adopt_snapshot(self, database: LoadedDatabase, snapshot: Snapshot) -> None:
        """Switch all parts to a snapshot's database, within this one turn."""
        self.jobs.abort(errors.LEADER_CHANGED())  # jobs may have read part of the old database
        # Entries covered by the snapshot are never applied here, so their waiters would never be answered.
        self.consensus.withdraw(set(self._waiters.fail_all(errors.TIMEOUT())))
        self.state.replace(database)
        node = self.consensus.node
        if node.restoring_index > snapshot.index:  # raft already has the configuration of a newer snapshot
            conf_state = snapshot.metadata.conf_state
        else:
            conf_state = node.config.conf_state()
        configuration.check(conf_state, self.cluster, snapshot.index)
        self.peers.replaced()
        self.incarnation_guard.snapshot_installed(snapshot.index)
        self.retention.installed(snapshot.index)
        self.store.resume_compaction()
        self._immediate_reads.decide()
        self.versions.cluster_changed()
        self.inquiries.skipped()
        self.limits.measure_anew()
        if snapshot.index <= self.peers.unchecked_index:
            self.self_check.doubt_snapshot()
        self.consensus.resume()

    def _handle_effect(self, effect: Effect) -> None:
        """Do what an applied entry requires outside the replicated state."""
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
        """Notify the parts of a configuration change that has been applied, or refused."""
        if isinstance(applied, EtcdError):
            self.reconfiguration.applied(request_id, applied)
            return
        self.peers.changed(applied)
        self._early_election.check()
        self.ask_leader.changed()
        self._immediate_reads.decide()
        self.reconfiguration.applied(request_id, None)

    def _leadership_changed(self) -> None:
        """Notify the parts that the leader, or this member's role, has changed."""
        leader = self.consensus.node.lead
        leader_line(self.id, self._last_leader, leader, self.consensus.node.term)
        is_new = leader != NONE and leader != self._last_leader
        self._last_leader = leader
        if is_new:
            if not self._early_election.was_mistaken:
                self.leader_changes += 1
            if leader == self.id:
                self.writes.leads_since = self._loop.time()
                self.ticker.elected()
                self.stalls.commits.begin_anew()  # they have waited for a leader, and for no disk
            if self.config.feature("SeamlessFailover"):
                self.reads.follow_leader()
                self.ask_leader.follow_leader()
                self._loop.call_soon(self.turn.run, self._tick_client_port)
            elif self.leader_changes > 1:  # the first leader is not a change
                self.reads.leader_changed()
        self._ahead.follow_leader()
        self.stranding.leader_changed()
        self.ask_leader.changed()
        self.transfer.wake()
        self._immediate_reads.decide()
        if not self.consensus.node.is_leader:
            self.leases.demote()

    def _new_term(self) -> None:
        """Notify the parts that the first entry of a term has been applied."""
        self._immediate_reads.decide()
        self.reads.first_commit_in_term()
        if self.archive is not None:
            self.archive.leader_changed()
        node = self.consensus.node
        if node.is_leader and self._position.term == node.term:
            self.leases.promote(node.term)
            self.versions.leads()
