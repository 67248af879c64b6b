"""Stands in for the scheduler, the kubelet and DNS: runs the pods of one namespace, and gives them names."""

from __future__ import annotations

import threading
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from tests.chart.control_plane import Namespace
from tests.chart.helm import selects
from tests.chart.pod_network import PodNetwork
from tests.chart.pod_processes import Pod

POLL_SECONDS = 1.0


class Kubelet:
    """`pods` has the current pods by name. Those named in `held` are killed, and stay down."""

    def __init__(self, api: Namespace, directory: Path) -> None:
        self.pods: dict[str, Pod] = {}
        self.held: set[str] = set()
        self._api = api
        self._directory = directory
        self.network = PodNetwork(directory, api.port)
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
        self.network.close()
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
        alive = {
            each["metadata"]["uid"] for each in listed.values() if "deletionTimestamp" not in each["metadata"]
        }
        for name, pod in list(self.pods.items()):
            is_unwanted = name in self.held or pod.object["metadata"]["uid"] not in alive
            if is_unwanted:
                pod.stop(gently=name not in self.held)
            if self._runs[name].done():
                self._runs[name].result()
                if is_unwanted:
                    self.pods.pop(name).close()
        for name in listed.keys() - self.pods.keys():
            found = listed[name]
            if found["metadata"]["uid"] not in alive:
                self._api.release(found)
            elif name not in self.held and ("nodeName" in found["spec"] or self._api.bind(found)):
                pod = Pod(found, self._api, self.network, self._directory)
                self._runs[name] = self._threads.submit(pod.run)
                self.pods[name] = pod
        self.network.publish(self._names())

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
