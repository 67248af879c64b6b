"""Looks up endpoints in DNS (`--discovery-srv`) for both proxies.

The lookup runs once at startup, before the event loop, so it may block. Without `--insecure-discovery`, only
https endpoints that accept a connection are kept. The others are logged. The gateway only passes bytes on, so
it verifies certificates here. The gRPC proxy does that for each of its connections.
"""

from __future__ import annotations

import ssl
from dataclasses import dataclass, field

from pyetcd.base import logs
from pyetcd.base.gotext import os_error
from pyetcd.net.connecting import connect
from pyetcd.net.dns import LookupFailed, SrvRecord, client_endpoints
from pyetcd.server.proxy.dial_errors import dial_error

CHECK_SECONDS = 5.0

_log = logs.get("etcdmain")


class NothingDiscovered(Exception):
    """The SRV lookups failed. The message is etcd's."""


@dataclass(slots=True)
class Discovered:
    """Endpoint URLs, and the SRV record of each."""

    endpoints: list[str] = field(default_factory=list)
    records: list[SrvRecord] = field(default_factory=list)


def discover(
    domain: str, service_name: str, ca_file: str, *, insecure: bool, verifies: bool = False
) -> Discovered:
    """Return the endpoints of `domain`, or none if it is empty. Raises NothingDiscovered.

    With `verifies`, an endpoint must show a certificate for its host that `ca_file` has signed.
    """
    if not domain:
        return Discovered()
    found = _look_up(domain, service_name)
    fields = {"srv-server": domain, "endpoints": found.endpoints}
    _log.info("discovered cluster from SRV", fields)
    if insecure:
        return found
    _log.info("validating discovered SRV endpoints", fields)
    usable, problem = _validated(found.endpoints, ca_file, verifies)
    fields = {"srv-server": domain, "endpoints": usable}
    if problem:
        _log.warn("failed to validate discovered endpoints", {**fields, "error": problem})
    else:
        _log.info("using validated discovered SRV endpoints", fields)
    kept = [at for at, endpoint in enumerate(found.endpoints) if endpoint in usable]
    return Discovered([found.endpoints[at] for at in kept], [found.records[at] for at in kept])


def _look_up(domain: str, service_name: str) -> Discovered:
    try:
        found = client_endpoints(domain, service_name)
    except LookupFailed as error:
        raise NothingDiscovered(str(error)) from None
    return Discovered([url for url, _ in found], [record for _, record in found])


def _validated(endpoints: list[str], ca_file: str, verifies: bool) -> tuple[list[str], str]:
    """Return the https endpoints that accept a connection, and a text with the problems of the others."""
    if ca_file:
        try:
            with open(ca_file, "rb"):
                pass
        except OSError as error:
            return [], f"open {ca_file}: {os_error(error)}"
    usable: list[str] = []
    problems: list[str] = []
    for endpoint in endpoints:
        if not endpoint.startswith("https://"):
            problems.append(f"{logs.quote(endpoint)} is insecure")
            continue
        host, _, port = endpoint.removeprefix("https://").rpartition(":")
        host = host.removeprefix("[").removesuffix("]")
        try:
            with connect(host, int(port), CHECK_SECONDS) as connection:
                if verifies:
                    _trusting(ca_file).wrap_socket(connection, server_hostname=host.rstrip(".")).close()
        except ssl.SSLError as error:
            problems.append(f"{logs.quote(endpoint)} could not be verified ({error})")
        except OSError as error:
            problems.append(f"{logs.quote(endpoint)} failed to dial ({dial_error(host, int(port), error)})")
        else:
            usable.append(endpoint)
    return usable, ",".join(problems)


def _trusting(ca_file: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # as for members, the authority need not be a root
    context.load_verify_locations(ca_file)
    return context
