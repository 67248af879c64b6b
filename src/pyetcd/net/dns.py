"""Looks up SRV records (RFC 2782) and addresses.

dnspython encodes, sends and parses SRV queries. Which names and servers are asked, and the error texts,
follow Go's resolver: one datagram goes to each name server of /etc/resolv.conf in turn, and a truncated
response is asked for again over TCP. All calls block, so a server must run them in an executor.
"""

from __future__ import annotations

import random
import socket
import time
from typing import Final

from pyetcd.logs.gotext import os_error

RESOLV_CONF: Final = "/etc/resolv.conf"
PORT: Final = 53
TIMEOUT_SECONDS: Final = 5.0
ATTEMPTS: Final = 2
DOTS_MAX: Final = 15
NAME_LENGTH_MAX: Final = 254
NO_SUCH_HOST: Final = (socket.EAI_NONAME, getattr(socket, "EAI_NODATA", socket.EAI_NONAME))


class LookupFailed(Exception):
    """A lookup failed. The message is that of Go's resolver."""


class SrvRecord:
    """One SRV record."""

    __slots__ = ("port", "priority", "target", "weight")

    def __init__(self, priority: int, weight: int, port: int, target: str) -> None:
        self.priority = priority
        self.weight = weight
        self.port = port
        self.target = target


def name_servers() -> list[tuple[str, int]]:
    """Return the system's name servers, or localhost if it lists none."""
    found = [(words[1], PORT) for words in _settings() if words[0] == "nameserver"]
    return found or [("127.0.0.1", PORT), ("::1", PORT)]


def full_names(name: str) -> list[str]:
    """Return the names to query, in order, according to the resolver's `search` and `ndots`.

    In a Kubernetes pod, short service names rely on this.
    """
    if name.endswith("."):
        return [name]
    suffixes: list[str] = []
    dots = 1
    for keyword, *words in _settings():
        if keyword in ("search", "domain"):
            suffixes = words if keyword == "search" else words[:1]
        elif keyword == "options":
            ndots = [word[6:] for word in words if word.startswith("ndots:") and word[6:].isdecimal()]
            dots = min(int(ndots[-1]), DOTS_MAX) if ndots else dots
    longer = [f"{name}.{suffix}" for suffix in suffixes if len(name) + len(suffix) < NAME_LENGTH_MAX]
    return [name, *longer] if name.count(".") >= dots else [*longer, name]


def _settings() -> list[list[str]]:
    """Return the lines of resolv.conf, without comments, split into words."""
    try:
        with open(RESOLV_CONF, encoding="utf-8", errors="replace") as lines:
            split = [line.split() for line in lines]
    except OSError:
        return []
    return [words for words in split if len(words) > 1 and words[0][0] not in "#;"]


def lookup(name: str, servers: list[tuple[str, int]]) -> list[SrvRecord]:
    """Return a name's SRV records sorted by priority. Ties are shuffled by weight."""
    failure = LookupFailed(f"lookup {name}: no such host")
    for full in full_names(name):
        try:
            records = _lookup(full, name, servers)
        except LookupFailed as error:
            failure = error
        else:
            return sorted(records, key=lambda record: (record.priority, -record.weight * random.random()))
    raise failure


def _lookup(full: str, name: str, servers: list[tuple[str, int]]) -> list[SrvRecord]:
    """Query `full`. Error messages show `name`."""
    from dns.exception import DNSException, Timeout  # most users of this module need only `address`

    failure = LookupFailed(f"lookup {name}: no such host")
    for server in servers * ATTEMPTS:
        where = f"lookup {name} on {server[0]}:{server[1]}"
        try:
            records = _ask(full, server)
        except (TimeoutError, Timeout):
            failure = LookupFailed(f"{where}: i/o timeout")
        except OSError as error:
            failure = LookupFailed(f"{where}: {os_error(error)}")
        except (DNSException, EOFError, ValueError):
            failure = LookupFailed(f"{where}: cannot unmarshal DNS message")
        else:
            if not records:
                raise LookupFailed(f"{where}: no such host")
            return records
    raise failure


def _ask(name: str, server: tuple[str, int]) -> list[SrvRecord]:
    from dns import message, query, rcode
    from dns.rdtypes.IN.SRV import SRV

    host, port = server
    question = message.make_query(name.rstrip(".").encode("idna").decode(), "SRV")
    end = time.monotonic() + TIMEOUT_SECONDS
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as asker:
            # Unlike dnspython's own socket, a connected one learns at once that nobody listens.
            asker.connect(socket.getaddrinfo(host, port)[0][4])  # with the zone of a link-local address
            asker.send(question.to_wire())
            while True:
                asker.settimeout(max(end - time.monotonic(), 0.001))
                datagram = asker.recv(65535)
                if datagram[:2] == question.id.to_bytes(2):  # others need not even be messages
                    response = message.from_wire(datagram, ignore_trailing=True, raise_on_truncation=True)
                    if question.is_response(response):
                        break
    except message.Truncated:
        response = query.tcp(question, host, TIMEOUT_SECONDS, port, ignore_trailing=True)
    if response.rcode() not in (rcode.NOERROR, rcode.NXDOMAIN):
        raise OSError(None, "server misbehaving")
    found = [each for records in response.answer for each in records if isinstance(each, SRV)]
    return [
        SrvRecord(each.priority, each.weight, each.port, b".".join(each.target.labels).decode("ascii"))
        for each in found
    ]


def address(host: str, port: int) -> str:
    """Return the first address of a host name or IP literal. Raise OSError with Go's message."""
    try:
        return str(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0][4][0])
    except (socket.gaierror, UnicodeError) as error:
        reason = getattr(error, "strerror", None) or ""
        unknown = not reason or error.args[0] in NO_SUCH_HOST
        raise OSError(f"lookup {host}: {'no such host' if unknown else reason}") from None


def address_preferring_ipv4(host: str, port: int) -> str:
    """Return a host's first IPv4 address, or else its first address, as Go's `net.ResolveTCPAddr` does."""
    first = address(host, port)
    if ":" not in first:
        return first
    try:
        return str(socket.getaddrinfo(host, port, socket.AF_INET, socket.SOCK_STREAM)[0][4][0])
    except socket.gaierror:
        return first


def client_endpoints(
    domain: str, service_name: str, servers: list[tuple[str, int]]
) -> list[tuple[str, SrvRecord]]:
    """Return a cluster's client URLs and their records, https first. Raise LookupFailed if both fail."""
    found: list[tuple[str, SrvRecord]] = []
    failures: list[str] = []
    suffix = f"-{service_name}" if service_name else ""
    for scheme, service in (("https", "etcd-client-ssl"), ("http", "etcd-client")):
        try:
            records = lookup(f"_{service}{suffix}._tcp.{domain}", servers)
        except LookupFailed as error:
            failures.append(str(error))
            continue
        for record in records:
            host = f"[{record.target}]" if ":" in record.target else record.target
            found.append((f"{scheme}://{host}:{record.port}", record))
    if len(failures) == 2:
        raise LookupFailed(f"dns lookup errors: {failures[0]} and {failures[1]}")
    return found
