"""Servers of buckets on loopback: moto, SeaweedFS, Azurite, ours for Google, and a scripted one."""

from __future__ import annotations

import base64
import fcntl
import hashlib
import hmac
import json
import os
import shutil
import ssl
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlencode
from urllib.request import ProxyHandler, Request, build_opener, install_opener, urlopen

import pytest

from pyetcd.server.archive.errors import ArchiveError
from pyetcd.server.archive.stores import open_store
from tests.clusters.cluster import until
from tests.server.archive.archive_tools import SECONDS
from tests.server.archive.google_server import GoogleServer, service_account_key
from tests.support.conda_programs import CACHE, INSTALL_SECONDS, conda_program, pinned_program
from tests.support.missing import missing
from tests.support.ports import free_port

BUCKET = "backups"
AZURE_ACCOUNT = "tests"
AZURE_KEY = base64.b64encode(b"dummy" * 8).decode()
_CLOUD_VARIABLES = ("AWS_", "AZURE_", "GOOGLE_", "GCE_", "NO_GCE_", "IDENTITY_", "MSI_", "SERVICE_ACCOUNT")
_EXPIRY = "2099-01-01T00:00:00Z"
_SAS_VERSION = "2019-12-12"
_prefixes = count()


class BucketServer(NamedTuple):
    scheme: str
    url: str

    def new_place(self) -> str:
        return f"{self.scheme}://{BUCKET}/etcd/{next(_prefixes)}?endpoint={self.url}"


def use_only(patch: pytest.MonkeyPatch, url: str) -> None:
    """Set keys for each cloud. All endpoints lead to `url`, so even a faulty client stays on loopback."""
    install_opener(build_opener(ProxyHandler({})))  # or `urlopen` would keep this proxy for all later tests
    for name in list(os.environ):
        if name.startswith(_CLOUD_VARIABLES) or name.lower().endswith("_proxy"):
            patch.delenv(name)
    keys = {
        "AWS_ACCESS_KEY_ID": "dummy",
        "AWS_SECRET_ACCESS_KEY": "dummy",
        "AWS_EC2_METADATA_DISABLED": "true",  # for moto's own library
        "AZURE_STORAGE_ACCOUNT": AZURE_ACCOUNT,
        "AZURE_STORAGE_KEY": AZURE_KEY,
        "GOOGLE_SERVICE_ACCOUNT_KEY": service_account_key(),
    }
    urls = ["AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_STS", "AWS_METADATA_ENDPOINT", "STORAGE_EMULATOR_HOST"]
    urls += [
        "AZURE_STORAGE_ENDPOINT",
        "AZURE_AUTHORITY_HOST",
        "AZURE_MSI_ENDPOINT",
        "http_proxy",
        "https_proxy",
    ]
    hosts = dict.fromkeys(("GCE_METADATA_HOST", "GCE_METADATA_IP"), url.split("/")[2])
    for name, value in {
        **keys,
        **dict.fromkeys(urls, url),
        **hosts,
        "no_proxy": "127.0.0.1,localhost",
    }.items():
        patch.setenv(name, value)


@contextmanager
def moto(directory: Path) -> Iterator[BucketServer]:
    port = free_port()
    url = f"http://127.0.0.1:{port}"
    with pytest.MonkeyPatch.context() as patch:
        use_only(patch, url)
        from moto.server import ThreadedMotoServer

        server = ThreadedMotoServer("127.0.0.1", port, verbose=False)
        server.start()
        try:
            urlopen(Request(f"{url}/{BUCKET}", method="PUT"), timeout=SECONDS).close()
            yield BucketServer("s3", url)
        finally:
            server.stop()


@contextmanager
def seaweedfs(directory: Path) -> Iterator[BucketServer]:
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
            open_store(f"s3://{BUCKET}/probe?endpoint={url}", may_create=False).create(
                f"a/{os.urandom(4).hex()}", [b"data"]
            )
            return True
        return False

    with pytest.MonkeyPatch.context() as patch, (directory / "log").open("w") as log:
        use_only(patch, url)
        server = subprocess.Popen(command, cwd=directory, stdout=log, stderr=log)
        try:
            until(has_bucket, f"SeaweedFS serves; see {log.name}", SECONDS)
            yield BucketServer("s3", url)
        finally:
            server.kill()
            server.wait()


