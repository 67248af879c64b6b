"""Runs scenes that need control of DNS, and prints their results as JSON. `test_names_in_certificates` starts
it in its own network and mount namespaces, where it acts as the name server.

    named_world.py DIRECTORY SCENE [KIND …]
"""

from __future__ import annotations

import json
import os
import socket
import ssl
import struct
import sys
import threading
from collections.abc import Mapping
from pathlib import Path

from tests.clusters.cluster import Cluster, until
from tests.clusters.members import Member
from tests.interop.tls_servers import ask, context
from tests.support.certificates import Authority

A, PTR, AAAA, SRV = 1, 12, 28, 33
NO_SUCH_NAME, TRUNCATED = 3, 0x0200
DATAGRAM_BYTES = 512
REJECTED = "rejected connection on peer endpoint"
DOMAIN = "example.test"
SECONDS = 20.0


class Names(threading.Thread):
    """A name server on 127.0.0.1. `records` maps a name and type to the data of the answers."""

    def __init__(self, records: Mapping[tuple[str, int], list[bytes]]) -> None:
        super().__init__(daemon=True)
        self._records = records
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.bind(("127.0.0.1", 53))
        self._listener = socket.create_server(("127.0.0.1", 53))
        threading.Thread(target=self._serve_streams, daemon=True).start()
        self.start()

    def run(self) -> None:
        while True:
            question, client = self._socket.recvfrom(4096)
            answer = self._answer(question)
            if len(answer) > DATAGRAM_BYTES:
                answer = self._answer(question, is_truncated=True)
            self._socket.sendto(answer, client)

    def _serve_streams(self) -> None:
        while True:
            with self._listener.accept()[0] as client, client.makefile("rb") as stream:
                answer = self._answer(stream.read(int.from_bytes(stream.read(2))))
                client.sendall(len(answer).to_bytes(2) + answer)

    def _answer(self, question: bytes, *, is_truncated: bool = False) -> bytes:
        end = question.index(b"\0", 12) + 5
        labels, at = [], 12
        while question[at]:
            labels.append(question[at + 1 : at + 1 + question[at]].decode().lower())
            at += 1 + question[at]
        name, kind = ".".join(labels), struct.unpack_from("!H", question, at + 1)[0]
        found = [] if is_truncated else self._records.get((name, kind), [])
        known = any(name == each for each, _ in self._records)
        flags = 0x8580 | (0 if known else NO_SUCH_NAME) | (TRUNCATED if is_truncated else 0)
        head = question[:2] + struct.pack("!HHHHH", flags, 1, len(found), 0, 0)
        answers = [b"\xc0\x0c" + struct.pack("!HHIH", kind, 1, 60, len(data)) + data for data in found]
        return head + question[12:end] + b"".join(answers)


def encoded(name: str) -> bytes:
    return b"".join(bytes((len(label),)) + label.encode() for label in name.split(".")) + b"\0"


def address(text: str) -> bytes:
    return socket.inet_aton(text)


class Named(Cluster):
    """A cluster of m1.example.test, … that is discovered through DNS. Members use the certificate `name`
    unless `certificates` assigns another. The CA is given by flag if `told`, and as a system CA otherwise."""

    def __init__(
        self,
        directory: Path,
        kinds: list[str],
        authority: Authority,
        name: str,
        certificates: Mapping[str, str],
        *,
        told: bool,
    ) -> None:
        self._authority = authority
        self._name = name
        self._certificates = certificates
        self._told = told
        os.environ["SSL_CERT_FILE"] = "/dev/null" if told else str(authority.ca)
        super().__init__(directory, kinds, discovery_srv=DOMAIN, peer_client_cert_auth=True)
        records: dict[tuple[str, int], list[bytes]] = {(DOMAIN, A): [address("127.0.0.1")]}
        for member in self.members:
            host = f"{member.name}.{DOMAIN}"
            records[host, A] = [address("127.0.0.1")]
            place = struct.pack("!HHH", 0, 0, member.peer_port) + encoded(host)
            records.setdefault((f"_etcd-server-ssl._tcp.{DOMAIN}", SRV), []).append(place)
        records["other.test", A] = [address("127.0.0.1")]
        Names(records)

    def _make(self, kind: str) -> Member:
        member = super()._make(kind)
        member.listen_peer_url = f"https://127.0.0.1:{member.peer_port}"
        member.peer_url = f"https://{member.name}.{DOMAIN}:{member.peer_port}"
        files = self._authority.directory
        name = self._certificates.get(member.name, self._name)
        member.flags |= {
            "peer-cert-file": str(files / f"{name}.pem"),
            "peer-key-file": str(files / f"{name}.key"),
        }
        if self._told:
            member.flags["peer-trusted-ca-file"] = str(self._authority.ca)
        return member

    def initial(self) -> str:
        return ""


def lines(member: Member, text: str) -> list[dict[str, object]]:
    return [json.loads(line) for line in member.log.read_text().splitlines() if text in line]


def agreed(cluster: Cluster) -> object:
    for member in cluster.members:
        member.client.put(member.name.encode(), b"v")
    cluster.wait_revision(max(member.client.status().header.revision for member in cluster.members))
    cluster.same_hashes()
    names = {member.name for member in cluster.members[0].client.members().members}
    return [sorted(names), [_turned_away(member) for member in cluster.members]]


def _turned_away(member: Member) -> bool:
    """Whether a handshake failed over a certificate. Connections may be rejected for other reasons too."""
    return any("certificate" in str(line["error"]) for line in lines(member, REJECTED))


