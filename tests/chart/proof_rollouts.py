"""Rollouts after `kubectl scale`, and the admission policy against imitated deletions of Kubernetes 1.37."""

from __future__ import annotations

import json

import pytest

from tests.chart.helm import Refused
from tests.chart.stage import BAD, Site

POLICY = {"admissionPolicy": {"create": True}}
AS_CONTROLLER = "--as=system:serviceaccount:kube-system:statefulset-controller"


def may_delete(site: Site, pod: str, *flags: str) -> bool:
    try:
        site.kubectl("delete", "pod", pod, "--wait=false", *flags)
    except Refused as error:
        if "keeps its old revision" not in str(error):
            raise
        return False
    return True


def test_a_crash_during_a_bad_upgrade_leaves_the_quorum_its_old_revision(site: Site) -> None:
    site.apply(POLICY)
    members = site.settle(3)
    old = {name: site.uid(f"pods/{name}") for name in ("store-0", "store-1")}
    site.apply(POLICY | BAD)
    site.until_said("store-2", "8Gi")
    site.crash("store-1")
    site.until(lambda: not any(site.pod(name).is_ready for name in old), "the loss of the quorum")
    assert [name for name in old if may_delete(site, name, AS_CONTROLLER)] == []
    assert may_delete(site, "store-1", "--dry-run=server"), "an operator still may"
    site.release()
    site.until(lambda: all(site.pod(name).is_ready for name in old), "the quorum")
    assert {name: site.uid(f"pods/{name}") for name in old} == old
    site.helm("rollback", "store", "1")
    assert site.settle(3) == members


def test_a_pod_that_is_down_gets_a_revision_that_has_served(site: Site) -> None:
    site.apply(POLICY)
    site.settle(3)
    halfway = {"spec": {"updateStrategy": {"rollingUpdate": {"partition": 1}}}}
    site.kubectl("patch", "statefulset/store", f"--patch={json.dumps(halfway)}")
    site.kubectl("rollout", "restart", "statefulset/store")
    site.kubectl("rollout", "status", "statefulset/store")
    site.crash("store-0")
    site.until(lambda: not site.pod("store-0").is_ready and site.ready_pods() == 2, "Kubernetes to notice")
    assert may_delete(site, "store-0", AS_CONTROLLER)


def test_an_upgrade_after_kubectl_scale_needs_force_except_after_a_pause(site: Site) -> None:
    site.apply({})
    members = site.settle(3)
    site.kubectl("scale", "statefulset/store", "--replicas=0")
    site.until(lambda: not site.member_pods(), "the pause")
    site.kubectl("scale", "statefulset/store", "--replicas=3")
    site.apply({})
    assert site.settle(3) == members
    site.kubectl("scale", "statefulset/store", "--replicas=5")
    site.settle(5)
    with pytest.raises(Refused, match="conflict"):
        site.apply({})
    site.apply({}, "store", "--force-conflicts")
    assert site.settle(3) == members
