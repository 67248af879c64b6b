"""The ports of the crate, over real connections. After each bad client a good one must be answered.

The fuzzer sees neither the crate's coverage nor its memory and time, so it changes the seeds blindly, and
finds only panics and hangs. The crate has guided targets.
"""

from __future__ import annotations

import socket
import ssl
import struct
from pathlib import Path
from tempfile import TemporaryDirectory

from cryptography import x509
from cryptography.x509.oid import ExtensionOID

from pyetcd._native import Limits, Tls
from tests.fuzz.target import Target
from tests.native.wire_harness import Harness, listen_tcp
from tests.support.certificates import Form, issue

SECONDS = 5.0
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
SETTINGS = struct.pack(">I", 0)[1:] + b"\x04\x00" + bytes(4)

# A unary call: literal headers without a table, and five bytes before the message.
_CALL = b"".join(
    b"\x00" + bytes((len(name),)) + name + bytes((len(value),)) + value
    for name, value in (
        (b":method", b"POST"),
        (b":scheme", b"http"),
        (b":path", b"/test.Echo/Say"),
        (b":authority", b"localhost"),
        (b"content-type", b"application/grpc"),
        (b"te", b"trailers"),
        (b"token", b"abc.1"),
        (b"grpc-timeout", b"1S"),
        (b"x-bin", b"AAEC"),
    )
)


def _frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return struct.pack(">I", len(payload))[1:] + bytes((kind, flags)) + struct.pack(">I", stream) + payload


SEEDS = [
    b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n",
    b'POST /v3/kv/range HTTP/1.1\r\nHost: h\r\nContent-Length: 14\r\n\r\n{"key":"aw=="}',
    b"POST /x HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n"
    b"GET / HTTP/1.1\r\n\r\n",
    b"POST /x HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\nGET /",
    PREFACE
    + SETTINGS
    + _frame(1, 4, 1, _CALL)
    + _frame(0, 1, 1, b"\0\0\0\0\3abc")
    + _frame(6, 0, 0, bytes(8)),
    PREFACE
    + SETTINGS
    + _frame(1, 0, 1, _CALL[:20])
    + _frame(9, 4, 1, _CALL[20:])
    + _frame(0, 0, 1, b"\0\0\0\0\3a")
    + _frame(3, 0, 1, bytes(4))
    + _frame(8, 0, 0, b"\0\1\0\0"),
]


def connections() -> Target:
    """Send mutated requests to a plaintext port."""
    harness = Harness(Limits(header_timeout=1.0, http_body_bytes=1 << 16, keepalive_min_time=0))
    harness.listen()

    def run(data: bytes) -> None:
        with socket.create_connection(("127.0.0.1", harness.port), SECONDS) as client:
            cut = sum(data) % (len(data) + 1)
            try:
                client.sendall(data[:cut])
                client.sendall(data[cut:])
                client.shutdown(socket.SHUT_WR)
                while client.recv(1 << 16):
                    pass
            except TimeoutError:
                raise
            except OSError:
                pass  # the server has closed the connection
        _is_answered(harness, socket.create_connection(("127.0.0.1", harness.port), SECONDS))

    return Target(run, SEEDS)


def _is_answered(harness: Harness, client: socket.socket) -> None:
    with client:
        client.sendall(b"GET /alive HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        answer = b""
        while more := client.recv(4096):
            answer += more
    assert answer.startswith(b"HTTP/1.1 200"), answer
    assert not [event for event in harness.seen if event.kind == "PANICKED"]
    harness.seen.clear()


def handshakes() -> Target:
    """Connect with correctly signed certificates that have a malformed extension.

    An input is one byte for the extension's kind, and then its value.
    """
    directory = TemporaryDirectory(prefix="fuzz-")
    root = issue(Form("authority", authority=True))
    secret = root.traditional_key_pem  # all certificates have this key
    good = issue(Form("localhost", root.key, hosts=["h", "127.0.0.1"]), root).pem
    harness = Harness(Limits(handshake_timeout=2.0, keepalive_min_time=0))
    tls = Tls(good + root.pem, secret, root.pem, allowed_hostnames=["h"], check_address=True)
    port = listen_tcp(harness.server, tls=tls)
    seeds = [
        x509.SubjectAlternativeName([x509.DNSName("h"), x509.RFC822Name("a@b")]).public_bytes(),
        bytes.fromhex("300c820a2a2e6578616d706c65") + b"\x87\x04\x7f\0\0\1",
        bytes.fromhex("3006870480000001"),
        b"\x30\x84\xff\xff\xff\xff",
    ]
    kinds = (
        ExtensionOID.SUBJECT_ALTERNATIVE_NAME,
        ExtensionOID.CRL_DISTRIBUTION_POINTS,
        ExtensionOID.EXTENDED_KEY_USAGE,
        ExtensionOID.AUTHORITY_KEY_IDENTIFIER,
    )

    def context_with(certificate: bytes) -> ssl.SSLContext:
        chain = Path(directory.name, "chain")
        chain.write_bytes(secret + certificate)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.load_cert_chain(chain)
        return context

    def connect(context: ssl.SSLContext) -> ssl.SSLSocket:
        return context.wrap_socket(socket.create_connection(("127.0.0.1", port), SECONDS))

    def run(data: bytes) -> None:
        is_critical, kind = divmod(sum(data[:1]) % (2 * len(kinds)), len(kinds))
        extension = x509.UnrecognizedExtension(kinds[kind], data[1:])
        certificate = issue(Form("a\u00e9*.,=", root.key, more=[(extension, bool(is_critical))]), root).pem
        try:
            with connect(context_with(certificate)) as client:
                client.sendall(b"GET / HTTP/1.1\r\nHost: h\r\n\r\n")
                client.recv(100)
        except TimeoutError:
            raise
        except OSError:
            pass  # refused, by the server or already by OpenSSL
        _is_answered(harness, connect(context_with(good)))

    return Target(run, [b"\0" + seed for seed in seeds])
