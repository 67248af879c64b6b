"""What disturbs a whole cluster: the manual's steps for kubeadm, an outage of the API, a drain, a power cut.

They are one proof, because they share a cluster of their own. It has only IPv6, and begins with Go etcd 3.6.
"""

from __future__ import annotations

import json
import re
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests.chart import images
from tests.chart.cluster import IPV6, Cluster
from tests.chart.helm import Object, Refused
from tests.chart.stage import POLL_SECONDS, SECONDS, WAITS, Site
from tests.chart.witness import witnessed
from tests.nodes.enclosure import ROOT, Enclosure
from tests.support.missing import missing
from tests.support.waiting import until

GUIDE = (ROOT / "docs/operations/kubernetes.md").read_text()
KUBEADM_GUIDE = (ROOT / "docs/operations/kubeadm.md").read_text().replace("REGISTRY", "localhost")
(CTL,) = re.findall(r"ctl\(\) \{.*?\}\n", KUBEADM_GUIDE.replace("NODE", "n1"), re.DOTALL)
(TWO_LINES,) = re.findall(r"```yaml\n(.*?)```", KUBEADM_GUIDE, re.DOTALL)
MANIFESTS = "/etc/kubernetes/manifests"


@pytest.fixture
def cluster(lab: Path) -> Iterator[Cluster]:
    """Yield the cluster after the swap to pyetcd."""
    if not Path("/proc/sys/net/ipv6").exists():
        missing("ipv6", "this kernel has no IPv6")
    folder = Path(tempfile.mkdtemp(prefix="ipv6-", dir=lab))
    with Cluster(folder, IPV6).running({}, images.FORMER_KUBERNETES) as cluster:
        node = cluster.nodes["n1"]
        await_store(node, "3.6")
        node.run("kubectl", "create", "configmap", "from-go")
        ctl(node, "snapshot save /var/lib/etcd/before.db")
        swap_store(node, yaml.safe_load(TWO_LINES), images.OUR_STORE)
        await_store(node, "3.7")
        yield cluster


@pytest.mark.timeout(0)  # each of its steps has a limit
def test_a_cluster_from_the_swap_to_the_way_back(cluster: Cluster) -> None:
    check_kubeadm_upgrade_keeps_the_image_and_the_data(cluster)
    site = Site(cluster.folder)
    site.apply({})
    site.settle(3)
    check_the_chart_serves_on_ipv6_pods(site)
    check_a_needed_member_outlasts_a_restart_of_the_api_server(cluster, site)
    check_a_drain_evicts_a_member_that_is_down_and_waits_with_one_that_is_needed(site)
    check_the_guides_steps_replace_the_member_of_a_node_that_lost_power(cluster, site)
    check_the_way_back_to_go_etcd_keeps_the_data(cluster)


def ctl(node: Enclosure, arguments: str) -> str:
    return node.sh(f"{CTL}ctl {arguments}")


def swap_store(node: Enclosure, lines: Object, image: str) -> None:
    """Edit kubeadm's configuration and the manifest, as the manual says."""
    stored = json.loads(node.sh("kubectl -n kube-system get configmap kubeadm-config -o json"))
    settings = yaml.safe_load(stored["data"]["ClusterConfiguration"])
    settings["etcd"]["local"] = {"dataDir": "/var/lib/etcd", **lines}
    stored["data"]["ClusterConfiguration"] = yaml.safe_dump(settings)
    node.run("kubectl", "replace", "--filename=-", stdin=json.dumps(stored))
    node.sh(f"sed 's|image: .*|image: {image}|' {MANIFESTS}/etcd.yaml >/etc/etcd.yaml")
    node.run("mv", "/etc/etcd.yaml", MANIFESTS)


def await_store(node: Enclosure, version: str, storage_version: str = "") -> None:
    """Wait until the store has these versions, and the API serves from it."""
    expected = (f'"version":"{version}.', f'"storageVersion":"{storage_version or version}.0"')

    def status() -> str:
        """Ask the store. This fails at times, because the kubelet replaces the pod's object later."""
        return ctl(node, "endpoint health --cluster 2>&1 && ctl endpoint status --cluster -w json || true")

    def has_versions() -> bool:
        text = status()
        return all(each in text for each in expected)

    until(has_versions, f"etcd {version}", SECONDS, pause_seconds=5, details=status)
    await_api(node)


def await_api(node: Enclosure) -> None:
    ask = ("kubectl", "get", "--raw=/readyz")
    until(lambda: node.attempt(*ask).returncode == 0, "the API", SECONDS, pause_seconds=POLL_SECONDS)


def follow_guide(site: Site, command: str, pod: str, node: str) -> None:
    assert f"    kubectl {command}\n" in GUIDE
    site.kubectl(*command.replace("store-1", pod).replace("NODE", node).split())


