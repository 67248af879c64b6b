"""Issues and revokes test certificates.

`issue` makes one in memory, in any form that common tools produce. `Authority` keeps ordinary ones in files.
"""

from __future__ import annotations

import ipaddress
import ssl
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

DAY = timedelta(days=1)
BOTH = (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH)
HOSTS = ("localhost", "127.0.0.1")


@dataclass(frozen=True)
class Issued:
    """A certificate, its key and its intermediates (`chain`, which excludes the root)."""

    certificate: x509.Certificate
    key: Any
    chain: tuple[x509.Certificate, ...] = ()

    @property
    def pem(self) -> bytes:
        """The certificate followed by its chain, as in a server's file."""
        return b"".join(
            each.public_bytes(serialization.Encoding.PEM) for each in (self.certificate, *self.chain)
        )

    @property
    def key_pem(self) -> bytes:
        return self._key_as(serialization.PrivateFormat.PKCS8)

    @property
    def traditional_key_pem(self) -> bytes:
        """The key as an `EC PRIVATE KEY` or `RSA PRIVATE KEY`."""
        return self._key_as(serialization.PrivateFormat.TraditionalOpenSSL)

    def _key_as(self, form: serialization.PrivateFormat) -> bytes:
        encoded: bytes = self.key.private_bytes(
            serialization.Encoding.PEM, form, serialization.NoEncryption()
        )
        return encoded


@dataclass(frozen=True)
class Form:
    """A certificate's contents. `authority=None` omits the basic constraints; no `usages` permit any use."""

    name: str = "leaf"
    key: Any = field(default_factory=lambda: ec.generate_private_key(ec.SECP256R1()))
    authority: bool | None = None
    path_length: int | None = None
    usages: Sequence[x509.ObjectIdentifier] = ()
    hosts: Sequence[str] = ()
    days: tuple[int, int] = (-1, 1)
    more: Sequence[tuple[x509.ExtensionType, bool]] = ()  # each with whether it is critical
    hash: hashes.HashAlgorithm = field(default_factory=hashes.SHA256)
    pss: bool = False
    version: int = 3
    serial: int = field(default_factory=x509.random_serial_number)


def issue(form: Form, by: Issued | None = None) -> Issued:
    """Issue a certificate signed by `by`, or a self-signed one."""
    subject = _named(form.name)
    issuer, signer = (subject, form.key) if by is None else (by.certificate.subject, by.key)
    now = datetime.now(UTC)
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(form.key.public_key())
        .serial_number(form.serial)
        .not_valid_before(now + form.days[0] * DAY)
        .not_valid_after(now + form.days[1] * DAY)
    )
    if form.authority is not None:
        basic = x509.BasicConstraints(ca=form.authority, path_length=form.path_length)
        builder = builder.add_extension(basic, critical=True)
    if form.usages:
        builder = builder.add_extension(x509.ExtendedKeyUsage(form.usages), critical=False)
    if form.hosts:
        builder = builder.add_extension(names(form.hosts), critical=False)
    for extension, critical in form.more:
        builder = builder.add_extension(extension, critical=critical)
    pss = padding.PSS(padding.MGF1(form.hash), form.hash.digest_size) if form.pss else None
    certificate = builder.sign(signer, form.hash, rsa_padding=pss)
    if form.version == 1:
        certificate = _of_version_1(certificate, signer)
    is_root = by is None or by.certificate.issuer == by.certificate.subject
    between = () if by is None or is_root else (by.certificate, *by.chain)
    return Issued(certificate, form.key, between)


def issue_crl(serials: Sequence[int], by: Issued) -> x509.CertificateRevocationList:
    now = datetime.now(UTC)
    builder = x509.CertificateRevocationListBuilder().issuer_name(by.certificate.subject)
    builder = builder.last_update(now - DAY).next_update(now + DAY)
    for serial in serials:
        revoked = x509.RevokedCertificateBuilder().serial_number(serial).revocation_date(now)
        builder = builder.add_revoked_certificate(revoked.build())
    return builder.sign(by.key, hashes.SHA256())


