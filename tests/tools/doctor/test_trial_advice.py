"""The doctor advises a shadow only if the cluster has a place for that learner."""

import pytest

from pyetcd.client.admin_results import Member, Status
from pyetcd.explore.metrics import Scrape
from pyetcd.explore.observing.facts import Observed, Sample, Seen
from pyetcd.tools.doctor.checks.moving import migration

NOW = 2_000_000_000


def seen(id: int, name: str, metrics: str, *, is_learner: bool = False) -> Seen:
    status = Status(id, 1, 50, "3.7.5", 1, 10, 9, 2000, 2, 70, 70, is_learner, [], "3.7.0")
    sample = Sample(status, Scrape.parse(metrics, NOW))
    return Seen(Member(id, name, [], [], is_learner), f"m{id}:2379", sample, sample)


@pytest.mark.parametrize(("places", "advice"), [(1, "--max-learners=2"), (2, "with --shadow")])
def test_a_replica_may_have_the_only_place(places: int, advice: str) -> None:
    go = seen(1, "m1", 'etcd_server_go_version{server_go_version="go1.27"} 1')
    replica = seen(2, "replica:r", f"pyetcd_learners_max {places}", is_learner=True)
    [finding] = migration(Observed(NOW, (go, replica)))
    cure = " ".join(finding.cure)
    assert advice in cure
    assert ("member add" in cure) == (places == 2)
