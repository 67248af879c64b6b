"""The commands that could cost the quorum, and the ways around its protection."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.chart.helm import CHART, EVERYTHING, Refused
from tests.chart.stage import BAD, ROOT, Site
from tests.chart.witness import witnessed
from tests.support.missing import missing

WAITS = "the quorum needs it, so it waits for store-0"


def test_a_rollout_waits_for_a_member_that_is_down_unless_it_is_overridden(site: Site) -> None:
    site.apply({})
    members = site.settle(3)
    with witnessed(site) as witness:
        site.crash("store-0")
        site.apply(BAD)
        site.until_said("store-2", WAITS)
        site.until_said("store-2", "updating store-0 first")
        site.kubelet.held.clear()
        site.until_said("store-0", "8Gi")
        witness.await_write()
        site.helm("rollback", "store", "1")
        assert site.settle(3) == members

    site.crash("store-0")
    site.kubectl("delete", "pod", "store-1", "--wait=false")
    site.until_said("store-1", WAITS)
    site.kubectl("delete", "pod", "store-1", "--now")
    site.crash("store-1")
    last = site.uid("pods/store-2")
    site.apply({"protectQuorum": False, "podLabels": {"repaired": "yes"}})
    site.until(lambda: site.uid("pods/store-2") != last, "the last member's restart")
    site.kubelet.held.clear()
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
    site.until(lambda: site.kubelet.pods["store-2"].passes("readinessProbe"), "a leader")
    site.ctl("store-2", "put", "greeting", "hello")
    site.kubelet.held.clear()
    assert site.settle(1).items() <= members.items()
    assert site.value("store-0", "greeting") == "hello"


def test_a_release_founds_one_cluster_and_never_another(site: Site) -> None:
    site.kubelet.held.add("store-3")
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


def test_nothing_holds_up_a_pause_a_start_without_kubernetes_or_the_namespaces_end(site: Site) -> None:
    site.apply({})
    members = site.settle(3)
    site.kubectl("scale", "statefulset/store", "--replicas=0")
    site.until(lambda: not site.kubelet.pods, "the pause")
    site.kubelet.network.reaches_api = False
    site.kubectl("scale", "statefulset/store", "--replicas=3")
    assert site.settle(3) == members
    site.kubectl("delete", "pod", "store-0")
    site.crash("store-0")
    site.kubelet.network.reaches_api = True
    site.kubectl("delete", "namespace", site.api.name, "--wait=false")
    site.kubectl("delete", "pods", "--all")  # no namespace controller runs here


def earlier_chart(commit: str, directory: Path) -> Path:
    packed = subprocess.run(["git", "archive", commit, "."], cwd=CHART, capture_output=True)
    if packed.returncode:
        missing("history", f"this clone lacks the commit {commit}: run git fetch --unshallow")
    directory.mkdir()
    subprocess.run(["tar", "x"], input=packed.stdout, cwd=directory, check=True)
    pods = directory / "templates/statefulset.yaml"
    pods.write_text(pods.read_text().replace(" /scripts", " /mnt/scripts"))  # where a test's pod can mount
    return directory


@pytest.mark.parametrize("tool", ["helm", "kubectl"])
@pytest.mark.parametrize("commit", ["1eedfd3", "1afb54e"])
def test_a_release_of_an_earlier_chart_upgrades_in_place(
    site: Site, tmp_path: Path, commit: str, tool: str
) -> None:
    apply = site.apply if tool == "helm" else site.apply_plainly
    apply({}, chart=earlier_chart(commit, tmp_path / "earlier"))
    members = site.settle(3)
    with witnessed(site):
        if tool == "helm":
            with pytest.raises(Refused, match="replicas cannot be lowered yet"):
                apply({"replicas": 1})
            site.crash("store-0")
            site.until(lambda: ready_pods(site) == 2, "two ready pods")
            with pytest.raises(Refused, match="Only 2 of 3 pods are ready"):
                apply({})
            site.kubelet.held.clear()
            site.until(lambda: ready_pods(site) == 3, "three ready pods")
        apply({})
        assert site.settle(3) == members
        apply({"replicas": 2})
        site.settle(2)


@pytest.mark.parametrize("commit", ["1eedfd3", "1afb54e"])
def test_a_rollback_to_an_earlier_chart_waits_for_a_member_that_is_down(
    site: Site, tmp_path: Path, commit: str
) -> None:
    site.apply({}, chart=earlier_chart(commit, tmp_path / "earlier"))
    members = site.settle(3)
    site.until(lambda: ready_pods(site) == 3, "three ready pods")
    site.apply({})
    site.settle(3)
    with witnessed(site) as witness:
        site.crash("store-0")
        site.helm("rollback", "store", "1")
        site.until(lambda: witness.outages or WAITS in site.log("store-2"), "store-2 to wait")
        witness.await_write()
        site.until_said("store-2", "updating store-0 first")  # its ConfigMaps are gone
        site.kubelet.held.clear()
        assert site.settle(3) == members
    site.until(lambda: ready_pods(site) == 3, "three ready pods")
    site.apply({})  # Helm takes back what it has kept


def ready_pods(site: Site) -> int:
    return site.api.get("statefulsets/store")["status"].get("readyReplicas", 0)


def test_a_replaced_record_and_a_reinstall_without_one_volume_keep_the_cluster(site: Site) -> None:
    site.apply({})
    site.settle(3)
    site.ctl("store-0", "put", "greeting", "hello")
    site.api.delete("configmaps/store-founding")
    site.apply({})
    site.until(lambda: "served" in site.api.get("configmaps/store-founding").get("data", {}), "the record")

    site.helm("uninstall", "store")
    site.kubectl("delete", "pods", "--all")  # no garbage collector runs here
    shutil.rmtree(site.folder("data-store-0") / "data")
    site.kubelet.held |= {"store-1", "store-2"}
    site.apply({})
    site.until(lambda: "store-0" in site.api.get("configmaps/store-founding").get("data", {}), "its entry")
    site.kubelet.held.clear()
    site.settle(3)
    assert site.value("store-0", "greeting") == "hello"


def test_the_pods_of_an_uninstalled_release_end_though_it_is_installed_again(site: Site) -> None:
    site.apply({})
    members = site.settle(3)
    site.crash("store-0")
    site.helm("uninstall", "store")
    site.apply({})
    site.kubectl("delete", "pods", "--all")  # as a garbage collector that is late
    site.kubelet.held.clear()
    assert site.settle(3) == members