def domain_alone(directory: Path, kinds: list[str]) -> object:
    """Certificates are issued to the domain, not to hosts."""
    authority = Authority(directory / "authority")
    authority.issue(DOMAIN, [DOMAIN])
    with Named(directory, kinds, authority, DOMAIN, {}, told=False) as cluster:
        return agreed(cluster)


def hosts_alone(directory: Path, kinds: list[str]) -> object:
    """The CA is given by flag, so host names are verified as they are without DNS discovery."""
    authority = Authority(directory / "authority")
    authority.issue("hosts", [f"m{number + 1}.{DOMAIN}" for number in range(len(kinds))])
    with Named(directory, kinds, authority, "hosts", {}, told=True) as cluster:
        return agreed(cluster)


def another_name(directory: Path, kinds: list[str]) -> object:
    """The last member's certificate bears its host's name, and not the domain."""
    authority = Authority(directory / "authority")
    authority.issue(DOMAIN, [DOMAIN])
    authority.issue("host", [f"m3.{DOMAIN}"])
    cluster = Named(directory, kinds, authority, DOMAIN, {"m3": "host"}, told=False)
    try:
        for member in cluster.members:
            member.begin("", "new")
        *dialling, named = cluster.members
        for member in dialling:
            member.wait_ready()
        why = "certificate is valid for m3.example.test, not example.test"
        until(lambda: all(lines(member, why) for member in dialling), "they see another name", SECONDS)
        until(lambda: bool(lines(named, REJECTED)), "it hears of it", SECONDS)
        heard = {str(line["error"]) for line in lines(named, REJECTED)}
        errors = [str(line["error"]) for member in dialling for line in lines(member, why)]
        return [sorted({error[error.index("tls: ") :].rstrip(")") for error in errors}), sorted(heard)]
    finally:
        cluster.close()


# Client certificates whose names may or may not match the address they connect from
COMERS = {
    "here": ["here.test"],
    "one of two": ["away.test", "here.test"],
    "away": ["away.test"],
    "unknown": ["unknown.test"],
    "wild": ["*.wild.test"],
    "wild elsewhere": ["*.tame.test"],
    "by reverse lookup": ["back.wild.test"],
    "address or name": ["192.0.2.7", "here.test"],
    "neither": ["192.0.2.7", "away.test"],
    "address": ["127.0.0.1", "away.test"],
    "no name": [],
    "second reverse name": ["*.second.test"],
    "last of many reverse names": ["*.service39.test"],
    "second line of the hosts file": ["*.line.test"],
    "alias in the hosts file": ["*.alias.test"],
    "comment in the hosts file": ["*.comment.test"],
    "short address": ["127.1"],
    "hexadecimal address": ["0X7f000001"],
}
# Those that do not come from 127.0.0.1
SOURCES = {"last of many reverse names": "127.0.0.8"} | {
    name: "127.0.0.7" for name in COMERS if "hosts file" in name
}
HOSTS = "127.0.0.7 pod.first.test\n127.0.0.7\tpod.line.test pod.alias.test # pod.comment.test\n"


def knock(port: int, how: ssl.SSLContext, source: str) -> bool:
    try:
        with (
            socket.create_connection(("127.0.0.1", port), SECONDS, (source, 0)) as plain,
            how.wrap_socket(plain, server_hostname="localhost") as secured,
        ):
            return ask(secured).startswith(b"HTTP/1.1 200")
    except OSError:
        return False


def who_comes(directory: Path, kinds: list[str]) -> object:
    """For each kind of member, report which certificates its peer port accepts, and why it rejects others."""
    authority = Authority(directory / "authority")
    authority.issue("server", ["127.0.0.1"])
    for name, hosts in COMERS.items():
        authority.issue(name, hosts)
    (directory / "hosts").write_text(HOSTS)
    Names(
        {
            ("here.test", A): [address("192.0.2.1"), address("127.0.0.1")],
            ("away.test", A): [address("192.0.2.7")],
            ("1.0.0.127.in-addr.arpa", PTR): [encoded("back.wild.test"), encoded("pod.second.test")],
            ("8.0.0.127.in-addr.arpa", PTR): [encoded(f"pod.service{n}.test") for n in range(40)],
        }
    )
    flags = {
        "peer_cert_file": authority.directory / "server.pem",
        "peer_key_file": authority.directory / "server.key",
        "peer_trusted_ca_file": authority.ca,
        "peer_client_cert_auth": True,
    }
    told = []
    for kind in kinds:
        cluster = Cluster(directory / kind, [kind], **flags)
        member = cluster.members[0]
        (directory / kind).mkdir()
        member.peer_url = member.listen_peer_url = f"https://127.0.0.1:{member.peer_port}"
        with cluster:
            seen: dict[str, object] = {}
            count = 0
            for name in COMERS:
                if knock(member.peer_port, context(authority, name), SOURCES.get(name, "127.0.0.1")):
                    seen[name] = ""
                    continue
                count += 1
                until(
                    lambda member=member, count=count: len(lines(member, REJECTED)) == count,
                    "the rejection is logged",
                )
                line = lines(member, REJECTED)[-1]
                error = str(line["error"]).replace(" on 127.0.0.1:53", "")  # Go names its DNS server
                seen[name] = [error, line["dns-names"], line["ip-addresses"]]
            told.append(seen)
    return told


if __name__ == "__main__":
    scenes = {
        "domain": domain_alone,
        "hosts": hosts_alone,
        "another name": another_name,
        "who comes": who_comes,
    }
    print(json.dumps(scenes[sys.argv[2]](Path(sys.argv[1]), sys.argv[3:])))
