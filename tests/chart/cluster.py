"""Three Kubernetes nodes that kubeadm sets up, each with containerd, a kubelet and kube-proxy.

This runs within the enclosure of `lab`. A bridge there joins the nodes, and CoreDNS listens on it.
"""

from __future__ import annotations

import json
import os
import shlex
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from string import Template
from typing import NamedTuple, Self

from tests.chart import images
from tests.chart.api import Api
from tests.chart.helm import Object
from tests.nodes.enclosure import Enclosure
from tests.support.waiting import until

HERE = Path(__file__).parent
NUMBERS = (1, 2, 3)
GATEWAY = 254
OUR_STORE: Object = {"imageRepository": "localhost/pyetcd", "imageTag": "v3.7.5"}
# The operators' own definitions are not in this repository, so these accept any fields.
OPERATORS = {
    "Certificate": "cert-manager.io",
    "ServiceMonitor": "monitoring.coreos.com",
    "PrometheusRule": "monitoring.coreos.com",
}
COREFILE = """. {{
    bind {address}
    kubernetes cluster.local in-addr.arpa ip6.arpa {{
        kubeconfig {kubeconfig}
    }}
}}
"""


class Network(NamedTuple):
    """A node's number goes into `host` and `pods`. `mask` follows an address in `ip address add`."""

    family: str
    host: str
    mask: str
    pods: str
    services: str


IPV4 = Network("ipv4", "10.99.0.{}", "/24", "10.10{}.0.0/16", "10.96.0.0/16")
IPV6 = Network("ipv6", "fd00:99::{}", "/64 nodad", "fd00:10{}::/64", "fd00:96::/112")


class Cluster:
    """`nodes` has n1, which also runs the control plane, n2 and n3."""

    def __init__(self, folder: Path, network: Network) -> None:
        assert "CHART_LAB" in os.environ, "only the lab's network may be changed"
        self.folder = folder
        self.kubeconfig = folder / "kubeconfig"
        self._network = network
        self._gateway = network.host.format(GATEWAY)
        self.nodes = {f"n{number}": self._node(number) for number in NUMBERS}

    def _node(self, number: int) -> Enclosure:
        variables = {
            "PATH": os.environ["PATH"],
            "KUBECONFIG": str(self.kubeconfig),
            "CLUSTER": str(self.folder),
            "ADDRESS": self._network.host.format(number),
            "OWN_PODS": self._network.pods.format(number),
            "PAUSE": images.PAUSE,
        }
        return Enclosure(self.folder / f"n{number}", variables=variables)

    @contextmanager
    def running(self, store: Object = OUR_STORE, version: str = images.KUBERNETES) -> Iterator[Self]:
        """Start the cluster. `store` is kubeadm's `etcd.local`."""
        bridge = self._network.family
        with ExitStack() as stack:
            _ip(f"link add {bridge} address 02:00:00:00:00:fe up type bridge")
            stack.callback(_ip, f"link delete {bridge}")
            _ip(f"address add {self._gateway}{self._network.mask} dev {bridge}")
            for number, node in zip(NUMBERS, self.nodes.values(), strict=True):
                stack.enter_context(node)
                self._connect(node, number)
            with ThreadPoolExecutor() as threads:
                list(threads.map(_boot, self.nodes.values()))
            self._set_up(store, version)
            dns = stack.enter_context(self._start_dns())
            stack.callback(dns.kill)
            _add_definitions(Api(self.kubeconfig))
            yield self

    def _connect(self, node: Enclosure, number: int) -> None:
        family, host, mask, pods, _ = self._network
        routes = {each: f"route add {pods.format(each)} via {host.format(each)}" for each in NUMBERS}
        _ip(f"link add node{node.pid} master {family} up type veth peer eth0 netns {node.pid}")
        _ip(routes.pop(number))
        commands = [
            "link set eth0 up",
            f"address add {host.format(number)}{mask} dev eth0",
            f"route add default via {self._gateway}",
            *routes.values(),
        ]
        node.run("ip", "-batch", "-", stdin="\n".join(commands))
        node.sh(f"echo 1 >/proc/sys/net/{family}/conf/all/forwarding")  # of its own network namespace

    def _set_up(self, store: Object, version: str) -> None:
        first, *others = self.nodes.values()
        settings = Template((HERE / "kubeadm.yaml").read_text()).substitute(
            address=first.variables["ADDRESS"],
            services=self._network.services,
            dns=self._gateway,
            store=json.dumps(store),
            version=version,
        )
        _load(first, images.FOR_THE_CONTROL_PLANE)
        first.write("/etc/kubeadm.yaml", settings)
        first.run("kubeadm", "init", "--config=/etc/kubeadm.yaml")
        first.run("cp", "/etc/kubernetes/admin.conf", self.kubeconfig)
        join = shlex.split(first.run("kubeadm", "token", "create", "--print-join-command"))
        for node in others:
            node.run(*join, "--ignore-preflight-errors=SystemVerification")
        for node in self.nodes.values():
            node.run("touch", "/etc/kubernetes/joined")
        first.run("kubectl", "wait", "--for=condition=Ready", "nodes", "--all", "--timeout=5m")

    def _start_dns(self) -> subprocess.Popen[bytes]:
        """Start CoreDNS without a cache, which would add 30 seconds to each replacement of a pod."""
        corefile = self.folder / "Corefile"
        corefile.write_text(COREFILE.format(address=self._gateway, kubeconfig=self.kubeconfig))
        with (self.folder / "coredns.log").open("w") as log:
            return subprocess.Popen(["coredns", "-conf", corefile], stdout=log, stderr=log)


def _ip(command: str) -> None:
    subprocess.run(["ip", *command.split()], check=True)


def _boot(node: Enclosure) -> None:
    log = node.spawn("bash", HERE / "node.sh", log="node.log")
    until(
        lambda: node.attempt("ctr", "version").returncode == 0,
        "containerd",
        300,
        pause_seconds=1,
        details=log.read_text,
    )
    _load(node, images.FOR_EVERY_NODE)


def _load(node: Enclosure, archive: Path) -> None:
    node.run("ctr", "--namespace=k8s.io", "images", "import", archive)


def _add_definitions(api: Api) -> None:
    """Add the operators' kinds, and a default class for the volumes that each `Site` makes."""
    metadata = {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    storage = {"metadata": metadata, "provisioner": "kubernetes.io/no-provisioner"}
    api.ask("POST", "/apis/storage.k8s.io/v1/storageclasses", storage)
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    for kind, group in OPERATORS.items():
        plural = f"{kind.lower()}s"
        spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}}
        definition = {"metadata": {"name": f"{plural}.{group}"}, "spec": spec | {"versions": versions}}
        api.ask("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
