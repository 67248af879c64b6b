"""A real Kubernetes API server as a process, and clients that create and watch objects through it."""

from __future__ import annotations

import http.client
import json
import ssl
import subprocess
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from types import TracebackType
from typing import Self

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from tests.clusters.cluster import until
from tests.support.conda_programs import conda_program
from tests.support.ports import free_port
from tests.support.processes import STOP_SECONDS

READY_SECONDS = 120.0
TOKEN = "secret"


def _as_flags(values: Mapping[str, object]) -> list[str]:
    return [f"--{name}={value}" for name, value in values.items()]


class ApiServer:
    """A kube-apiserver process. TOKEN grants full access."""

    def __init__(self, directory: Path, etcd_urls: Sequence[str]) -> None:
        directory.mkdir()
        self.port = free_port()
        self.log = directory / "log"
        flags = {
            "etcd-servers": ",".join(etcd_urls),
            "bind-address": "127.0.0.1",
            "secure-port": self.port,
            "cert-dir": directory,
        }
        command = [*self._command(directory), *_as_flags(flags)]
        with self.log.open("w") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT)

    def _command(self, directory: Path) -> list[str | Path]:
        """Return the executable with the flags that only it has, and write the files that they name."""
        key = rsa.generate_private_key(65537, 2048)
        pem = serialization.Encoding.PEM
        form, plain = serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        (directory / "sa.key").write_bytes(key.private_bytes(pem, form, plain))
        public = key.public_key().public_bytes(pem, serialization.PublicFormat.SubjectPublicKeyInfo)
        (directory / "sa.pub").write_bytes(public)
        (directory / "tokens").write_text(f"{TOKEN},admin,admin,system:masters\n")
        flags = {
            "advertise-address": "10.0.0.1",
            "endpoint-reconciler-type": "none",
            "service-account-issuer": "https://localhost",
            "service-account-signing-key-file": directory / "sa.key",
            "service-account-key-file": directory / "sa.pub",
            "service-cluster-ip-range": "10.0.0.0/24",
            "token-auth-file": directory / "tokens",
            "authorization-mode": "RBAC",
            "disable-admission-plugins": "ServiceAccount",
        }
        return [conda_program("kube-apiserver"), *_as_flags(flags)]

    def __enter__(self) -> Self:
        try:
            until(self._is_ready, f"the API server, {self.log}", READY_SECONDS)
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        self.process.kill()
        self.process.wait(STOP_SECONDS)

    def _is_ready(self) -> bool:
        assert self.process.poll() is None, f"the API server has ended, see {self.log}"
        try:
            time.sleep(0.25)  # each probe costs the starting server a handshake and all of its checks
            return self.connect().ask("GET", "/readyz")[0] == 200
        except OSError:
            return False

    def connect(self) -> Connection:
        return Connection(self.port)


class Connection:
    def __init__(self, port: int) -> None:
        trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        trusting.check_hostname, trusting.verify_mode = False, ssl.CERT_NONE
        self._connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=60, context=trusting)

    def ask(self, method: str, path: str, body: object = None) -> tuple[int, str]:
        answer = self.open(method, path, body)
        return answer.status, answer.read().decode()

    def open(self, method: str, path: str, body: object = None) -> http.client.HTTPResponse:
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
        self._connection.request(method, path, None if body is None else json.dumps(body), headers)
        return self._connection.getresponse()


class Informer:
    """Collects the names that a watch of the server's cache shows. It opens the watch again if that ends."""

    def __init__(self, server: ApiServer, path: str) -> None:
        self.names: set[str] = set()
        threading.Thread(target=self._run, args=(server, path), daemon=True).start()

    def _run(self, server: ApiServer, path: str) -> None:
        while server.process.poll() is None:
            with suppress(OSError, http.client.HTTPException):
                for line in server.connect().open("GET", f"{path}?watch=true&resourceVersion=0"):
                    event = json.loads(line)
                    if event.get("type") == "ADDED":
                        self.names.add(event["object"]["metadata"]["name"])
            time.sleep(0.25)


class Creator:
    """Creates one object after the other until it is told to stop, or one is refused."""

    def __init__(self, server: ApiServer, name: str) -> None:
        self._connection = server.connect()
        self._name = name
        self._stopped = threading.Event()
        self.created = 0
        self.refused = ""
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        while not self._stopped.is_set():
            thing = {"metadata": {"name": f"{self._name}-{self.created}"}, "data": {"a": "b"}}
            status, text = self._connection.ask("POST", "/api/v1/namespaces/default/configmaps", thing)
            if status != 201:
                self.refused = f"{status} {text}"
                return
            self.created += 1

    def stop(self) -> None:
        self._stopped.set()
        self._thread.join(STOP_SECONDS * 3)
        assert not self._thread.is_alive(), "a request is never answered"
