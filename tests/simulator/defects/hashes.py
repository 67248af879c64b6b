"""Defects in how members compare their data."""

from tests.simulator.defects.defect import defect

ONCE_THERE = (
    defect(
        "hashes of two revisions count as a split",
        ("member/integrity/peer_hashes.py", "return {**alike, **earlier,", "return {**hashes, **earlier,"),
        schedule="one_of_four_that_is_ahead_leaves_alone_beside_writes",
    ),
    defect(
        "a peer's cached hash of the latest revision ends the comparison",
        ("member/integrity/peer_hashes.py", "                return fresh\n", "                pass\n"),
        schedule="a_start_is_compared_although_the_latest_revision_is_compacted",
    ),
    defect(
        "a member compares its own cached hash of the latest revision",
        ("member/integrity/peer_hashes.py", "0 if is_cached and", "0 if False and"),
        schedule="a_running_member_is_compared_although_the_latest_revision_is_compacted",
    ),
    defect(
        "the hash of a compaction at revision 0 passes for the latest",
        ("store/mvcc/hash.py", "in self._kept if kept.revision]", "in self._kept]"),
        schedule="a_compaction_at_revision_zero_causes_no_alarm",
    ),
    defect(
        "a Go leader blames a follower that does not repeat the hash of a compaction at revision 0",
        ("member/peer_service.py", "if as_etcd and not revision else None", "if False else None"),
        schedule="a_go_leader_gets_the_hash_of_a_compaction_at_revision_zero",
    ),
    defect(
        "a snapshot that has changed on its way is installed",
        ("member/peer/snapshot_in.py", "self._checked.verify()", "pass"),
        schedule="a_snapshot_that_has_changed_is_sent_again",
    ),
    defect(
        "a snapshot without a checksum is not compared",
        ("member/assembly/reacting.py", "self.self_check.doubt_snapshot()", "pass"),
        schedule="a_snapshot_without_a_checksum_is_compared_at_once",
    ),
)

IMAGINED = (
    defect(
        "a shadow overlooks that its data differs",
        ("member/integrity/shadow.py", "if theirs.hash != own.hash:", "if theirs.hash == -1:"),
        schedule="a_shadow_that_differs_says_so_without_an_alarm",
    ),
    defect(
        "the leader compares its hashes with a shadow's",
        ("member/integrity/peer_hashes.py", "in others if not member.stays_learner]", "in others]"),
        ("member/peer_service.py", "member.check_shares_hashes()", "pass"),
        schedule="a_shadow_that_differs_says_so_without_an_alarm",
    ),
)

DEFECTS = ONCE_THERE + IMAGINED
