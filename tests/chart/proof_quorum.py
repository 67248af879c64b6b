"""The commands that could cost the quorum, and the ways around its protection."""

from __future__ import annotations

import shutil
import signal

from tests.chart.helm import EVERYTHING
from tests.chart.stage import BAD, CUT_OFF, ROOT, WAITS, Site
from tests.chart.witness import witnessed


def test_a_rollout_waits_for_a_member_that_is_down_unless_it_is_overridden(site: Site) -> None:
    site.apply({})
    members = site.settle(3)
    with witnessed(site) as witness:
        site.crash("store-0")
        site.apply(BAD)
        site.until_said("store-2", WAITS)
        site.until_said("store-2", "updating store-0 first")
        site.release()
        site.until_said("store-0", "8Gi")
        witness.await_write()
        site.helm("rollback", "store", "1")
        assert site.settle(3) == members

    site.crash("store-0")
    site.kubectl("delete", "pod", "store-1", "--wait=false")
    site.until_said("store-1", WAITS)
    site.hold("store-1")
    site.kubectl("delete", "pod", "store-1", "--now")
    last = site.uid("pods/store-2")
    site.apply({"protectQuorum": False, "podLabels": {"repaired": "yes"}})
    site.until(lambda: site.uid("pods/store-2") != last, "the last member's restart")
    assert CUT_OFF not in site.log("store-2")
    site.release()
    assert site.settle(3) == members


def test_a_rollback_during_growth_leaves_no_member_without_a_pod(site: Site) -> None:
    slow = {"environment": {"ETCD_AUTO_PROMOTE_LEARNERS": False}}
    site.apply(slow)
    members = site.settle(3)
    site.apply(slow | {"replicas": 5})
    site.until_said("store-[34]", "must be promoted or removed first")
    site.helm("rollback", "store", "1")
    assert site.settle(3) == members


def test_a_plain_apply_shrinks_only_when_that_is_safe(site: Site) -> None:
    values = {"auth": EVERYTHING["auth"]}
    site.apply_plainly(values)
    site.until_said("store-auth-*", "User: root")
    site.login = ROOT
    members = site.settle(3)
    site.crash("store-0")
    site.apply_plainly(values | {"replicas": 1, "jobs": {"podLabels": {"changed": "too"}}})
    site.until_said("store-2", "removed from the cluster, which waits for store-0")
    site.until(lambda: site.pod("store-2").get("metrics", "/readyz"), "a leader")
    site.ctl("store-2", "put", "greeting", "hello")
    site.release()
    assert site.settle(1).items() <= members.items()
    assert site.value("store-0", "greeting") == "hello"


def test_shrinking_frees_a_pod_that_waits_for_the_surplus_members(site: Site) -> None:
    site.apply({"replicas": 5})
    members = site.settle(5)
    with witnessed(site):
        site.crash("store-3")
        site.crash("store-4")
        site.kubectl("delete", "pod", "store-2", "--wait=false")
        site.until_said("store-2", "the quorum needs it")
        site.kubectl("scale", "statefulset/store", "--replicas=3")
        assert site.settle(3).items() <= members.items()


def test_a_release_founds_one_cluster_and_never_another(site: Site) -> None:
    site.hold("store-3")
    site.apply_plainly({"replicas": 4})
    site.until_said("store-0", "waiting for store-3,")
    site.apply_plainly({})
    site.settle(3)
    site.until(lambda: "served" in site.api.get("configmaps/store-founding")["data"], "the record")
    site.apply_plainly({})
    site.crash("store-0")
    for pod in ("store-1", "store-2"):  # under the running founders
        shutil.rmtree(site.folder(f"data-{pod}") / "data")
    site.lose_volume("store-0")
    for pod in ("store-0", "store-1", "store-2"):
        site.until_said(pod, "no member with data answers")
    assert not any(any(site.folder(f"data-store-{n}").rglob("*.wal")) for n in range(3))


def test_a_replaced_record_and_a_reinstall_without_one_volume_keep_the_cluster(site: Site) -> None:
    site.apply({})
    site.settle(3)
    site.ctl("store-0", "put", "greeting", "hello")
    site.api.delete("configmaps/store-founding")
    site.apply({})
    site.until(lambda: "served" in site.api.get("configmaps/store-founding").get("data", {}), "the record")

    site.helm("uninstall", "store")
    site.until(lambda: not site.member_pods(), "the end of the pods")
    shutil.rmtree(site.folder("data-store-0") / "data")
    site.hold("store-1", "store-2")
    site.apply({})
    site.until(lambda: "store-0" in site.api.get("configmaps/store-founding").get("data", {}), "its entry")
    site.release()
    site.settle(3)
    assert site.value("store-0", "greeting") == "hello"


def test_the_pods_of_an_uninstalled_release_end_though_it_is_installed_again(site: Site) -> None:
    site.apply({})
    members = site.settle(3)
    site.crash("store-0")
    late = [site.pod("store-1"), site.pod("store-2")]
    for pod in late:  # they get SIGTERM while they are stopped, so any of their threads may take it
        pod.signal(signal.SIGSTOP)
    site.helm("uninstall", "store")
    site.apply({})
    for pod in late:
        pod.signal(signal.SIGCONT)
    site.until(lambda: not any(pod.processes() for pod in late), "the end of the old pods")
    site.release()
    assert site.settle(3) == members
