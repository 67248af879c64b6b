"""Finds the certificates that members serve, and those that the client was given.

Go etcd does not report its certificates, so each TLS port gets one handshake. It verifies nothing, because an
expired certificate must be read too, and no request follows it.
"""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

from pyetcd.explore.fetching import Unknown, tls_context
from pyetcd.explore.observing.facts import Certificate, Seen
from pyetcd.net.connecting import connect
from pyetcd.net.dialing import Tls
from pyetcd.net.endpoints import Target

if TYPE_CHECKING:
    from cryptography import x509


def certificates(
    members: Sequence[Seen], tls: Tls | None, seconds: float
) -> tuple[list[Certificate], list[str]]:
    """Return the certificates, and a sentence for each port of a responding member that showed none."""
    owners = {url: seen for seen in members for url in _urls(seen) if _speaks_tls(Target(url), tls)}
    if not owners:
        return [], []
    with ThreadPoolExecutor(len(owners)) as pool:
        handshakes = {url: pool.submit(_fetch_certificate, Target(url), tls, seconds) for url in owners}
    found = []
    unchecked = []
    for url, handshake in handshakes.items():
        try:
            found.append((handshake.result(), f"served at {url}"))
        except (OSError, ValueError, Unknown) as error:
            if owners[url].status:
                unchecked.append(f"The certificate at {url} was not read: {error}.")
    if tls is not None:
        found += [(each, "given to this client") for each in _parse_pem(tls.cert)]
        issuers = {each.issuer for each, _ in found}
        # A bundle may hold unrelated authorities, and an expired one beside its renewal.
        newest = {each.subject: each for each in sorted(_parse_authorities(tls), key=_expires)}
        found += [(each, "trusted by this client") for each in newest.values() if each.subject in issuers]
    return [_describe(each, place) for each, place in found], unchecked


def _describe(certificate: x509.Certificate, place: str) -> Certificate:
    expires = _expires(certificate)
    lifetime_seconds = expires - certificate.not_valid_before_utc.timestamp()
    return Certificate(certificate.subject.rfc4514_string(), place, expires, lifetime_seconds)


def _urls(seen: Seen) -> list[str]:
    if seen.endpoint:
        return [seen.endpoint, *seen.member.peer_urls]
    return [*seen.member.client_urls, *seen.member.peer_urls]


def _speaks_tls(target: Target, tls: Tls | None) -> bool:
    return target.speaks_tls(tls is not None) and not target.problem and not target.address.startswith("unix")


def _fetch_certificate(target: Target, tls: Tls | None, seconds: float) -> x509.Certificate:
    """Return the certificate that a port presents in a handshake."""
    from cryptography import x509

    if tls is None:
        tls = Tls(ca=None, cert=None, key=None, skip_verify=True)
    context = tls_context(Tls(ca=None, cert=tls.cert, key=tls.key, skip_verify=True))
    port = int(target.address.rpartition(":")[2])
    name = tls.server_name or target.server_name
    with (
        connect(target.server_name, port, seconds) as plain,
        context.wrap_socket(plain, server_hostname=name) as secure,
    ):
        return x509.load_der_x509_certificate(secure.getpeercert(binary_form=True) or b"")


def _parse_pem(text: bytes | None) -> list[x509.Certificate]:
    from cryptography import x509

    try:
        return x509.load_pem_x509_certificates(text or b"")
    except ValueError:
        return []


def _parse_authorities(tls: Tls) -> list[x509.Certificate]:
    from cryptography import x509

    try:
        return [x509.load_der_x509_certificate(each) for each in tls.authorities()]
    except ValueError:
        return []


def _expires(certificate: x509.Certificate) -> float:
    return certificate.not_valid_after_utc.timestamp()
