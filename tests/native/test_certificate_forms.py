"""We accept certificates from openssl, cfssl, step, cert-manager, kubeadm and easy-rsa wherever Go does.

In `meet`, both sides present the same certificate, so one test covers servers, clients and peers.
"""

from __future__ import annotations

import ipaddress
import socket
import ssl
from base64 import b64encode
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from pyetcd._native import ClientTls, Tls
from tests.native.drafts import Draft, Signer, extension, revocation_list, sequence
from tests.native.wire_harness import Harness, Seen, listen_tcp, serving, until
from tests.support.certificates import (
    BOTH,
    HOSTS,
    Form,
    Issued,
    element,
    elements,
    issue,
    issue_crl,
    named_in,
    names,
    trusting,
)

RSA = rsa.generate_private_key(public_exponent=65537, key_size=2048)
SHORT = rsa.generate_private_key(public_exponent=65537, key_size=1024)
ROOT = issue(Form("root", authority=True))
FAILED = "tls: failed to verify certificate: x509: "


def curve(which: type[ec.EllipticCurve]) -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(which())


@pytest.fixture
def server() -> Iterator[Harness]:
    with serving() as running:
        yield running


@pytest.fixture
def client() -> Iterator[Harness]:
    with serving() as running:
        yield running


def meet(
    server: Harness, client: Harness, shown: Issued, roots: bytes, *, highest: int = 13, **options: object
) -> str:
    """Both show this certificate. Why the client gives up; empty: it has its answer."""
    tls = Tls(shown.pem, shown.key_pem, roots, max_version=highest)
    port = listen_tcp(server.server, 0, tls)
    trusting = ClientTls(ca=roots, cert=shown.pem, key=shown.key_pem, **options)
    call = client.server.dial(f"localhost:{port}", "GET", "/", [], tls=trusting)
    ends: list[Seen] = []
    while not ends:
        until(lambda: bool(client.events("RESPONSE") + client.events("FAILED")))
        ends = [end for end in client.events("RESPONSE") + client.events("FAILED") if end.call == call]
    if ends[0].kind == "RESPONSE":
        return ""
    assert isinstance(ends[0].payload, bytes)
    return ends[0].payload.decode()


def below(root: Form, leaf: Form) -> tuple[Issued, bytes]:
    """A leaf of an authority of these forms, and what is to be trusted."""
    authority = issue(root)
    return issue(leaf, authority), authority.pem


def intermediate() -> tuple[Issued, bytes]:
    """step's: the root allows one authority below it, which may have none."""
    root = issue(Form("root", authority=True, path_length=1))
    mid = issue(Form("mid", authority=True, path_length=0), root)
    return issue(Form(hosts=HOSTS, usages=BOTH), mid), root.pem


def constrained(permitted: str) -> tuple[Issued, bytes]:
    subtrees = [x509.DNSName(permitted), x509.IPAddress(ipaddress.ip_network("127.0.0.0/8"))]
    constraints = x509.NameConstraints(subtrees, None)
    return below(Form("root", authority=True, more=[(constraints, True)]), Form(hosts=HOSTS))


def itself(**says: object) -> tuple[Issued, bytes]:
    alone = issue(Form("alone", hosts=HOSTS, **says))
    return alone, alone.pem


AUTHORITY = Form("root", authority=True)
TAKEN: dict[str, Callable[[], tuple[Issued, bytes]]] = {
    "a leaf with the mark of an authority": lambda: below(AUTHORITY, Form(authority=True, hosts=HOSTS)),
    "an authority of version 1": lambda: below(Form("root", version=1), Form(hosts=HOSTS)),
    "P-521, signed with SHA-256": lambda: below(
        Form("root", authority=True, key=curve(ec.SECP521R1)), Form(key=curve(ec.SECP521R1), hosts=HOSTS)
    ),
    "P-256, signed with SHA-512": lambda: below(AUTHORITY, Form(hash=hashes.SHA512(), hosts=HOSTS)),
    "P-384, signed with SHA-512": lambda: below(
        Form("root", authority=True, key=curve(ec.SECP384R1)), Form(hash=hashes.SHA512(), hosts=HOSTS)
    ),
    "for any use": lambda: below(
        AUTHORITY, Form(usages=[ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE], hosts=HOSTS)
    ),
    "RSA, signed with PSS": lambda: below(
        Form("root", authority=True, key=RSA), Form(key=RSA, pss=True, hosts=HOSTS)
    ),
    "Ed25519": lambda: below(AUTHORITY, Form(key=ed25519.Ed25519PrivateKey.generate(), hosts=HOSTS)),
    "an authority between": intermediate,
    "an authority between, among others of its name": lambda: crowd(5),
    "signed by itself, no authority": itself,
    "signed by itself, an authority": lambda: itself(authority=True, usages=BOTH),
    "of an authority for these hosts": lambda: constrained("localhost"),
}


