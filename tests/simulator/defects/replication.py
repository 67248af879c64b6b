"""Defects in how a member drives Raft, keeps its log and talks to its peers."""

from tests.simulator.defects.defect import defect

ONCE_THERE = (
    defect(
        "a member that lags judges a removal by its own list",
        ("member/membership/reconfigure.py", "await self._read_barrier()", "pass"),
        schedule="removal_through_a_member_that_lags",
    ),
    defect(
        "a leader appends a forwarded removal that another change has overtaken",
        ("member/client_requests/writes.py", "self.check_change(message)", "pass"),
        schedule="removal_that_an_addition_overtakes",
    ),
    defect(
        "every grant waits behind a held revocation",
        ("member/replication/proposals.py", " or _lease_id(data) not in self._held_leases", ""),
        schedule="no_grant_waits_behind_a_held_revocation_of_another_id",
    ),
    defect(
        "a forwarded write whose answer gets lost is sent again",
        (
            "member/peer/pipeline.py",
            "            link.counters.sent_failures += 1\n",
            "            link.counters.sent_failures += 1\n"
            "            if 'refused' not in str(error):\n"
            "                self._waiting.append(post.message)\n",
        ),
        (  # what is forwarded goes by requests, as it did then
            "member/peer/peer.py",
            "elif message.type != MessageType.MsgSnap and ",
            "elif message.type not in (MessageType.MsgSnap, MessageType.MsgProp) and ",
        ),
        schedule="answers_that_get_lost",
    ),
    defect(
        "votes are asked for before the own vote is on disk",
        ("member/replication/consensus.py", "ready.hold_vote_requests()", "pass"),
        schedule="vote_on_a_slow_disk",
    ),
    defect(
        "a single member campaigns again before its vote is on disk",
        (
            "member/replication/consensus.py",
            "if not node.is_leader and self._appending:\n                pass",
            "if not node.is_leader and self._is_alone():\n                node.campaign()",
        ),
        schedule="single_member_on_a_slow_disk",
    ),
    defect(
        "a new member is not heard by who does not know it yet",
        (
            "member/replication/peers.py",
            "return self._may_be_needed(id) and self._transport.has_remote(id)",
            "return False",
        ),
        schedule="member_that_does_not_know_the_new_one",
    ),
    defect(
        "news of a leader overtakes a cancellation that has arrived",
        ("member/assembly/reacting.py", "self.pause_guard.leader_found()", "pass"),
        schedule="given_up_as_the_leader_returns",
    ),
    defect(
        "the loop waits for the file that it logs to",
        ("server/run.py", "    undo.enter_context(logs.aside())\n", ""),
        schedule="slow_file_of_the_log",
    ),
    defect(
        "an old change of members is applied to a snapshot's configuration",
        ("member/replication/consensus.py", "superseded = self.node.restoring_index", "superseded = 0"),
        schedule="snapshot_over_waiting_changes",
    ),
    defect(
        "the log is trimmed by bytes, and leaves no snapshot to send",
        (
            "member/replication/retention.py",
            "        self._offer_snapshot(index)\n",
            "        if index > self._storage.snapshot().index + COMPACT_EVERY_ENTRIES:\n"
            "            self._offer_snapshot(index)\n",
        ),
        schedule="a_follower_catches_up_after_a_few_large_writes",
    ),
    defect(
        "a follower compacts what the leader's retention keeps",
        ("member/peer_service.py", "self._member.config.chooses_compaction", "False"),
        schedule="follower_with_a_smaller_quota",
    ),
    defect(
        "the purge removes a received database that waits to be installed",
        (
            "member/replication/retention.py",
            "purge_databases(max_snapshots, self._consensus.applied_index)",
            "purge_databases(max_snapshots, 1 << 64)",
        ),
        schedule="received_databases_outlast_a_purge",
    ),
)

IMAGINED = (
    defect(
        "every request begins with a member's first URL",
        ("member/peer/url_order.py", "return self._failed.get(url, 0)", "return 0"),
        schedule="renewals_use_the_peer_url_that_works",
    ),
    defect(
        "a removed leader is never gone",
        ("member/peer/transport.py", "self._removed[id] = peer.link.status.announcement", "pass"),
        schedule="a_leader_that_removes_itself_is_replaced_at_once",
    ),
    defect(
        "writes are forwarded to a removed leader",
        (
            "member/client_requests/writes.py",
            "leader != self._id and leader in self._cluster.removed",
            "False",
        ),
        schedule="nothing_is_forwarded_to_a_removed_leader",
    ),
    defect(
        "acknowledged entries are not synced",
        (
            "member/replication/consensus.py",
            "self._wal.save(ready.hard_state, ready.entries, sync)",
            "self._wal.save(ready.hard_state, ready.entries, False)",
        ),
        schedule="acknowledged_before_a_power_cut",
    ),
    defect(
        "a snapshot on disk says that it holds one entry more",
        (
            "member/replication/retention.py",
            "self._save(Snapshot(offered.index, ",
            "self._save(Snapshot(offered.index + 1, ",
        ),
        schedule="starts_behind_snapshots",
    ),
    defect(
        "a snapshot for another member says that it holds one entry more",
        (
            "member/replication/snapshot_out.py",
            "index, term = schema.position(pinned)\n",
            "index, term = schema.position(pinned)\n        index += 1\n",
        ),
        schedule="two_snapshots_at_once",
    ),
    defect(
        "a leader does not time its batches, so its window stays small between distant members",
        (
            "member/replication/window.py",
            "        self._time(batch[-1], used, cost)\n        if not self._node.is_leader:\n",
            "        if not self._node.is_leader:\n            self._time(batch[-1], used, cost)\n",
        ),
        schedule="large_writes_between_distant_members",
    ),
    defect(
        "the window grows beyond its share of the memory budget",
        ("member/replication/window.py", "peak_bytes, self._widest_bytes)", "peak_bytes, 1 << 30)"),
        schedule="large_writes_between_distant_members",
    ),
)

DEFECTS = ONCE_THERE + IMAGINED
