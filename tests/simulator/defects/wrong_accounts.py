"""Defects that also falsify a member's own account, so that a check which believed that would pass."""

from tests.simulator.defects.defect import defect

DEFECTS = (
    defect(
        "wrong account: an archive's window begins only with its last base",
        ("server/archive/catalog.py", "return self.bases[0].moment", "return self.bases[-1].moment"),
        schedule="a_moment_between_two_bases",
    ),
    defect(
        "wrong account: a leader takes each round of heartbeats for answered",
        ("member/ticker.py", "answered = self._node.answered_round()", "answered = math.inf"),
        schedule="a_leader_without_a_quorum_confirms_no_forwarded_renewal",
    ),
    defect(
        "wrong account: every read is taken for a renewal, which needs no entries",
        ("member/client_requests/reads.py", "self.needs_entries = True", "self.needs_entries = False"),
        schedule="a_list_of_members_waits_for_the_entries",
    ),
    defect(
        "wrong account: a write keeps its waiter when its call is cancelled",
        ("server/api/server.py", "self._member.writes.ended(calls)", "pass"),
        schedule="a_put_without_a_deadline_is_cancelled",
    ),
    defect(
        "wrong account: a leader does not count the bytes of its proposals",
        ("raft/node.py", "return self._raft.uncommitted_bytes", "return 0"),
        schedule="bursts_at_a_leader_and_a_follower",
    ),
    defect(
        "wrong account: a follower does not count what it has forwarded",
        ("member/replication/window.py", "return self._forwarded_bytes", "return 0"),
        schedule="bursts_at_a_leader_and_a_follower",
    ),
    defect(
        "wrong account: a new lease gets a minute more than its TTL",
        (
            "store/lease/lessor.py",
            "lease, lease.expiry_from(self._clock()))",
            "lease, lease.expiry_from(self._clock() + 60))",
        ),
        schedule="a_lease_that_nobody_renews",
    ),
    defect(
        "wrong account: Status of a stalled log shows the index of the start",
        ("member/health/stall_guard.py", "if not node.restoring_index:", "if False:"),
        schedule="the_status_of_a_slow_log_moves_on",
    ),
)
