"""Sends a request to one of the ports of the container's member."""

import socket
import ssl
from collections.abc import Iterable, Sequence
from contextlib import closing
from http.client import HTTPConnection

from pyetcd.config.server_config import TlsConfig
from pyetcd.net.urls import Url, port_number

ANSWER_SECONDS = 5
LOOPBACK_OF_WILDCARD = {"0.0.0.0": "127.0.0.1", "::": "localhost"}

KeyPair = tuple[str, str]
"""The files of a certificate and of its key. They are empty if not set."""


def key_pairs(tls: TlsConfig) -> list[KeyPair]:
    return [(tls.client_cert_file, tls.client_key_file), (tls.cert_file, tls.key_file)]


def get(urls: Sequence[Url], path: str, pairs: Iterable[KeyPair], host: str = "localhost") -> tuple[int, str]:
    """Return the status and text from one of these listen URLs, if possible one that needs no certificate."""
    known = [url for url in urls if url.is_unix or port_number(url.port)]
    if not known:
        raise OSError("the kernel chose the member's ports")
    url = min(known, key=lambda url: url.is_secure)
    with closing(HTTPConnection(host, port=80)) as connection:
        connection.sock = _connect(url)
        if url.is_secure:
            connection.sock = _tls_context(pairs).wrap_socket(connection.sock)
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode(errors="replace").strip()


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


def _tls_context(pairs: Iterable[KeyPair]) -> ssl.SSLContext:
    """Return a context that presents the first certificate that is set.

    It does not verify the member, whose certificate need not name a local address. No secret is sent.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    for certificate, key in pairs:
        if certificate and key:
            context.load_cert_chain(certificate, key)
            break
    return context
