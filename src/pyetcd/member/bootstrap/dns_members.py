"""Finds a cluster's initial members in DNS: `--discovery-srv` and `--discovery-srv-name`.

The records `_etcd-server-ssl._tcp.<domain>` and `_etcd-server._tcp.<domain>` give the members' addresses but
not their names. This member recognizes itself by the addresses of its advertised URLs, and names the others
`0`, `1`, … The names do not matter, because IDs are derived from URLs. Rules and texts follow etcd's
client/pkg/srv and server/embed. Every function here blocks on DNS.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from pyetcd.base import logs
from pyetcd.net import dns
from pyetcd.net.dns import LookupFailed, SrvRecord
from pyetcd.net.same_urls import address_text
from pyetcd.net.urls import Url

Lookup = Callable[[str], list[SrvRecord]]  # returns a name's SRV records; raises LookupFailed

_log = logs.get("embed")


class DnsMembers(NamedTuple):
    """The `name=url` pairs found, and the text of any lookup failures."""

    pairs: Sequence[str]
    failure: str


def members(domain: str, service_name: str, name: str, own: Sequence[Url], lookup: Lookup) -> DnsMembers:
    """Look up the members of a domain. Those that use TLS come first."""
    suffix = f"-{service_name}" if service_name else ""
    pairs: list[str] = []
    failures: list[str] = []
    for scheme, kind in (("https", "etcd-server-ssl"), ("http", "etcd-server")):
        service = kind + suffix
        failure: str | None = None
        try:
            pairs += _pairs(scheme=scheme, service=service, domain=domain, name=name, own=own, lookup=lookup)
        except (LookupFailed, OSError) as error:
            failure = str(error)
            failures.append(failure)
        fields = {
            "service-scheme": scheme,
            "service-name": service,
            "server-name": name,
            "discovery-srv": domain,
            "advertise-peer-urls": [url.text for url in own],
            "found-cluster": list(pairs),
        }
        if failure is not None:
            fields["error"] = failure
        _log.info(f"get cluster for {kind} SRV", fields)
    return DnsMembers(pairs, "\n".join(failures))


def _pairs(
    scheme: str, service: str, domain: str, name: str, own: Iterable[Url], lookup: Lookup
) -> list[str]:
    """Return one service's pairs. Raises LookupFailed, or OSError if our own URLs do not resolve."""
    own_by_address = {_address(url.hostname, url.port): url for url in own}
    error_prefix = f"error querying DNS SRV records for _{service} "
    try:
        records = lookup(f"_{service}._tcp.{domain}")
    except LookupFailed as error:
        raise LookupFailed(f"{error_prefix}{error}") from None
    pairs: list[str] = []
    failure: str | None = None
    unnamed = 0
    for record in records:
        try:
            own_url = own_by_address.get(_address(record.target, str(record.port)))
        except OSError as error:
            failure = str(error)
            continue
        if own_url is not None and name:
            member_name = name
        else:
            member_name = str(unnamed)
            unnamed += 1
        url = f"{scheme}://{address_text(record.target.removesuffix('.'), str(record.port))}"
        if own_url is not None and own_url.scheme != scheme:
            failure = (
                f"bootstrap at {url} from DNS for {service} has scheme mismatch with expected peer {own_url}"
            )
        else:
            pairs.append(f"{member_name}={url}")
    if not pairs and failure is not None:
        raise LookupFailed(error_prefix + failure)
    return pairs


def _address(host: str, port: str) -> str:
    return address_text(dns.address_preferring_ipv4(host, int(port or 0)), port)
