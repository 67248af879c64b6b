"""Smoke-test a rendered chart: start its members with their variables, probe and use them.

Run it in a writable directory, with a Python that has PyYAML. The arguments are the folder of the
executables, and a file with the output of `helm template`. It needs no root, because ports of 127.0.0.1
stand in for the pods' addresses, and folders for their volumes. The steward needs Kubernetes, so the members
run without it.
"""

from __future__ import annotations

import re
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

import yaml

BIN = Path(sys.argv[1])
SECONDS = 60
PROBES = ("startupProbe", "readinessProbe", "livenessProbe")


class Members:
    def __init__(self, rendered: str) -> None:
        objects = [each for each in yaml.safe_load_all(rendered) if each]
        (pods,) = (each for each in objects if each["kind"] == "StatefulSet")
        self.names = [f"{pods['metadata']['name']}-{at}" for at in range(pods["spec"]["replicas"])]
        self._container = pods["spec"]["template"]["spec"]["containers"][0]
        self._maps = {
            each["metadata"]["name"]: each.get("data") for each in objects if each["kind"] == "ConfigMap"
        }
        self._numbers = {each["name"]: each["containerPort"] for each in self._container["ports"]}
        wanted = [(name, number) for name in self.names for number in self._numbers.values()]
        self._ports = dict(zip(wanted, free_ports(len(wanted)), strict=True))

    def address(self, name: str, port: str) -> str:
        return f"127.0.0.1:{self._ports[name, self._numbers[port]]}"

    @contextmanager
    def running(self, name: str) -> Iterator[None]:
        program = self._container["command"][-1]
        with open(f"{name}.log", "w") as log:
            process = subprocess.Popen([BIN / program], env=self._variables(name), stderr=log)
        try:
            yield
        except BaseException:
            print(Path(log.name).read_text(), file=sys.stderr)
            raise
        finally:
            process.kill()
            process.wait()

    def wait_for_probes(self, name: str) -> None:
        deadline = time.monotonic() + SECONDS
        for probe in PROBES:
            asked = self._container[probe]["httpGet"]
            while not answers(self.address(name, asked["port"]), asked["path"]):
                assert time.monotonic() < deadline, f"{name} fails its {probe}"
                time.sleep(0.2)

    def _variables(self, name: str) -> dict[str, str]:
        variables: dict[str, str] = {}
        for source in self._container["envFrom"]:
            variables |= self._maps[source["configMapRef"]["name"]]
        variables["ETCD_INITIAL_CLUSTER_STATE"] = "new"
        for each in self._container["env"]:
            if each.get("valueFrom") == {"fieldRef": {"fieldPath": "metadata.name"}}:
                variables[each["name"]] = name
            elif not each["name"].startswith("STEWARD_"):
                variables[each["name"]] = re.sub(r"\$\((\w+)\)", lambda at: variables[at[1]], each["value"])
        return {key: self._local(value, name) for key, value in variables.items()}

    def _local(self, value: str, name: str) -> str:
        def address(url: re.Match[str]) -> str:
            pod = name if url[1] == "0.0.0.0" else url[1].partition(".")[0]
            return f"//127.0.0.1:{self._ports[pod, int(url[2])]}"

        return name + value if value.startswith("/") else re.sub(r"//([\w.-]+):(\d+)", address, value)


def free_ports(count: int) -> list[int]:
    with ExitStack() as held:
        listeners = [held.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [each.getsockname()[1] for each in listeners]


def answers(address: str, path: str) -> bool:
    try:
        with closing(HTTPConnection(address, timeout=SECONDS)) as connection:
            connection.request("GET", path)
            return connection.getresponse().status == 200
    except OSError:
        return False


def etcdctl(address: str, *arguments: str) -> str:
    flags = (f"--endpoints={address}", f"--dial-timeout={SECONDS}s", f"--command-timeout={SECONDS}s")
    return subprocess.check_output([BIN / "etcdctl", *flags, *arguments], text=True)


def main(rendered: Path) -> None:
    members = Members(rendered.read_text())
    with ExitStack() as pods:
        for name in members.names:
            pods.enter_context(members.running(name))
        for name in members.names:
            members.wait_for_probes(name)
        clients = [members.address(name, "client") for name in members.names]
        assert etcdctl(clients[0], "put", "greeting", "hello") == "OK\n"
        for client in clients:
            assert etcdctl(client, "get", "greeting") == "greeting\nhello\n"
    print(f"  rendered: {len(clients)} members pass their probes and serve", flush=True)


if __name__ == "__main__":
    main(Path(sys.argv[2]))
