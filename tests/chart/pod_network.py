"""Gives each pod its own address in a network that has no link to the machine's. A hosts file is its DNS."""

from __future__ import annotations

import ctypes
import selectors
import socket
import subprocess
import threading
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from itertools import count
from pathlib import Path

HOSTS_BYTES = 4096
HUB = "192.0.2.1"
API_HOST, API_PORT = "kubernetes.default.svc", 443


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

    def new_socket(self) -> socket.socket:
        """A socket stays in the namespace of the thread that has made it."""

        def make() -> socket.socket:
            with open(f"/proc/{self.pid}/ns/net") as namespace:
                assert ctypes.CDLL(None).setns(namespace.fileno(), 0) == 0
            return socket.socket()

        with ThreadPoolExecutor(1) as thread:
            return thread.submit(make).result()

    def close(self) -> None:
        self._holder.kill()
        self._holder.communicate()


class PodNetwork:
    """While `reaches_api` is set, API_HOST leads to the test's API server at `api_port`."""

    def __init__(self, directory: Path, api_port: int) -> None:
        self.reaches_api = True
        self.hosts = directory / "hosts"
        self.hosts.touch()
        self.resolver = directory / "resolv.conf"
        self.resolver.write_text("nameserver 127.0.0.1\n")  # in a pod, nothing listens there
        self._numbers = count(2)
        self._hub = NetworkNamespace()
        self._hub.ip("link add name hub type bridge", f"addr add {HUB}/24 dev hub", "link set hub up")
        self._hub.ip("link set hub address 02:00:00:00:00:01")  # or it would change as pods come and go
        self._listener = self._hub.new_socket()
        self._listener.bind((HUB, API_PORT))
        self._listener.listen()
        threading.Thread(target=self._accept, args=(api_port,), daemon=True).start()

    def _accept(self, api_port: int) -> None:
        with suppress(OSError):
            while pod := self._listener.accept()[0]:
                if self.reaches_api:
                    threading.Thread(target=_relay, args=(pod, api_port), daemon=True).start()
                else:
                    pod.close()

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
            file.write(f"127.0.0.1 localhost\n{HUB} {API_HOST}\n{lines}".ljust(HOSTS_BYTES, "\n"))

    def ask(self, address: str, port: int, path: str, seconds: float, body: str | None = None) -> str | None:
        """Ask from outside the pods, as a kubelet does. Return None unless the status is a success."""
        with closing(HTTPConnection(address, port)) as connection, suppress(OSError, HTTPException):
            connection.sock = self._hub.new_socket()
            connection.sock.settimeout(seconds)
            connection.sock.connect((address, port))
            connection.request("GET" if body is None else "POST", path, body)
            answer = connection.getresponse()
            return answer.read().decode() if answer.status == 200 else None
        return None

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self._hub.close()


def _relay(pod: socket.socket, port: int) -> None:
    with (
        suppress(OSError),
        pod,
        socket.create_connection(("127.0.0.1", port)) as api,
        selectors.DefaultSelector() as both,
    ):
        both.register(pod, selectors.EVENT_READ, (pod, api))
        both.register(api, selectors.EVENT_READ, (api, pod))
        while True:
            source, target = both.select()[0][0].data
            if not (data := source.recv(1 << 16)):
                return
            target.sendall(data)