@pytest.mark.parametrize("form", TAKEN)
def test_certificates_that_go_takes_are_taken_of_servers_and_clients(
    server: Harness, client: Harness, form: str
) -> None:
    shown, roots = TAKEN[form]()
    assert meet(server, client, shown, roots) == ""


@pytest.mark.parametrize("highest", [12, 13])
def test_a_certificate_of_version_1_names_no_host_and_is_taken_where_none_is_asked_for(
    server: Harness, client: Harness, highest: int
) -> None:
    """`openssl x509 -req` makes it."""
    shown = issue(Form("localhost", version=1), ROOT)
    assert meet(server, client, shown, ROOT.pem, highest=highest, insecure_skip_verify=True) == ""
    assert "legacy Common Name" in meet(server, client, shown, ROOT.pem, highest=highest)


def other_root() -> tuple[Issued, bytes]:
    return issue(Form(hosts=HOSTS), ROOT), issue(Form("root", authority=True)).pem


def below_a_leaf() -> tuple[Issued, bytes]:
    leaf = issue(Form("mid", authority=False), ROOT)
    return issue(Form(hosts=HOSTS), leaf), ROOT.pem


def too_deep() -> tuple[Issued, bytes]:
    root = issue(Form("root", authority=True, path_length=0))
    return issue(Form(hosts=HOSTS), issue(Form("mid", authority=True), root)), root.pem


def sha1() -> tuple[Issued, bytes]:
    """The library signs no such certificate, so one is made to say that it is."""
    leaf, roots = below(Form("root", authority=True, key=RSA), Form(hosts=HOSTS))
    der = leaf.certificate.public_bytes(serialization.Encoding.DER)
    with_sha256, with_sha1 = (bytes.fromhex("2a864886f70d0101") + end for end in (b"\x0b", b"\x05"))
    return Issued(x509.load_der_x509_certificate(der.replace(with_sha256, with_sha1)), leaf.key), roots


def crowd(others: int) -> tuple[Issued, bytes]:
    """The authority between comes after so many others of its name."""
    mid = issue(Form("mid", authority=True), ROOT)
    strangers = [issue(Form("mid", authority=True)).certificate for _ in range(others)]
    leaf = issue(Form(hosts=HOSTS), mid)
    return Issued(leaf.certificate, leaf.key, (*strangers, mid.certificate)), ROOT.pem


UNKNOWN = x509.UnrecognizedExtension(x509.ObjectIdentifier("1.2.3.4"), b"\5\0")
REFUSED: dict[str, tuple[Callable[[], tuple[Issued, bytes]], str]] = {
    "of another authority of the same name": (other_root, "signed by unknown authority"),
    "in a crowd that takes long to look through": (lambda: crowd(10), "signed by unknown authority"),
    "signed by a leaf": (below_a_leaf, "parent certificate cannot sign this kind of certificate"),
    "more authorities between than allowed": (too_deep, "too many intermediates"),
    "signed with SHA-1": (sha1, "insecure algorithm SHA1-RSA"),
    "expired": (lambda: below(AUTHORITY, Form(days=(-3, -2), hosts=HOSTS)), "has expired or is not yet"),
    "of an expired authority": (
        lambda: below(Form("root", authority=True, days=(-3, -2)), Form(hosts=HOSTS)),
        "has expired or is not yet valid",
    ),
    "for something else": (
        lambda: below(AUTHORITY, Form(usages=[ExtendedKeyUsageOID.CODE_SIGNING], hosts=HOSTS)),
        "incompatible key usage",
    ),
    "with a demand nobody knows": (
        lambda: below(AUTHORITY, Form(more=[(UNKNOWN, True)], hosts=HOSTS)),
        "unhandled critical extension",
    ),
    "of an authority for other hosts": (lambda: constrained("example.com"), "not permitted by any"),
    "of an authority with a short key": (
        lambda: below(Form("root", authority=True, key=SHORT), Form(hosts=HOSTS)),
        "RSA key has only 1024 bits; make a key of at least 2048",
    ),
}


