"""Defects in how members compare their data."""

from tests.simulator.defects.defect import defect

ONCE_THERE = (
    defect(
        "hashes of two revisions count as a split",
        ("member/integrity/peer_hashes.py", "return {**alike, **earlier,", "return {**hashes, **earlier,"),
        schedule="one_of_four_that_is_ahead_leaves_alone_beside_writes",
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
