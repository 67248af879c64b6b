"""Defects in leases and locks."""

from tests.simulator.defects.defect import defect

_ONE_AT_A_TIME = (
    "server/api/services/keep_alive.py",
    "self.member.leader_leases.capacity - shared.under_way",
    "1",
)

ONCE_THERE = (
    defect(
        "leases end with the answer that their renewals have waited for",
        ("member/leasing/leases.py", "if waited_seconds > LONG_WAIT_SECONDS", "if False"),
        schedule="a_client_of_a_follower_can_renew_after_an_answer_that_has_waited",
    ),
    defect(
        "renewals that wait for the leader's disk take all the room of their stream",
        ("server/api/services/keep_alive.py", "return self._stream.lets_wait(self)", "return True"),
        schedule="waits_for_the_disk_do_not_fill_a_stream_at_a_follower",
    ),
    defect(
        "a stream forwards one renewal in each round trip",
        _ONE_AT_A_TIME,
        schedule="a_distant_follower_keeps_many_leases_of_one_stream",
    ),
    defect(
        "a leader confirms renewals by itself while it hands over",
        ("member/assembly/building.py", "is_certain and not node.transferee", "is_certain"),
        schedule="a_leader_that_has_handed_over_unawares_confirms_no_renewal",
    ),
    defect(
        "an expiry ends a later lease with the same ID",
        ("store/lease/revoker.py", "if self._may_be_replaced(lease.id):", "if False:"),
        schedule="an_expiry_spares_the_next_lease_of_its_id",
    ),
    defect(
        "only the member that answers a grant raises its TTL",
        ("server/api/services/lease.py", "max(request.TTL, min_ttl)", "request.TTL"),
        schedule="a_lease_lasts_as_long_as_a_member_with_a_longer_minimum_has_said",
    ),
    defect(
        "a new leader extends leases only by its own election timeout",
        ("member/leasing/leases.py", "if longest_seconds <= own_seconds:", "if True:"),
        schedule="a_lease_lasts_as_long_as_a_former_leader_with_a_longer_minimum_has_said",
    ),
    defect(
        "a lease with very many keys ends in one step",
        (
            "store/lease/lessor.py",
            "yield from job\n        self._end(lease)",
            "yield\n        list(job)\n        self._end(lease)",
        ),
        schedule="end_of_a_lease_with_many_keys",
    ),
    defect(
        "a member releases a place that a retry has won",
        (
            "member/abandoned_lock_keys.py",
            "failure=[delete])",
            "success=[delete], failure=[delete])",
        ),
        (
            "member/abandoned_lock_keys.py",
            "if _may_mention(node, lock_key.key, lock_key.seen):",
            "if False:",
        ),
        (
            "server/api/locks/lock_keys.py",
            "if wish.client.inquiries[wish.key] == lock_key.inquiries:",
            "if True:",
        ),
        schedule="a_place_that_a_retry_has_won_stays",
    ),
    defect(
        "a place is released where a retry may be about to find it",
        (
            "member/abandoned_lock_keys.py",
            "if _may_mention(node, lock_key.key, lock_key.seen):",
            "if False:",
        ),
        schedule="a_place_stays_if_a_retry_overtakes_its_release",
    ),
    defect(
        "a lost revocation keeps its room in the window",
        (
            "store/lease/revoker.py",
            "        self._under_way -= lease.revoking\n",
            "        self._under_way -= lease.revoking\n"
            "        self._uncommitted += lease.revoking * (error is not None)\n",
        ),
        schedule="a_lost_revocation_is_repeated_in_an_idle_cluster",
    ),
    defect(
        "a leader waits for a revocation of its earlier term",
        ("member/leasing/leases.py", "self.revoker.forget()", "pass"),
        ("member/leasing/leases.py", "if term != self._term:", "if not term:"),
        schedule="a_lease_ends_on_time_when_its_leader_returns",
    ),
    defect(
        "a leader reports a failed revocation that it has forgotten",
        ("member/leasing/leases.py", "self._failed.clear()", "pass"),
        schedule="a_leader_returns_after_its_revocation_has_timed_out",
    ),
    defect(
        "a revocation that is still in the log is repeated",
        ("member/leasing/leases.py", "(self._last_index(), lease, error)", "(0, lease, error)"),
        ("store/lease/revoker.py", "if self._may_be_replaced(lease.id):", "if False:"),
        schedule="a_revocation_that_times_out_spares_the_next_lease_of_its_id",
    ),
    defect(
        "a leader that is cut off denies a lease that its successor has granted",
        ("member/leasing/renewals.py", "elif not is_confirmed:", "elif False:"),
        schedule="lease_at_a_cut_off_leader",
    ),
    defect(
        "a lease ends while its renewal waits at an uncertain leader",
        ("store/lease/lessor.py", "self._held_at = when", "pass"),
        ("member/leasing/renewals.py", "self._leases.lessor.extend(lease_id)", "pass"),
        schedule="renewals_in_time_at_an_uncertain_leader",
    ),
    defect(
        "a renewal takes away the time that a new leader has added to a lease",
        ("store/lease/lessor.py", "max(expiry, now + lease.ttl_seconds)", "now + lease.ttl_seconds"),
        schedule="renewals_at_two_leaders",
    ),
    defect(
        "a leader that is cut off renews leases for as long as raft lets it lead",
        ("member/ticker.py", "self._last_confirmed_at() + ", "self._last_confirmed_at() + 2 * "),
        schedule="renewals_at_two_leaders",
    ),
    defect(
        "a leader takes old answers of its quorum for fresh ones",
        ("member/ticker.py", "return began", "return self._ticked_at"),
        schedule="answers_that_wait_for_a_replaced_leader",
    ),
    defect(
        "a forwarded renewal fails if the leader needs a second to apply its log",
        (
            "member/leasing/renewals.py",
            "or self._leases.may_be_revoked(lease_id):",
            "or not self._leases.is_applied:",
        ),
        (
            "member/peer/endpoints.py",
            "        try:\n            ttl = await self._serving.renew(",
            "        if not await self._has_caught_up():\n            return _error(408, LEASE_BEHIND)\n"
            "        try:\n            ttl = await self._serving.renew(",
        ),
        schedule="a_slow_leader_keeps_the_leases_that_are_renewed",
    ),
)

