"""Looks up SRV records (RFC 2782) and addresses. All calls block, so a server runs them in an executor."""

from __future__ import annotations

import random
import socket
from contextlib import suppress
from typing import Final, NamedTuple

RESOLV_CONF: Final = "/etc/resolv.conf"
PORT: Final = 53
ATTEMPTS: Final = 2  # at each name server
NO_SUCH_HOST: Final = (socket.EAI_NONAME, getattr(socket, "EAI_NODATA", socket.EAI_NONAME))


class LookupFailed(Exception):
    """A name has no SRV records, or no name server has told them."""


class SrvRecord(NamedTuple):
    priority: int
    weight: int
    port: int
    target: str


def lookup(name: str) -> list[SrvRecord]:
    """Return a name's SRV records sorted by priority. Ties are shuffled by weight. Raises LookupFailed."""
    from dns.exception import DNSException  # most users of this module need only `address`
    from dns.resolver import NXDOMAIN, NoAnswer, NoResolverConfiguration, Resolver

    resolver = Resolver(configure=False)
    resolver.port, resolver.nameservers = PORT, ["127.0.0.1", "::1"]
    try:
        with suppress(NoResolverConfiguration):
            resolver.read_resolv_conf(RESOLV_CONF)
    except (DNSException, ValueError) as error:
        raise LookupFailed(f"lookup {name}: {RESOLV_CONF}: {error}") from None
    resolver.lifetime = ATTEMPTS * resolver.timeout * len(resolver.nameservers)
    # The resolver's own search ends at the first name that fails or has other records, as under a wildcard.
    names = [f"{name}.{end}" for end in resolver.search or [resolver.domain] if len(end) > 1]
    is_full = name.count(".") >= (1 if resolver.ndots is None else resolver.ndots)
    for full in [name] if name.endswith(".") else [name, *names] if is_full else [*names, name]:
        try:
            answer = resolver.resolve(full, "SRV")
        except NXDOMAIN, NoAnswer:
            why = "no such host"
        except DNSException as error:
            why = str(error)
        else:
            found = [SrvRecord(r.priority, r.weight, r.port, r.target.to_text()) for r in answer]
            return sorted(found, key=lambda record: (record.priority, -record.weight * random.random()))
    raise LookupFailed(f"lookup {name}: {why}")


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


def client_endpoints(domain: str, service_name: str) -> list[tuple[str, SrvRecord]]:
    """Return a cluster's client URLs and their records, https first. Raise LookupFailed if both fail."""
    found: list[tuple[str, SrvRecord]] = []
    failures: list[str] = []
    suffix = f"-{service_name}" if service_name else ""
    for scheme, service in (("https", "etcd-client-ssl"), ("http", "etcd-client")):
        try:
            records = lookup(f"_{service}{suffix}._tcp.{domain}")
        except LookupFailed as error:
            failures.append(str(error))
            continue
        for record in records:
            host = f"[{record.target}]" if ":" in record.target else record.target
            found.append((f"{scheme}://{host}:{record.port}", record))
    if len(failures) == 2:
        raise LookupFailed(f"dns lookup errors: {failures[0]} and {failures[1]}")
    return found
