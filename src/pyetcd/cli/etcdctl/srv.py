"""Looks up endpoints in DNS, for `--discovery-srv` and `--discovery-srv-name`."""

from __future__ import annotations

from pyetcd.cli.exits import ERROR, Exit
from pyetcd.net.dns import LookupFailed, client_endpoints


def endpoints(domain: str, service_name: str) -> list[str]:
    """Return the URLs in a domain's SRV records, https before http. Raise Exit if both lookups fail."""
    try:
        return [url for url, _ in client_endpoints(domain, service_name)]
    except LookupFailed as error:
        raise Exit(ERROR, str(error)) from None