IMAGINED = (
    defect(
        "small batches of renewals queue for a place at a distant follower",
        ("member/leasing/leader_leases.py", "self._urgent += is_urgent", "pass"),
        schedule="evenly_spread_renewals_do_not_pile_up_at_a_distant_follower",
    ),
    defect(
        "forwarded renewals queue behind a disk if a batch cannot answer them",
        ("member/leasing/leader_leases.py", "is_urgent=ttl == ASK_AGAIN", "is_urgent=False"),
        schedule="many_renewals_of_revoked_leases_hold_up_no_other",
    ),
    defect(
        "forwarded renewals queue behind those that wait at the leader",
        ("member/leasing/leader_leases.py", "return 2 * self._under_way >= ASKED_AT_ONCE", "return False"),
        schedule="many_renewals_of_revoked_leases_hold_up_no_other",
    ),
    defect(
        "the renewal of an unknown lease waits until all entries are applied",
        ("member/client_requests/reads.py", "read.needs_entries = False", "pass"),
        schedule="only_a_revocation_makes_an_answer_wait_for_the_leaders_disk",
    ),
    defect(
        "forwarded renewals queue behind calls that wait for the leader's disk",
        ("member/client_requests/leader.py", "self._urgent_room if is_urgent else ", ""),
        schedule="calls_for_times_to_live_hold_up_no_renewal",
    ),
    defect(
        "a follower never waits for long enough for a lagging leader",
        ("member/leasing/leader_leases.py", "silent.append(url)", "pass"),
        schedule="a_slow_leader_answers_for_a_revoked_lease_through_a_follower",
    ),
    defect(
        "a forwarded renewal waits for the grant of its lease",
        ("member/leasing/unapplied.py", "if index > applied:  #", "if False:  #"),
        schedule="only_a_revocation_makes_an_answer_wait_for_the_leaders_disk",
    ),
    defect(
        "a renewal waits for the outcome of the one before it",
        _ONE_AT_A_TIME,
        schedule="renewals_count_while_answers_queue_at_a_follower",
    ),
    defect(
        "a lease ends while its renewal waits for its token",
        ("server/api/interceptors/leader_waits.py", "if not self._is_ahead_of_leader(meta):", "if True:"),
        schedule="a_lease_outlasts_the_wait_for_a_new_token",
    ),
    defect(
        "a forwarded renewal waits for entries that do not concern its lease",
        ("member/leasing/leases.py", "= raft.entries_after", "= _no_entries"),
        (
            "member/leasing/leases.py",
            "class RaftView(",
            "def _no_entries(index: int) -> list[Entry]:\n"
            "    from pyetcd.raft import Compacted\n\n"
            "    raise Compacted\n\n\n"
            "class RaftView(",
        ),
        schedule="only_a_revocation_makes_an_answer_wait_for_the_leaders_disk",
    ),
    defect(
        "a renewal is confirmed behind a committed revocation",
        ("member/leasing/renewals.py", "if not is_applied and self._leases", "if False and self._leases"),
        schedule="a_lagging_leader_confirms_no_renewal_of_a_revoked_lease",
    ),
    defect(
        "a forwarded renewal is confirmed at once by a leader that may have been replaced",
        ("member/leasing/renewals.py", "if not self._member.is_certain or self", "if self"),
        schedule="a_leader_without_a_quorum_confirms_no_forwarded_renewal",
    ),
    defect(
        "a renewal is granted by a leader that was suspended",
        ("member/ticker.py", "return now < self._certain_until", "return True"),
        schedule="renewal_at_a_paused_leader",
    ),
    defect(
        "a new leader does not know how long leases were promised",
        (
            "store/lease/lessor.py",
            "self._refreshed_at = self._clock() + extend_seconds",
            "self._refreshed_at = self._clock() - 3 * extend_seconds",
        ),
        schedule="lease_behind_a_change_of_leader",
    ),
    defect(
        "a new leader counts a voter that it has only probed as one that has answered",
        ("member/leasing/predecessor.py", " if progress.match}", "}"),
        schedule="a_rejected_leader_confirms_no_renewal_behind_its_successors_revocation",
    ),
)

DEFECTS = ONCE_THERE + IMAGINED
