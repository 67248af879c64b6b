"""Asks the container's member for `/health`, which needs no user.

An engine may restart a container that is unhealthy. So the check fails only if the member says that it is
unhealthy, or does not answer. Where the check cannot know, it says why and passes.
"""

import os
import socket
import ssl
import sys
import time
from contextlib import closing, suppress
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from settings import Settings, read_settings

from pyetcd.config.server_config import ServerConfig, TlsConfig
from pyetcd.net.urls import Url, port_number

ANSWER_SECONDS = 5
LOOPBACK_OF_WILDCARD = {"0.0.0.0": "127.0.0.1", "::": "localhost"}


class Unknown(Exception):
    """The check cannot tell whether the member is healthy."""


def check() -> None:
    """Print the member's answer. Exit with status 1 if it is unhealthy."""
    try:
        status, text = _ask_member()
    except (ConnectionRefusedError, TimeoutError) as error:
        sys.exit(f"the member does not answer: {error}")
    except (Unknown, OSError, HTTPException) as error:  # such as a certificate that the member refuses
        print(f"health unknown: {error}")
        return
    if status == HTTPStatus.SERVICE_UNAVAILABLE:
        sys.exit(text)
    print(text if status == HTTPStatus.OK else f"health unknown: {text}")


def _ask_member() -> tuple[int, str]:
    if _find_process("with-defaults"):
        sys.exit("the member has not started yet")
    process = _find_process("etcd")
    if process is None:
        raise Unknown("found no process of etcd")
    with suppress(PermissionError):  # then the member cannot use relative paths either
        os.chdir(process / "cwd")
    settings = _settings_of(process)
    try:
        return _get_health(settings.config)
    except (ConnectionRefusedError, TimeoutError):
        if settings.file and settings.file.stat().st_ctime > _start_time(process):
            raise Unknown(f"{settings.file} has changed since the member started") from None
        raise


def _find_process(name: str) -> Path | None:
    """Return the folder in /proc of this container's first process with that name."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has ended, or belongs to another user
            is_in_container = (process / "ns/mnt").samefile("/proc/self/ns/mnt")
            if is_in_container and (process / "comm").read_bytes().strip() == name.encode():
                return process
    return None


def _settings_of(process: Path) -> Settings:
    arguments = _read_strings(process / "cmdline")[1:]
    variables = dict(each.split("=", 1) for each in _read_strings(process / "environ") if "=" in each)
    settings = read_settings(arguments, variables)
    if settings is None:
        raise Unknown("etcd runs no member, or its settings cannot be read")
    return settings


def _read_strings(file: Path) -> list[str]:
    return os.fsdecode(file.read_bytes()).split("\0")[:-1]


def _start_time(process: Path) -> float:
    ticks_after_boot = int((process / "stat").read_text().split()[21])
    boot_time = time.time() - time.clock_gettime(time.CLOCK_BOOTTIME)
    return boot_time + ticks_after_boot / os.sysconf("SC_CLK_TCK")


def _get_health(config: ServerConfig) -> tuple[int, str]:
    url = _health_url(config)
    allowed_host = min(set(config.host_whitelist) - {"*"}, default="localhost")
    with closing(HTTPConnection(allowed_host, port=80)) as connection:
        connection.sock = _connect(url)
        if url.is_secure:
            connection.sock = _tls_context(config.client_tls).wrap_socket(connection.sock)
        connection.request("GET", "/health")
        response = connection.getresponse()
        return response.status, response.read().decode(errors="replace").strip()


def _health_url(config: ServerConfig) -> Url:
    """Return a listen URL that serves `/health`, if possible one that needs no certificate."""
    urls = (config.listen_client_http_urls or config.listen_client_urls) + config.listen_metrics_urls
    known = [url for url in urls if url.is_unix or port_number(url.port)]
    if not known:
        raise Unknown("the kernel chose the member's ports")
    return min(known, key=lambda url: url.is_secure)


def _connect(url: Url) -> socket.socket:
    if not url.is_unix:
        host = LOOPBACK_OF_WILDCARD.get(url.hostname, url.hostname)
        return socket.create_connection((host, port_number(url.port)), ANSWER_SECONDS)
    connection = socket.socket(socket.AF_UNIX)
    connection.settimeout(ANSWER_SECONDS)
    try:
        connection.connect(url.socket_path)
    except FileNotFoundError:
        raise ConnectionRefusedError(f"{url.socket_path} does not exist") from None
    return connection


def _tls_context(tls: TlsConfig) -> ssl.SSLContext:
    """Return a context that presents etcdctl's certificate, or else the member's.

    It does not verify the member, whose certificate need not name a local address. No secret is sent.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    for certificate, key in (
        (os.environ.get("ETCDCTL_CERT"), os.environ.get("ETCDCTL_KEY")),
        (tls.client_cert_file, tls.client_key_file),
        (tls.cert_file, tls.key_file),
    ):
        if certificate and key:
            context.load_cert_chain(certificate, key)
            break
    return context
