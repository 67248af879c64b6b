"""Reads the `OTEL_*` variables that make spans travel over TLS.

As in etcd, an authority or a client certificate turns TLS on, whatever the other variables say, and a
variable for traces wins over the general one. Python's library differs in both. etcd sends clear text in
spite of unusable files or `INSECURE=false`. Here the former are refused, and the latter turns TLS on.
"""

from __future__ import annotations

import os
import ssl
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, NamedTuple

_PREFIXES: Final = ("OTEL_EXPORTER_OTLP_TRACES_", "OTEL_EXPORTER_OTLP_")  # the first that is set counts
_BUNDLES: Final = ("/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt")


class Tls(NamedTuple):
    """PEM files' contents, in the order of gRPC's arguments. With `authorities=None`, gRPC uses its own."""

    authorities: bytes | None
    key: bytes | None = None
    certificate: bytes | None = None


def tls_of(variables: Mapping[str, str]) -> Tls | None:
    """Return what the variables ask for, or None for clear text. Raise ValueError for unusable files."""
    trusted = _read(variables, ("CERTIFICATE",), _check_authorities)
    pair = _read(variables, ("CLIENT_KEY", "CLIENT_CERTIFICATE"), _check_pair)
    insecure = next(filter(None, (variables.get(prefix + "INSECURE") for prefix in _PREFIXES)), "")
    if not trusted and not pair and insecure.lower() != "false":
        return None
    return Tls(trusted[0] if trusted else _authorities_of_system(), *pair)


def _read(variables: Mapping[str, str], settings: tuple[str, ...], check: Callable[..., None]) -> list[bytes]:
    """Return the contents of the settings' files, or nothing if none is set. They must pass `check`."""
    for prefix in _PREFIXES:
        names = [prefix + setting for setting in settings]
        paths = [variables.get(name, "") for name in names]
        if not any(paths):
            continue
        try:
            if not all(paths):
                raise ValueError("only one of them is set")
            check(*paths)
            return [Path(path).read_bytes() for path in paths]
        except (OSError, ValueError) as error:
            raise ValueError(f"cannot use {' and '.join(names)}: {error}") from None
    return []


def _check_authorities(path: str) -> None:
    if b"-----BEGIN CERTIFICATE-----" not in Path(path).read_bytes():
        raise ValueError(f"{path} has no certificate")


def _check_pair(key: str, certificate: str) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.set_ciphers("DEFAULT:@SECLEVEL=0")  # gRPC decides whether a key is too weak
    context.load_cert_chain(certificate, key, password=b"")  # without one, OpenSSL would ask at the terminal


def _authorities_of_system() -> bytes | None:
    """Return the system's bundle, which may have private authorities that gRPC's own lacks."""
    bundles = (os.environ.get("SSL_CERT_FILE"), ssl.get_default_verify_paths().cafile, *_BUNDLES)
    return next((Path(each).read_bytes() for each in bundles if each and os.access(each, os.R_OK)), None)
