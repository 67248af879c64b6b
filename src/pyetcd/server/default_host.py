"""Finds this machine's address: the source address of its default route.

etcd advertises this address if it listens on 0.0.0.0 and the advertised URLs have their defaults.
"""

from __future__ import annotations

import socket

# Addresses set aside for documentation. Connecting a datagram socket sends nothing; it only asks the routing
# table.
_BEYOND = ((socket.AF_INET, "192.0.2.1"), (socket.AF_INET6, "2001:db8::1"))


def default_host() -> tuple[str, str]:
    """`(address, "")`, or `("", reason)` when there is no default route."""
    for family, beyond in _BEYOND:
        try:
            with socket.socket(family, socket.SOCK_DGRAM) as probe:
                probe.connect((beyond, 9))
                return str(probe.getsockname()[0]), ""
        except OSError:
            continue
    return "", "could not find default route"
