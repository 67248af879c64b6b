"""Generates a self-signed certificate and its key. It uses P-256 instead of etcd's P-521, because a handshake
costs a tenth as much and every client accepts it."""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from pyetcd import logs
from pyetcd.storage.files import Files

_DAYS_A_YEAR: Final = 365
_LATEST: Final = datetime(9999, 12, 31, tzinfo=UTC)  # the last date that a certificate can express

_log = logs.get("embed")


def make(
    files: Files, cert_file: str, key_file: str, hosts: Sequence[str], years: int, now_seconds: float
) -> None:
    """Write a certificate for `hosts` (host or host:port), valid from now, and its key. Raises OSError."""
    begin = datetime.fromtimestamp(now_seconds, UTC)
    try:
        end = begin + timedelta(days=_DAYS_A_YEAR * years)
    except OverflowError:
        end = _LATEST
    _log.warn("automatically generate certificates", {"certificate-validity-bound-not-after": _stamp(end)})
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, "etcd")])
    builder = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(begin)
        .not_valid_after(end)
        .add_extension(_usage(), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )
    names = _names(hosts)
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    certificate = builder.sign(key, hashes.SHA256())
    _write(files, cert_file, certificate.public_bytes(serialization.Encoding.PEM))
    _log.info("created cert file", {"path": cert_file})
    secret = key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.TraditionalOpenSSL,
        serialization.NoEncryption(),
    )
    _write(files, key_file, secret)
    _log.info("created key file", {"path": key_file})


def _usage() -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        key_encipherment=True,
        crl_sign=True,
        content_commitment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=False,
        encipher_only=False,
        decipher_only=False,
    )


def _names(hosts: Sequence[str]) -> list[x509.GeneralName]:
    """Return the distinct alternative names for `hosts`."""
    names: list[x509.GeneralName] = []
    for host in hosts:
        bare = (host.rpartition(":")[0] if ":" in host else host).removeprefix("[").removesuffix("]")
        if not bare or not bare.isascii():  # a socket's name may be any text, but a certificate's may not
            continue
        try:
            name: x509.GeneralName = x509.IPAddress(ipaddress.ip_address(bare))
        except ValueError:
            name = x509.DNSName(bare)
        if name not in names:
            names.append(name)
    return names


def _write(files: Files, path: str, data: bytes) -> None:
    fd = files.open(path, create=True, truncate=True)
    try:
        files.pwrite(fd, data, 0)
    finally:
        files.close(fd)


def _stamp(moment: datetime) -> str:
    text = moment.strftime("%Y-%m-%dT%H:%M:%S.%f")
    return f"{text}Z"
