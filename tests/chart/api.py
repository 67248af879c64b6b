"""A small client of Kubernetes' API, because polling with kubectl would take the nodes' CPU."""

from __future__ import annotations

import json
import ssl
from base64 import b64decode
from contextlib import closing
from http.client import HTTPSConnection
from pathlib import Path
from tempfile import NamedTemporaryFile

import yaml

from tests.chart.helm import Object

GROUPS = {"statefulsets": "apps/v1", "jobs": "batch/v1", "cronjobs": "batch/v1"}
ANSWER_SECONDS = 90


class Api:
    """Acts as the cluster's administrator. Any thread may use it."""

    def __init__(self, kubeconfig: Path, namespace: str = "default") -> None:
        self.namespace = namespace
        settings = yaml.safe_load(kubeconfig.read_text())
        cluster, user = settings["clusters"][0]["cluster"], settings["users"][0]["user"]
        self._address = cluster["server"].removeprefix("https://")
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._tls.load_verify_locations(cadata=b64decode(cluster["certificate-authority-data"]).decode())
        with NamedTemporaryFile(buffering=0) as file:
            file.write(b64decode(user["client-certificate-data"]) + b64decode(user["client-key-data"]))
            self._tls.load_cert_chain(file.name)

    def get(self, resource: str) -> Object:
        """Return `pods` or `pods/NAME`, or nothing if it does not exist."""
        return self.ask("GET", self._path(resource))

    def create(self, resource: str, name: str, **fields: object) -> None:
        self.ask("POST", self._path(resource), {"metadata": {"name": name}, **fields})

    def delete(self, resource: str) -> None:
        self.ask("DELETE", self._path(resource))

    def ask(self, method: str, path: str, body: Object | None = None) -> Object:
        with closing(HTTPSConnection(self._address, timeout=ANSWER_SECONDS, context=self._tls)) as connection:
            connection.request(method, path, json.dumps(body) if body else None)
            answer = connection.getresponse()
            if (method, answer.status) == ("GET", 404):
                return {}
            assert answer.status < 300, answer.read()
            return json.load(answer)

    def _path(self, resource: str) -> str:
        group = GROUPS.get(resource.partition("/")[0])
        return f"/{f'apis/{group}' if group else 'api/v1'}/namespaces/{self.namespace}/{resource}"
