"""How resolv.conf decides which names are queried, and what a failing name server leads to."""

from __future__ import annotations

import re
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pyetcd.net import dns

IN_A_POD = """# written by kubelet
search default.svc.cluster.local svc.cluster.local cluster.local
options ndots:5
"""
NO_SUCH_NAME, NO_RECORDS, SERVER_FAILED = 3, 0, 2
Respond = Callable[[bytes], list[bytes]]
LookUp = Callable[[str | None, str, Respond], list[dns.SrvRecord]]


@pytest.fixture
def look_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[LookUp]:
    """Look a name up with a resolv.conf, at a server that sends what `respond` makes of each question."""

    def serve(respond: Respond) -> None:
        while (asked := server.recvfrom(512))[0]:
            for datagram in respond(asked[0]):
                server.sendto(datagram, asked[1])

    def run(settings: str | None, name: str, respond: Respond) -> list[dns.SrvRecord]:
        if settings is not None:
            (tmp_path / "resolv.conf").write_text(f"nameserver 127.0.0.1\noptions timeout:30\n{settings}")
        pool.submit(serve, respond)
        return dns.lookup(name)

    with socket.socket(type=socket.SOCK_DGRAM) as server, ThreadPoolExecutor() as pool:
        server.bind(("127.0.0.1", 0))
        monkeypatch.setattr(dns, "RESOLV_CONF", str(tmp_path / "resolv.conf"))
        monkeypatch.setattr(dns, "PORT", server.getsockname()[1])
        yield run
        server.sendto(b"", server.getsockname())


def response(question: bytes, port: int = 2379) -> bytes:
    """Return a response with one SRV record, whose target is `a.`."""
    record = bytes.fromhex(f"c00c 0021 0001 0000003c 0009 0000 0000 {port:04x} 016100")
    return question[:2] + bytes.fromhex("8180 0001 0001 0000 0000") + question[12:] + record


def empty(question: bytes, code: int) -> bytes:
    return question[:2] + bytes.fromhex(f"818{code} 0001 0000 0000 0000") + question[12:]


@pytest.mark.parametrize("code", [NO_SUCH_NAME, NO_RECORDS, SERVER_FAILED])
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
        ("domain .\n", "a", ["a"]),
    ],
)
def test_names_are_completed_as_the_system_says(
    look_up: LookUp, text: str, name: str, asked: list[str], code: int
) -> None:
    names: list[str] = []

    def respond(question: bytes) -> list[bytes]:
        names.append(re.sub(r"[\x00-\x1f]", ".", question[13:-5].decode()))
        return [empty(question, code)]

    why = ".*SERVFAIL" if code == SERVER_FAILED else "no such host"
    with pytest.raises(dns.LookupFailed, match=f"^lookup {name}: {why}"):
        look_up(text, name, respond)
    assert names == [each.removesuffix(".") for each in asked]


def test_localhost_is_asked_without_a_resolv_conf(look_up: LookUp) -> None:
    assert look_up(None, "example.", lambda question: [response(question)]) == [(0, 0, 2379, "a.")]


def test_the_response_to_another_question_is_ignored(look_up: LookUp) -> None:
    def respond(question: bytes) -> list[bytes]:
        other = response(bytes([question[0] ^ 1]) + question[1:], port=1)
        truncated = other[:2] + bytes([other[2] | 2]) + other[3:]
        return [other, other[:5], truncated, response(question)]

    assert look_up("", "example.", respond) == [(0, 0, 2379, "a.")]


def test_a_silent_name_server_is_reported(look_up: LookUp) -> None:
    with pytest.raises(dns.LookupFailed, match=r"^lookup example\.: .*timed out"):
        look_up("options timeout:1", "example.", lambda question: [])
