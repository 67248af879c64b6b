"""The place where the proofs install the chart."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable
from itertools import count
from pathlib import Path

from tests.chart.control_plane import Namespace
from tests.chart.fake_kubelet import Kubelet
from tests.chart.helm import CHART, Object, helm, render, run_tool
from tests.chart.pod_processes import Pod, claimed_folder
from tests.clusters.kube_apiserver import ApiServer
from tests.support.certificates import Authority

SECONDS = 600
LOOK_SECONDS = 1.0
PASSWORD = "it's $(NAME): two words"
ROOT = ("--user=root", f"--password={PASSWORD}")
PATIENT = ("--dial-timeout=30s", "--command-timeout=30s")
# A busy test machine must not cause elections.
STEADY = {"ETCD_ELECTION_TIMEOUT": 5000, "ETCD_HEARTBEAT_INTERVAL": 500}
BAD = {"environment": {"ETCD_QUOTA_BACKEND_BYTES": "8Gi"}}  # etcd wants a number, and exits
CLAIM = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}

_numbers = count()


class Site:
    """A namespace with a kubelet, and what an operator does there."""

    def __init__(self, server: ApiServer, kubeconfig: Path, directory: Path) -> None:
        self.api = Namespace(server, f"apps-{next(_numbers)}")
        self.authority = Authority(directory / "authority")
        self.kubelet = Kubelet(self.api, directory)
        self.login: tuple[str, ...] = ()
        self._kubeconfig = kubeconfig
        self._directory = directory

    def helm(self, *arguments: str | Path, values: Object | None = None) -> None:
        helm(*arguments, f"--namespace={self.api.name}", values=values, kubeconfig=self._kubeconfig)

    def kubectl(self, *arguments: str, text: str = "") -> None:
        run_tool(
            "kubectl", *arguments, f"--namespace={self.api.name}", text=text, kubeconfig=self._kubeconfig
        )

    def apply(self, values: Object, release: str = "store", *flags: str, chart: Path = CHART) -> None:
        self.helm("upgrade", "--install", release, chart, *flags, values=self._prepared(values, release))

    def apply_plainly(self, values: Object, chart: Path = CHART) -> None:
        text = helm(
            "template", "store", chart, f"--namespace={self.api.name}", values=self._prepared(values, "store")
        )
        self.kubectl("apply", "--filename=-", text=text)

    def _prepared(self, values: Object, release: str) -> Object:
        """Issue the certificates as cert-manager would, and add the test's own values."""
        for thing in render(values, release, self.api.name).values() if "tls" in values else ():
            if thing["kind"] == "Certificate" and not self.api.get(f"secrets/{thing['spec']['secretName']}"):
                spec = thing["spec"]
                self.issue(spec["secretName"], spec.get("commonName", ""), spec["dnsNames"])
        return values | {"environment": STEADY | values.get("environment", {})}

    def issue(self, secret: str, common_name: str, hosts: list[str]) -> None:
        files = (*self.authority.issue(common_name, hosts, file=secret), self.authority.ca)
        texts = dict(zip(("tls.crt", "tls.key", "ca.crt"), map(Path.read_text, files), strict=True))
        self.api.create("secrets", secret, stringData=texts)

    def until(self, happened: Callable[[], object], what: str) -> None:
        deadline = time.monotonic() + SECONDS
        while not happened():
            self.kubelet.check()
            assert time.monotonic() < deadline, (
                f"waited in vain for {what}; the logs are in {self._directory}"
            )
            time.sleep(LOOK_SECONDS)

    def until_said(self, pods: str, text: str) -> None:
        self.until(lambda: text in self.log(pods), f"{pods} to say {text!r}")

    def member_pods(self, release: str = "store") -> dict[str, Pod]:
        pods = self.kubelet.pods.copy()
        return {name: pod for name, pod in pods.items() if re.fullmatch(rf"{release}-\d+", name)}

    def settle(self, replicas: int, release: str = "store") -> dict[str, int]:
        """Wait until the pods are current and ready, and are the voters. Return their IDs."""
        names = {f"{release}-{number}" for number in range(replicas)}

        def is_settled() -> bool:
            pods = self.member_pods(release)
            if pods.keys() != names or not all(pod.is_ready for pod in pods.values()):
                return False
            now = self.api.get(f"statefulsets/{release}")
            revisions = {
                pod.object["metadata"]["labels"]["controller-revision-hash"] for pod in pods.values()
            }
            is_seen = now["status"]["observedGeneration"] == now["metadata"]["generation"]
            listed = self.api.get("pods")["items"]
            alive = {
                each["metadata"]["uid"] for each in listed if "deletionTimestamp" not in each["metadata"]
            }
            are_alive = all(pod.object["metadata"]["uid"] in alive for pod in pods.values())
            return is_seen and are_alive and revisions == {now["status"]["updateRevision"]}

        def are_voters() -> bool:
            members[:] = json.loads(self.ctl(f"{release}-0", "member", "list", "-w", "json"))["members"]
            return (
                len(members) == replicas
                and {each.get("name") for each in members if not each.get("isLearner")} == names
            )

        members: list[Object] = []
        self.until(lambda: is_settled() and are_voters(), f"{replicas} ready pods that are the voters")
        assert all(self.kubelet.pods[name].passes("livenessProbe") for name in names)
        return {each["name"]: each["ID"] for each in members}

    def ctl(self, pod: str, *arguments: str) -> str:
        done = self.kubelet.pods[pod].execute("etcdctl", *PATIENT, *self.login, *arguments)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def value(self, pod: str, key: str) -> str:
        return self.ctl(pod, "get", key, "--print-value-only").strip()

    def crash(self, pod: str) -> None:
        self.kubelet.held.add(pod)
        self.until(lambda: pod not in self.kubelet.pods, f"the end of {pod}")

    def uid(self, resource: str) -> str | None:
        return self.api.get(resource).get("metadata", {}).get("uid")

    def lose_volume(self, pod: str) -> None:
        self.crash(pod)
        lost = self.uid(claim := f"persistentvolumeclaims/data-{pod}")
        self.api.delete(claim)
        self.api.delete(f"pods/{pod}")
        self.until(lambda: self.uid(claim) not in (lost, None), "a new claim")
        self.kubelet.held.remove(pod)

    def back_up(self, job: str) -> list[str]:
        """Run the CronJob now, and return the files on its claim."""
        self.api.create(
            "jobs", job, spec=self.api.get("cronjobs/store-backup")["spec"]["jobTemplate"]["spec"]
        )
        self.until(lambda: self.api.get(f"jobs/{job}")["status"].get("succeeded"), "the backup")
        return sorted(path.name for path in self.folder("backups").iterdir())

    def folder(self, claim: str) -> Path:
        return claimed_folder(self.api, self._directory, claim)

    def log(self, pods: str) -> str:
        return "".join(path.read_text() for path in self._directory.glob(f"{pods}.log"))
