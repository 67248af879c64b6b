"""The place where the proofs install the chart."""

from __future__ import annotations

import json
import re
import signal
import uuid
from collections.abc import Callable
from pathlib import Path

from tests.chart.api import Api
from tests.chart.helm import CHART, Object, Refused, helm, render, run_tool
from tests.chart.pod import Pod
from tests.nodes.podman import IMAGE
from tests.support.certificates import Authority
from tests.support.waiting import until

SECONDS = 600
POLL_SECONDS = 2.0
VOLUMES = 10  # for each site; none is used twice
WAITS = "the quorum needs it, so it waits for store-0"
CUT_OFF = "is cut off from its peers"
PASSWORD = "it's $(NAME): two words"
ROOT = ("--user=root", f"--password={PASSWORD}")
PATIENT = ("--dial-timeout=30s", "--command-timeout=30s")
# A busy test machine must not cause elections.
STEADY = {"ETCD_ELECTION_TIMEOUT": 5000, "ETCD_HEARTBEAT_INTERVAL": 500}
BAD = {"environment": {"ETCD_QUOTA_BACKEND_BYTES": "8Gi"}}  # etcd wants a number, and exits
CLAIM = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
ON_THESE_NODES = {
    "image": {"repository": IMAGE, "tag": "latest", "pullPolicy": "Never"},
    "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}},
}