def check_kubeadm_upgrade_keeps_the_image_and_the_data(cluster: Cluster) -> None:
    node = cluster.nodes["n1"]
    # CoreDNS and kube-proxy are no pods here, and our pause image does not end as a Job.
    ignored = (
        "--ignore-preflight-errors=CoreDNSUnsupportedPlugins,CoreDNSMigration,CreateJob,SystemVerification"
    )
    node.run("kubeadm", "upgrade", "apply", images.KUBERNETES, "--yes", "--skip-phases=addon", ignored)
    await_store(node, "3.7")
    assert images.KUBERNETES in node.run("cat", f"{MANIFESTS}/kube-apiserver.yaml")
    assert f"image: {images.OUR_STORE}" in node.run("cat", f"{MANIFESTS}/etcd.yaml")
    node.run("kubectl", "get", "configmap", "from-go")


def check_the_chart_serves_on_ipv6_pods(site: Site) -> None:
    assert all(":" in pod.address for pod in site.member_pods().values())
    site.until(lambda: site.try_ctl("store-0", "--endpoints=store:2379", "put", "a", "b"), "the Service")
    assert site.value("store-2", "a") == "b"


def check_a_needed_member_outlasts_a_restart_of_the_api_server(cluster: Cluster, site: Site) -> None:
    node = cluster.nodes["n1"]
    members = site.settle(3)
    site.crash("store-0")
    site.api.delete("pods/store-2")
    site.until_said("store-2", WAITS)
    needed = site.pod("store-2")
    node.run("mv", f"{MANIFESTS}/kube-apiserver.yaml", "/etc/")
    site.until_said("store-2", "Kubernetes does not tell")
    node.run("mv", "/etc/kube-apiserver.yaml", MANIFESTS)
    await_api(node)
    with witnessed(site) as witness:
        witness.await_write(5)
        assert needed.get("peer", "/members")
        site.release()
        assert site.settle(3) == members


def check_a_drain_evicts_a_member_that_is_down_and_waits_with_one_that_is_needed(site: Site) -> None:
    members = site.settle(3)
    down, needed = site.pod("store-0"), site.pod("store-1")
    with witnessed(site):
        site.crash("store-0")
        site.until(lambda: site.ready_pods() == 2, "two ready pods")
        only_it = "--pod-selector=statefulset.kubernetes.io/pod-name=store-0"
        site.kubectl("drain", down.node, "--delete-emptydir-data", only_it)
        site.kubectl("uncordon", down.node)
        with pytest.raises(Refused, match="disruption budget"):
            site.kubectl("drain", needed.node, "--delete-emptydir-data", "--timeout=10s")
        site.release()
        site.kubectl("drain", needed.node, "--delete-emptydir-data")
        assert site.settle(3) == members
    assert needed.node not in {pod.node for pod in site.member_pods().values()}
    site.kubectl("uncordon", needed.node)


def check_the_guides_steps_replace_the_member_of_a_node_that_lost_power(cluster: Cluster, site: Site) -> None:
    members = site.settle(3)
    name = put_one_member_on(site, "n3")
    with witnessed(site) as witness:
        lost = site.pod(name)
        cluster.nodes["n3"].stop()
        witness.await_write()
        site.api.delete(f"pods/{name}")  # as Kubernetes does after five minutes
        site.hold(name)  # as if its volume had been on that node
        impatient = "--grace-period=1 --skip-wait-for-delete-timeout=1"
        assert impatient in GUIDE
        site.kubectl("drain", "n3", "--delete-emptydir-data", *impatient.split())
        follow_guide(site, "delete node NODE", name, "n3")
        site.until(lambda: site.uid(f"pods/{name}") not in (lost.uid, None), "a new pod")
        follow_guide(site, "delete pvc data-store-1 --wait=false", name, "n3")
        follow_guide(site, "delete pod store-1 --force", name, "n3")
        site.release()
        healed = site.settle(3)
    assert [each for each in members if members[each] != healed[each]] == [name]


def put_one_member_on(site: Site, node: str) -> str:
    """Return the node's only member. After a drain it may have none or two, so the scheduler spreads them."""
    for _ in range(3):
        nodes = {name: pod.node for name, pod in site.member_pods().items()}
        there = [name for name in nodes if nodes[name] == node]
        if len(there) == 1:
            return there[0]
        crowded = max(nodes, key=lambda name: [*nodes.values()].count(nodes[name]))
        site.api.delete(f"pods/{crowded}")
        site.settle(3)
    raise AssertionError(f"the members do not spread: {nodes}")


def check_the_way_back_to_go_etcd_keeps_the_data(cluster: Cluster) -> None:
    node = cluster.nodes["n1"]
    node.run("kubectl", "create", "configmap", "from-pyetcd")
    ctl(node, "downgrade enable 3.6")
    await_store(node, "3.7", storage_version="3.6")
    swap_store(node, {}, images.GO_STORE)
    await_store(node, "3.6")
    node.run("kubectl", "delete", "configmap", "from-go", "from-pyetcd")
