"""A member helps to elect a new member that it has not learned of yet."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyetcd.raft import EntryType, Message
from tests.clusters.conftest import TEST_SECONDS
from tests.clusters.posted import Fate, PostedCluster
from tests.clusters.programs import OURS

KEYS = [b"key %d" % number for number in range(20)]


@pytest.mark.timeout(TEST_SECONDS)
def test_a_member_votes_for_one_whose_addition_it_has_not_applied(tmp_path: Path) -> None:
    """Of three, the first dies after it has added the third, and before the second has heard that this is
    settled."""
    added_at: list[int] = []

    def keeps_the_addition_unsettled(message: Message) -> Fate:
        if message.to != second_id:
            return Fate.ARRIVES
        added_at.extend(entry.index for entry in message.entries if entry.type != EntryType.EntryNormal)
        return Fate.IS_LOST if added_at and message.commit >= added_at[0] else Fate.ARRIVES

    with PostedCluster(tmp_path, [OURS] * 2, strict_reconfig_check="false") as cluster:
        first, second = cluster.leader(), cluster.follower()
        second_id = cluster.id_of(second)
        cluster.fate = keeps_the_addition_unsettled
        third = cluster.announce(OURS)
        second.kill()
        cluster.join(third)
        for key in KEYS:
            first.client.put(key, b"value")
        first.kill()
        cluster.fate = lambda message: Fate.ARRIVES
        cluster.restart(second)
        assert cluster.leader([second, third]) is third
        second.client.put(b"after all", b"value")
        for member in (second, third):
            assert all(member.client.get(key) == b"value" for key in (*KEYS, b"after all"))