class Site:
    """A new namespace that admits only restricted pods, and what an operator or a fault does there."""

    def __init__(self, cluster_folder: Path) -> None:
        self.name = f"apps-{uuid.uuid4().hex[:6]}"
        self._cluster = cluster_folder
        self._kubeconfig = cluster_folder / "kubeconfig"
        self._held = cluster_folder / "held" / self.name  # node.sh looks here
        self._held.mkdir(parents=True)
        self.api = Api(self._kubeconfig, self.name)
        self.authority = Authority(cluster_folder / "authorities" / self.name)
        self.login: tuple[str, ...] = ()
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.api.ask("POST", "/api/v1/namespaces", {"metadata": {"name": self.name, "labels": labels}})
        for number in range(VOLUMES):
            self._add_volume(f"{self.name}-{number}")
        self.api.create("secrets", "root", stringData={"password": PASSWORD})
        self.api.create("secrets", "archive", stringData={"key": "5a" * 32})
        self.api.create("secrets", "bucket", stringData={"AWS_ACCESS_KEY_ID": "unused"})
        for claim in ("archive", "backups"):
            self.api.create("persistentvolumeclaims", claim, spec=CLAIM)
        print(f"the pods' logs are in {cluster_folder}/n*/var/log/kept/{self.name}_*")

    def _add_volume(self, name: str) -> None:
        """Add a folder that all nodes see. It is `local`, because `hostPath` would ignore `fsGroup`."""
        folder = self._cluster / "volumes" / name
        folder.mkdir(parents=True)
        anywhere = {"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}
        spec = {
            "storageClassName": "local",
            "capacity": {"storage": "8Gi"},
            "accessModes": ["ReadWriteOnce", "ReadWriteMany"],
            "local": {"path": str(folder)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [anywhere]}},
        }
        self.api.ask("POST", "/api/v1/persistentvolumes", {"metadata": {"name": name}, "spec": spec})

    def close(self) -> None:
        """Delete the namespace, which must end its pods in whatever state a proof has left them."""
        self.api.ask("DELETE", f"/api/v1/namespaces/{self.name}")
        self.until(lambda: not self.member_pods(), "the end of the namespace's pods")

    def helm(self, *arguments: str | Path, values: Object | None = None) -> None:
        helm(*arguments, f"--namespace={self.name}", values=values, kubeconfig=self._kubeconfig)

    def kubectl(self, *arguments: str, text: str = "") -> str:
        return run_tool(
            "kubectl", f"--namespace={self.name}", *arguments, text=text, kubeconfig=self._kubeconfig
        )

    def apply(self, values: Object, release: str = "store", *flags: str, chart: Path = CHART) -> None:
        flags = (f"--timeout={SECONDS}s", *flags)
        self.helm("upgrade", "--install", release, chart, *flags, values=self._prepared(values, release))

    def apply_plainly(self, values: Object, chart: Path = CHART) -> None:
        self.kubectl("apply", "--filename=-", text=self.manifests(values, chart))

    def manifests(self, values: Object, chart: Path = CHART) -> str:
        return helm(
            "template", "store", chart, f"--namespace={self.name}", values=self._prepared(values, "store")
        )

    def _prepared(self, values: Object, release: str) -> Object:
        """Issue the certificates as cert-manager would, and add the test's own values."""
        for thing in render(values, release, self.name).values() if "tls" in values else ():
            if thing["kind"] == "Certificate" and not self.api.get(f"secrets/{thing['spec']['secretName']}"):
                spec = thing["spec"]
                self.issue(spec["secretName"], spec.get("commonName", ""), spec["dnsNames"])
        return ON_THESE_NODES | values | {"environment": STEADY | values.get("environment", {})}

    def issue(self, secret: str, common_name: str, hosts: list[str]) -> None:
        files = (*self.authority.issue(common_name, hosts, file=secret), self.authority.ca)
        texts = dict(zip(("tls.crt", "tls.key", "ca.crt"), map(Path.read_text, files), strict=True))
        self.api.create("secrets", secret, stringData=texts)

    def until(self, happened: Callable[[], object], what: str) -> None:
        until(
            happened, what, SECONDS, pause_seconds=POLL_SECONDS, details=lambda: self.kubectl("get", "pods")
        )

    def until_said(self, pods: str, text: str) -> None:
        self.until(lambda: text in self.log(pods), f"{pods} to say {text!r}")

    def member_pods(self, release: str = "store") -> dict[str, Pod]:
        pods = {each["metadata"]["name"]: each for each in self.api.get("pods")["items"]}
        return {name: Pod(pod) for name, pod in pods.items() if re.fullmatch(rf"{release}-\d+", name)}

    def pod(self, name: str) -> Pod:
        return Pod(self.api.get(f"pods/{name}"))

    def ready_pods(self) -> int:
        return self.api.get("statefulsets/store")["status"].get("readyReplicas", 0)

    def settle(self, replicas: int, release: str = "store") -> dict[str, int]:
        """Wait until the pods are current and ready, and are the voters. Return their IDs."""
        names = {f"{release}-{number}" for number in range(replicas)}

        def is_settled() -> bool:
            now = self.api.get(f"statefulsets/{release}")
            status = now["status"]
            is_seen = status.get("observedGeneration") == now["metadata"]["generation"]
            if not is_seen or status.get("readyReplicas") != replicas:
                return False
            pods = self.member_pods(release)
            return pods.keys() == names and all(
                pod.is_ready and not pod.is_deleted and pod.revision == status["updateRevision"]
                for pod in pods.values()
            )

        def are_voters() -> bool:
            listed = self.try_ctl(f"{release}-0", "member", "list", "-w", "json")
            members[:] = json.loads(listed)["members"] if listed else []
            return (
                len(members) == replicas
                and {each.get("name") for each in members if not each.get("isLearner")} == names
            )

        members: list[Object] = []
        self.until(lambda: is_settled() and are_voters(), f"{replicas} ready pods that are the voters")
        return {each["name"]: each["ID"] for each in members}

    def ctl(self, pod: str, *arguments: str) -> str:
        return self.kubectl("exec", pod, "--", "etcdctl", *PATIENT, *self.login, *arguments)

    def try_ctl(self, pod: str, *arguments: str) -> str:
        """Return etcdctl's output, or an empty string if it fails."""
        try:
            return self.ctl(pod, *arguments)
        except Refused as error:
            print(error)
            return ""

    def value(self, pod: str, key: str) -> str:
        return self.ctl(pod, "get", key, "--print-value-only").strip()

    def set_iptables(self, rules: str) -> None:
        """Give the pods that start from now on this input of `iptables-restore`."""
        folder = self._cluster / "rules"  # node.sh looks here
        folder.mkdir(exist_ok=True)
        (folder / self.name).write_text(rules)

    def hold(self, *pods: str) -> None:
        """Keep pods of these names from starting."""
        for pod in pods:
            (self._held / pod).touch()

    def held(self) -> set[str]:
        return {path.name for path in self._held.iterdir()}

    def release(self, *pods: str) -> None:
        """Let these pods start again, or all."""
        for pod in pods or self.held():
            (self._held / pod).unlink()

    def crash(self, name: str) -> None:
        """Kill a running pod's processes, and hold it down. Kubernetes may still count it as ready."""
        self.hold(name)
        pod = self.pod(name)
        pod.signal(signal.SIGKILL)
        self.until(lambda: not pod.processes(), f"the end of {name}")

    def leave_shell(self, pod: str, *flags: str) -> Pod:
        """Start a container that ignores SIGTERM, as an interactive shell does."""
        flags += (
            "--container=shell",
            "--profile=restricted",
            f"--image={IMAGE}",
            "--image-pull-policy=Never",
        )
        self.kubectl("debug", pod, *flags, "--", "sh", "-c", "trap '' TERM; sleep infinity")
        self.until(lambda: "shell" in self.pod(pod).running, "the shell")
        return self.pod(pod)

    def uid(self, resource: str) -> str | None:
        return self.api.get(resource).get("metadata", {}).get("uid")

    def lose_volume(self, pod: str) -> None:
        self.crash(pod)
        lost = self.uid(claim := f"persistentvolumeclaims/data-{pod}")
        self.api.delete(claim)
        self.api.delete(f"pods/{pod}")
        self.until(lambda: self.uid(claim) not in (lost, None), "a new claim")
        self.release(pod)

    def back_up(self, job: str) -> list[str]:
        """Run the CronJob now, and return the files on its claim."""
        self.api.create(
            "jobs", job, spec=self.api.get("cronjobs/store-backup")["spec"]["jobTemplate"]["spec"]
        )
        self.until(lambda: self.api.get(f"jobs/{job}")["status"].get("succeeded"), "the backup")
        return sorted(path.name for path in self.folder("backups").iterdir())

    def folder(self, claim: str) -> Path:
        volume = self.api.get(f"persistentvolumeclaims/{claim}")["spec"]["volumeName"]
        return self._cluster / "volumes" / volume

    def log(self, pods: str) -> str:
        """Return all that pods whose names match this pattern have ever logged."""
        files = self._cluster.glob(f"n*/var/log/kept/{self.name}_{pods}_*/*/*.log")
        return "".join(path.read_text(errors="replace") for path in files)
