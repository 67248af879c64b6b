"""Gives each pod its own address in a network that has no link to the machine's. A hosts file is its DNS."""

from __future__ import annotations

import subprocess
from collections.abc import Mapping
from itertools import count
from pathlib import Path

HOSTS_BYTES = 4096


class NetworkNamespace:
    """It lasts until `close`, or until this process ends. `enter` begins a command that runs in it."""

    def __init__(self) -> None:
        command = ["unshare", "--net", "sh", "-ec", "ip link set lo up; echo; exec cat"]
        self._holder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self._holder.stdout is not None
        assert self._holder.stdout.readline(), "cannot create a network namespace"
        self.pid = self._holder.pid
        self.enter = ["nsenter", f"--net=/proc/{self.pid}/ns/net"]

    def ip(self, *commands: str) -> None:
        subprocess.run([*self.enter, "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)

    def close(self) -> None:
        self._holder.kill()
        self._holder.communicate()


class PodNetwork:
    def __init__(self, directory: Path) -> None:
        self.hosts = directory / "hosts"
        self.hosts.touch()
        self.resolver = directory / "resolv.conf"
        self.resolver.write_text("nameserver 127.0.0.1\n")  # in a pod, nothing listens there
        self._numbers = count(2)
        self._hub = NetworkNamespace()
        self._hub.ip("link add name hub type bridge", "addr add 192.0.2.1/24 dev hub", "link set hub up")

    def attach(self) -> tuple[NetworkNamespace, str]:
        """Return a new pod's namespace and address. No address is used twice."""
        pod, number = NetworkNamespace(), next(self._numbers)
        self._hub.ip(
            f"link add name pod{number} type veth peer name eth0 netns {pod.pid}",
            f"link set pod{number} master hub up",
        )
        pod.ip(f"addr add 192.0.2.{number}/24 dev eth0", "link set eth0 up")
        return pod, f"192.0.2.{number}"

    def publish(self, addresses: Mapping[str, str]) -> None:
        """Pods have the file mounted, so one write of a fixed size replaces its text."""
        lines = "".join(f"{address} {name}\n" for name, address in addresses.items())
        with self.hosts.open("r+") as file:
            file.write(f"127.0.0.1 localhost\n{lines}".ljust(HOSTS_BYTES, "\n"))

    def get(self, url: str, seconds: float) -> str | None:
        """Ask from outside the pods, as a kubelet does. Return None unless the status is a success."""
        command = [*self._hub.enter, "curl", "-q", "-sf", "--max-time", str(seconds), "--noproxy", "*", url]
        done = subprocess.run(command, capture_output=True, text=True)
        return None if done.returncode else done.stdout

    def close(self) -> None:
        self._hub.close()
