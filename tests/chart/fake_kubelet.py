"""Stands in for the kubelet and the cluster's DNS: runs the pods of one namespace, and gives them names."""

from __future__ import annotations

import threading
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from tests.chart.control_plane import Namespace
from tests.chart.helm import selects
from tests.chart.pod_network import PodNetwork
from tests.chart.pod_processes import Pod

POLL_SECONDS = 0.3


class Kubelet:
    """`pods` has the current pods by name. Those named in `held` are killed, and stay down."""

    def __init__(self, api: Namespace, directory: Path) -> None:
        self.pods: dict[str, Pod] = {}
        self.held: set[str] = set()
        self._api = api
        self._directory = directory
        self._network = PodNetwork(directory)
        self._runs: dict[str, Future[None]] = {}
        self._closing = threading.Event()
        self._threads = ThreadPoolExecutor(32)
        self._loop = self._threads.submit(self._run)

    def check(self) -> None:
        """Raise what has failed in its threads."""
        if self._loop.done():
            self._loop.result()

    def close(self) -> None:
        self._closing.set()
        self._threads.shutdown()
        self._network.close()
        self.check()

    def _run(self) -> None:
        try:
            while not self._closing.wait(POLL_SECONDS):
                self._follow()
        finally:
            for pod in self.pods.values():
                pod.stop(gently=False)
            for name, pod in self.pods.items():
                self._runs[name].exception()  # waits for its end
                pod.close()

    def _follow(self) -> None:
        listed = {each["metadata"]["name"]: each for each in self._api.get("pods")["items"]}
        wanted = {name: each for name, each in listed.items() if name not in self.held}
        for name, pod in list(self.pods.items()):
            if name not in wanted or wanted[name]["metadata"]["uid"] != pod.object["metadata"]["uid"]:
                pod.stop(gently=name not in self.held)
                self._runs[name].result()
                self.pods.pop(name).close()
            elif self._runs[name].done():
                self._runs[name].result()
        for name in wanted.keys() - self.pods.keys():
            pod = Pod(wanted[name], self._api, self._network, self._directory)
            self._runs[name] = self._threads.submit(pod.run)
            self.pods[name] = pod
        self._network.publish(self._names())

    def _names(self) -> dict[str, str]:
        """A headless Service names each of its pods. Any other leads to its first ready pod."""
        names: dict[str, str] = {}
        for service in self._api.get("services")["items"]:
            name, spec = service["metadata"]["name"], service["spec"]
            domain = f"{name}.{self._api.name}.svc.cluster.local"
            for _, pod in sorted(self.pods.items()):
                if selects(spec["selector"], pod.object) and (
                    pod.is_ready or spec.get("publishNotReadyAddresses")
                ):
                    if spec["clusterIP"] != "None":
                        names.setdefault(domain, pod.address)
                    elif pod.object["spec"].get("subdomain") == name:
                        names[f"{pod.object['spec']['hostname']}.{domain}"] = pod.address
        return names