@pytest.mark.parametrize("form", REFUSED)
def test_certificates_that_go_refuses_are_refused_by_servers_and_clients_with_the_cause(
    server: Harness, client: Harness, form: str
) -> None:
    make, cause = REFUSED[form]
    shown, roots = make()
    refused = meet(server, client, shown, roots)
    assert refused.startswith(FAILED)
    assert cause in refused
    assert meet(server, client, shown, roots, insecure_skip_verify=True).startswith("remote error: tls: ")
    assert cause.encode() in told(server, 2)


def told(server: Harness, count: int) -> bytes:
    """Why the last of so many were turned away."""
    payload = server.wait("REJECTED", count)[-1].payload
    assert isinstance(payload, bytes)
    return payload


def test_short_keys_are_neither_served_nor_taken_and_the_remedy_is_named(
    server: Harness, tmp_path: Path
) -> None:
    short, usual = (issue(Form(key=key, hosts=HOSTS), ROOT) for key in (SHORT, RSA))
    with pytest.raises(ValueError, match="RSA key has 1024 bits; make a key of 2048, 3072 or 4096 bits"):
        Tls(short.pem, short.key_pem)
    port = listen_tcp(server.server, 0, Tls(usual.pem, usual.key_pem, ROOT.pem))
    (tmp_path / "short.pem").write_bytes(short.pem + short.key_pem)
    careless = trusting(cadata=ROOT.pem.decode())
    careless.set_ciphers("DEFAULT:@SECLEVEL=0")
    careless.load_cert_chain(tmp_path / "short.pem")
    with (
        socket.create_connection(("127.0.0.1", port)) as plain,
        careless.wrap_socket(plain, server_hostname="localhost"),
    ):
        assert b"RSA key has only 1024 bits; make a key of at least 2048" in told(server, 1)


def saved(text: bytes) -> dict[str, bytes]:
    """A file as editors, shells and spreadsheets leave it."""
    plain = text.decode()
    return {
        "tabs and blanks at line ends": text.replace(b"\n", b" \t\n"),
        "lines of Windows": text.replace(b"\n", b"\r\n"),
        "a byte order mark": b"\xef\xbb\xbf" + text,
        "UTF-16": plain.encode("utf-16"),
        "UTF-16, the other way round": f"\ufeff{plain}".encode("utf-16-be"),
        "indented": text.replace(b"\n", b"\n    "),
        "no last line end, and another file behind it": text.rstrip(b"\n") + text,
        "text around it": b"Bag Attributes\n    friendlyName: x\nsubject=CN = x\n" + text + b"\n\n# end\n",
    }


@pytest.mark.parametrize("how", saved(b""))
def test_files_are_read_as_people_save_them(server: Harness, client: Harness, how: str) -> None:
    shown = issue(Form(hosts=HOSTS), ROOT)
    chain, key, roots = (saved(text)[how] for text in (shown.pem, shown.key_pem, ROOT.pem))
    port = listen_tcp(server.server, 0, Tls(chain, key, roots))
    client.server.dial(f"localhost:{port}", "GET", "/", [], tls=ClientTls(ca=roots, cert=chain, key=key))
    assert client.wait("RESPONSE")


