"""Looks up SRV records (RFC 2782) and addresses.

Python's standard library resolves only addresses, so this module sends SRV queries itself. It sends one
datagram to each name server of /etc/resolv.conf in turn, and retries over TCP if the response is truncated.
It uses its own sockets, because the native crate does not speak DNS. All calls block, so a server must run
them in an executor.
"""

from __future__ import annotations

import random
import socket
import struct
from typing import Final

from pyetcd.logs.gotext import os_error

RESOLV_CONF: Final = "/etc/resolv.conf"
PORT: Final = 53
TIMEOUT_SECONDS: Final = 5.0
ATTEMPTS: Final = 2
SRV: Final = 33
IN: Final = 1
NO_SUCH_NAME: Final = 3
DOTS_MAX: Final = 15
NAME_LENGTH_MAX: Final = 254
NO_SUCH_HOST: Final = (socket.EAI_NONAME, getattr(socket, "EAI_NODATA", socket.EAI_NONAME))

_header = struct.Struct("!HHHHHH")
_RECURSION_DESIRED = 0x0100
_TRUNCATED = 0x0200


class LookupFailed(Exception):
    """A lookup failed. The message is that of Go's resolver."""


class Record:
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
    return found or [("127.0.0.1", PORT)]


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
            told = [word[6:] for word in words if word.startswith("ndots:") and word[6:].isdecimal()]
            dots = min(int(told[-1]), DOTS_MAX) if told else dots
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


def lookup(name: str, servers: list[tuple[str, int]]) -> list[Record]:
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


def _lookup(full: str, name: str, servers: list[tuple[str, int]]) -> list[Record]:
    """Query `full`. Error messages show `name`."""
    failure = LookupFailed(f"lookup {name}: no such host")
    for server in servers * ATTEMPTS:
        where = f"lookup {name} on {server[0]}:{server[1]}"
        try:
            records = _ask(full, server)
        except TimeoutError:
            failure = LookupFailed(f"{where}: i/o timeout")
        except OSError as error:
            failure = LookupFailed(f"{where}: {os_error(error)}")
        except (ValueError, IndexError, struct.error):
            failure = LookupFailed(f"{where}: cannot unmarshal DNS message")
        else:
            if not records:
                raise LookupFailed(f"{where}: no such host")
            return records
    raise failure


def _ask(name: str, server: tuple[str, int]) -> list[Record]:
    number = random.getrandbits(16)
    question = _header.pack(number, _RECURSION_DESIRED, 1, 0, 0, 0)
    for label in name.rstrip(".").split("."):
        part = label.encode("idna") if label else b""
        if not 0 < len(part) < 64:
            raise ValueError("a label of a domain name has 1 to 63 bytes")
        question += bytes((len(part),)) + part
    question += b"\0" + struct.pack("!HH", SRV, IN)
    family = socket.AF_INET6 if ":" in server[0] else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM) as asker:
        asker.settimeout(TIMEOUT_SECONDS)
        asker.connect(server)
        asker.send(question)
        answer = asker.recv(65535)
        while answer[:2] != question[:2]:
            answer = asker.recv(65535)
    if _header.unpack_from(answer)[1] & _TRUNCATED:
        answer = _ask_by_tcp(question, server)
    return _records(answer)


def _ask_by_tcp(question: bytes, server: tuple[str, int]) -> bytes:
    with socket.create_connection(server, TIMEOUT_SECONDS) as asker, asker.makefile("rb") as answers:
        asker.sendall(struct.pack("!H", len(question)) + question)
        (length,) = struct.unpack("!H", answers.read(2))
        return answers.read(length)


def _records(answer: bytes) -> list[Record]:
    """Parse a response. Raise ValueError, IndexError or struct.error if it is malformed."""
    _, flags, questions, answers, _, _ = _header.unpack_from(answer)
    if flags & 0xF not in (0, NO_SUCH_NAME):
        raise OSError(None, "server misbehaving")
    at = _header.size
    for _ in range(questions):
        at = _name(answer, at)[1] + 4
    found: list[Record] = []
    for _ in range(answers):
        at = _name(answer, at)[1]
        kind, _, _, length = struct.unpack_from("!HHIH", answer, at)
        at += 10
        if kind == SRV:
            priority, weight, port = struct.unpack_from("!HHH", answer, at)
            found.append(Record(priority, weight, port, _name(answer, at + 6)[0]))
        at += length
    return found


def _name(message: bytes, at: int) -> tuple[str, int]:
    """Return the name at `at`, with a trailing dot, and the offset after it. Pointers must point back."""
    labels: list[str] = []
    end = 0
    limit = at
    while message[at]:
        length = message[at]
        if length >= 0xC0:
            end = end or at + 2
            at = (length & 0x3F) << 8 | message[at + 1]
            if at >= limit:
                raise ValueError("a pointer leads forward")
            limit = at
            continue
        labels.append(message[at + 1 : at + 1 + length].decode("ascii"))
        at += 1 + length
    return ".".join([*labels, ""]), end or at + 1


def address(host: str, port: int) -> str:
    """Return the first address of a host name or IP literal. Raise OSError with Go's message."""
    try:
        return str(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0][4][0])
    except (socket.gaierror, UnicodeError) as error:
        reason = getattr(error, "strerror", None) or ""
        unknown = not reason or error.args[0] in NO_SUCH_HOST
        raise OSError(f"lookup {host}: {'no such host' if unknown else reason}") from None


def client_endpoints(
    domain: str, service_name: str, servers: list[tuple[str, int]]
) -> list[tuple[str, Record]]:
    """Return a cluster's client URLs and their records, https first. Raise LookupFailed if both fail."""
    found: list[tuple[str, Record]] = []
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
