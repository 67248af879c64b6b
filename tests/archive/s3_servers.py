"""S3 servers on loopback: moto, SeaweedFS, and one that answers from a script.

With explicit keys and without `credentials=role`, the client never asks an instance's metadata service.
"""

from __future__ import annotations

import json
import os
import ssl
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.request import Request, urlopen

import pytest

from pyetcd.archive.errors import ArchiveError
from pyetcd.archive.stores import open_store
from tests.archive.archive_tools import SECONDS
from tests.clusters.cluster import until
from tests.support.conda_programs import conda_program
from tests.support.ports import free_port

BUCKET = "backups"


def use_only(patch: pytest.MonkeyPatch, url: str) -> None:
    for name in list(os.environ):
        if name.startswith("AWS_") or name.lower().endswith("_proxy"):
            patch.delenv(name)
    patch.setenv("AWS_ACCESS_KEY_ID", "dummy")
    patch.setenv("AWS_SECRET_ACCESS_KEY", "dummy")
    patch.setenv("AWS_EC2_METADATA_DISABLED", "true")  # for moto's own library
    patch.setenv("AWS_METADATA_ENDPOINT", url)  # even a faulty client stays on loopback
    patch.setenv("AWS_ENDPOINT_URL", url)


@contextmanager
def moto(directory: Path) -> Iterator[str]:
    port = free_port()
    url = f"http://127.0.0.1:{port}"
    with pytest.MonkeyPatch.context() as patch:
        use_only(patch, url)
        from moto.server import ThreadedMotoServer

        server = ThreadedMotoServer("127.0.0.1", port, verbose=False)
        server.start()
        try:
            urlopen(Request(f"{url}/{BUCKET}", method="PUT"), timeout=SECONDS).close()
            yield url
        finally:
            server.stop()


@contextmanager
def seaweedfs(directory: Path) -> Iterator[str]:
    """It checks signatures and checksums, which moto does not."""
    weed = conda_program("weed")
    keys = [{"accessKey": "dummy", "secretKey": "dummy"}]
    users = {"identities": [{"name": "tests", "credentials": keys, "actions": ["Admin"]}]}
    (directory / "users.json").write_text(json.dumps(users))
    parts = ("master", "volume", "filer", "s3")
    ports = {f"{part}.port{kind}": free_port() for part in parts for kind in ("", ".grpc")}
    command = [weed, "server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-dir=."]
    command += ["-s3", "-s3.config=users.json", "-s3.port.iceberg=0", "-master.volumeSizeLimitMB=16"]
    command += ["-volume.max=20", "-volume.minFreeSpace=0", "-master.raftHashicorp"]
    command += ["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]
    command += [f"-{name}={port}" for name, port in ports.items()]
    url = f"http://127.0.0.1:{ports['s3.port']}"

    def has_bucket() -> bool:
        folder = f"http://127.0.0.1:{ports['filer.port']}/buckets/{BUCKET}/"
        with suppress(OSError):
            urlopen(Request(folder, method="POST"), timeout=SECONDS).close()
        with suppress(ArchiveError):
            open_store(f"s3://{BUCKET}/probe?endpoint={url}").create(f"a/{os.urandom(4).hex()}", [b"data"])
            return True
        return False

    with pytest.MonkeyPatch.context() as patch, (directory / "log").open("w") as log:
        use_only(patch, url)
        server = subprocess.Popen(command, cwd=directory, stdout=log, stderr=log)
        try:
            until(has_bucket, f"SeaweedFS serves; see {log.name}", SECONDS)
            yield url
        finally:
            server.kill()
            server.wait()


class Scripted(ThreadingHTTPServer):
    """Gives the `answers` in turn, and then repeats the last. Each is a status and a body."""

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.answers: list[tuple[int, bytes]] = [(200, b"data")]
        self.requests: list[tuple[str, Message]] = []
        self.url = f"http{'s' if tls else ''}://127.0.0.1:{self.server_port}"
        self.place = f"s3://{BUCKET}/etcd?endpoint={self.url}"
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def server_close(self) -> None:
        self.shutdown()
        super().server_close()


class _Handler(BaseHTTPRequestHandler):
    server: Scripted

    def handle(self) -> None:
        if isinstance(self.connection, ssl.SSLSocket) or self.rfile.peek(1)[:1].isalpha():
            super().handle()
        else:  # a TLS handshake, which need not hold the end of a line
            self.connection.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")

    def do_GET(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append((self.command, self.headers))
        answers = self.server.answers
        status, body = answers.pop(0) if len(answers) > 1 else answers[0]
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("ETag", '"1"')
        self.send_header("Last-Modified", self.date_time_string())
        self.end_headers()
        self.wfile.write(body)

    do_PUT = do_GET

    def log_message(self, *arguments: object) -> None:
        """Be quiet."""