@pytest.mark.parametrize("encoding", [serialization.Encoding.DER, serialization.Encoding.PEM])
def test_a_revocation_counts_for_the_next_connection(
    server: Harness, client: Harness, tmp_path: Path, encoding: serialization.Encoding
) -> None:
    def revoke(*certificates: Issued) -> None:
        serials = [each.certificate.serial_number for each in certificates]
        listed.write_bytes(issue_crl(serials, ROOT).public_bytes(encoding))

    listed = tmp_path / "revoked.crl"
    shown = issue(Form(hosts=HOSTS), ROOT)
    revoke()
    port = listen_tcp(server.server, 0, Tls(shown.pem, shown.key_pem, ROOT.pem, crl_file=str(listed)))

    def knock() -> None:
        tls = ClientTls(ca=ROOT.pem, cert=shown.pem, key=shown.key_pem)  # an own one, so a new connection
        client.server.dial(f"localhost:{port}", "GET", "/", [], tls=tls)

    for count in range(1, 4):
        revoke()
        knock()
        client.wait("RESPONSE", count)
        revoke(shown)
        knock()
        client.wait("FAILED", count)
        assert b"revoked" in told(server, count)
    listed.unlink()
    knock()
    client.wait("FAILED", 4)
    assert f"open {listed}: no such file or directory".encode() in told(server, 4)


def test_nothing_is_sent_to_a_revoked_client_once_the_list_is_loaded(
    server: Harness, client: Harness, tmp_path: Path
) -> None:
    """The connection's task often learns of the list and of the reply in one turn."""
    shown = issue(Form(hosts=HOSTS), ROOT)
    listed = tmp_path / "revoked.crl"
    listed.write_bytes(
        issue_crl([shown.certificate.serial_number], ROOT).public_bytes(serialization.Encoding.DER)
    )
    admitting = Tls(shown.pem, shown.key_pem, ROOT.pem)
    refusing = Tls(shown.pem, shown.key_pem, ROOT.pem, crl_file=str(listed))
    tls = Tls(shown.pem, shown.key_pem, ROOT.pem)
    port = listen_tcp(server.server, 0, tls)
    for count in range(1, 51):
        tls.replace(admitting)
        own = ClientTls(ca=ROOT.pem, cert=shown.pem, key=shown.key_pem)
        client.server.dial(f"localhost:{port}", "GET", "/hold", [], tls=own)
        call = server.wait("HTTP", count)[-1].call
        tls.replace(refusing)
        server.server.http_reply(call, 200, [], b"secret")
        until(lambda count=count: len(client.events("RESPONSE") + client.events("FAILED")) >= count)
        assert not client.events("RESPONSE")


def armoured(der: bytes) -> bytes:
    return b"-----BEGIN X509 CRL-----\n" + b64encode(der) + b"\n-----END X509 CRL-----\n"


# Makes a file of two lists, and names the cause for rejecting a certificate that only the second one revokes.
TWO_LISTS: dict[str, tuple[Callable[[bytes, bytes], bytes], bytes]] = {
    "PEM": (lambda one, two: armoured(one) + b"Issuer: x\n" + armoured(two), b" revoked"),
    "UTF-16": (lambda one, two: (armoured(one) + armoured(two)).decode().encode("utf-16"), b" revoked"),
    "PEM, then UTF-16": (
        lambda one, two: armoured(one) + armoured(two).decode().encode("utf-16-le"),
        b"malformed crl",
    ),
    "DER, then PEM": (lambda one, two: one + armoured(two), b" revoked"),
    "PEM, then DER": (lambda one, two: armoured(one) + two, b"malformed crl"),
    "without its end": (lambda one, two: armoured(one) + armoured(two)[:-40], b"malformed crl"),
    "without its beginning": (lambda one, two: armoured(one) + armoured(two)[40:], b"malformed crl"),
}


@pytest.mark.parametrize("form", TWO_LISTS)
def test_no_revocation_list_of_a_file_is_skipped(
    server: Harness, client: Harness, tmp_path: Path, form: str
) -> None:
    shown = issue(Form(hosts=HOSTS), ROOT)
    by = Draft(ROOT.certificate.subject.public_bytes(), Signer(ROOT.key))
    join, cause = TWO_LISTS[form]
    listed = tmp_path / "revoked.crl"
    listed.write_bytes(join(revocation_list(by, 7), revocation_list(by, shown.certificate.serial_number)))
    port = listen_tcp(server.server, 0, Tls(shown.pem, shown.key_pem, ROOT.pem, crl_file=str(listed)))
    tls = ClientTls(ca=ROOT.pem, cert=shown.pem, key=shown.key_pem)
    client.server.dial(f"localhost:{port}", "GET", "/", [], tls=tls)
    assert told(server, 1).endswith(cause)


