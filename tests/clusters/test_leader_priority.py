"""`--leader-priority` on real members, beside one of Go etcd."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyetcd.member.leadership.succession import PROBATION_SECONDS
from tests.clusters.cluster import Cluster, until
from tests.clusters.conftest import BUILD_SECONDS
from tests.clusters.programs import GO, OURS


@pytest.mark.timeout(BUILD_SECONDS)
def test_the_leadership_goes_to_a_member_that_has_restarted_with_a_higher_priority(tmp_path: Path) -> None:
    with Cluster(tmp_path, [OURS, OURS, GO]) as cluster:
        plain, preferred, go = cluster.members
        cluster.move_leader(plain)
        preferred.stop()
        preferred.flags["leader-priority"] = "1"
        cluster.restart(preferred)
        go.client.put(b"key", b"value")

        assert plain.output.wait("moving the leadership to a member of higher", 10 * PROBATION_SECONDS)
        until(lambda: cluster.leader() is preferred, "leadership at the preferred member")
        assert go.client.get(b"key") == b"value"
        cluster.same_hashes()
