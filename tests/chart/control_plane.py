"""A real Kubernetes API server that stores in pyetcd, with the real controllers of StatefulSets and Jobs.

The API server listens on the loopback only, and the controllers nowhere.
"""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from pyetcd.testing import Server
from tests.chart.helm import Object
from tests.clusters.kube_apiserver import TOKEN, ApiServer
from tests.support.conda_programs import conda_program

GROUPS = {"statefulsets": "apps/v1", "jobs": "batch/v1", "cronjobs": "batch/v1"}
# The operators' own definitions are not in this repository, so these accept any fields.
OPERATORS = {
    "Certificate": "cert-manager.io",
    "ServiceMonitor": "monitoring.coreos.com",
    "PrometheusRule": "monitoring.coreos.com",
}


class Namespace:
    """A new namespace that admits only pods of the restricted security standard. Any thread may use it."""

    def __init__(self, server: ApiServer, name: str) -> None:
        self._server = server
        self.name = name
        self.port = server.port
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        _create(server, "/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})

    def _path(self, resource: str) -> str:
        group = GROUPS.get(resource.partition("/")[0])
        return f"/{f'apis/{group}' if group else 'api/v1'}/namespaces/{self.name}/{resource}"

    def get(self, resource: str) -> Object:
        """Return `pods` or `pods/NAME`, or nothing if it does not exist."""
        status, text = self._server.connect().ask("GET", self._path(resource))
        assert status in (200, 404), text
        return json.loads(text) if status == 200 else {}

    def create(self, resource: str, name: str, **fields: object) -> None:
        _create(self._server, self._path(resource), {"metadata": {"name": name}, **fields})

    def delete(self, resource: str) -> None:
        status, text = self._server.connect().ask("DELETE", self._path(resource))
        assert status == 200, text

    def credentials(self, account: str) -> dict[str, str]:
        """Return the files with which a pod of this service account reaches the API server."""
        path = self._path(f"serviceaccounts/{account}/token")
        status, text = self._server.connect().ask("POST", path, {"spec": {}})
        assert status == 201, text
        authority = self._server.log.with_name("apiserver.crt").read_text()
        return {"token": json.loads(text)["status"]["token"], "ca.crt": authority}

    def bind(self, pod: Object) -> bool:
        """Give the pod a node, so that its deletion waits for `release`. Return False if it is gone."""
        name, uid = pod["metadata"]["name"], pod["metadata"]["uid"]
        binding = {"metadata": {"name": name, "uid": uid}, "target": {"name": "node"}}
        return self._server.connect().ask("POST", self._path(f"pods/{name}/binding"), binding)[0] == 201

    def release(self, pod: Object) -> None:
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": pod["metadata"]["uid"]}}
        code, text = self._server.connect().ask(
            "DELETE", self._path(f"pods/{pod['metadata']['name']}"), options
        )
        assert code in (200, 404, 409), text

    def set_status(self, pod: Object, status: Object) -> None:
        """Do nothing if the pod is gone, or if another one has its name now."""
        resource = f"pods/{pod['metadata']['name']}"
        while (now := self.get(resource)) and now["metadata"]["uid"] == pod["metadata"]["uid"]:
            changed = now | {"status": now["status"] | status}
            code, text = self._server.connect().ask("PUT", self._path(f"{resource}/status"), changed)
            assert code in (200, 404, 409), text
            if code == 200:
                return


@contextmanager
def control_plane(directory: Path) -> Iterator[tuple[ApiServer, Path]]:
    """Yield the API server and a kubeconfig for it."""
    manager = conda_program("kube-controller-manager")
    with Server(directory / "etcd") as etcd, ApiServer(directory / "api", [etcd.endpoint]) as server:
        for kind, group in OPERATORS.items():
            _define(server, kind, group)
        kubeconfig = _kubeconfig(directory, server)
        command = [manager, f"--kubeconfig={kubeconfig}", "--leader-elect=false", "--secure-port=0"]
        command += ["--controllers=statefulset,job,pvc-protection", f"--flex-volume-plugin-dir={directory}"]
        with (
            (directory / "controllers.log").open("w") as log,
            subprocess.Popen(command, stderr=log) as process,
        ):
            try:
                yield server, kubeconfig
            finally:
                process.kill()


def _create(server: ApiServer, path: str, thing: Object) -> None:
    status, text = server.connect().ask("POST", path, thing)
    assert status == 201, text


def _define(server: ApiServer, kind: str, group: str) -> None:
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    definition = {"metadata": {"name": f"{plural}.{group}"}, "spec": spec | {"versions": versions}}
    _create(server, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)


def _kubeconfig(directory: Path, server: ApiServer) -> Path:
    cluster = {"server": f"https://127.0.0.1:{server.port}", "insecure-skip-tls-verify": True}
    settings = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "test", "user": {"token": TOKEN}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    path = directory / "kubeconfig"
    path.touch(0o600)
    path.write_text(json.dumps(settings))
    return path