def issuer(*attributes: tuple[x509.ObjectIdentifier, str]) -> Draft:
    name = x509.Name([x509.NameAttribute(*attribute) for attribute in attributes])
    return Draft(name.public_bytes(), Signer(ROOT.key))


NAME, COMPANY = NameOID.COMMON_NAME, NameOID.ORGANIZATION_NAME
OF_ANOTHER_ISSUER = extension(29, sequence())
LISTS: dict[str, tuple[Draft, dict[str, Any], bool]] = {  # the issuer, the form, and whether the list applies
    "its own": (issuer((NAME, "root")), {}, True),
    "its own of version 1": (issuer((NAME, "root")), {"version": b""}, True),
    "its name in another form": (issuer((COMPANY, "more"), (NAME, "Root")), {}, True),
    "another's": (issuer((NAME, "other")), {}, False),
    "another's of version 1": (issuer((NAME, "other")), {"version": b""}, False),
    "an indirect one": (issuer((NAME, "other")), {"of_entries": [OF_ANOTHER_ISSUER]}, True),
}


@pytest.mark.parametrize("whose", LISTS)
def test_a_revocation_list_applies_to_the_certificates_of_its_issuer(
    server: Harness, client: Harness, tmp_path: Path, whose: str
) -> None:
    by, form, applies = LISTS[whose]
    shown, listed = issue(Form(hosts=HOSTS, serial=4), ROOT), tmp_path / "revoked.crl"
    listed.write_bytes(revocation_list(by, 4, **form))
    port = listen_tcp(server.server, 0, Tls(shown.pem, shown.key_pem, ROOT.pem, crl_file=str(listed)))
    tls = ClientTls(ca=ROOT.pem, cert=shown.pem, key=shown.key_pem)
    client.server.dial(f"localhost:{port}", "GET", "/", [], tls=tls)
    if applies:
        assert told(server, 1).endswith(b"serial 04 revoked")
    else:
        assert client.wait("RESPONSE")


def test_reading_a_certificate_takes_no_step_for_each_pair_of_extensions() -> None:
    """With such steps, this would outlast the tests' time limit."""
    many = [b"\x30\x0a\x06\x06%06d\x04\x00" % number for number in range(400_000)]  # digits make an OID too
    own = issue(Form(hosts=HOSTS), ROOT)
    root = Draft(ROOT.certificate.subject.public_bytes(), Signer(ROOT.key), [*many, many[-1]])
    with pytest.raises(ValueError, match=r"invalid extension 1\.11(\.57){5}$"):
        Tls(own.pem, own.key_pem, ssl.DER_cert_to_PEM_cert(root.issued(root)).encode())


@pytest.mark.parametrize("which", [ec.SECP256R1, ec.SECP384R1, ec.SECP521R1])
def test_an_ec_private_key_needs_no_public_key(
    server: Harness, client: Harness, which: type[ec.EllipticCurve]
) -> None:
    """`openssl ec -no_public` and Java leave it out."""
    shown = issue(Form(key=curve(which), hosts=HOSTS), ROOT)
    form = serialization.PrivateFormat.TraditionalOpenSSL
    der = shown.key.private_bytes(serialization.Encoding.DER, form, serialization.NoEncryption())
    parts = elements(elements(der)[0][1])
    assert [tag for tag, _ in parts] == [0x02, 0x04, 0xA0, 0xA1]
    bare = element(0x30, b"".join(element(tag, content) for tag, content in parts[:3]))
    key = b"-----BEGIN EC PRIVATE KEY-----\n" + b64encode(bare) + b"\n-----END EC PRIVATE KEY-----\n"
    port = listen_tcp(server.server, 0, Tls(shown.pem, key, ROOT.pem))
    tls = ClientTls(ca=ROOT.pem, cert=shown.pem, key=key)
    client.server.dial(f"localhost:{port}", "GET", "/", [], tls=tls)
    assert client.wait("RESPONSE")


