"""Starts and stops the two server processes under comparison.

Both get the same settings: one member, its own data directory on disk, free ports, log level warn, and the
same quota and snapshot count. A server is ready when /health reports a successful linearizable read.
"""

from __future__ import annotations

import http.client
import json
import re
import shutil
import signal
import subprocess
import tempfile
import time
from contextlib import nullcontext
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

from bench.process import Threads, exact_cpu_seconds, kernel_seconds, thread_seconds, throttled
from bench.programs import Programs
from tests.support.ports import free_port

QUOTA_BYTES = 8 << 30
SNAPSHOT_COUNT = 10_000
READY_TIMEOUT_SECONDS = 300.0
STOP_TIMEOUT_SECONDS = 60.0
POLL_SECONDS = 0.01
NOTICE_SECONDS = 2.0  # pyetcd sees within two of its rounds that all pages are back

GO, PYETCD = "go", "pyetcd"
KINDS = (GO, PYETCD)


class ServerFailed(Exception):
    """A server did not come up, or ended by itself."""


class Server:
    """One server over one data directory. `start` and `stop` may be repeated; the data stays."""

    def __init__(self, kind: str, programs: Programs) -> None:
        self.kind = kind
        self._programs = programs
        self._directory = Path(tempfile.mkdtemp(prefix=f"bench-{kind}-"))
        self._process: subprocess.Popen[bytes] | None = None
        self._began = 0.0
        self.port = self.peer_port = 0

    @property
    def pid(self) -> int:
        assert self._process is not None, "only a running server has a process"
        return self._process.pid

    @property
    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    @property
    def endpoint(self) -> str:
        return f"127.0.0.1:{self.port}"

    @property
    def database(self) -> Path:
        return self._directory / "data" / "member" / "snap" / "db"

    def metric(self, name: str, label: str = "") -> float:
        """Return the sum of a metric's series whose labels contain `label`, or 0 if there is none."""
        with build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{self.port}/metrics", timeout=60) as page:
            series = re.findall(rf"^{name}({{.*}})? (\S+)$", page.read().decode(), re.MULTILINE)
        return sum(float(value) for labels, value in series if label in labels)

    def cpu_seconds(self) -> float:
        return exact_cpu_seconds(self.pid)

    def kernel_seconds(self) -> float:
        return kernel_seconds(self.pid)

    def thread_seconds(self) -> Threads:
        return thread_seconds(self.pid)

    def warm(self) -> None:
        """Read the database, which a host may have evicted from its page cache since the last round."""
        with self.database.open("rb") as database:
            while database.read(1 << 20):
                pass
        time.sleep(NOTICE_SECONDS)

    def start(self, cores: float | None = None) -> float:
        """Start it and return how many seconds it took until it answered. Raises ServerFailed."""
        self.port, self.peer_port = free_port(), free_port()
        self.begin()
        with nullcontext() if cores is None else throttled(self.pid, cores):
            return self.wait_healthy()

    def begin(self) -> None:
        """Start the process without waiting for it."""
        assert self._process is None, "a server is started once at a time"
        with (self._directory / "log").open("ab") as log:
            self._began = time.monotonic()
            self._process = subprocess.Popen(self._command(), stdout=log, stderr=log)

    def wait_healthy(self, seconds: float = READY_TIMEOUT_SECONDS) -> float:
        """Wait until it is healthy, and return the seconds since it was started. Raises ServerFailed."""
        assert self._process is not None, "only what has begun gets healthy"
        while not is_healthy(self.port):
            if self._process.poll() is not None or time.monotonic() - self._began > seconds:
                text = (self._directory / "log").read_text(errors="replace")
                self._process.kill()
                raise ServerFailed(f"{self.kind} did not get ready; it said last:\n{text[-2000:]}")
            time.sleep(POLL_SECONDS)
        return time.monotonic() - self._began

    def _command(self) -> list[str]:
        client, peer = f"http://{self.endpoint}", f"http://127.0.0.1:{self.peer_port}"
        common = [
            f"--data-dir={self._directory / 'data'}",
            f"--listen-client-urls={client}",
            f"--listen-peer-urls={peer}",
            f"--quota-backend-bytes={QUOTA_BYTES}",
            f"--snapshot-count={SNAPSHOT_COUNT}",
        ]
        if self.kind == GO:  # it derives the other flags from these, and logs at warn
            return [str(self._programs.goetcd), *common]
        return [
            str(self._programs.pyetcd / "etcd"),
            *common,
            f"--advertise-client-urls={client}",
            f"--initial-advertise-peer-urls={peer}",
            f"--initial-cluster=default={peer}",
            "--log-level=warn",
        ]

    def stop(self) -> None:
        """SIGTERM, and wait until it is gone."""
        process, self._process = self._process, None
        if process is None or process.poll() is not None:
            return
        process.send_signal(signal.SIGTERM)
        try:
            process.wait(STOP_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()

    def kill(self) -> None:
        """SIGKILL, and wait until it is gone."""
        process, self._process = self._process, None
        assert process is not None, "only a running server can be killed"
        process.kill()
        process.wait()

    def discard(self, *, at_once: bool = False) -> None:
        """Stop it, or kill it if `at_once`, and remove its data."""
        if at_once and self._process is not None:
            self.kill()
        self.stop()
        shutil.rmtree(self._directory, ignore_errors=True)


def is_healthy(port: int) -> bool:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
    try:
        connection.request("GET", "/health")
        answer = connection.getresponse()
        body = answer.read()
        return answer.status == 200 and json.loads(body).get("health") == "true"
    except OSError, http.client.HTTPException, ValueError:
        return False
    finally:
        connection.close()