class Authority:
    """Keeps its files in `directory`: ca.pem, revoked.crl, and NAME.pem and NAME.key for each certificate."""

    def __init__(self, directory: Path, name: str = "authority", *, days: int = 1, age_days: int = 1) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.directory = directory
        self._root = issue(Form(name, authority=True, days=(-age_days, days), serial=1))
        self._serials: dict[str, int] = {}
        self._last_serial = 0x1000
        self.ca = directory / "ca.pem"
        self.ca.write_bytes(self._root.pem)
        self.crl = directory / "revoked.crl"
        self.revoke()

    def issue(
        self,
        name: str,
        hosts: Sequence[str] = (),
        *,
        p521: bool = False,
        file: str | None = None,
        days: tuple[int, int] = (-1, 1),
    ) -> tuple[Path, Path]:
        """Issue a server and client certificate with the common name `name`, valid between `days` from now.
        Return the certificate file and the key file, each of which is replaced atomically."""
        key = ec.generate_private_key(ec.SECP521R1() if p521 else ec.SECP256R1())
        self._last_serial += 1
        self._serials[name] = self._last_serial
        form = Form(name, key, usages=BOTH, hosts=hosts, days=days, serial=self._last_serial)
        issued = issue(form, self._root)
        cert_file = self.directory / f"{file or name}.pem"
        key_file = self.directory / f"{file or name}.key"
        _replace(cert_file, issued.pem)
        _replace(key_file, issued.traditional_key_pem)
        return cert_file, key_file

    def serial(self, name: str) -> int:
        """Return the serial number of the latest certificate issued to `name`."""
        return self._serials[name]

    def key_pem(self) -> bytes:
        """Return the CA's private key."""
        return self._root.traditional_key_pem

    def revoke(self, *names: str | int) -> None:
        """Write a new revocation list. Each item is a serial number, or a name for its latest certificate."""
        serials = [name if isinstance(name, int) else self._serials[name] for name in names]
        _replace(self.crl, issue_crl(serials, self._root).public_bytes(serialization.Encoding.DER))


def trusting(cafile: str | Path | None = None, cadata: str | None = None) -> ssl.SSLContext:
    """Return a client's context that, like Go, accepts certificates without key identifiers."""
    context = ssl.create_default_context(cafile=cafile, cadata=cadata)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def _named(name: str) -> x509.Name:
    """`a+b` is a subject with two common names."""
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, each) for each in name.split("+") if each])


def _replace(path: Path, data: bytes) -> None:
    new = path.with_suffix(f"{path.suffix}.new")
    new.write_bytes(data)
    new.replace(path)


def names(hosts: Sequence[str]) -> x509.SubjectAlternativeName:
    found: list[x509.GeneralName] = []
    for host in hosts:
        try:
            found.append(x509.IPAddress(ipaddress.ip_address(host)))
        except ValueError:
            found.append(x509.DNSName(host))
    return x509.SubjectAlternativeName(found)


def _of_version_1(certificate: x509.Certificate, signer: Any) -> x509.Certificate:
    """Strip the version and extensions and sign again, which gives the default of `openssl x509 -req`."""
    fields = elements(elements(certificate.tbs_certificate_bytes)[0][1])
    kept = [element(tag, content) for tag, content in fields if tag not in (0xA0, 0xA3)]
    return x509.load_der_x509_certificate(_signed(element(0x30, b"".join(kept)), signer))


def named_in(tag: int, name: bytes, by: Issued) -> tuple[bytes, bytes]:
    """Return a certificate and its key as PEM. The common name has exactly this string type and content."""
    stand_in = "x" * len(name)
    leaf = issue(Form(stand_in), by)
    signed = leaf.certificate.tbs_certificate_bytes.replace(
        element(0x0C, stand_in.encode()), element(tag, name)
    )
    return ssl.DER_cert_to_PEM_cert(_signed(signed, by.key)).encode(), leaf.key_pem


def _signed(signed: bytes, signer: Any) -> bytes:
    """Sign a TBSCertificate and return the certificate as DER."""
    fields = elements(elements(signed)[0][1])
    algorithm = next(content for tag, content in fields if tag == 0x30)
    if isinstance(signer, rsa.RSAPrivateKey):
        signature = signer.sign(signed, padding.PKCS1v15(), hashes.SHA256())
    else:
        signature = signer.sign(signed, ec.ECDSA(hashes.SHA256()))
    whole = signed + element(0x30, algorithm) + element(0x03, b"\0" + signature)
    return element(0x30, whole)


def elements(der: bytes) -> list[tuple[int, bytes]]:
    found = []
    while der:
        length, begin = der[1], 2
        if length > 0x80:
            begin += length - 0x80
            length = int.from_bytes(der[2:begin])
        found.append((der[0], der[begin : begin + length]))
        der = der[begin + length :]
    return found


def element(tag: int, content: bytes) -> bytes:
    size = len(content)
    if size < 0x80:
        return bytes([tag, size]) + content
    length = size.to_bytes((size.bit_length() + 7) // 8)
    return bytes([tag, 0x80 + len(length)]) + length + content
