"""A release of the chart `RELEASED` upgrades in place, and rolls back. Its pods run today's image."""

from __future__ import annotations

import pytest

from tests.chart.helm import CHART, RELEASED, Refused
from tests.chart.stage import WAITS, Site
from tests.chart.witness import Witness, witnessed


@pytest.mark.parametrize("has_steward", [True, False], ids=["steward", "plain"])
def test_helm_upgrades_and_its_rollback_waits_for_a_member_that_is_down(
    site: Site, has_steward: bool
) -> None:
    site.apply({"steward": {"enabled": has_steward}}, chart=RELEASED)
    members = site.settle(3)
    with witnessed(site) as witness:
        if has_steward:
            site.helm("upgrade", "store", CHART, "--reuse-values")
        else:
            check_that_unsafe_upgrades_are_refused(site, witness)
            site.apply({})
        assert site.settle(3) == members

        site.crash("store-0")
        site.helm("rollback", "store", "1")
        site.until(lambda: witness.outages or WAITS in site.log("store-2"), "store-2 to wait")
        witness.await_write()
        site.until_said("store-2", "updating store-0 first")  # though its ConfigMaps may be gone
        site.release()
        assert site.settle(3) == members
    site.apply({})  # Helm takes back what it has kept


def check_that_unsafe_upgrades_are_refused(site: Site, witness: Witness) -> None:
    with pytest.raises(Refused, match="replicas cannot be lowered yet"):
        site.apply({"replicas": 1})
    site.crash("store-0")
    site.until(lambda: not site.pod("store-0").is_ready, "Kubernetes to notice")
    witness.await_write()  # during an election, the others are not ready either
    site.until(lambda: site.ready_pods() == 2, "two ready pods")
    with pytest.raises(Refused, match="Only 2 of 3 pods are ready"):
        site.apply({})
    site.release()
    site.settle(3)


def test_a_plain_apply_upgrades_and_then_shrinks(site: Site) -> None:
    site.apply_plainly({}, chart=RELEASED)
    members = site.settle(3)
    with witnessed(site):
        site.apply_plainly({})
        assert site.settle(3) == members
        site.apply_plainly({"replicas": 2})
        site.settle(2)