def _signed_query(fields: dict[str, str], signed: list[str]) -> str:
    signature = hmac.digest(base64.b64decode(AZURE_KEY), "\n".join(signed).encode(), "sha256")
    return urlencode({**fields, "se": _EXPIRY, "sv": _SAS_VERSION, "sig": base64.b64encode(signature)})


def azure_signature(permissions: str = "rwdl") -> str:
    """Return a shared access signature for the container."""
    signed = [permissions, "", _EXPIRY, f"/blob/{AZURE_ACCOUNT}/{BUCKET}", "", "", "", _SAS_VERSION, "c"]
    return _signed_query({"sp": permissions, "sr": "c"}, signed + [""] * 6)


def _account_signature() -> str:
    """Return a shared access signature that may create containers."""
    signed = [AZURE_ACCOUNT, "wc", "b", "c", "", _EXPIRY, "", "", _SAS_VERSION, ""]
    return _signed_query({"sp": "wc", "ss": "b", "srt": "c"}, signed)


def _azurite_command() -> list[str | Path]:
    """Install the locked Azurite for all later sessions, unless that has been done."""
    node = pinned_program("node")
    locked = Path(__file__).with_name("azurite")
    folder = CACHE / f"azurite-{hashlib.sha256((locked / 'package-lock.json').read_bytes()).hexdigest()[:12]}"
    with (CACHE / ".azurite.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # another test process may be installing it
        if not (folder / "installed").exists():
            shutil.copytree(locked, folder, dirs_exist_ok=True)
            command = [node, node.with_name("npm"), "ci", "--ignore-scripts", "--no-audit", "--no-fund"]
            done = subprocess.run(
                command, cwd=folder, capture_output=True, text=True, timeout=INSTALL_SECONDS
            )
            if done.returncode:
                missing("azurite", f"npm could not install Azurite: {done.stderr[-400:]}")
            (folder / "installed").touch()
    return [node, folder / "node_modules/.bin/azurite-blob"]


@contextmanager
def azurite(directory: Path) -> Iterator[BucketServer]:
    """Microsoft's emulator, which checks keys and signatures."""
    port = free_port()
    url = f"http://127.0.0.1:{port}/{AZURE_ACCOUNT}"
    command = [*_azurite_command(), "--blobHost=127.0.0.1", f"--blobPort={port}"]
    command += ["--disableTelemetry", "--inMemoryPersistence", "--silent"]

    def has_container() -> bool:
        create = Request(f"{url}/{BUCKET}?restype=container&{_account_signature()}", method="PUT")
        with suppress(OSError), urlopen(create, timeout=SECONDS):
            return True
        return False

    with pytest.MonkeyPatch.context() as patch, (directory / "log").open("w") as log:
        use_only(patch, url)
        accounts = {"AZURITE_ACCOUNTS": f"{AZURE_ACCOUNT}:{AZURE_KEY}"}
        server = subprocess.Popen(command, cwd=directory, env=accounts, stdout=log, stderr=log)
        try:
            until(has_container, f"Azurite serves; see {log.name}", SECONDS)
            yield BucketServer("az", url)
        finally:
            server.kill()
            server.wait()


@contextmanager
def google(directory: Path) -> Iterator[BucketServer]:
    with GoogleServer(BUCKET) as server, pytest.MonkeyPatch.context() as patch:
        use_only(patch, server.url)
        yield BucketServer("gs", server.url)


SERVERS = {each.__name__: each for each in (moto, seaweedfs, azurite, google)}


class Scripted(ThreadingHTTPServer):
    """Gives the `answers` in turn, and then repeats the last. Each is a status and a body."""

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.answers: list[tuple[int, bytes]] = [(200, b"data")]
        self.requests: list[tuple[str, Message]] = []
        self.targets: list[str] = []  # each request's path, and its body after a space
        self.url = f"http{'s' if tls else ''}://127.0.0.1:{self.server_port}"
        self.location = f"s3://{BUCKET}/etcd?endpoint={self.url}"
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
        sent = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.targets.append(f"{self.path} {sent.decode(errors='replace')}")
        self.server.requests.append((self.command, self.headers))
        answers = self.server.answers
        status, body = answers.pop(0) if len(answers) > 1 else answers[0]
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("ETag", '"1"')
        self.send_header("Last-Modified", self.date_time_string())
        self.end_headers()
        self.wfile.write(body)

    do_PUT = do_POST = do_GET

    def log_message(self, *arguments: object) -> None:
        """Be quiet."""