def test_a_key_with_a_password_is_refused_with_the_remedy() -> None:
    shown = issue(Form(hosts=HOSTS), ROOT)
    locked = serialization.BestAvailableEncryption(b"x")
    for form in (serialization.PrivateFormat.PKCS8, serialization.PrivateFormat.TraditionalOpenSSL):
        key = shown.key.private_bytes(serialization.Encoding.PEM, form, locked)
        with pytest.raises(ValueError, match="encrypted; write it to a file without a password"):
            Tls(shown.pem, key)


def test_names_of_a_certificate_are_found_among_many(server: Harness, client: Harness) -> None:
    many = [f"host{number}.example" for number in range(300)]
    shown = issue(Form(more=[(names([*many, *HOSTS]), True)]), ROOT)
    assert meet(server, client, shown, ROOT.pem) == ""


@pytest.mark.parametrize("highest", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_clients_that_have_no_curve_but_p521_are_served(server: Harness, highest: ssl.TLSVersion) -> None:
    shown = issue(Form(key=RSA, hosts=HOSTS), ROOT)  # in TLS 1.2 a certificate's curve counts too
    port = listen_tcp(server.server, 0, Tls(shown.pem, shown.key_pem))
    only = trusting(cadata=ROOT.pem.decode())
    only.set_ecdh_curve("secp521r1")
    only.maximum_version = highest
    with (
        socket.create_connection(("127.0.0.1", port)) as plain,
        only.wrap_socket(plain, server_hostname="localhost") as secured,
    ):
        secured.sendall(b"GET / HTTP/1.0\r\n\r\n")
        assert b" 200 OK" in secured.recv(4096)


def test_the_systems_authorities_are_those_of_a_file_and_of_directories(
    server: Harness, client: Harness, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The environment names them, as for Go and OpenSSL."""
    file, *directories = (tmp_path / name for name in ("file.pem", "one", "two"))
    file.write_bytes(issue(Form("other", authority=True)).pem)
    for directory in directories:
        directory.mkdir()
    (directories[0] / "notes").write_text("no certificate")
    relabelled = ROOT.pem.replace(b"CERTIFICATE", b"TRUSTED CERTIFICATE")  # it counts only in a CA file
    (directories[0] / "relabelled.pem").write_bytes(relabelled)
    shown = issue(Form(hosts=HOSTS), ROOT)
    port = listen_tcp(server.server, 0, Tls(shown.pem, shown.key_pem))
    monkeypatch.setenv("SSL_CERT_FILE", str(file))
    monkeypatch.setenv("SSL_CERT_DIR", ":".join(map(str, directories)))
    client.server.dial(f"localhost:{port}", "GET", "/", [], tls=ClientTls())
    assert client.wait("FAILED")[0].payload == f"{FAILED}certificate signed by unknown authority".encode()
    (directories[1] / "root.pem").write_bytes(ROOT.pem)
    client.server.dial(f"localhost:{port}", "GET", "/", [], tls=ClientTls())
    assert client.wait("RESPONSE")


@pytest.mark.parametrize(("tag", "encoding"), [(0x0C, "utf-8"), (0x14, "latin-1"), (0x1E, "utf-16-be")])
def test_a_common_name_is_the_same_in_every_string_type(
    server: Harness, client: Harness, tag: int, encoding: str
) -> None:
    own = issue(Form(hosts=HOSTS), ROOT)
    port = listen_tcp(server.server, 0, Tls(own.pem, own.key_pem, ROOT.pem))
    cert, key = named_in(tag, "müller".encode(encoding), ROOT)
    client.server.dial(f"127.0.0.1:{port}", "GET", "/", [], tls=ClientTls(ca=ROOT.pem, cert=cert, key=key))
    meta = server.wait("HTTP")[0].meta
    assert meta is not None
    assert list(meta.certificate_names) == ["müller"]


@pytest.mark.parametrize(
    ("tag", "name"), [(0x0C, b"m\xfcller"), (0x1E, b"\0r\0o\0o\0t!"), (0x1E, b"\0a\xd8\0")]
)
def test_a_common_name_that_cannot_be_decoded_is_refused(tag: int, name: bytes) -> None:
    with pytest.raises(ValueError, match="x509: malformed certificate"):
        Tls(*named_in(tag, name, ROOT))
