"""Binds a member's sockets and loads their certificates. This happens before the member's data is touched, so
an address in use or a bad certificate leaves nothing behind.

Rules that hold here, all etcd's (server/embed/etcd.go):

* A client URL serves gRPC and plain HTTP; once `--listen-client-http-urls` is set, client URLs serve gRPC
  alone and those URLs plain HTTP alone.
* An https URL is never served in plain text: without a certificate that can be loaded the member does not
  start.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from typing import NamedTuple

from pyetcd._native import Tls
from pyetcd.base import logs
from pyetcd.config.server_config import ServerConfig, TlsConfig
from pyetcd.net.listen import Listener, Sockets
from pyetcd.net.urls import Url
from pyetcd.server.port.tls.certificates import BadCertificate, Certificates, describe

_log = logs.get("api")


class ListenerFailed(Exception):
    """The certificates for client URLs are unusable. etcd notices only when it serves, hence `failed`."""

    failed = "listener failed"


class Unclaimed(Exception):
    """The service manager passed a socket that matches no URL. A client connecting to it would hang."""


class Listeners(NamedTuple):
    """All listening sockets of one member."""

    peers: Sequence[Listener]
    clients: Sequence[Listener]
    metrics: Sequence[Listener]

    def close(self) -> None:
        """Close the sockets that were not handed to the wire."""
        for listener in (*self.peers, *self.clients, *self.metrics):
            listener.close()


def bind_all(config: ServerConfig, certificates: Certificates, sockets: Sockets) -> Listeners:
    """Bind all sockets. Raises OSError if binding fails, BadCertificate, ListenerFailed or Unclaimed."""
    _warn_of_plain_peers(config)
    peer_tls = _peer_tls(config, certificates)
    urls = config.listen_peer_urls
    _log.info("configuring peer listeners", {"listen-peer-urls": [str(url) for url in urls]})
    with ExitStack() as undo:

        def bind(
            urls: Sequence[Url], tls: Tls | None, *, grpc: bool = True, http: bool = True
        ) -> list[Listener]:
            bound = sockets.bind(urls, tls, grpc=grpc, http=http)
            for listener in bound:
                undo.callback(listener.close)
            return bound

        peers = bind(urls, peer_tls, grpc=False)
        urls, split, side = config.listen_client_urls, config.listen_client_http_urls, config.client_tls
        _log.info("configuring client listeners", {"listen-client-urls": [str(url) for url in urls]})
        _warn_of_plain_clients(config)
        client_tls = metrics_tls = None
        if _any_secure((*urls, *split)):
            client_tls = _client_tls(side, certificates)
        if _any_secure(config.listen_metrics_urls):
            metrics_tls = certificates.serve(side, check_address=True)
        clients = [*bind(urls, client_tls, http=not split), *bind(split, client_tls, grpc=False)]
        metrics = bind(config.listen_metrics_urls, metrics_tls, grpc=False)
        if sockets.unclaimed:
            raise Unclaimed(f"no listen URL matches these passed sockets: {', '.join(sockets.unclaimed)}")
        undo.pop_all()
    return Listeners(peers, clients, metrics)


def log_serving(listeners: Sequence[Listener]) -> None:
    """Log one line for each socket and scheme, as etcd does."""
    for each in listeners:
        fields = {"traffic": _traffic(each), "address": each.url.host}
        if each.plain:
            _log.info("serving client traffic insecurely; this is strongly discouraged!", fields)
        if each.tls is not None:
            _log.info("serving client traffic securely", fields)


def _traffic(listener: Listener) -> str:
    return "+".join(kind for kind, on in (("grpc", listener.grpc), ("http", listener.http)) if on)


def _any_secure(urls: Iterable[Url]) -> bool:
    return any(url.is_secure for url in urls)


def _peer_tls(config: ServerConfig, certificates: Certificates) -> Tls | None:
    secure = next((url for url in config.listen_peer_urls if url.is_secure), None)
    if secure is None:
        return None
    side = config.peer_tls
    if side.is_empty:
        lacking = "KeyFile and CertFile are not presented"
        raise BadCertificate(f"cannot listen on TLS for {secure.host}: {lacking}")
    fields = {"tls-info": describe(side), "cipher-suites": list(config.cipher_suites)}
    _log.info("starting with peer TLS", fields)
    try:
        return certificates.serve(side, check_address=True)
    except BadCertificate as error:
        _log.error("creating peer listener failed", {"error": str(error)})
        raise


def _client_tls(side: TlsConfig, certificates: Certificates) -> Tls:
    try:
        return certificates.serve(side, check_address=False)
    except BadCertificate as error:
        _log.error("setting up serving from embedded etcd failed.", {"error": str(error)})
        raise ListenerFailed(str(error)) from None


def _warn_of_plain_peers(config: ServerConfig) -> None:
    for url in config.listen_peer_urls:
        if url.scheme == "http":
            _warn(config.peer_tls, {"peer-url": url.text}, "HTTP", "--peer-client-cert-auth")


def _warn_of_plain_clients(config: ServerConfig) -> None:
    for url in (*config.listen_client_urls, *config.listen_client_http_urls):
        if not url.is_secure:
            _warn(config.client_tls, {"client-url": url.text}, "http or unix", "--client-cert-auth")


def _warn(side: TlsConfig, fields: dict[str, object], schemes: str, flag: str) -> None:
    """Warn that a plain-text URL ignores the configured certificates."""
    present = "while key and cert files are present; ignoring key and cert files"
    if not side.is_empty:
        _log.warn(f"scheme is {schemes} {present}", fields)
    if side.client_cert_auth:
        ignored = "ignoring client cert auth for this URL"
        _log.warn(f"scheme is {schemes} while {flag} is enabled; {ignored}", fields)
