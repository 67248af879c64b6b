"""Runs `etcd gateway start` or `etcd grpc-proxy start` as a process."""

from __future__ import annotations

import json
import ssl
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from pyetcd.server.proxy.http import GET_SECONDS
from tests.cli.etcdctl.ctl_runner import Etcdctl, real_program
from tests.interop.servers import free_port
from tests.support.processes import Process
from tests.support.real_time import ahead_of_timer

OURS = Path(sys.executable).parent / "etcd"
READY = "successfully notified init daemon"
SECONDS = 30.0


class Proxy:
    """A proxy process. The constructor starts it with `flags`, and `close` kills it."""

    def __init__(self, kind: str, directory: Path, *flags: str, program: Path = OURS) -> None:
        self.metrics = ""  # the metrics address, if the test sets one
        self.port = free_port()
        self.address = f"127.0.0.1:{self.port}"
        self.log = directory / f"proxy-{self.port}.log"
        command = [program, kind, "start", f"--listen-addr={self.address}", *flags]
        self.process = Process(command, self.log, directory=directory)
        self.output = self.process.output
        self.wait(READY)

    def wait(self, text: str) -> None:
        """Wait until a log line contains `text`."""
        assert self.output.wait(text, SECONDS), f"{text!r} was not printed:\n{self.log.read_text()}"

    def lines(self) -> list[dict[str, object]]:
        return [json.loads(line) for line in self.log.read_text().splitlines() if line.startswith("{")]

    def line(self, message: str) -> dict[str, object]:
        """Wait for the first log line with this message and return it."""
        self.wait(f'"{message}"')
        return next(line for line in self.lines() if line["msg"] == message)

    def close(self) -> None:
        self.process.end()


def health(url: str, trust: ssl.SSLContext | None = None) -> dict[str, str]:
    """The answer of a healthy proxy. Like etcd's, it gives its own read a fixed time."""

    def ask() -> dict[str, str]:
        with urllib.request.urlopen(f"{url}/health", timeout=SECONDS, context=trust) as answer:
            return dict(json.load(answer))

    return ahead_of_timer(GET_SECONDS, ask)


def both_etcdctls_work(address: str) -> None:
    """Assert that the real etcdctl reads a key that ours has put at this address."""
    assert Etcdctl(address)("put", "k", "v").text == "OK\n"
    real = subprocess.run(
        [str(real_program("etcdctl")), "--endpoints", address, "get", "k"],
        capture_output=True,
        env={"ETCDCTL_API": "3"},
        timeout=SECONDS,
        check=True,
    )
    assert real.stdout == b"k\nv\n"


@contextmanager
def proxy(kind: str, directory: Path, *flags: str, program: Path = OURS) -> Iterator[Proxy]:
    running = Proxy(kind, directory, *flags, program=program)
    try:
        yield running
    finally:
        running.close()
