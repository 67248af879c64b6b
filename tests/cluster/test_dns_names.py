"""How resolv.conf decides which names are queried, and what a failing name server leads to."""

from __future__ import annotations

import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pyetcd.net import dns

IN_A_POD = """# written by kubelet
search default.svc.cluster.local svc.cluster.local cluster.local
nameserver 10.96.0.10
options ndots:5
"""


@pytest.mark.parametrize(
    ("text", "name", "asked"),
    [
        (
            IN_A_POD,
            "_etcd-server._tcp.etcd.default.svc",
            [
                "_etcd-server._tcp.etcd.default.svc.default.svc.cluster.local",
                "_etcd-server._tcp.etcd.default.svc.svc.cluster.local",
                "_etcd-server._tcp.etcd.default.svc.cluster.local",
                "_etcd-server._tcp.etcd.default.svc",
            ],
        ),
        (IN_A_POD, "a.b.c.d.e.f", ["a.b.c.d.e.f", *(f"a.b.c.d.e.f.{end}" for end in IN_A_POD.split()[5:8])]),
        (IN_A_POD, "a.example.", ["a.example."]),
        ("search one\nsearch two\n", "a.b", ["a.b", "a.b.two"]),
        ("domain lan\n", "a", ["a.lan", "a"]),
        ("nameserver 10.0.0.1\n", "a", ["a"]),
        (None, "a", ["a"]),
    ],
)
def test_names_are_completed_as_the_system_says(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str | None, name: str, asked: list[str]
) -> None:
    path = tmp_path / "resolv.conf"
    if text is not None:
        path.write_text(text)
    monkeypatch.setattr(dns, "RESOLV_CONF", str(path))
    assert dns.full_names(name) == asked


def response(question: bytes, code: int = 0, port: int = 2379) -> bytes:
    """Return a response with one SRV record, whose target is `a.`."""
    record = bytes.fromhex(f"c00c 0021 0001 0000003c 0009 0000 0000 {port:04x} 016100")
    return question[:2] + bytes.fromhex(f"818{code} 0001 0001 0000 0000") + question[12:] + record


def look_up(respond: Callable[[bytes], list[bytes]]) -> list[dns.SrvRecord]:
    """Ask a name server that sends the datagrams which `respond` makes of the question."""
    with socket.socket(type=socket.SOCK_DGRAM) as server, ThreadPoolExecutor() as pool:
        server.bind(("127.0.0.1", 0))
        server.settimeout(30)
        found = pool.submit(dns.lookup, "example.", [server.getsockname()])
        question, asker = server.recvfrom(512)
        for datagram in respond(question):
            server.sendto(datagram, asker)
        return found.result()


def test_the_response_to_another_question_is_ignored() -> None:
    def respond(question: bytes) -> list[bytes]:
        other = response(bytes([question[0] ^ 1]) + question[1:], port=1)
        truncated = other[:2] + bytes([other[2] | 2]) + other[3:]
        return [other, other[:5], truncated, response(question)]

    assert [(record.target, record.port) for record in look_up(respond)] == [("a.", 2379)]


@pytest.mark.parametrize(
    ("respond", "why"),
    [
        (lambda question: [response(question, code=2)], "server misbehaving"),
        (lambda question: [response(question)[:-4]], "cannot unmarshal DNS message"),
        (lambda question: [], "i/o timeout"),
    ],
)
def test_a_failure_is_reported_in_the_words_of_go(
    monkeypatch: pytest.MonkeyPatch, respond: Callable[[bytes], list[bytes]], why: str
) -> None:
    monkeypatch.setattr(dns, "ATTEMPTS", 1)
    monkeypatch.setattr(dns, "TIMEOUT_SECONDS", 0.1 if why == "i/o timeout" else 30)
    with pytest.raises(dns.LookupFailed, match=rf"^lookup example\. on 127\.0\.0\.1:\d+: {why}$"):
        look_up(respond)
