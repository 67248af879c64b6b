"""A pod as the API has listed it, with its ports and its processes."""

from __future__ import annotations

import os
import subprocess
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from tests.chart.helm import Object

PORTS = {"client": 2379, "peer": 2380, "metrics": 2381}
CONNECT_SECONDS = 2.0  # the kernel accepts for a busy member, and nobody for a pod that has ended


class Pod:
    def __init__(self, listed: Object) -> None:
        metadata, status = listed["metadata"], listed["status"]
        conditions = {each["type"]: each["status"] for each in status.get("conditions", ())}
        containers = [*status.get("containerStatuses", ()), *status.get("ephemeralContainerStatuses", ())]
        self.uid: str = metadata["uid"]
        self.revision: str = metadata["labels"].get("controller-revision-hash", "")
        self.node: str = listed["spec"].get("nodeName", "")
        self.address: str = status.get("podIP", "")
        self.is_deleted = "deletionTimestamp" in metadata
        self.is_ready = conditions.get("Ready") == "True"
        self.running = {
            each["name"]: each["containerID"] for each in containers if "running" in each["state"]
        }

    def get(self, port: str, path: str, seconds: float = 30.0, body: str | None = None) -> str:
        """Return the answer to a plain HTTP request, or an empty string if it fails."""
        if not self.address:
            return ""
        try:
            with closing(HTTPConnection(self.address, PORTS[port], timeout=CONNECT_SECONDS)) as connection:
                connection.request("POST" if body else "GET", path, body)
                connection.sock.settimeout(seconds)
                answer = connection.getresponse()
                return answer.read().decode() if answer.status == 200 else ""
        except OSError, HTTPException:
            return ""

    def processes(self) -> list[int]:
        """Return the processes in the pod's cgroup, also after the API has forgotten the pod."""
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(FileNotFoundError, ProcessLookupError):
                if f"/pod{self.uid}/" in (process / "cgroup").read_text():
                    found.append(int(process.name))
        return found

    def cut_off(self) -> None:
        """Drop the pod's packets to and from its peers. Clients and probes still reach it."""
        rule = f"-p tcp -m multiport --ports {PORTS['peer']} -j DROP"
        subprocess.run(
            ["nsenter", f"--target={self.processes()[0]}", "--net", "iptables-restore"],
            input=f"*filter\n-A INPUT {rule}\n-A OUTPUT {rule}\nCOMMIT\n",
            text=True,
            check=True,
        )

    def signal(self, number: int) -> None:
        for process in self.processes():
            with suppress(ProcessLookupError):
                os.kill(process, number)
