"""Defects by which a member that returns harms the cluster or itself, or stays out."""

from tests.simulator.defects.defect import defect

ONCE_THERE = (
    defect(
        "a returning member applies writes while its compactions queue, and raises NOSPACE",
        ("member/applying/room.py", "not self._outruns_compactions(len(entry.data))", "True"),
        schedule="a_member_returns_from_the_leaders_disk_near_the_quota",
    ),
    defect(
        "a slow reader holds up the compaction for which a follower's entries wait",
        ("member/applying/room.py", "is_compaction_awaited = True", "is_compaction_awaited = False"),
        schedule="a_slow_watcher_does_not_stall_a_follower",
    ),
    defect(
        "a large entry waits for a compaction although most pages are free",
        ("member/applying/room.py", "return is_mostly_free and", "return False and"),
        schedule="a_large_entry_takes_free_pages_during_a_compaction",
    ),
    defect(
        "a returning member takes entries faster than it applies them",
        ("member/replication/consensus.py", "return self._has_backlog", "return False"),
        schedule="a_member_returns_from_the_leaders_disk_near_the_quota",
    ),
    defect(
        "a returning member applies entries into a full write buffer",
        ("member/applying/room.py", "not backend.is_overfull and ", ""),
        schedule="a_member_with_a_slow_disk_returns_within_its_memory",
    ),
    defect(
        "a returning member's snapshot gives way to the writes, and the next begins from nothing",
        ("member/replication/spooling.py", "await self._spool(database)", "pass"),
        schedule="snapshots_pass_slow_links_near_the_quota",
    ),
    defect(
        "a leader that has restarted forgets its defragmentation, and a returning member keeps a full file",
        ("member/replication/catch_up.py", "schema.position(opened.backend)", "0, 0"),
        schedule="a_member_returns_after_the_leader_has_defragmented_and_restarted",
    ),
    defect(
        "a leader with a damaged page leads on, and keeps a follower out",
        ("member/assembly/reacting.py", "self._damaged_leader.tick()", "pass"),
        schedule="a_leader_with_a_damaged_page_hands_over",
    ),
)

IMAGINED = (
    defect(
        "a member with a damaged page says that it is fit to lead",
        ("member/peer_service.py", "if member.damage() is not None:", "if False:"),
        schedule="a_damaged_leader_without_a_successor_leads_on",
    ),
)

DEFECTS = ONCE_THERE + IMAGINED
