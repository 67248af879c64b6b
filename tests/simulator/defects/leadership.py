"""Defects in the choice of who leads next, and when."""

from tests.simulator.defects.defect import defect

ONCE_THERE = (
    defect(
        "a leader whose disk hangs goes on leading",
        (
            "member/leadership/stalled_leader.py",
            "if self._node.is_leader and not self._node.transferee:",
            "if False:",
        ),
        schedule="leader_whose_disk_hangs",
    ),
)

IMAGINED = (
    defect(
        "a member that keeps crashing gets the leadership each time",
        ("member/leadership/succession.py", "self.note_setback(former)", "pass"),
        schedule="a_member_that_keeps_crashing_stops_getting_the_leadership",
    ),
    defect(
        "priority moves the leadership to a member that a voter cannot reach",
        ("member/leadership/links.py", "if linked is None:", "if True:"),
        schedule="a_preferred_member_that_a_voter_cannot_reach_is_passed_over",
    ),
    defect(
        "a slow leader stays if its handover is lost",
        ("member/leadership/slow_leader.py", "self._transfer.step_down()", "pass"),
        schedule="a_slow_leader_steps_down_if_its_handover_is_lost",
    ),
    defect(
        "a slow leader that has stepped down campaigns as soon as the others",
        ("member/leadership/transfer.py", "HEAD_START_TIMEOUTS = 3", "HEAD_START_TIMEOUTS = 0"),
        schedule="a_slow_leader_steps_down_if_its_handover_is_lost",
    ),
    defect(
        "a slow leader steps down although its successor has died",
        ("member/leadership/slow_leader.py", "if has_timed_out and ", "if "),
        schedule="a_slow_leader_stays_if_its_successor_dies",
    ),
    defect(
        "a slow leader counts on a follower whose disk hangs",
        ("member/leadership/round_trips.py", "reached - hanging", "reached"),
        schedule="a_slow_leader_stays_while_a_quorum_needs_its_disk",
    ),
    defect(
        "a distant leader counts as slow",
        (
            "member/leadership/round_trips.py",
            "2 * min(times, default=0.0) + JITTER_SECONDS",
            "JITTER_SECONDS",
        ),
        schedule="a_distant_leader_stays",
    ),
    defect(
        "a busy leader counts as slow",
        ("member/leadership/slow_leader.py", "if not candidates or is_busy:", "if not candidates:"),
        schedule="a_busy_leader_stays",
    ),
    defect(
        "a load that stalls each leader drives the leadership around",
        ("member/leadership/slow_leader.py", "if now < self._rests_until:", "if False:"),
        schedule="a_load_that_stalls_each_leader_moves_the_leadership_once",
    ),
    defect(
        "priority brings the leadership back to a starved member",
        ("member/leadership/slow_leader.py", "if voter.id in self._seen_late and", "if False and"),
        schedule="a_preferred_leader_that_was_starved_returns_only_when_it_is_well",
    ),
    defect(
        "priority brings the leadership back to a slow disk",
        ("member/peer_service.py", "if sync_seconds >= UNFIT_SYNC_SECONDS:", "if False:"),
        schedule="a_slow_disk_outranks_priority",
    ),
)

DEFECTS = ONCE_THERE + IMAGINED
