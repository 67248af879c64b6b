"""Runs one pod as processes: its commands with their variables, mounts and probes, all as they were rendered.

This checkout's programs stand in for the image. The security context and the resources are not applied.
"""

from __future__ import annotations

import base64
import os
import re
import shlex
import signal
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from tests.chart.control_plane import Namespace
from tests.chart.helm import Object
from tests.chart.pod_network import API_HOST, API_PORT, PodNetwork

PATH = f"{Path(sys.executable).parent}:/usr/sbin:/usr/bin:/sbin:/bin"
HIDDEN = ("/run/", "/var/lib/", "/mnt/")  # empty for a pod, so that no mount point is made on the machine
ACCOUNT = "/run/secrets/kubernetes.io/serviceaccount"
PROBE_SECONDS = 2.0
RESTART_SECONDS = 2.0  # for each start so far
EXEC_SECONDS = 90


class Pod:
    """`starts` counts the starts of its container. Logs and volumes lie in `directory`."""

    def __init__(self, pod: Object, api: Namespace, network: PodNetwork, directory: Path) -> None:
        self.object = pod
        self.name: str = pod["metadata"]["name"]
        (self._container,) = pod["spec"]["containers"]
        self._api = api
        self._network = network
        self._directory = directory
        self.log = directory / f"{self.name}.log"
        self._namespace, self.address = network.attach()
        self.is_ready = False
        self.starts = 0
        self._stopping = threading.Event()
        self._killing = threading.Event()

    def run(self) -> None:
        """Return when the pod has ended or was stopped."""
        spec = self.object["spec"]
        self._report("Pending")
        while not self._stopping.is_set():
            succeeded = all(
                self._run(each) == 0 for each in [*spec.get("initContainers", []), self._container]
            )
            if spec["restartPolicy"] == "Never":
                self._report("Succeeded" if succeeded else "Failed")
                return
            self._stopping.wait(RESTART_SECONDS * max(self.starts, 1))

    def stop(self, *, gently: bool) -> None:
        """A gentle stop has no time limit, so a pod that does not end fails its test."""
        if not gently:
            self._killing.set()
        self._stopping.set()

    def close(self) -> None:
        self._namespace.close()

    def execute(self, *command: str) -> subprocess.CompletedProcess[str]:
        """Do what `kubectl exec` does."""
        inside, variables = self._inside(self._container, command), self._variables(self._container)
        return subprocess.run(inside, env=variables, capture_output=True, text=True, timeout=EXEC_SECONDS)

    def get(self, port: str, path: str, seconds: float = EXEC_SECONDS, body: str | None = None) -> str | None:
        (number,) = (each["containerPort"] for each in self._container["ports"] if each["name"] == port)
        return self._network.ask(self.address, number, path, seconds, body)

    def passes(self, probe: str) -> bool:
        asked = self._container[probe]
        return (
            self.get(asked["httpGet"]["port"], asked["httpGet"]["path"], asked["timeoutSeconds"]) is not None
        )

    def _run(self, container: Object) -> int:
        variables = self._variables(container)
        command = self._inside(container, [_expanded(word, variables) for word in container["command"]])
        with self.log.open("a") as log:
            process = subprocess.Popen(
                command,
                env=variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        try:
            self.starts += container is self._container
            self._report("Running")
            has_started = False
            while process.poll() is None and not self._stopping.wait(PROBE_SECONDS):
                if "readinessProbe" in container:
                    has_started = has_started or self.passes("startupProbe")
                    self._set_ready(has_started and self.passes("readinessProbe"))
            self._set_ready(False)
            if not self._killing.is_set():
                process.terminate()
            while process.poll() is None and not self._killing.wait(0.1):
                pass
        finally:
            if process.poll() is None:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
        return process.wait()

    def _set_ready(self, is_ready: bool) -> None:
        if is_ready != self.is_ready:
            self._report("Running", is_ready)
            self.is_ready = is_ready

    def _report(self, phase: str, is_ready: bool = False) -> None:
        ready = {"type": "Ready", "status": str(is_ready)}
        self._api.set_status(self.object, {"phase": phase, "conditions": [ready]})

    def _variables(self, container: Object) -> dict[str, str]:
        variables = {
            "PATH": PATH,
            "KUBERNETES_SERVICE_HOST": API_HOST,
            "KUBERNETES_SERVICE_PORT": str(API_PORT),
        }
        for source in container.get("envFrom", []):
            ((kind, reference),) = source.items()
            variables |= self._data(kind, reference["name"], reference)
        for each in container["env"]:
            if "valueFrom" not in each:
                variables[each["name"]] = _expanded(each.get("value", ""), variables)
                continue
            ((kind, reference),) = each["valueFrom"].items()
            if kind == "fieldRef":
                variables[each["name"]] = self.object["metadata"][reference["fieldPath"].partition(".")[2]]
            elif data := self._data(kind, reference["name"], reference):
                variables[each["name"]] = data[reference["key"]]
        return variables

    def _data(self, kind: str, name: str, reference: Object) -> dict[str, str]:
        """Return the entries of a Secret or a ConfigMap."""
        is_secret = kind.startswith("secret")
        found = self._api.get(f"{'secrets' if is_secret else 'configmaps'}/{name}")
        assert found or reference.get("optional"), f"{self.name} needs {name}, which does not exist"
        data: dict[str, str] = found.get("data", {})
        return {key: base64.b64decode(text).decode() for key, text in data.items()} if is_secret else data

    def _inside(self, container: Object, command: Sequence[str]) -> list[str]:
        steps = [
            ["mount", "--bind", str(self._network.hosts), "/etc/hosts"],
            ["mount", "--bind", str(self._network.resolver), "/etc/resolv.conf"],
            *(["mount", "-n", "-t", "tmpfs", "empty", folder] for folder in HIDDEN),
        ]
        volumes = {each["name"]: each for each in self.object["spec"]["volumes"]}
        mounts = container["volumeMounts"]
        if self.object["spec"]["automountServiceAccountToken"]:
            volumes["account"] = {"name": "account"}
            mounts = [*mounts, {"name": "account", "mountPath": ACCOUNT}]
        for mount in mounts:
            path = mount["mountPath"]
            if path != "/tmp":  # the checkout and the volumes may lie there
                assert path.startswith(HIDDEN), path
                options = "bind,ro" if mount.get("readOnly") else "bind"
                steps += [
                    ["mkdir", "-p", path],
                    ["mount", "-o", options, self._folder(volumes[mount["name"]]), path],
                ]
        script = "; ".join([*map(shlex.join, steps), 'cd /var/lib; exec "$@"'])
        return [*self._namespace.enter, "unshare", "--mount", "sh", "-ec", script, "sh", *command]

    def _folder(self, volume: Object) -> str:
        if claim := volume.get("persistentVolumeClaim"):
            return str(claimed_folder(self._api, self._directory, claim["claimName"]))
        folder = self._directory / f"{self.object['metadata']['uid']}-{volume['name']}"
        if not folder.exists():
            folder.mkdir()
            for name, text in self._files(volume).items():
                (folder / name).write_text(text)
        return str(folder)

    def _files(self, volume: Object) -> dict[str, str]:
        if source := volume.get("configMap"):
            return self._data("configMap", source["name"], source)
        if source := volume.get("secret"):
            data = self._data("secret", source["secretName"], source)
            return {each["path"]: data[each["key"]] for each in source.get("items", [])} or data
        return self._api.credentials(self.object["spec"]["serviceAccountName"])


def claimed_folder(api: Namespace, directory: Path, claim: str) -> Path:
    """A claim that was deleted and created again gets an empty folder."""
    folder = directory / api.get(f"persistentvolumeclaims/{claim}")["metadata"]["uid"]
    folder.mkdir(exist_ok=True)
    return folder


def _expanded(text: str, variables: Mapping[str, str]) -> str:
    """Kubernetes replaces $(NAME) if that variable is defined, and $$ with $."""
    return re.sub(
        r"\$\$|\$\(([^)]*)\)", lambda at: "$" if at[1] is None else variables.get(at[1], at[0]), text
    )
