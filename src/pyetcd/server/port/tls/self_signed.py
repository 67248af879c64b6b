"""Provides self-signed certificates for `--auto-tls` and `--peer-auto-tls`.

Rules that hold here:

* The files are `<data-dir>/fixtures/{client,peer}/{cert,key}.pem`. If both exist, they are used unchanged.
  Explicitly configured certificates take precedence.
* A generated certificate replaces all other TLS settings of its side, so neither client certificates nor
  revocation lists are checked. A member that dials with it accepts any certificate.

That cancels no protection. `config.protections` refuses such a start if a port uses TLS.
Otherwise nothing is generated, and the member verifies the peers that it dials.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from pyetcd.base import logs
from pyetcd.config.server_config import ServerConfig, TlsConfig
from pyetcd.net.urls import Url
from pyetcd.store.cluster.datadir import make_directory
from pyetcd.store.storage.files import Files

_log = logs.get("embed")


class CannotGenerate(Exception):
    """A certificate could not be generated. `failed` is the message to log. Both texts are etcd's."""

    def __init__(self, side: str, why: str) -> None:
        super().__init__(why)
        self.failed = f"failed to get {side} self-signed certs"


def with_certificates(files: Files, config: ServerConfig, now_seconds: float) -> ServerConfig:
    """Return the configuration with the requested certificates. Raises CannotGenerate or OSError."""
    peers = _side(files, config, config.peer_tls, "peer", config.listen_peer_urls, now_seconds)
    served = (*config.listen_client_urls, *config.listen_client_http_urls)
    clients = _side(files, config, config.client_tls, "client", served, now_seconds)
    return replace(config, peer_tls=peers, client_tls=clients)


def renewer(files: Files, config: ServerConfig, unix: Callable[[], float]) -> Callable[[], list[str]]:
    """Return a function that renews the generated certificates that end soon, and names their files."""
    sides = [side for side in (config.peer_tls, config.client_tls) if side.self_signed]
    if not sides:
        return list
    from pyetcd.server.port.tls.new_certificate import renew

    years = config.self_signed_cert_validity_years
    return lambda: [
        each.cert_file for each in sides if renew(files, each.cert_file, each.key_file, years, unix())
    ]


def _side(
    files: Files, config: ServerConfig, given: TlsConfig, side: str, urls: Sequence[Url], now_seconds: float
) -> TlsConfig:
    if not given.auto_tls:
        return given
    if not given.is_empty:
        _log.warn(f"ignoring {side} auto TLS since certs given")
        return given
    if given.trusted_ca_file or given.allowed_cns or given.allowed_hostnames:
        return given
    years = config.self_signed_cert_validity_years
    if years == 0:
        error = "selfSignedCertValidity is invalid,it should be greater than 0"
        _log.warn("cannot generate cert", {"error": error})
        raise CannotGenerate(side, error)
    hosts = [url.host for url in urls]
    return generated(files, config.data_dir, side, hosts, years, now_seconds)


def generated(
    files: Files, data_dir: str, side: str, hosts: Sequence[str], years: int, now_seconds: float
) -> TlsConfig:
    """Return the settings for a certificate for `hosts` (host:port), generated if missing. Raises OSError."""
    directory = f"{data_dir.rstrip('/')}/fixtures/{side}"
    cert_file, key_file = f"{directory}/cert.pem", f"{directory}/key.pem"
    if not files.exists(cert_file) or not files.exists(key_file):
        if not files.exists(directory):
            make_directory(files, directory)
        # Imported here: it takes a tenth of the start-up time, and only the first start needs it.
        from pyetcd.server.port.tls.new_certificate import make

        make(files, cert_file, key_file, hosts, years, now_seconds)
    return TlsConfig(
        cert_file=cert_file,
        key_file=key_file,
        client_cert_file=cert_file,
        client_key_file=key_file,
        auto_tls=True,
        self_signed=True,
    )
