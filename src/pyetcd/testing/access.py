"""The TLS and the users of a member under test, and the options with which its clients get in."""

from __future__ import annotations

import atexit
import os
import shutil
import tempfile
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from functools import cache
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, Final

from pyetcd.server.launching import Setting

if TYPE_CHECKING:
    from pyetcd.client.blocking.client import Client
    from pyetcd.client.config import Options

ROOT: Final = "root"


class Access:
    """`users` gives each name the prefix that it may read and write. A user's password is its name."""

    def __init__(self, tls: bool, users: Mapping[str, str] | None) -> None:
        if users is not None and ROOT in users:
            raise ValueError("root exists anyway, and may do everything: leave it out of users")
        self._tls = tls
        self._users = None if users is None else dict(users)

    def flags(self) -> dict[str, Setting]:
        flags: dict[str, Setting] = {} if self._users is None else {"bcrypt_cost": 4}
        for side in ("", "peer_") if self._tls else ():
            authority, certificate, key = _certificates()
            flags |= {f"{side}cert_file": certificate, f"{side}key_file": key}
            flags |= {f"{side}trusted_ca_file": authority, f"{side}client_cert_auth": True}
        return flags

    def options(self, given: Options) -> Options:
        """Return the options of a client, with those that are not `given` filled in."""
        defaults: Options = {}
        if self._tls:
            defaults["cacert"], defaults["cert"], defaults["key"] = _certificates()
        user = given.get("user", ROOT)
        if self._users is not None and user and ":" not in user and not given.get("token"):
            defaults |= {"user": user, "password": user}
        return defaults | given

    @property
    def has_users(self) -> bool:
        return self._users is not None

    def add_users(self, client: Client) -> None:
        """Create the users, and turn authentication on, unless an earlier start has done that."""
        if self._users is None or client.auth.enabled():
            return
        for name, prefix in {**self._users, ROOT: ""}.items():
            client.auth.add_role(name)
            client.auth.grant_permission(name, "readwrite", prefix, prefix=True)
            client.auth.add_user(name, name)
            client.auth.grant_role(name, name)
        client.auth.enable()


@cache
def _certificates() -> tuple[Path, Path, Path]:
    """Return the files of an authority, a certificate and its key, which last as long as this process.

    Members and clients share the certificate. It has no common name, so it stands for no user.
    """
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    now, (signer, key) = datetime.now(UTC), [ec.generate_private_key(ec.SECP256R1()) for _ in range(2)]
    issuer, subject = (
        x509.Name.from_rfc4514_string(f"O=pyetcd test {each}") for each in ("authority", "member")
    )

    def issue(name: x509.Name, owner: ec.EllipticCurvePrivateKey, *extensions: x509.ExtensionType) -> bytes:
        begin, end = now - timedelta(days=1), now + timedelta(days=365)
        builder = x509.CertificateBuilder(
            issuer, name, owner.public_key(), x509.random_serial_number(), begin, end
        )
        for extension in (*extensions, x509.SubjectKeyIdentifier.from_public_key(owner.public_key())):
            builder = builder.add_extension(extension, critical=isinstance(extension, x509.BasicConstraints))
        return builder.sign(signer, hashes.SHA256()).public_bytes(Encoding.PEM)

    signs_certificates = x509.KeyUsage(False, False, False, False, False, True, True, False, False)
    hosts = x509.SubjectAlternativeName([x509.DNSName("localhost"), x509.IPAddress(ip_address("127.0.0.1"))])
    signed_by = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())
    folder, creator = Path(tempfile.mkdtemp(prefix="pyetcd-tls-")), os.getpid()
    atexit.register(lambda: os.getpid() == creator and shutil.rmtree(folder, ignore_errors=True))
    files = folder / "ca.crt", folder / "member.crt", folder / "member.key"
    files[0].write_bytes(issue(issuer, signer, x509.BasicConstraints(True, None), signs_certificates))
    files[1].write_bytes(issue(subject, key, hosts, signed_by))
    files[2].write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    return files
